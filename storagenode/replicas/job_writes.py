"""Lets the writes of jobs into the log in the scheduler's turns, whichever process sends them.

A client's write waits for the entries before it, and for their sync. So one turn passes on about a millisecond of
writes, and lasts until they are committed. Partitions take turns, and each keeps the order of its writes.

A write waits before anything has looked at it, which is no different from a slow network.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final, NamedTuple

from proto.wire.feed_messages import CAUSE_LOAD
from proto.wire.link import Link
from proto.wire.messages import DELETE, Write
from runtime.jobs.scheduler import Scheduler, Turn
from storagenode.replicas.leading.pending_writes import queued_bytes
from storagenode.replicas.replica import Replica

STEP_BYTES: Final = 64 << 10
STEP_ACTIONS: Final = 50
STEP_LOADED_ITEMS: Final = 125
"""Each takes a leader about a millisecond. The last are puts into a new table without indexes."""
STEPS_MAX: Final = 8
"""The most that a turn passes on when a saturated loop has made steps grow."""
WAIT_S_MAX: Final = 0.75
"""A write that has waited so long goes with the next turn, however full. Its sender repeats it after a second."""


class _Waiting(NamedTuple):
    replica: Replica
    steps: float
    arrived: float
    send: Callable[[], None]


def steps_of(request: Write, replica: Replica) -> float:
    """Estimate how many steps a write is worth. A deletion reads an item, which is taken to be of the mean size."""
    actions, rules = request.actions, replica.feed.rules
    is_indexed = rules is not None and bool(rules.global_indexes or rules.local_indexes)
    count = STEP_LOADED_ITEMS if request.cause == CAUSE_LOAD and not is_indexed else STEP_ACTIONS
    deletions = sum([action.kind == DELETE for action in actions])
    size = queued_bytes(request) + deletions * replica.size_bytes / max(replica.item_count, 1)
    return max((len(actions) + 1) / count, size / STEP_BYTES)


class JobWrites:
    """The writes of jobs that wait on one node. Each sender has only a few without an answer."""

    def __init__(self, jobs: Scheduler, now: Callable[[], float]) -> None:
        self._jobs = jobs
        self._now = now
        self._queues: OrderedDict[int, deque[_Waiting]] = OrderedDict()  # by partition

    def take(self, replica: Replica, request: Write, send: Callable[[], None]) -> None:
        """Call `send` when the write is due, which can be at once. It gives the write to the replica."""
        is_first = not self._queues
        if replica.leadership is None or (is_first and not self._jobs.gives_way):
            send()
            return
        waiting = _Waiting(replica, steps_of(request, replica), self._now(), send)
        self._queues.setdefault(replica.group_id, deque()).append(waiting)
        if is_first:
            self._jobs.ask(self._pass_on)

    def take_own(self, replica: Replica, link: Link, request: Write) -> None:
        """Take a write of this node's own worker. It is refused if its leader or its table's rules change first."""
        leadership, rules = replica.leadership, replica.feed.rules

        def send() -> None:
            if replica.leadership is leadership and replica.feed.rules == rules:
                replica.on_write(link, request)
            else:
                link.send(replica.status.refusal(request.id))

        self.take(replica, request, send)

    def _pass_on(self, turn: Turn) -> None:
        due, steps = self._take_due()
        turn.steps = steps
        has_more = bool(self._queues)
        try:
            for each in due:
                each.send()
        finally:
            if has_more:
                self._jobs.ask(self._pass_on)
        leadership = due[-1].replica.leadership
        if leadership is not None and leadership.writes.queue:
            leadership.draft.dependents.append(lambda _is_committed: turn.end())
        else:
            turn.end()

    def _take_due(self) -> tuple[list[_Waiting], float]:
        """Remove the writes of one turn, at least one. Also return their size, over what was allowed."""
        queues, due, steps = self._queues, list[_Waiting](), 0.0
        allowed = self._jobs.step_size(1, STEPS_MAX)
        overdue = self._now() - WAIT_S_MAX if self._jobs.gives_way else self._now()
        while queues:
            group, queue = next(iter(queues.items()))
            if due and steps + queue[0].steps > allowed:
                break
            steps += queue[0].steps
            due.append(queue.popleft())
            queues.move_to_end(group)
            if not queue:
                del queues[group]
        for group, queue in list(queues.items()):
            while queue and queue[0].arrived <= overdue:
                due.append(queue.popleft())
            if not queue:
                del queues[group]
        return due, steps / allowed
