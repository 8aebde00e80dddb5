"""How long a partition's unsent changes have waited, by the monotonic clock. Pure.

Their time stamps cannot tell: one from a clock that was ahead stays young for hours.
"""

from collections import deque
from typing import Final

from proto.wire.region_messages import BEHIND_MS

GRAIN_S: Final = 0.05
"""Changes that arrive within this time share a mark."""
MARKS_MAX: Final = 1_000
"""With so many marks, later changes share the last one, and so seem older than they are."""


class Arrivals:
    """The times at which a sender first saw the changes that it has yet to deliver."""

    def __init__(self, sent: int, position: int, now_s: float) -> None:
        """Begin with a feed that ends at `position`, and is delivered up to `sent`.

        What an earlier leader has left is of unknown age, so it counts as late.
        """
        self._seen = position
        self._marks = deque([(sent + 1, now_s - BEHIND_MS / 1000)] if sent < position else [])

    def arrived(self, position: int, now_s: float) -> None:
        """Note that the feed ends at this position now."""
        marks = self._marks
        if position > self._seen:
            if not marks or (now_s - marks[-1][1] >= GRAIN_S and len(marks) < MARKS_MAX):
                marks.append((self._seen + 1, now_s))
            self._seen = position

    def delivered(self, sent: int) -> None:
        """Forget the changes up to a position."""
        marks = self._marks
        if sent >= self._seen:
            marks.clear()
        while len(marks) > 1 and marks[1][0] <= sent + 1:
            marks.popleft()

    def waited_s(self, now_s: float) -> float:
        """Return a time that no undelivered change has waited longer than."""
        return now_s - self._marks[0][1] if self._marks else 0.0
