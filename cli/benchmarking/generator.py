"""The load generator of one process: an open loop, in which requests become due whether or not answers come.

A request's latency counts from the time at which it was due. So when the endpoint stalls, every request that falls
into the stall shows its wait, and not only the few that were in flight. No call is retried, since that would hide
failures and raise the rate.
"""

import time
from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from cli.benchmarking.connections import Connection, Pool, Target
from cli.benchmarking.requests import Calls, Requests, WrongAnswer
from cli.benchmarking.tally import Outcomes, Tally
from cli.benchmarking.workloads import Plan, Schedule
from cli.client.endpoints import error_of
from cli.client.passing_errors import Cause, cause_of

LOOK_S: Final = 0.1
"""How often a generator looks for orders and for requests that are out of time. A person notices no less."""
STOPPING_S: Final = 1.0
"""How long requests in flight may still take after an interruption."""
_BURST_MAX: Final = 16
"""The requests that are sent in a row. An answer that lies unread meanwhile would seem slower than it was."""
_CAUSE_CHARACTERS_MAX: Final = 80


class _Flight(NamedTuple):
    """A request that has been sent. Its `outcomes` are None in the warm-up."""

    calls: Calls
    outcomes: Outcomes | None
    due_s: float
    sent_s: float


class Generator:
    """Sends one process's share of a plan. All its times are seconds from the start of the run.

    Attributes:
        pool: Its connections. Whoever makes a generator closes them.
    """

    def __init__(
        self, plan: Plan, table: str, target: Target, process: int, clock: Callable[[], float]
    ) -> None:
        """Prepare all that takes time. `clock` must read the same in all processes."""
        self._plan, self._clock = plan, clock
        self._schedule = Schedule(plan, process)
        self._requests = Requests(plan, table, process)
        size = len(range(process, plan.connections, plan.processes))
        self.pool = Pool(target, size, self._on_answer, self._on_failure)
        if target.tls_name:
            # Otherwise the first stall would be followed by a burst of handshakes, which are dear on both sides.
            self.pool.open_all(plan.timeout_s)
        self._tally = Tally({name: Outcomes() for name in plan.mix})
        self._flights: dict[Connection, _Flight] = {}  # the oldest first
        self._start = 0.0
        self._next = 0
        self._end_s = plan.warm_up_s + plan.duration_s
        self._give_up_s = float("inf")
        self._freed_s = 0.0  # when a connection last became free while none was

    def run(self, start: float, should_stop: Callable[[], bool]) -> Tally:
        """Send all requests from `start` on the clock, and return when each has ended or was given up."""
        self._start, tally, schedule = start, self._tally, self._schedule
        cpu_before_s, idle_s, look_s = time.thread_time(), 0.0, 0.0
        while self._next < schedule.end or self._flights:
            now_s = self._now_s()
            if now_s >= look_s:
                look_s = now_s + LOOK_S
                if should_stop():
                    self._stop(now_s)
                self._give_up(now_s)
            self._send_due()
            may_send = self.pool.free and self._next < schedule.end
            if not (may_send or self._flights):
                break
            until_s = min(look_s, schedule.due_s(self._next)) if may_send else look_s
            now_s = self._now_s()
            ready = self.pool.wait(until_s - now_s)
            # Time beyond `until_s` was spent waiting for a core, which is no rest.
            rested_until_s = min(self._now_s(), until_s, self._end_s)
            idle_s += max(rested_until_s - max(now_s, self._plan.warm_up_s), 0)
            for connection in ready:
                connection.advance()
        now_s = self._now_s()
        idle_s += max(self._end_s - max(now_s, self._plan.warm_up_s), 0)
        tally.measured_s = max(self._end_s - self._plan.warm_up_s, 0)
        tally.busy = max(1 - idle_s / tally.measured_s, 0) if tally.measured_s else 0
        tally.overrun_s = max(now_s - self._end_s, 0)
        tally.cpu_s = time.thread_time() - cpu_before_s
        return tally

    def _now_s(self) -> float:
        return self._clock() - self._start

    def _send_due(self) -> None:
        schedule, tally, free = self._schedule, self._tally, self.pool.free
        for number in range(self._next, min(self._next + _BURST_MAX, schedule.end)):
            now_s, due_s = self._now_s(), schedule.due_s(number)
            if due_s > now_s or not free:
                return
            self._next += 1
            operation, outcomes = schedule.operation(number), None
            if number >= schedule.first_measured:
                outcomes = tally.operations[operation]
                tally.own_delay.record(now_s - max(due_s, self._freed_s))
                tally.waited += due_s < self._freed_s
            connection, calls = free.pop(), self._requests.calls(operation)
            self._flights[connection] = _Flight(calls, outcomes, due_s, now_s)
            connection.call(*next(calls))

    def _on_answer(self, connection: Connection, status: int, body: bytes) -> None:
        if status != 200:
            cause = _cause_of(status, body)
            is_throttled = cause_of("", cause, status=status) is Cause.THROTTLING
            self._on_failure(connection, cause, is_throttled)
            return
        calls, outcomes, due_s, sent_s = self._flights[connection]
        try:
            following = calls.send(body)
        except StopIteration:
            now_s = self._release(connection)
            self._tally.served += 1
            if outcomes is not None:
                outcomes.latency.record(now_s - due_s)
                outcomes.service.record(now_s - sent_s)
        except WrongAnswer as error:
            self._on_failure(connection, str(error))
        except (msgspec.MsgspecError, UnicodeError):
            self._on_failure(connection, "the answer is not DynamoDB's")
        else:
            connection.call(*following)

    def _on_failure(self, connection: Connection, cause: str, is_throttle: bool = False) -> None:
        calls, outcomes, _, _ = self._flights[connection]
        calls.close()
        self._release(connection)
        if outcomes is not None:
            outcomes.throttled += is_throttle
            outcomes.failed += not is_throttle
            self._tally.note_cause(cause)

    def _release(self, connection: Connection) -> float:
        """End a connection's request, and return the time."""
        now_s = self._now_s()
        del self._flights[connection]
        if not self.pool.free:
            self._freed_s = now_s
        self.pool.free.append(connection)
        return now_s

    def _stop(self, now_s: float) -> None:
        """End the schedule here, with the requests that are due already."""
        self._give_up_s = min(self._give_up_s, now_s + STOPPING_S)
        self._end_s = min(self._end_s, now_s)
        self._schedule.end = min(self._schedule.end, self._schedule.due_before(now_s))

    def _give_up(self, now_s: float) -> None:
        """Give up the requests that have waited too long, for an answer or for their turn."""
        schedule, timeout_s = self._schedule, self._plan.timeout_s
        is_over = now_s >= self._give_up_s
        for connection, flight in list(self._flights.items()):
            if not is_over and now_s - flight.sent_s < timeout_s:
                break
            connection.fail("interrupted" if is_over else f"no answer in {timeout_s:g} s")
        end = schedule.end if is_over else min(schedule.due_before(now_s - timeout_s), schedule.end)
        dropped = schedule.operations(max(self._next, schedule.first_measured), end)
        for operation, count in dropped.items():
            self._tally.operations[operation].never_sent += count
        self._next = max(self._next, end)


def _cause_of(status: int, body: bytes) -> str:
    """Return the code of an error, fit for a terminal."""
    try:
        code = error_of(body)[0][:_CAUSE_CHARACTERS_MAX]
    except (msgspec.MsgspecError, UnicodeError):
        code = ""
    return code if code.isidentifier() else f"HTTP {status}"
