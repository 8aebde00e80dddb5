"""Makes a storage node's spans, without adding anything to log entries or Raft messages.

A log entry has the request id of each of its writes. While a traced write is under way, this module searches for
those bytes in what Raft writes to the disk and sends to other nodes. It notifies a follower of the trace right
before the batch that has them. The follower has applied the write when its replica remembers the request.

    serve KIND     from taking an attempt out of its frame, until the answer is queued on the link
    follow Write   from the notice to a follower, until it has applied the write
    sync log       from handing a batch to the log's files, until the loop hears that it is durable
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, cast

import msgspec

from proto.wire import features
from proto.wire.link import Link
from proto.wire.messages import Message, Traced, Write
from proto.wire.trace_messages import TracedEntry
from proto.wire.transaction_messages import StepReceived
from raft.group import ApplySink, LogCipher, LogStorage, NodeId
from runtime.tracing.answers import end_with
from runtime.tracing.otlp import CONSUMER, INTERNAL, SERVER
from runtime.tracing.spans import Parent, Span, Tracer
from storagenode.network.peers import Peers
from storagenode.replicas.log_entries import WriteOutcome
from storagenode.replicas.replica import Replica
from storagenode.serving.requests import Requests

WATCHED_MAX: Final = 64
"""Maximum writes that are watched at a time. Further ones get only the span of the node that was asked."""
WATCH_S: Final = 10.0
"""Maximum time that a write is watched. A follower that has not applied it by then ends its span as failed."""
LINGER_S: Final = 1.0
"""How long after its answer a leader still looks for a write in what it sends to slow followers."""


@dataclass(slots=True)
class _Watched:
    """A traced write on its way through this node.

    Attributes:
        span: This node's span for it.
        group: Its partition.
        pattern: How its outcome begins in a log entry.
        until: When it is given up, on the node's clock.
        followers: On a leader, the nodes that were not sent the entry yet.
        is_followed: Whether this node is a follower, whose span ends when it has applied the entry.
        is_proposed: Whether the entry was seen on its way to the disk or to a follower.
        is_logged: Whether the entry was given to the disk.
    """

    span: Span
    group: int
    pattern: bytes
    until: float
    followers: set[str] = field(default_factory=set)
    is_followed: bool = False
    is_proposed: bool = False
    is_logged: bool = False


def pattern_of(request_id: bytes) -> bytes:
    """The bytes with which a log entry begins this request's outcome. Intents of a transaction have its id too."""
    outcome = msgspec.msgpack.encode(WriteOutcome(request_id, [], []))
    return outcome[: outcome.index(request_id, 1) + len(request_id)]


class NodeSpans:
    """Raft's `Transport`, `LogStorage` and `ApplySink`, each passed on unchanged to the node's own."""

    def __init__(
        self,
        tracer: Tracer,
        now: Callable[[], float],
        peers: Peers,
        log: LogStorage,
        sink: ApplySink,
    ) -> None:
        """Create; `now` gives monotonic seconds. `connect` follows."""
        self._tracer = tracer
        self._now = now
        self._peers = peers
        self._log = log
        self._sink = sink
        self._replicas: Mapping[Any, Replica] = {}
        self._watched: dict[bytes, _Watched] = {}  # by request id
        self.plain_batch = b""  # the next batch for the disk, before it was encrypted
        self.is_congested = peers.is_congested
        self.may_apply = sink.may_apply
        self.roll = log.roll
        self.segments = log.segments
        self.read = log.read
        self.rewrite_tail = log.rewrite_tail
        self.remove = log.remove
        self.is_removing = log.is_removing

    def connect(self, replicas: Mapping[Any, Replica], requests: Requests) -> None:
        """Take the messages about traces that arrive at the node."""
        self._replicas = replicas

        def take(link: Link, message: Traced | TracedEntry) -> None:
            if isinstance(message, Traced):
                requests.on_messages(self._serve(link, message), [message.request])
            elif self._peers.is_current(link):
                self._follow(message)

        # The callback hands requests back to `requests`, so that cannot be given it earlier.
        requests.on_traced = take

    # --- spans begin ---

    def _serve(self, link: Link, traced: Traced) -> Link:
        """Begin the span of a request; return the link on which its answer ends it."""
        request = traced.request
        group: int = getattr(request, "group", 0)
        replica = self._replicas.get(group)
        role = "none" if replica is None else replica.role.value
        span = self._tracer.begin(
            f"serve {type(request).__name__}",
            SERVER,
            Parent(traced.trace_id, traced.span_id),
            {"quorate.partition": group, "quorate.role": role},
        )
        watched = None
        if isinstance(request, Write) and replica is not None and replica.status.is_leading:
            watched = self._watch(replica, request.request_id, span)
            if watched is not None:
                members = replica.configuration.members
                watched.followers = {
                    each.node_id for each in members if each.replica_id != replica.replica_id
                }

        def answered(answer: Message) -> None:
            if watched is not None:
                watched.until = self._now() + (LINGER_S if watched.is_proposed else 0.0)
            end_with(span, answer)

        return cast("Link", _AnsweringLink(link, request.id, answered))

    def _follow(self, told: TracedEntry) -> None:
        replica = self._replicas.get(told.group)
        if replica is not None:
            attributes: dict[str, str | int] = {
                "quorate.partition": told.group,
                "quorate.role": replica.role.value,
            }
            parent = Parent(told.trace_id, told.span_id)
            span = self._tracer.begin("follow Write", CONSUMER, parent, attributes)
            if (watched := self._watch(replica, told.request_id, span)) is not None:
                watched.is_followed = True

    def _watch(self, replica: Replica, request_id: bytes, span: Span) -> _Watched | None:
        """Start watching a write. None if it has no id, is known here already, or too many are watched."""
        self._sweep()
        watched = self._watched
        if not request_id or request_id in watched or len(watched) >= WATCHED_MAX:
            return None
        if replica.knows(request_id):
            return None
        until = self._now() + WATCH_S
        watched[request_id] = _Watched(span, replica.group_id, pattern_of(request_id), until)
        return watched[request_id]

    def _sweep(self) -> None:
        """Stop watching the writes that will produce no more spans."""
        now = self._now()
        for request_id, each in list(self._watched.items()):
            if now >= each.until or (each.is_logged and not (each.followers or each.is_followed)):
                del self._watched[request_id]
                if each.is_followed:
                    each.span.end("NotApplied")

    # --- what Raft calls ---

    def send(self, node: NodeId, payload: bytes) -> None:
        """See `Transport`."""
        if self._watched:
            self._announce(node, payload)
        self._peers.send(node, payload)

    def _announce(self, node: NodeId, payload: bytes) -> None:
        for request_id, each in self._watched.items():
            if node in each.followers and each.pattern in payload:
                each.followers.remove(node)
                each.is_proposed = True
                if self._peers.features_of(node) & features.TRACES:
                    told = TracedEntry(*each.span.as_parent, each.group, request_id)
                    self._peers.tell(node, told)
        self._sweep()

    def append(self, data: bytes, on_durable: Callable[[], None], receipt: bytes) -> None:
        """See `LogStorage`."""
        if self._watched:
            on_durable = self._timed(self.plain_batch or data, on_durable)
        self.plain_batch = b""
        self._log.append(data, on_durable, receipt)

    def _timed(self, data: bytes, on_durable: Callable[[], None]) -> Callable[[], None]:
        spans = []
        for each in self._watched.values():
            if not each.is_logged and each.pattern in data:
                each.is_logged = each.is_proposed = True
                attributes = {"quorate.batch_bytes": len(data)}
                parent = each.span.as_parent
                spans.append(self._tracer.begin("sync log", INTERNAL, parent, attributes))

        def durable() -> None:
            for span in spans:
                span.end()
            on_durable()

        return durable

    def flush(self) -> None:
        """See `ApplySink`."""
        self._sink.flush()
        if self._watched:
            self._end_applied()

    def _end_applied(self) -> None:
        for request_id, each in list(self._watched.items()):
            replica = self._replicas.get(each.group) if each.is_followed else None
            if replica is not None and replica.memory.get(request_id) is not None:
                del self._watched[request_id]
                each.span.end()


class WatchedCipher:
    """A `LogCipher` that shows each batch to `NodeSpans`, which could find no write in its ciphertext."""

    def __init__(self, cipher: LogCipher, spans: NodeSpans) -> None:
        self._cipher, self._spans = cipher, spans
        self.decrypt_block = cipher.decrypt_block

    def encrypt_block(self, data: bytes, place: bytes) -> bytes:
        """See `LogCipher`."""
        self._spans.plain_batch += data
        return self._cipher.encrypt_block(data, place)


class _AnsweringLink:
    """A wrapper of a link for one traced request, which reports the final answer once."""

    def __init__(self, link: Link, request_id: int, answered: Callable[[Message], None]) -> None:
        self._link = link
        self._request_id = request_id
        self._answered: Callable[[Message], None] | None = answered

    def __getattr__(self, name: str) -> Any:
        return getattr(self._link, name)

    def send(self, message: Message) -> None:
        """See `Link`."""
        self._link.send(message)
        is_final = (
            getattr(message, "id", None) == self._request_id and type(message) is not StepReceived
        )
        if is_final and self._answered is not None:
            answered, self._answered = self._answered, None
            answered(message)
