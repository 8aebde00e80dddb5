"""Admission by what the cluster's machines can do: a request on items begins, waits, or is refused.

A *flow* is the requests of one operation on one table, which cost about the same. It has a window of requests in
flight (`windows`) and a queue for the rest (`queues`). A request is refused only before its handler has run, so a
refused write was not done. Requests on the catalog and the later steps of a transaction never come here.

An outage is no overload. A request that waits for an election or for the catalog uses no processor, so it gives its
place in the window to the next one, and ends with the error of its own cause.
"""

from collections.abc import Callable, Hashable
from functools import partial
from math import inf
from typing import Any, Final, Protocol

import msgspec

from datamodel.errors import DynamoDBError, OverloadError
from router.admission.answer_budget import AnswerBudget, CallLater
from router.admission.queues import Queue, Waiting
from router.admission.refusals import Refusals
from router.admission.targets import READ_STREAM, partition_of, table_references
from router.admission.windows import TARGET_S, Window
from router.measuring.events import involve
from router.metrics import RouterMetrics
from router.request_context import RequestContext
from router.routing.partition_map import PartitionMap, TableEntry
from runtime.cluster.timeline import Cause, Timeline, Wait
from runtime.history.tallies import Involved, Tally
from runtime.time_bounds import WAIT_S_MAX

INITIAL_WINDOWS: Final = {
    **dict.fromkeys(("GetItem", "PutItem", "UpdateItem", "DeleteItem"), 64),
    **dict.fromkeys(("BatchGetItem", "BatchWriteItem", "BatchExecuteStatement"), 16),
    **dict.fromkeys(("TransactGetItems", "TransactWriteItems", "ExecuteTransaction"), 16),
    **dict.fromkeys(("Query", "ExecuteStatement"), 16),
    **dict.fromkeys(("Scan", "SearchVectors"), 4),
}
"""The operations that the dispatcher admits, each with the burst that it may send before any is measured."""
_WINDOWS: Final = INITIAL_WINDOWS | {READ_STREAM: 16}
LARGE_BYTES: Final = 64 << 10
"""Requests of more bytes are a flow of their own, so that a table's small writes do not wait behind them."""
LARGE_WINDOW: Final = 4
ROUND_TRIPS: Final = 4
"""The round trips between distant zones that a request may take beyond the target of latency."""
REQUESTS_MAX: Final = 20_000
"""The requests that may wait in all queues. Beyond them, or their memory, the largest queue makes room."""
DECODED_FACTOR: Final = 8
"""What decoding makes of each byte of a small request. Large ones stay encoded, or have few values."""
KEPT_BYTES_MAX: Final = 16 << 10
"""A refused request up to this size is kept for the slow log until its client is told. So is an audited one."""
KEPT_SHARE: Final = 0.25
"""The share of the queues' memory that kept requests may take. Beyond it, a refused request is not kept, and the
client of an audited one is told at once."""
TICK_S: Final = 0.05
"""The interval at which queues are looked at."""
TURN_SHARE: Final = 0.25
"""The share of a window that may begin in one turn of the loop. Messages leave at the end of a turn. A whole window
would travel and return together, so that the router and the storage nodes would work in turns."""
FLOWS_KEPT: Final = 4096
"""The number of flows from which idle ones are forgotten."""
_IDLE_CAUSES: Final = frozenset((Cause.BACKOFF, Cause.FULL_DISKS, Cause.CATALOG, Cause.CONFLICT))


class Admitted(Protocol):
    """The part of `router.call.Call` that admission uses."""

    context: RequestContext
    request: Any
    tally: Tally | Involved | None
    flow: "Flow | None"

    @property
    def waits_until(self) -> float:
        """The latest time at which the call may begin."""

    def resume(self) -> None:
        """Start the timeout of the call's execution."""

    def fail(self, error: DynamoDBError) -> None:
        """Answer with an error."""


class _Request(msgspec.Struct):
    call: Admitted
    begin: Callable[[], object]
    size: int
    wait: Wait


class Flow:
    """The requests of one operation on one table, or on one set of tables.

    Attributes:
        operation: The operation's name.
        names: The tables' names; empty for requests on tables that the router does not know.
        window: The limit on `in_flight`.
        in_flight: The calls that have begun, with the time at which they did.
        partitions: The partitions of those that came through the queue.
        queue: The calls that wait.
        queued_bytes: About the memory that they take.
    """

    def __init__(
        self, operation: str, names: tuple[str, ...], window: Window, wake: Callable[["Flow"], None]
    ) -> None:
        """Create an idle flow. `wake` is called when a waiting request may be able to begin."""
        self.operation = operation
        self.names = names
        self.window = window
        self.in_flight: dict[Admitted, float] = {}
        self.partitions: dict[Admitted, Hashable] = {}
        self.queue: Queue[_Request] = Queue()
        self.queued_bytes = 0
        self._wake = wake
        self._abandoned: set[Admitted] = set()

    def leave(self, call: Admitted, answered: float | None) -> None:
        """Give a call's place in the window back, with the time of its answer if that measures the load."""
        call.flow = None
        began = self.in_flight.pop(call)
        window = self.window
        if answered is not None and (
            len(self.in_flight) >= window.idle_below or answered - began > window.target_s
        ):
            units = call.context.read_units + call.context.write_units
            window.observe(began, answered, units, len(self.in_flight) + 1)
        if self.partitions and call in self.partitions:
            self.queue.ended(self.partitions.pop(call))
            self._abandoned.discard(call)
        if self.queue.length:
            self._wake(self)

    def note_departures(self, now: float) -> None:
        """Tell the queue of the clients that outlasted their wait in it, but have left before their answer.

        A queue whose wait is just below its clients' timeout loses nobody itself, and yet serves nobody.
        """
        for call in self.partitions:
            if call not in self._abandoned and call.context.has_left():
                self._abandoned.add(call)
                self.queue.note_departure(now)


class Admission:
    """The flows of one router. All methods run on the loop's thread."""

    def __init__(
        self,
        now: Callable[[], float],
        call_later: CallLater,
        tables: PartitionMap,
        answers: AnswerBudget,
        metrics: RouterMetrics,
        bytes_max: int,
    ) -> None:
        """Create admission without a flow. `now` gives monotonic seconds, and `bytes_max` bounds all queues."""
        self._bytes_max = bytes_max
        self._now = now
        self._call_later = call_later
        self._tables = tables
        self._answers = answers
        self._metrics = metrics
        self._flows: dict[Hashable, Flow] = {}
        self._flows_max = FLOWS_KEPT
        self._backlogged: dict[Flow, None] = {}
        self._woken: dict[Flow, None] = {}
        self._refusals = Refusals(now, call_later)
        self._is_ticking = self._is_stopping = False
        self._queued = self._queued_bytes = self._kept_bytes = 0
        self._delay_s = 0.0
        metrics.watch_admission(lambda: self._queued, lambda: self._delay_s)

    def enter(self, operation: str, call: Admitted, size: int) -> Flow | None:
        """Admit a call whose body has `size` bytes and return None, or return the flow in which it must `wait`."""
        key = operation, size > LARGE_BYTES, getattr(call.request, "TableName", None)
        flow = self._flows.get(key) or self._find(operation, size > LARGE_BYTES, call.request)
        if flow.queue.length or len(flow.in_flight) >= flow.window.limit:
            return flow
        flow.in_flight[call] = self._now()
        call.flow = flow
        return None

    def wait(self, flow: Flow, call: Admitted, size: int, begin: Callable[[], object]) -> None:
        """Queue a call. Later it is either refused, or admitted and `begin` is called, which must not raise."""
        entry = self._tables.get(flow.names[0]) if len(flow.names) == 1 else None
        partition = entry and partition_of(flow.operation, call.request, entry)
        wait = Wait(Cause.ADMISSION, self._now())
        call.context.timeline.append(wait)
        size *= 1 if size > LARGE_BYTES else DECODED_FACTOR
        waiting = Waiting(_Request(call, begin, size, wait), partition, wait.began)
        flow.queue.add(waiting, is_retry=call.context.is_retry())
        flow.queued_bytes += size
        self._queued += 1
        self._queued_bytes += size
        self._backlogged[flow] = None
        if self._is_stopping:
            self._evict(flow)
            return
        if not self._is_ticking:
            self._is_ticking = True
            self._call_later(TICK_S, self._tick)
        while self._queued_bytes + self._kept_bytes > self._bytes_max:
            self._evict(max(self._backlogged, key=lambda each: each.queued_bytes))
        if self._queued > REQUESTS_MAX:
            self._evict(max(self._backlogged, key=lambda each: each.queue.length))

    def refuse_waiting(self) -> None:
        """Refuse all calls that wait, and from now on each that would have to. Their clients are told at once."""
        self._is_stopping = True
        self._refusals.stop_holding()
        for flow in list(self._backlogged):
            while flow.queue.length:
                self._evict(flow)

    # --- flows ---

    def _find(self, operation: str, is_large: bool, request: object) -> Flow:
        named = {each.rpartition("/")[2] for each in table_references(operation, request)}
        names = tuple(sorted(filter(self._tables.get, named)))
        key = operation, is_large, *names
        flow = self._flows.get(key)
        if flow is None:
            if len(self._flows) >= self._flows_max:
                self._forget_idle_flows()
            window = Window(LARGE_WINDOW if is_large else _WINDOWS[operation])
            flow = self._flows[key] = Flow(operation, names, window, self._wake)
            self._fit_window(flow)
        return flow

    def _forget_idle_flows(self) -> None:
        flows = self._flows.items()
        self._flows = {key: flow for key, flow in flows if flow.in_flight or flow.queue.length}
        self._flows_max = FLOWS_KEPT + len(self._flows)

    def _entries(self, flow: Flow) -> list[TableEntry]:
        return [entry for name in flow.names if (entry := self._tables.get(name))]

    def _fit_window(self, flow: Flow) -> None:
        """Tell a window where its tables lie now. They split, and move to and from the stretch cluster."""
        nodes, round_trip_s = 1, 0.0
        for entry in self._entries(flow):
            keyspaces = entry.partitions, *entry.index_partitions.values()
            partitions = max(len(each.groups) for each in keyspaces)
            nodes = max(nodes, min(partitions, len(entry.cluster.catalog.view.nodes)))
            round_trip_s = max(round_trip_s, entry.cluster.round_trip_s)
        steps = 2 if "Transact" in flow.operation else 1  # it prepares, and then commits
        flow.window.target_s = steps * (TARGET_S + ROUND_TRIPS * round_trip_s)
        flow.window.parallelism = nodes + 1  # one more is on its way

    # --- the ends of waits ---

    def _wake(self, flow: Flow) -> None:
        if not self._woken:
            self._call_later(0.0, self._begin_waiting)
        self._woken[flow] = None

    def _begin_waiting(self) -> None:
        flows, self._woken = self._woken, {}
        for flow in flows:
            # Requests that fail in their handler free their places at once. Those are filled in the next turn.
            limit = flow.window.limit
            room = min(limit - len(flow.in_flight), limit * TURN_SHARE)
            while room > 0 and flow.queue.length:
                room -= self._begin_next(flow)
            if flow.queue.length and len(flow.in_flight) < limit:
                self._wake(flow)

    def _begin_next(self, flow: Flow) -> bool:
        """Take a flow's next request, and return whether it has begun."""
        now = self._now()
        waiting = flow.queue.take(now)
        request, call = waiting.request, waiting.request.call
        if self._is_given_up(request):
            flow.queue.ended(waiting.partition)
            flow.queue.note_departure(now)
            self._refuse(flow, request)
            return False
        self._end_wait(flow, request)
        flow.in_flight[call] = now
        flow.partitions[call] = waiting.partition
        call.flow = flow
        self._refusals.admitted += 1
        call.resume()
        request.begin()
        return True

    def _is_given_up(self, request: _Request) -> bool:
        return self._now() >= request.call.waits_until or request.call.context.has_left()

    def _tick(self) -> None:
        now = self._now()
        self._backlogged = {flow: None for flow in self._backlogged if flow.queue.length}
        self._is_ticking = bool(self._backlogged)
        if self._is_ticking:
            self._call_later(TICK_S, self._tick)
        # Memory for answers is short either by load, or because some client does not read.
        idle = _IDLE_CAUSES | {Cause.MEMORY} if self._answers.is_held_by_clients else _IDLE_CAUSES
        for flow in list(self._backlogged):
            self._fit_window(flow)
            for call in [
                each for each in flow.in_flight if _waits_for(idle, each.context.timeline)
            ]:
                flow.leave(call, None)
            flow.note_departures(now)
            # A reply can bring the next request at once, so the queue is done with before any is sent.
            for request in list(flow.queue.take_refused(now, self._is_given_up)):
                self._refuse(flow, request)
        self._delay_s = max((flow.queue.delay_s(now) for flow in self._backlogged), default=0.0)

    def _evict(self, flow: Flow) -> None:
        self._refuse(flow, flow.queue.evict())

    def _refuse(self, flow: Flow, request: _Request) -> None:
        self._end_wait(flow, request)
        call, kept = request.call, request.size
        has_room = self._kept_bytes + kept <= self._bytes_max * KEPT_SHARE
        if call.context.is_observed:
            if not has_room:
                self._tell(flow, call, request.wait, 0)
                return
        elif kept > KEPT_BYTES_MAX or not has_room:
            call.request, kept = None, 0
            call.context.release_body()
        self._kept_bytes += kept
        until = min(request.wait.began + WAIT_S_MAX, call.waits_until)
        self._refusals.add(call.context, until, partial(self._tell, flow, call, request.wait, kept))

    def _tell(self, flow: Flow, call: Admitted, wait: Wait, kept_bytes: int) -> None:
        self._kept_bytes -= kept_bytes
        wait.ended = self._now()
        self._metrics.abandoned_requests += call.context.has_left()
        call.tally = involve(self._entries(flow))
        call.fail(OverloadError())

    def _end_wait(self, flow: Flow, request: _Request) -> None:
        request.wait.ended = self._now()
        flow.queued_bytes -= request.size
        self._queued -= 1
        self._queued_bytes -= request.size


def _waits_for(causes: frozenset[Cause], timeline: Timeline) -> bool:
    """Return whether a request is in a wait with one of these causes."""
    for each in timeline:
        if isinstance(each, Wait):
            if each.ended == inf and each.cause in causes:
                return True
        elif isinstance(each, list) and _waits_for(causes, each):
            return True
    return False
