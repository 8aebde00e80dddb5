"""Whether a process is short of cores: it waits for one longer than it runs.

Such a process finds its requests overdue although their leaders are well. So the cluster client then waits longer
before it asks who leads.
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
