"""How near a process is to the end of its CPU.

One that waits for a core longer than it runs finds its requests overdue although their leaders are well. So the
cluster client then waits longer before it asks who leads (`CpuPressure`). A storage node that uses all that it may
gives leaderships away (`BusyTime`).
"""

from collections.abc import Callable
from typing import Final

from runtime import system

SAMPLE_S: Final = 0.05
"""The least time between two readings. One takes about 20 µs, and each halves the weight of the earlier ones."""
ONSET: Final = 1.0
"""Seconds of waiting for each second of running at which pressure begins. Half-loaded cores stay well below it."""


def no_pressure() -> bool:
    """Stand in for `CpuPressure.is_high` where nobody measures it."""
    return False


class CpuPressure:
    """Follows the scheduler's account of one thread: the one that calls `is_high`."""

    def __init__(
        self,
        now: Callable[[], float],
        read: Callable[[], tuple[float, float]] = system.scheduler_times,
    ) -> None:
        """Create; `read` returns the seconds that the thread has run so far, and those it has waited for a core."""
        self._now = now
        self._read = read
        self._read_at = now()
        self._totals = read()
        self._ran_s = self._waited_s = 0.0
        self._is_high = False

    def is_high(self) -> bool:
        """Return whether the thread has recently been short of cores."""
        now = self._now()
        if now - self._read_at >= SAMPLE_S:
            self._read_at = now
            ran_s, waited_s = totals = self._read()
            if ran_s > self._totals[0]:  # else it could not be read
                self._ran_s = self._ran_s / 2 + ran_s - self._totals[0]
                self._waited_s = self._waited_s / 2 + waited_s - self._totals[1]
                self._totals = totals
                self._is_high = self._waited_s > ONSET * self._ran_s
            else:
                self._is_high = False
        return self._is_high


class BusyTime:
    """Counts the time for which a process would have had to run at its limit to do its work.

    One limit is the single core of its loop. The other is that of its container, which all threads share. The count
    is proportional to the work, so it also tells how much more would fit. Time spent throttled would not: that is 0
    until the limit is reached.
    """

    def __init__(
        self,
        loop_seconds: Callable[[], float],
        process_seconds: Callable[[], float],
        cores: Callable[[], float],
    ) -> None:
        """Create it from the CPU times of the loop and of all threads, and the cores that the process may use."""
        self._loop_seconds = loop_seconds
        self._process_seconds = process_seconds
        self._cores = cores
        self._loop_s = self._process_s = self._busy_s = 0.0

    def seconds(self) -> float:
        """Return the count so far."""
        loop_s, process_s = self._loop_seconds(), self._process_seconds()
        self._busy_s += max(loop_s - self._loop_s, (process_s - self._process_s) / self._cores())
        self._loop_s, self._process_s = loop_s, process_s
        return self._busy_s
