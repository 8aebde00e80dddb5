"""A Kafka producer on librdkafka, whose threads do the work. It comes with the extra `quorate[kafka]`.

A lease cannot recall what an admin has already sent. So a destination sends in transactions, under a
`transactional.id` that all its owners share. Each new client of librdkafka first initialises that id, which raises
its epoch. The broker then aborts the open transaction, and refuses the messages of all earlier clients. A partition
that has a message of the new epoch takes none of an older one, so this also protects consumers that read
uncommitted messages.

Invariants:

1. A transaction begins only if the lease is held after the client was initialised. A successor claims the trigger,
   and initialises, later than that, and so has a higher epoch. A former owner whose initialisation arrives late
   fences its successor, but sends nothing, and the successor makes a new client.
2. A message counts as arrived only once its transaction is committed.
3. A client is dropped after any failure. The next one aborts its transaction, and fences its late messages.
4. A call's messages are committed in their order, and none after one that has failed. So they may share a key.
"""

import asyncio
import importlib
import logging
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from admin.triggers.context import TriggerError
from admin.triggers.delivery.errors import Outage
from admin.triggers.delivery.target import BATCH_BYTES_MAX
from admin.triggers.targets.kafka_config import read_config
from runtime.bulkheads.threads import MOUNTED_FILES, Threads

log = logging.getLogger(__name__)

Message: TypeAlias = tuple[bytes, bytes | None]
"""A key and a value. A tombstone has no value."""

TOO_LARGE: Final = "MSG_SIZE_TOO_LARGE"
MESSAGE_BYTES_USUAL: Final = 1_000_000
"""A topic with Kafka's default limit takes a message of this size. It is also librdkafka's `batch.size`."""
METADATA_S: Final = 5.0
"""How long the brokers may take to describe a topic. The request blocks a thread, which cannot be cancelled."""
COORDINATOR_S: Final = 10.0
"""How long the brokers may take to initialise a client, or to commit a transaction. That blocks a thread too."""
MESSAGE_TIMEOUT_MS: Final = 10_000
"""How long librdkafka tries to deliver a message, unless the operator's file says otherwise."""
TRANSACTION_MARGIN_MS: Final = 30_000
"""How much longer than its messages' timeout a transaction may stay open. Then the broker aborts it.

Consumers of committed messages wait that long if an admin dies in a transaction and no other takes over.
"""
TOPIC_CHECKS: Final = 10
"""How often a topic that the broker does not know is asked for again, before it counts as missing."""
TOPIC_CHECK_PAUSE_S: Final = 0.5
"""The pause between those checks. Together they give a broker five seconds to create the topic automatically."""
POLL_S_MAX: Final = 0.05
"""The longest pause between two polls for acknowledgements.

Polling begins at a millisecond and slows down, so a quick broker adds little delay, and an outage costs little CPU.
"""

_THREADS: Final = Threads("kafka", 64, 3 * COORDINATOR_S)
_DEFAULTS: Final = {
    "client.id": "quorate",
    "partitioner": "murmur2_random",  # as Java's clients, so that topics can be joined by key
    "linger.ms": "1",
    "message.max.bytes": str(16 << 20),  # above any change, so that the topic's own limit decides
    "log_level": "2",  # the failures of connections come to `_Client._note_failure` instead
}
_SIZE_ERRORS: Final = (TOO_LARGE, "RECORD_LIST_TOO_LARGE")
_UNREACHED: Final = ("_TRANSPORT", "_TIMED_OUT", "_MSG_TIMED_OUT", "_RESOLVE", "_ALL_BROKERS_DOWN")
"""The errors of an operation that no broker has answered. They do not say why."""
_NOT_ADMITTED: Final = ("_AUTHENTICATION", "_SSL")
_NO_KERBEROS: Final = (
    "set sasl.mechanism to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER. "
    "Kerberos (GSSAPI), which is the default, is not in this build of confluent-kafka"
)
_FENCED: Final = ("_FENCED", "PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH")
_NEEDS: Final = "the admins' user needs the permissions Write and Describe on"
_CAUSES: Final = {
    "TOPIC_AUTHORIZATION_FAILED": f"{_NEEDS} the topic",
    "TRANSACTIONAL_ID_AUTHORIZATION_FAILED": f"{_NEEDS} the transactional ids that begin with quorate:",
} | dict.fromkeys(
    _FENCED, "another producer has taken the transactional id, or a transaction timed out"
)
"""Said in place of librdkafka's own text, whichever request was refused."""
_TRACING: Final = {"debug": "eos,msg,topic", "log_level": "7"}
_TRACED_ERROR: Final = re.compile(
    r"(?<=Broker: ).+?(?= \(|[,:]|$)|(?<=EndTxn returned )(?!NO_ERROR)[A-Z]\w+"
)
_CONSEQUENCES: Final = ("_STATE", "_PURGE_QUEUE", "_PURGE_INFLIGHT", "OUT_OF_ORDER_SEQUENCE_NUMBER")
"""What the other messages of a transaction get once one has failed."""
_NO_COORDINATOR: Final = (
    "no broker coordinates transactions. With fewer than three brokers, lower their "
    "transaction.state.log.replication.factor and transaction.state.log.min.isr"
)


class Fence(NamedTuple):
    """What keeps a destination's former owners from writing after the present one."""

    transactional_id: str
    has_lease: Callable[[], bool]


def _timeouts(properties: Mapping[str, str], fence: Fence | None) -> dict[str, str]:
    """Return the default timeouts. librdkafka refuses a transaction's that is shorter than a message's."""
    given = properties.get("message.timeout.ms") or properties.get("delivery.timeout.ms", "")
    message_ms = int(given) if given.isdecimal() else MESSAGE_TIMEOUT_MS
    timeouts = {"message.timeout.ms": str(message_ms)}
    if fence is not None:
        timeouts["transaction.timeout.ms"] = str(message_ms + TRANSACTION_MARGIN_MS)
    return timeouts


class _Trace:
    """Takes the place of librdkafka's logger, and keeps the last error that a broker has answered with.

    librdkafka retries some errors, such as too few replicas, until the time is up. It then reports only the
    timeout, and the error is nowhere but in its debug log.
    """

    def __init__(self, *, is_logged: bool) -> None:
        self.error = ""
        self._is_logged = is_logged

    def log(self, level: int, template: str, *arguments: object) -> None:
        """See `logging.Logger`."""
        if found := _TRACED_ERROR.search(template % arguments):
            self.error = found[0]
        if self._is_logged or level >= logging.CRITICAL:
            log.log(level, template, *arguments)


class _Client:
    """One producer of librdkafka, from its creation to its first failure.

    Only `_raw` refers to that producer for long. Destroying it waits for its threads, which may hang in a name
    server, so the last reference must not be dropped on the event loop.

    Attributes:
        is_traced: Whether librdkafka writes its debug log for `_Trace`.
        has_timed_out: Whether an operation has timed out although no connection has failed.
    """

    def __init__(
        self, properties: Mapping[str, str], fence: Fence | None, *, is_traced: bool
    ) -> None:
        try:
            library = importlib.import_module("confluent_kafka")
        except ImportError:
            raise TriggerError(
                "The admins need Kafka's client: pip install 'quorate[kafka]'"
            ) from None
        self._fence, self._exception = fence, library.KafkaException
        self._is_initialised = self.has_timed_out = False
        self.is_traced = is_traced
        self._trace = _Trace(is_logged=not is_traced or bool(_TRACING.keys() & properties.keys()))
        defaults = _DEFAULTS | _timeouts(properties, fence) | (_TRACING if is_traced else {})
        self._failure: Any = None  # why a connection has failed since a broker last answered
        # Idempotence implies that all replicas acknowledge, and keeps the order when librdkafka retries.
        fixed = {"enable.idempotence": "true", "error_cb": self._note_failure}
        if fence is not None:
            fixed["transactional.id"] = fence.transactional_id
        try:
            self._raw: Any = library.Producer(
                {**defaults, **properties, **fixed}, logger=self._trace
            )
        except self._exception as error:
            reason = error.args[0].str()
            reason = _NO_KERBEROS if "SASL mechanism GSSAPI" in reason else reason
            raise TriggerError(f"--kafka-config: {reason}") from None

    def _note_failure(self, error: Any) -> None:
        """Keep the reason of a failed connection, which librdkafka reports in no other place."""
        if error.fatal():
            raise self._exception(error)  # it comes out of `poll`
        known = self._failure and self._failure.name()
        # A refusal says more than the broken connections that follow it.
        if error.name() == "_ALL_BROKERS_DOWN" or known in _NOT_ADMITTED:
            return
        if error.name() != known:
            log.warning("a connection to Kafka has failed", extra={"reason": error.str()})
        self._failure = error

    def _explained(self, error: Any) -> str:
        """Return the name of an operation's error, and its cause if that says more."""
        name: str = error.name()
        if name in _SIZE_ERRORS:
            return TOO_LARGE
        if name not in _UNREACHED:
            return f"{name}: {_CAUSES[name]}" if name in _CAUSES else name
        if self._failure is not None:
            return f"{name}: {self._failure.str()}"
        self.has_timed_out = True
        return f"{name}: a broker has answered: {self._trace.error}" if self._trace.error else name

    def error_for(self, subject: str, error: Any) -> TriggerError:
        """Return what to raise for an error of librdkafka: an `Outage`, unless a broker has refused something."""
        if (name := error.name()) not in _UNREACHED:
            kind = Outage if name in _FENCED else TriggerError
            return kind(f"{subject}: {name}: {_CAUSES.get(name) or error.str()}")
        with suppress(self._exception):
            self._raw.poll(0)  # this calls `_note_failure` and `_Trace.log`
        is_refused = self._failure is not None and self._failure.name() in _NOT_ADMITTED
        return (TriggerError if is_refused else Outage)(f"{subject}: {self._explained(error)}")

    async def _ask(self, subject: str, request: Callable[[], Any]) -> Any:
        """Return the error of a request that blocks: the one that it raises or returns, if any."""
        try:
            return await _THREADS.run(request)
        except TimeoutError as error:
            raise Outage(f"{subject}: {error}") from None
        except self._exception as failure:
            return failure.args[0]

    async def error_of(self, topic: str) -> Any:
        """Return why the brokers do not describe a topic; None if they do."""
        return await self._ask(
            f"Kafka topic {topic}",
            lambda: self._raw.list_topics(topic, METADATA_S).topics[topic].error,
        )

    async def _coordinate(self, subject: str, method: str) -> None:
        """Call one of librdkafka's methods that wait for the coordinator of transactions."""
        error = await self._ask(subject, lambda: getattr(self._raw, method)(COORDINATOR_S))
        if error is None:
            return
        raised = self.error_for(subject, error)
        if error.name() in _UNREACHED and self._failure is None and not self._is_initialised:
            raise Outage(f"{subject}: the brokers do not answer, or {_NO_COORDINATOR}")
        raise raised

    async def take_over(self) -> None:
        """Fence all earlier clients, once. Raises `TriggerError`, also if this one may not send now."""
        if self._fence is None:
            return
        if not self._is_initialised and self._fence.has_lease():
            subject = f"Kafka's transactional id {self._fence.transactional_id}"
            await self._coordinate(subject, "init_transactions")
            self._is_initialised = True
        if not (self._is_initialised and self._fence.has_lease()):
            raise Outage("The admin's lease on its triggers has run out")

    async def send(self, topic: str, messages: Sequence[Message]) -> list[str]:
        """Send the first messages, as many as librdkafka takes, in one transaction if there is a fence.

        Returns:
            The error of each of those, which is the same for all; empty if they have arrived. If librdkafka takes
            none, its error for the first one alone.
        """
        await self.take_over()
        subject = f"Kafka topic {topic}"
        answers: list[str] = []

        def answered(error: Any, _message: object) -> None:
            answers.append("" if error is None else self._explained(error))

        def has_ended() -> bool:
            self._raw.poll(0)
            return len(answers) == taken

        try:
            if self._fence is not None:
                self._raw.begin_transaction()
            taken, refusal = self._enqueue(topic, messages, answered)
            await _until(has_ended)
        except self._exception as error:
            raise self.error_for(subject, error.args[0]) from None
        failures = [each for each in answers if each] if taken else [refusal]
        if not failures:
            self._failure = None
        # One failure takes the whole transaction with it.
        cause = min(failures, key=lambda each: each in _CONSEQUENCES, default="")
        if self._fence is not None and (not cause or cause in _CONSEQUENCES):
            # If the coordinator has refused the transaction, no message has the cause. librdkafka commits no
            # transaction with a failed message, and raises the cause instead.
            await self._coordinate(subject, "commit_transaction")
        return [cause] * max(taken, 1)

    def _enqueue(
        self, topic: str, messages: Sequence[Message], on_delivery: Callable[[Any, object], None]
    ) -> tuple[int, str]:
        """Hand messages to librdkafka until it refuses one. Return how many it has taken, and why no more."""
        for taken, (key, value) in enumerate(messages):
            try:
                self._raw.produce(topic, value, key, on_delivery=on_delivery)
            except BufferError:
                return taken, "_QUEUE_FULL"
            except self._exception as error:
                if error.args[0].name() == "_FATAL":
                    self._raw.poll(0)  # this raises the cause
                    raise
                return taken, self._explained(error.args[0])
        return len(messages), ""

    def close(self) -> None:
        """Drop what is not sent yet, and destroy the producer in a thread."""
        self._raw.purge(blocking=False)
        _THREADS.submit(setattr, self, "_raw", None)


@dataclass(eq=False, slots=True)
class _Call:
    """Messages that wait for their turn.

    Attributes:
        arrived: How many of them, from the first, are committed.
        failure: Why the next one is not. The rest is then left unsent.
    """

    topic: str
    messages: Sequence[Message]
    arrived: int = 0
    failure: str | TriggerError = ""

    @property
    def unsent(self) -> Sequence[Message]:
        """The messages that are still to be tried."""
        return () if self.failure else self.messages[self.arrived :]


def _size(message: Message) -> int:
    return len(message[0]) + len(message[1] or b"")


def _next_part(
    calls: Sequence[_Call], bytes_max: int, alone_bytes: int
) -> list[tuple[_Call, Message]]:
    """Return the messages for one transaction. One of `alone_bytes` or more has it to itself."""
    part: list[tuple[_Call, Message]] = []
    total = 0
    for call in calls:
        for message in call.unsent:
            total += (size := _size(message))
            if part and (total > bytes_max or size >= alone_bytes):
                return part
            part.append((call, message))
            if size >= alone_bytes:
                return part
    return part


class Producer:
    """One trigger's producer. It connects at its first use; every failure of that is a `TriggerError`.

    A client has one transaction at a time. So the calls of all partitions that wait for it share the next one.
    Each new client reads the operator's file, and the certificates that it names, again.
    """

    def __init__(self, file: Path | None, fence: Fence | None = None) -> None:
        """Create a producer. Without a fence, a late message can follow a newer one."""
        self._file, self._fence = file, fence
        self._client: _Client | None = None
        self._waiting: list[_Call] = []
        self._turn = asyncio.Lock()
        self._alone_bytes = MESSAGE_BYTES_USUAL
        self._wants_trace = False  # only after a timeout, because the debug log costs CPU

    async def open(self) -> _Client:
        """Return the present client, or a new one."""
        if self._client is None:
            try:
                properties = await MOUNTED_FILES.run(read_config, self._file)
            except TimeoutError as error:
                raise Outage(f"--kafka-config: {error}") from None
            self._client = self._client or _Client(
                properties, self._fence, is_traced=self._wants_trace
            )
        return self._client

    async def check_topic(self, topic: str) -> None:
        """Raise `TriggerError` unless the topic exists or is being created, and transactions are permitted.

        It is an `Outage` if no broker answers.
        """
        client = await self.open()
        try:
            error = await client.error_of(topic)
            for _ in range(TOPIC_CHECKS):
                # With KRaft, a broker gives this answer also for a topic that it has just begun to create.
                if error is not None and error.name() == "UNKNOWN_TOPIC_OR_PART":
                    await asyncio.sleep(TOPIC_CHECK_PAUSE_S)
                    error = await client.error_of(topic)
            if error is not None and error.name() != "LEADER_NOT_AVAILABLE":
                raise client.error_for(f"Kafka topic {topic}", error)
            await client.take_over()
        except BaseException:
            self.close()
            raise

    async def send(self, topic: str, messages: Sequence[Message]) -> list[str]:
        """Send messages in order, until one fails.

        Returns:
            An empty text for each message that has arrived, and then the error of the one that has failed, if any.

        Raises:
            TriggerError: No message has arrived, and the brokers or the client are to blame.
        """
        self._waiting.append(call := _Call(topic, messages))
        try:
            async with self._turn:
                if call.unsent:
                    await self._send_in_parts([c for c in self._waiting if c.topic == topic])
        finally:
            self._waiting.remove(call)
        if isinstance(call.failure, TriggerError) and not call.arrived:
            raise call.failure
        return [""] * call.arrived + ([str(call.failure)] if call.failure else [])

    async def _send_in_parts(self, calls: Sequence[_Call]) -> None:
        """Finish calls for one topic. If this is cancelled, the next call goes on with it.

        A part has at most `BATCH_BYTES_MAX`, so that it can end within its timeout. A broker applies its limit to a
        whole batch, and refuses every message in it. So each refusal halves the bytes that a part may have, and
        `TOO_LARGE` is the failure only of a message that was refused alone.

        Consumers of uncommitted messages get those of an aborted transaction twice. So a message that is likely to
        be refused goes alone from the start: one above the usual limit, or as large as the last that was refused.
        """
        bytes_max = BATCH_BYTES_MAX
        while part := _next_part(calls, bytes_max, self._alone_bytes):
            errors: Sequence[str | TriggerError]
            try:
                errors = await self._attempt(calls[0].topic, [message for _, message in part])
            except TriggerError as error:
                errors = [error]
            part = part[: len(errors)]
            size = sum(_size(message) for _, message in part)
            if not errors[0]:
                for call, _ in part:
                    call.arrived += 1
                if len(part) == 1 and size >= self._alone_bytes:  # the limit may have been raised
                    self._alone_bytes = MESSAGE_BYTES_USUAL
            elif errors[0] != TOO_LARGE:
                for call in calls:  # each further part would wait for the same outage
                    if call.unsent:
                        call.failure = errors[0]
            elif len(part) > 1:
                bytes_max = size // 2
            else:
                part[0][0].failure, self._alone_bytes = TOO_LARGE, min(size, self._alone_bytes)

    async def _attempt(self, topic: str, messages: Sequence[Message]) -> list[str]:
        client = await self.open()
        try:
            errors = await client.send(topic, messages)
        except BaseException:
            self.close()
            raise
        if any(errors) or client.is_traced:
            self.close()
        return errors

    def close(self) -> None:
        """Drop the client, with what it has not sent yet."""
        if self._client is not None:
            self._wants_trace = self._client.has_timed_out
            self._client.close()
            self._client = None


async def _until(holds: Callable[[], bool]) -> None:
    """Poll a condition. librdkafka cannot wake an event loop."""
    pause_s = 0.001
    while not holds():  # noqa: ASYNC110
        await asyncio.sleep(pause_s := min(1.5 * pause_s, POLL_S_MAX))
