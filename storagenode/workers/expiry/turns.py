"""Decides which region deletes an expired item of a global table. Pure.

Every region knows of every expiry, and one deletion is enough: it replicates like any other. So the region that
wrote an item last deletes it. The others are its fallbacks, in an order that is the same everywhere, and watch the
longest expired item that this region wrote. While such items disappear, some region is deleting them. If one stays
for `TIMEOUT_S`, the region has left or is not deleting, and the next in line takes over for `TIMEOUT_S`; then the
first region gets another chance.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final, TypeAlias

TIMEOUT_S: Final = 60.0
"""How long a region that is next in line waits for the one in front of it."""

_NUMBERS: Final = 1 << 16

Watched: TypeAlias = tuple[bytes, int]
"""An item's key, and the time stamp of its last write."""


@dataclass(slots=True)
class _Line:
    """What is known of the expired items that one region wrote.

    Attributes:
        watched: The item that has been expired for the longest.
        since: When it was first seen there, monotonic seconds.
        ours_until: The time until which this region deletes these items.
    """

    watched: Watched | None
    since: float
    ours_until: float = 0.0

    def look(self, item: Watched, now: float, timeout_s: float) -> None:
        """Record the item that has now been expired for the longest."""
        if now < self.ours_until:
            return
        if item != self.watched:
            self.watched, self.since = item, now
        elif now - self.since >= timeout_s:
            self.watched, self.ours_until = None, now + TIMEOUT_S


class ExpiryTurns:
    """What one leader has seen of one partition. A new leader has seen nothing, and waits anew."""

    def __init__(self, region: int, regions: Collection[int]) -> None:
        """Create the expiry state of one leadership.

        Args:
            region: Number of this region.
            regions: Numbers of all that have a replica, this one too.
        """
        self._region = region
        self._regions = regions
        self._lines: dict[int, _Line] = {}
        self._looked: set[int] = set()

    def begin(self) -> None:
        """Begin a round, which visits expired items from the longest expired one on."""
        self._looked.clear()

    def is_ours(self, writer: int, item: Watched, now: float) -> bool:
        """Whether to delete an expired item here.

        Args:
            writer: Number of the region that wrote it last; 0: this one.
            item: The item's key and time stamp.
            now: Monotonic seconds.
        """
        in_front = self._in_front(writer or self._region)
        if not in_front:
            return True
        line = self._lines.setdefault(writer, _Line(item, now))
        if writer not in self._looked:
            self._looked.add(writer)
            line.look(item, now, in_front * TIMEOUT_S)
        return now < line.ours_until

    def _in_front(self, writer: int) -> int:
        """How many regions come before this one: first who wrote the item, if it still has a replica."""
        own = (self._region - writer) % _NUMBERS
        return sum((region - writer) % _NUMBERS < own for region in self._regions)
