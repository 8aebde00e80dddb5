"""Where writes arrive at a leader: which of them are answered at once, and the queue of the others."""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

from catalog.throughput.refusals import INDEX_WRITES_EXCEEDED as INDEX_BEHIND
from proto.wire.link import Link
from proto.wire.messages import (
    RESULTS_FORGOTTEN,
    Answer,
    OutcomeUnknown,
    Refused,
    Unavailable,
    Write,
    Written,
)
from proto.wire.overload import MEMORY_FULL, QUEUE_FULL, QUEUE_OLD
from proto.wire.transaction_messages import StepReceived
from storagenode.replicas import write_kinds
from storagenode.replicas.context import ReplicaContext
from storagenode.replicas.leading.deferred_steps import DeferredSteps
from storagenode.replicas.leading.draft import Draft
from storagenode.replicas.leading.feed import LeaderFeed
from storagenode.replicas.leading.held_writes import HeldWrites
from storagenode.replicas.leading.owner import WriteOwner
from storagenode.replicas.leading.pending_writes import (
    PendingWrite,
    queued_bytes,
    remembered_answer,
)
from storagenode.replicas.leading.transactions import LeaderTransactions
from storagenode.replicas.leading.versions import LeaderVersions
from storagenode.replicas.request_memory import REQUESTS_MAX
from storagenode.replicas.shedding import BACKLOG_MIN, StandingQueue
from storagenode.replicas.write_kinds import WriteKind, kind_of

QUEUE_REQUESTS_MAX: Final = 10_000
QUEUE_BYTES_MAX: Final = 64 << 20
"""A write beyond either limit is refused as unavailable, so that a stalled group cannot fill the node's memory."""

_NEVER: Final = float("inf")


class EarlyWrites:
    """Writes for a replica that is elected and not ready yet: it will be soon, or will not lead.

    Nothing is decided about them before. Some may turn out to be done: retries of what a dead leader had proposed.

    Attributes:
        waiting: Each with its link and the time of its arrival.
    """

    __slots__ = ("_size_bytes", "waiting")

    def __init__(self) -> None:
        self.waiting: list[tuple[Link, Write, float]] = []
        self._size_bytes = 0

    def take(self, link: Link, request: Write, now: float) -> None:
        """Keep a write, or refuse it when a leader's queue would be full."""
        size = self._size_bytes + queued_bytes(request)
        if len(self.waiting) >= QUEUE_REQUESTS_MAX or size > QUEUE_BYTES_MAX:
            link.send(Unavailable(request.id, QUEUE_FULL))
        else:
            self._size_bytes = size
            self.waiting.append((link, request, now))


class Writes:
    """The writes of one leadership that have no answer yet.

    Attributes:
        queue: The writes that are not evaluated, in their order.
        queued_bytes: About what these and the held ones take.
        deferred: Ends of transactions that go before them.
        held: The writes that wait for the disk.
        by_request_id: The writes that are queued or proposed, and have an id.
    """

    __slots__ = (
        "_context",
        "_draft",
        "_feed",
        "_memory",
        "_on_first",
        "_on_joint",
        "_owner",
        "_standing",
        "_transactions",
        "_versions",
        "by_request_id",
        "deferred",
        "held",
        "queue",
        "queued_bytes",
    )  # fmt: skip

    def __init__(
        self,
        owner: WriteOwner,
        context: ReplicaContext,
        draft: Draft,
        held: HeldWrites,
        views: tuple[LeaderFeed, LeaderVersions, LeaderTransactions],
        on_first: Callable[[], None],
        on_joint: Callable[[PendingWrite], None],
        ask: Callable[[], None],
    ) -> None:
        """Create the empty write queue of one leadership.

        Args:
            owner: The replica, with its applied state.
            context: What the node's replicas share.
            draft: The entry being built.
            held: Keeps the writes that wait for the disk.
            views: The partition's state as everything proposed leaves it.
            on_first: Called when the queue is not empty any more.
            on_joint: Takes a new transaction that has actions for other partitions too.
            ask: Requests a log entry soon.
        """
        self.queue: deque[PendingWrite] = deque()
        self.queued_bytes = 0
        self.deferred = DeferredSteps(context.environment, ask)
        self.held = held
        self.by_request_id: dict[bytes, PendingWrite] = {}
        self._owner = owner
        self._standing = StandingQueue()
        self._memory = owner.memory
        self._context = context
        self._draft = draft
        self._feed, self._versions, self._transactions = views
        self._on_first = on_first
        self._on_joint = on_joint

    def take(self, link: Link, request: Write, arrived: float) -> None:
        """Queue a write whose keys are all in the partition, or answer it if it is done or must be shed.

        A retry of a write in progress waits for the same answer. `arrived` is on the environment's clock.
        """
        request_id, step, kind = request.request_id, request.step, kind_of(request)
        if kind is write_kinds.INDEX_ENTRIES:
            # Their source waits for the answer before it sends more.
            assert request.batch is not None
            if self._feed.takes_note(request.batch):
                link.send(Written(request.id, [], self._owner.status.position))
                return
        elif (request_id and self._is_known(link, request)) or self._refuses(link, request, kind):
            return
        size = queued_bytes(request)
        queue = self.queue
        count = len(queue) + len(self.held.writes)
        if count >= QUEUE_REQUESTS_MAX or self.queued_bytes + size > QUEUE_BYTES_MAX:
            link.send(Unavailable(request.id, QUEUE_FULL))
            return
        timeout_ms = request.timeout_ms
        deadline = arrived + timeout_ms / 1000 if timeout_ms else _NEVER
        pending = PendingWrite(link, request, kind, deadline, size, request.is_repeated, arrived)
        # Partitions take turns, so only the queue of one that wants more than its share stays long and old.
        if (
            len(queue) >= BACKLOG_MIN
            and self._standing.refuses(queue[0].arrived, arrived)
            and pending.is_sheddable
        ):
            link.send(Unavailable(request.id, QUEUE_OLD))
            return
        self.queued_bytes += size
        if request_id:
            self.by_request_id[request_id] = pending
            if kind is write_kinds.JOINT:
                self.queued_bytes -= size  # it waits elsewhere
                self._on_joint(pending)
                return
        elif (
            step is not None
            and self._transactions.acknowledge_early(step)
            # Else a new leader might have asked the primary partition already, before there was a decision.
            and self._owner.status.group.lease_is_valid()
        ):
            link.send(StepReceived(request.id))
            # Somebody may wait for what a recorder records. But with a queue an entry is due, and this goes first.
            if self._feed.recorder is None or queue:
                pending.deadline = _NEVER
                self.deferred.take(pending)
                return
        queue.append(pending)
        if len(queue) == 1:
            self._on_first()

    def _is_known(self, link: Link, request: Write) -> bool:
        """Answer a write that is or may be done, or attach it to its copy in progress. False if it is new."""
        results = self._memory.results_of(request)
        if results is not None:
            # Probe: a repeated write gets its remembered outcome.
            owner = self._owner
            self._context.round.flush()  # the answer speaks of a position that has it
            position = owner.status.position
            link.send(remembered_answer(request.id, results, position, owner.feed_position))
            return True
        pending = self.by_request_id.get(request.request_id)
        if pending is not None:
            # Probe: a repeated write meets its first copy in progress.
            pending.listen(link, request)
            return True
        may_be_forgotten = self._memory.may_have_forgotten(request.request_id)
        if may_be_forgotten:
            # Probe: a late copy of a forgotten request is refused.
            link.send(OutcomeUnknown(request.id, RESULTS_FORGOTTEN))
            return True
        if may_be_forgotten is None:
            now = int(self._context.environment.now() * 1_000_000)
            if link.age_s >= self._memory.link_age_s_max(now):
                # A sender that still waits dials again, and repeats the write over the new link.
                link.close("it is older than the memory of requests")
                return True
        return False

    def _refuses(self, link: Link, request: Write, kind: WriteKind) -> bool:
        """Answer a new write that the partition cannot take now. False if it can."""
        draft, step = self._draft, request.step
        if request.versions and request.batch is None:  # a copy takes what its source has taken
            draft.has_parts = True
            if self._versions.refuses(link, request, self._context.wall_micros()):
                return True
        if step is not None and step.timestamp:
            self._transactions.follow(step.timestamp)
        if request.batch is not None:  # a round of a copy, with the time of its source
            self._transactions.follow(request.batch.after)
        if (
            self._feed.is_behind(draft.feed_position)
            and kind.yields_to_indexes
            # What was sent before must not be refused without a trace.
            and not request.is_repeated
        ):
            # What the service does with a table whose index cannot keep up.
            self._owner.status.load.throttled_writes += 1
            link.send(Refused(request.id, "ProvisionedThroughputExceededException", INDEX_BEHIND))
            return True
        if len(self._memory) >= REQUESTS_MAX and request.request_id:
            context = self._context
            timestamp = max(context.wall_micros(), draft.timestamp)
            if self._memory.is_full(timestamp, int(context.environment.now() * 1_000_000)):
                link.send(Unavailable(request.id, MEMORY_FULL))
                return True
        return False

    def finish(self, pending: PendingWrite, make: Callable[[int], Answer]) -> None:
        """Answer a write that has left the queue; `make` builds the answer for a request's id."""
        self.by_request_id.pop(pending.request.request_id, None)
        pending.answer(make)

    def give_up(self, pending: PendingWrite, reason: str) -> None:
        """Answer a write that has left the queue and is not executed."""
        self.finish(pending, partial(Unavailable, reason=reason))

    def refuse_waiting(self) -> None:
        """Answer every write that is not proposed yet, because the leadership is over."""
        queue = self.queue
        self.held.release(queue)
        self.deferred.join(queue)
        self.queued_bytes = 0
        while queue:
            self.finish(queue.popleft(), self._owner.status.refusal)
