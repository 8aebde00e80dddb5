"""Rate limits as a moving mark that a counter of used units may not pass.

Admitting a request compares two numbers, `used < stop`; the clock is read only when they have met. A request's cost
is known when it is done, so a counter may pass its mark. Later requests wait until the mark has caught up.
"""

from typing import Final

PASSED_S: Final = 0.01
"""With throttling off, the seconds' worth of units by which a counter that has met its mark is let through."""


class Mark:
    """The value up to which a counter may grow. It advances with time.

    Attributes:
        stop: The current value.
        rate: The units by which it advances each second.
        depth: The furthest that time alone moves it ahead of the counter.
        filled_at: When it was last advanced, in monotonic seconds.
    """

    __slots__ = ("depth", "filled_at", "rate", "stop")

    def __init__(self, rate: float, depth: float, now: float, used: float = 0.0) -> None:
        """Create a mark that is the full `depth` ahead of the counter."""
        self.rate = rate
        self.depth = depth
        self.filled_at = now
        self.stop = used + depth

    def fill(self, used: float, now: float) -> bool:
        """Advance the mark to `now`, and return whether the counter is below it."""
        gained = min(self.stop + self.rate * (now - self.filled_at), used + self.depth)
        self.filled_at = now
        if gained > self.stop:
            self.stop = gained
        return used < self.stop

    def let_on(self, used: float) -> int:
        """Move the mark a little past the counter because throttling is off, and return the units granted."""
        passed = max(int(self.rate * PASSED_S), 1)
        self.stop = used + passed
        return passed
