"""One coarse timer for all requests in flight. It knows them by the ids of their attempts only."""

from collections import deque
from collections.abc import Callable, Collection
from typing import Final

from runtime.cluster.environment import TICK_S as TICK_S
from runtime.cluster.environment import Environment, Timer

ATTEMPT_TIMEOUT_S: Final = 1.0
"""Timeout of a first attempt, after which another replica is tried."""
OVERDUE_TICKS: Final = 4
"""Ticks without an answer after which an attempt is overdue. Replacing a silent leader takes longer."""
STALL_TICKS: Final = 10
"""Lateness of the wheel that means that this process stalled. Answers may wait unread, so no node is suspected."""
ROUND_TRIPS_PER_ATTEMPT: Final = 4
"""What an attempt may take longer between distant zones: the way there and back, and a wait for a transaction."""
ROUND_TRIPS_UNTIL_OVERDUE: Final = 2
"""What a write takes between distant zones: the way to the leader, and the leader's to a follower."""
SILENT_S: Final = 0.4
"""The least silence of a leader in a distant zone after which another way to it is sought. Opening one takes
several round trips. Within one site that is quick, and stalls are likelier than cuts: it waits a whole attempt.
"""
LATE_S: Final = 2 * TICK_S
"""Lateness of a turn that is remembered for the log of slow requests. Less is usual on a busy loop."""
STALLS_MAX: Final = 512
"""Late turns that are remembered. They cover 30 s or more, which is longer than a request takes."""


class Wheel:
    """A timer wheel that runs only while there are requests.

    If all of them have distant deadlines, like the catalog feed's request in an idle process, it sleeps until
    shortly before the first is due.

    Attributes:
        tick: The time in ticks, as of the last turn.
        is_turning: Whether a turn is scheduled. Whoever adds an id calls `start` first if not.
        first_attempts: Takes ids that were sent in this tick. They are overdue soon, and due at `first_due_at`.
        other_attempts: Takes ids that were sent in this tick, and have a `wake_after` of their own.
        first_due_at: On the environment's clock.
        attempt_timeout_s: `ATTEMPT_TIMEOUT_S`, lengthened for the round trip.
        overdue_ticks: `OVERDUE_TICKS`, likewise.
        silent_ticks: The silence after which another way to a leader is sought (`SILENT_S`).
    """

    def __init__(
        self,
        environment: Environment,
        unanswered: Collection[int],
        on_overdue: Callable[[int], None],
        on_due: Callable[[int], None],
        round_trip_s: float = 0.0,
    ) -> None:
        """Create a stopped wheel.

        Args:
            environment: Clock and timers.
            unanswered: Ids of attempts that still matter.
            on_overdue: Called with an attempt that has had no answer for `overdue_ticks`.
            on_due: Called with an id whose time is up. It may have been answered.
            round_trip_s: The longest round trip between two zones.
        """
        self.round_trip_s = round_trip_s
        self.attempt_timeout_s = ATTEMPT_TIMEOUT_S + ROUND_TRIPS_PER_ATTEMPT * round_trip_s
        self.overdue_ticks = OVERDUE_TICKS + round(
            ROUND_TRIPS_UNTIL_OVERDUE * round_trip_s / TICK_S
        )
        self._attempt_ticks = round(self.attempt_timeout_s / TICK_S)
        silent_s = SILENT_S if round_trip_s else ATTEMPT_TIMEOUT_S
        self.silent_ticks = max(round(silent_s / TICK_S), self.overdue_ticks)
        self.tick = 0
        self.is_turning = False
        self.first_attempts: list[int] = []
        self.other_attempts: list[int] = []
        self.first_due_at = 0.0
        self._environment = environment
        self._unanswered = unanswered
        self._on_overdue = on_overdue
        self._on_due = on_due
        self._alarm: Timer | None = None
        self._slots: dict[int, list[int]] = {}
        self._recent: deque[tuple[int, list[int], list[int]]] = deque()
        self._turn_due_at = 0.0
        self._stalls: deque[tuple[float, float]] = deque(maxlen=STALLS_MAX)

    def start(self) -> None:
        """Begin to turn."""
        self.is_turning = True
        if self._alarm is not None:
            self._alarm.cancel()
            self._alarm = None
        self._begin_tick(int(self._environment.now() / TICK_S))
        for missed in [
            tick for tick in self._slots if tick <= self.tick
        ]:  # our process stood still
            for attempt in self._slots.pop(missed):
                self.wake_after(attempt, STALL_TICKS * TICK_S)
        self._turn_later()

    def stalls_since(self, since: float) -> list[tuple[float, float]]:
        """Return from when to when the loop was late for a turn, also for the one that is due now."""
        stalls = [stall for stall in self._stalls if stall[1] > since]
        now = self._environment.now()
        if self.is_turning and now - self._turn_due_at > LATE_S:
            stalls.append((self._turn_due_at, now))
        return stalls

    def _turn_later(self) -> None:
        self._turn_due_at = self._environment.now() + TICK_S
        self._environment.call_later(TICK_S, self._turn)

    def wake_after(self, attempt: int, delay_s: float) -> None:
        """Call `on_due` with this id in the first tick after the delay."""
        if not self.is_turning:
            self.start()
        due = max(int((self._environment.now() + delay_s) / TICK_S), self.tick) + 1
        self._slots.setdefault(due, []).append(attempt)

    def _begin_tick(self, tick: int) -> None:
        self.tick = tick
        self.first_attempts, self.other_attempts = [], []
        self.first_due_at = (tick + self._attempt_ticks) * TICK_S
        self._recent.append((tick, self.first_attempts, self.other_attempts))

    def _turn(self) -> None:
        now_s = self._environment.now()
        if now_s - self._turn_due_at > LATE_S:
            self._stalls.append((self._turn_due_at, now_s))
        self._turn_due_at = now_s
        before, now = self.tick, int(now_s / TICK_S)
        if now > before:
            self._begin_tick(now)
            self._find_overdue()
            is_stalled = now - before > STALL_TICKS
            ticks = sorted(self._slots) if is_stalled else range(before + 1, now + 1)
            for tick in ticks:
                for attempt in self._slots.pop(tick, ()) if tick <= now else ():
                    if is_stalled:
                        self.wake_after(attempt, STALL_TICKS * TICK_S)
                    else:
                        self._on_due(attempt)
        if not (self._unanswered or self.first_attempts):
            self._slots.clear()
        elif (spare := self._ticks_to_spare()) > 0:
            self._alarm = self._environment.call_later(spare * TICK_S, self.start)
        else:
            self._turn_later()
            return
        self._recent.clear()
        self.is_turning = False

    def _ticks_to_spare(self) -> int:
        """Return how many ticks the wheel may sleep. It wakes early enough to tell a stall from silence."""
        if any(first or others for _, first, others in self._recent):
            return 0
        for tick in sorted(self._slots):
            if any(attempt in self._unanswered for attempt in self._slots[tick]):
                return tick - self.tick - STALL_TICKS
            del self._slots[tick]
        return 0

    def _find_overdue(self) -> None:
        """Report the overdue attempts. Nearly all are answered by now, and cost nothing further."""
        recent, unanswered = self._recent, self._unanswered
        while recent[0][0] <= self.tick - self.overdue_ticks:
            sent_tick, first, others = recent.popleft()
            left = [attempt for attempt in first if attempt in unanswered]
            if left:
                self._slots.setdefault(sent_tick + self._attempt_ticks, []).extend(left)
            for attempt in left + others:
                self._on_overdue(attempt)
