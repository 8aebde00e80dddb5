"""Decides whether jobs give way, how large their steps are, and how long they rest (pure)."""

from math import inf
from typing import Final

GIVE_WAY_S: Final = 0.5
"""How long jobs give way after a sign of clients, or of a replica that is being rebuilt."""
TURN_S_MAX: Final = 0.005
"""A step that takes longer waits for a disk or another node. The turn then ends, and the step goes on."""
REST_S_MAX: Final = 0.5
"""The longest rest. A process that was stopped during a step must not rest for as long again."""
LATE_S: Final = 0.004
"""Steps grow with the loop's lateness from here on. So jobs keep about a twentieth of a saturated loop."""
LATENESS_S_MAX: Final = 0.05
LATENESS_WEIGHT: Final = 0.1
"""The most that one late timer counts for, and its weight in the mean. A single stall leaves steps small."""


class Pacing:
    """What one process knows of the work that comes before jobs. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._gives_way_until = -inf
        self._lateness_s = 0.0

    def give_way(self, now: float) -> None:
        """Record a sign of work that comes first."""
        self._gives_way_until = now + GIVE_WAY_S

    def gives_way(self, now: float) -> bool:
        """Whether jobs take turns and rest. If not, they run at full speed."""
        return now < self._gives_way_until

    def note_lateness(self, lateness_s: float) -> None:
        """Record by how much a rest has outlasted its time."""
        counted_s = min(max(lateness_s, 0.0), LATENESS_S_MAX)
        self._lateness_s += LATENESS_WEIGHT * (counted_s - self._lateness_s)

    def step_size(self, short: int, full: int, now: float) -> int:
        """Return the size of a step: `short` takes about a millisecond, and `full` is best for the job."""
        if not self.gives_way(now):
            return full
        return min(int(short * max(self._lateness_s / LATE_S, 1.0)), full)


def shared_rest_s(took_s: float, steps: float) -> float:
    """Return how long all jobs rest after a turn, which has held the work of so many steps."""
    return min(min(took_s, TURN_S_MAX) * max(steps, 1.0), REST_S_MAX)


def own_rest_s(took_s: float) -> float:
    """Return how long one job rests for the part of its step that has outlasted the turn."""
    return min(max(took_s - TURN_S_MAX, 0.0), REST_S_MAX)
