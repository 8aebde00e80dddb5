"""A Kafka producer on librdkafka, whose threads do the work. It comes with the extra `quorate[kafka]`."""

import asyncio
import importlib
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

from admin.triggers.context import TriggerError
from admin.triggers.delivery.errors import Outage
from admin.triggers.targets.kafka_config import KafkaConfig, read_config
from runtime.bulkheads.threads import MOUNTED_FILES, Threads

log = logging.getLogger(__name__)

Message: TypeAlias = tuple[bytes, bytes | None]
"""A key and a value. A tombstone has no value."""

TOO_LARGE: Final = "MSG_SIZE_TOO_LARGE"
METADATA_S: Final = 5.0
"""How long the brokers may take to describe a topic. The request blocks a thread, which cannot be cancelled."""
TOPIC_CHECKS: Final = 10
"""How often a topic that the broker does not know is asked for again, before it counts as missing."""
TOPIC_CHECK_PAUSE_S: Final = 0.5
"""The pause between those checks. Together they give a broker five seconds to create the topic automatically."""
POLL_S_MAX: Final = 0.05
"""The longest pause between two polls for acknowledgements.

Polling begins at a millisecond and slows down, so a quick broker adds little delay, and an outage costs little CPU.
"""

_THREADS: Final = Threads("kafka", 16, 6 * METADATA_S)
_DEFAULTS: Final = {
    "client.id": "quorate",
    "partitioner": "murmur2_random",  # as Java's clients, so that topics can be joined by key
    "linger.ms": "1",
    "message.timeout.ms": "10000",
    "message.max.bytes": str(16 << 20),  # above any change, so that the topic's own limit decides
    "log_level": "2",  # the failures of connections come to `Producer._note_failure` instead
}
_SIZE_ERRORS: Final = (TOO_LARGE, "RECORD_LIST_TOO_LARGE")
_UNREACHED: Final = ("_TRANSPORT", "_TIMED_OUT", "_MSG_TIMED_OUT", "_RESOLVE", "_ALL_BROKERS_DOWN")
"""The errors of an operation that no broker has answered. They do not say why."""
_OF_THE_TOPIC: Final = frozenset(
    {"_UNKNOWN_TOPIC", "_UNKNOWN_PARTITION", "UNKNOWN_TOPIC_OR_PART", "TOPIC_AUTHORIZATION_FAILED"}
)
"""librdkafka remembers these until it next refreshes its metadata, which can take minutes."""
_NOT_ADMITTED: Final = ("_AUTHENTICATION", "_SSL")
_NO_KERBEROS: Final = (
    "set sasl.mechanism to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER. "
    "Kerberos (GSSAPI), which is the default, is not in this build of confluent-kafka"
)


class Producer:
    """One trigger's producer. It connects at its first use; every failure of that is a `TriggerError`.

    It keeps librdkafka's producer through outages. A message that has timed out may still be on its way to a
    broker. The same producer sends the retry under a higher epoch, so the broker refuses the late copy. The copy of
    an earlier producer would be written, perhaps after a newer change of its item.
    """

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._config: KafkaConfig | None = None
        self._library: Any = None
        self._client: Any = None
        self._failure: Any = None  # why a connection has failed since a broker last answered
        self._unanswered = 0
        self._splitting = asyncio.Lock()

    async def open(self) -> Any:
        """Return librdkafka's producer."""
        if self._client is not None:
            return self._client
        config = await self._read_config()
        if self._client is None:  # or another lane has made it meanwhile
            self._config, self._failure = config, None
            try:
                self._library = importlib.import_module("confluent_kafka")
            except ImportError:
                raise TriggerError(
                    "The admins need Kafka's client: pip install 'quorate[kafka]'"
                ) from None
            # Idempotence implies that all replicas acknowledge, and keeps the order when librdkafka retries.
            fixed = {"enable.idempotence": "true", "error_cb": self._note_failure}
            try:
                self._client = self._library.Producer(
                    {**_DEFAULTS, **self._config.properties, **fixed}, logger=log
                )
            except self._library.KafkaException as error:
                reason = error.args[0].str()
                reason = _NO_KERBEROS if "SASL mechanism GSSAPI" in reason else reason
                raise TriggerError(f"--kafka-config: {reason}") from None
        return self._client

    async def _read_config(self) -> KafkaConfig:
        try:
            return await MOUNTED_FILES.run(read_config, self._file)
        except TimeoutError as error:
            raise Outage(f"--kafka-config: {error}") from None

    def _note_failure(self, error: Any) -> None:
        """Keep the reason of a failed connection, which librdkafka reports in no other place."""
        if error.fatal():
            raise self._library.KafkaException(error)  # it comes out of `poll`
        known = self._failure and self._failure.name()
        # A refusal says more than the broken connections that follow it.
        if error.name() == "_ALL_BROKERS_DOWN" or known in _NOT_ADMITTED:
            return
        if error.name() != known:
            log.warning("a connection to Kafka has failed", extra={"reason": error.str()})
        self._failure = error

    def _explained(self, error: Any) -> str:
        """Return the name of an operation's error, and its cause if that is a failed connection."""
        name: str = error.name()
        if name in _UNREACHED and self._failure is not None:
            return f"{name}: {self._failure.str()}"
        return TOO_LARGE if name in _SIZE_ERRORS else name

    async def check_topic(self, topic: str) -> None:
        """Raise `TriggerError` unless the topic exists or is being created, and `Outage` if no broker answers."""
        error = await self._error_of(topic)
        for _ in range(TOPIC_CHECKS):
            # With KRaft, a broker gives this answer also for a topic that it has just begun to create.
            if error is not None and error.name() == "UNKNOWN_TOPIC_OR_PART":
                await asyncio.sleep(TOPIC_CHECK_PAUSE_S)
                error = await self._error_of(topic)
        if error is None or error.name() == "LEADER_NOT_AVAILABLE":
            return
        if error.name() not in _UNREACHED:
            raise TriggerError(f"Kafka topic {topic}: {error.str()}")
        is_refused = self._failure is not None and self._failure.name() in _NOT_ADMITTED
        raise (TriggerError if is_refused else Outage)(
            f"Kafka topic {topic}: {self._explained(error)}"
        )

    async def _error_of(self, topic: str) -> Any:
        client = await self.open()
        try:
            metadata = await _THREADS.run(client.list_topics, topic, METADATA_S)
        except TimeoutError as error:
            raise Outage(f"Kafka topic {topic}: {error}") from None
        except self._library.KafkaException as failure:
            with suppress(self._library.KafkaException):
                client.poll(0)  # this calls `_note_failure`
            return failure.args[0]
        return metadata.topics[topic].error

    async def send(self, topic: str, messages: Sequence[Message]) -> list[str]:
        """Send messages with different keys. Returns each one's error, empty if the broker has it.

        A broker applies its limit to a whole batch, and refuses every message in it. So refused messages are sent
        again in ever smaller parts, and `TOO_LARGE` is returned only for one that was refused alone.
        """
        async with self._splitting:
            pass  # librdkafka would put these messages into one batch with the part that is being tried
        errors = await self._attempt(topic, messages)
        if refused := [place for place, error in enumerate(errors) if error == TOO_LARGE]:
            async with self._splitting:
                await _until(lambda: not self._unanswered)
                results = await self._send_in_parts(topic, [messages[each] for each in refused])
            for place, error in zip(refused, results, strict=True):
                errors[place] = error
        return errors

    async def _send_in_parts(self, topic: str, messages: Sequence[Message]) -> list[str]:
        """Send messages while nobody else does. Each refusal halves the bytes that a part may have."""
        sizes = [len(key) + len(value or b"") for key, value in messages]
        errors, waiting = [TOO_LARGE] * len(messages), list(range(len(messages)))
        bytes_max = sum(sizes) // 2
        while waiting:
            length, size = 1, sizes[waiting[0]]
            while length < len(waiting) and size + sizes[waiting[length]] <= bytes_max:
                length, size = length + 1, size + sizes[waiting[length]]
            part, waiting = waiting[:length], waiting[length:]
            results = await self._attempt(topic, [messages[each] for each in part])
            for place, error in zip(part, results, strict=True):
                errors[place] = error
            if length > 1 and TOO_LARGE in results:
                bytes_max = size // 2
                waiting = [each for each in part if errors[each] == TOO_LARGE] + waiting
            if failures := [each for each in results if each not in ("", TOO_LARGE)]:
                for place in waiting:  # each further part would wait for the same outage
                    errors[place] = failures[0]
                break
        return errors

    async def _attempt(self, topic: str, messages: Sequence[Message]) -> list[str]:
        client = await self.open()
        errors: dict[int, str] = {}

        def ended(number: int, error: Any, _message: object = None) -> None:
            errors[number] = "" if error is None else self._explained(error)

        def has_ended() -> bool:
            client.poll(0)
            return len(errors) == len(messages)

        self._unanswered += 1
        try:
            for number, (key, value) in enumerate(messages):
                try:
                    client.produce(topic, value, key, on_delivery=partial(ended, number))
                except BufferError:
                    errors[number] = "_QUEUE_FULL"
                except self._library.KafkaException as error:
                    if error.args[0].name() == "_FATAL":
                        raise
                    ended(number, error.args[0])
            await _until(has_ended)
        except self._library.KafkaException as error:
            if self._client is client:
                self.close()  # after a fatal error, only a new producer works
            raise TriggerError(f"Kafka topic {topic}: {error.args[0].str()}") from None
        finally:
            self._unanswered -= 1
        if not _OF_THE_TOPIC.isdisjoint(errors.values()):
            self.close()
        elif set(errors.values()) - {"", TOO_LARGE}:
            await self._follow_config()
        else:
            self._failure = None
        return [errors[number] for number in range(len(messages))]

    async def _follow_config(self) -> None:
        """Have the next attempt make a new producer if the operator has changed its properties or certificates."""
        with suppress(TriggerError):  # the file may be half written
            if await self._read_config() != self._config:
                self.close()

    def close(self) -> None:
        """Drop what is not sent yet: it must not arrive after another admin's newer changes."""
        if self._client is not None:
            self._client.purge(blocking=False)
            self._client = None


async def _until(holds: Callable[[], bool]) -> None:
    """Poll a condition. librdkafka cannot wake an event loop."""
    pause_s = 0.001
    while not holds():  # noqa: ASYNC110
        await asyncio.sleep(pause_s := min(1.5 * pause_s, POLL_S_MAX))
