"""Dates a table's changes by when they were written, in any region, and says which old items are proven. Pure.

The archive's own times are those of arrival, so it shows what this region held. What the *table* held at a time is
each item's newest version with a stamp up to that time. That version may have come later, or never: a push and a
repair bring only an item's newest version, and one that loses to a newer write leaves no record.

A `Watermark` closes that gap. Once the replica is complete up to a time, it has each item's version of that time or
a newer one. So an item's old state is proven if no newer version had come by then.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from proto.wire.archive_messages import Watermark
from runtime.archive.formats import Change, Segment


class Dated(NamedTuple):
    """A change with what its segment knows of its origin.

    Attributes:
        key, body, time_us: As in `Change`.
        stamp_us: It was written no later than this.
        region: None if this region wrote it; else the one that did, or empty if that is not known.
        complete_us: When it came, the partition was known to have all regions' writes up to this time.
    """

    key: bytes
    body: bytes | None
    time_us: int
    stamp_us: int
    region: str | None
    complete_us: int


class SuspectKey(NamedTuple):
    """A key whose change may have replaced a version that this region never had. `Dated` has the fields."""

    key: bytes
    complete_us: int
    region: str


def dated(segment: Segment) -> list[Dated]:
    """Return all changes of a segment."""
    ahead, complete_us, found = deque(segment.watermarks), 0, []
    for place, (key, body, time_us) in enumerate(segment.changes):
        while ahead and ahead[0][0] <= place:
            complete_us = max(complete_us, ahead.popleft()[1].complete_us)
        stamp_us, region = segment.foreign.get(place, (time_us, None))
        found.append(Dated(key, body, time_us, stamp_us, region, complete_us))
    return found


class Dating:
    """Sorts the changes of one partition, with those of its ancestors, for the period (since, until] of stamps.

    Attributes:
        needed_us: A `SuspectKey` whose `complete_us` reaches this is cleared. It can fall until all segments are
            read.
        late_us: The last arrival of a version from before the period; at least the period's start.
    """

    def __init__(self, since_us: int, until_us: int, present: Watermark | None) -> None:
        """Create it. `present` is a fresh watermark; None without replicas, where this region's past counts."""
        self._since_us, self._until_us = since_us, until_us
        self._has_replicas = present is not None
        self._complete_us = 0
        self.needed_us = self.late_us = since_us
        if present is not None:
            self.learn([present])

    def learn(self, watermarks: Iterable[Watermark]) -> None:
        """Take note of watermarks, in any order.

        If no other region wrote between some time and the period's start, being complete up to that time is enough.
        """
        for each in watermarks:
            if each.complete_us >= self._since_us:
                self.needed_us = min(self.needed_us, max(each.written_us, 1))

    def in_period(self, changes: Sequence[Dated]) -> tuple[list[Change], list[SuspectKey]]:
        """Return the feed's next changes that were written in the period, with stamps, and the suspect keys."""
        written: list[Change] = []
        suspects: list[SuspectKey] = []
        for key, body, time_us, stamp_us, region, complete_us in changes:
            # A new leader knows no watermark at first, but its partition has lost nothing.
            self._complete_us = max(self._complete_us, complete_us)
            if stamp_us <= self._since_us:
                self.late_us = max(self.late_us, time_us)
            elif stamp_us <= self._until_us:
                written.append((key, body, stamp_us))
                if self._complete_us >= self._since_us:
                    continue
                if region is not None:
                    suspects.append(SuspectKey(key, 0, region))
                elif self._has_replicas:
                    suspects.append(SuspectKey(key, self._complete_us, ""))
        return written, suspects

    def earlier(self, changes: Iterable[Dated]) -> list[Change]:
        """Return the changes that were written before the period, whenever they came."""
        return [each[:3] for each in changes if each.stamp_us <= self._since_us]
