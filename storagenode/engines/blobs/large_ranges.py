"""The key ranges whose large values go to blob files, and what has been written to each of them."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from storagenode.engines.blobs.formats import BLOB_BYTES_MIN
from storagenode.engines.engine import Mutation, Range


@dataclass(slots=True, weakref_slot=True, eq=False)
class LargeRange:
    """The items or the change feed of one partition, once they are large. It has blob files of its own.

    Attributes:
        start: Its lowest key.
        end: The key behind it.
        queue: The large values that were written and are still to be moved.
        queued_bytes: Their size.
        file: The number of the file that is appended to; None if the next move begins one.
        writes: How many mutations it has had.
        needs_conversion: Whether LevelDB may hold many large values of it that are not queued.
    """

    start: bytes
    end: bytes
    queue: dict[bytes, bytes] = field(default_factory=dict)
    queued_bytes: int = 0
    file: int | None = None
    writes: int = 0
    needs_conversion: bool = True


class LargeRanges:
    """The large ranges of one engine. `note` must see every batch of its users that the store gets.

    Attributes:
        ranges: The ranges in key order.
        queued_bytes: The size of all queued values.
        long_bytes: The size beyond which a queue is long.
        has_long_queue: Set whenever a write meets a long queue.
        is_watching: Whether `note` has anything to do.
    """

    def __init__(self, queued_bytes_max: int, long_bytes: int) -> None:
        """Create; values beyond `queued_bytes_max` stay in LevelDB until their range is converted."""
        self.ranges: list[LargeRange] = []
        self.queued_bytes = 0
        self.queued_bytes_max = queued_bytes_max
        self.long_bytes = long_bytes
        self.has_long_queue = self.is_watching = False
        self._starts: list[bytes] = []
        self._watches: list[set[bytes]] = []

    def replace(self, ranges: Iterable[Range]) -> None:
        """Set the ranges, which must not overlap. Those that stay keep their state."""
        known = {(each.start, each.end): each for each in self.ranges}
        self.ranges = [known.pop(each, LargeRange(*each)) for each in sorted(ranges)]
        self._starts = [each.start for each in self.ranges]
        for gone in known.values():
            self.take_queue(gone)
        self.is_watching = bool(self.ranges or self._watches)

    def of(self, key: bytes) -> LargeRange | None:
        """The range that holds a key."""
        at = bisect_right(self._starts, key)
        return self.ranges[at - 1] if at and key < self.ranges[at - 1].end else None

    def note(self, mutations: Sequence[Mutation]) -> None:
        """Queue the large values that were written, and drop the queued ones that they replace."""
        for written in self._watches:
            written.update([key for key, _ in mutations])
        starts, ranges = self._starts, self.ranges
        for key, value in mutations:
            at = bisect_right(starts, key)
            if not at or key >= (large := ranges[at - 1]).end:
                continue
            large.writes += 1
            growth = -len(large.queue.pop(key, b""))
            if value is not None and len(value) >= BLOB_BYTES_MIN:
                if self.queued_bytes < self.queued_bytes_max:
                    large.queue[key] = value
                    growth += len(value)
                else:
                    large.needs_conversion = True
                if large.queued_bytes + len(value) > self.long_bytes:
                    self.has_long_queue = True
            large.queued_bytes += growth
            self.queued_bytes += growth

    def take_queue(self, large: LargeRange) -> dict[bytes, bytes]:
        """Empty a range's queue, and return what it held."""
        queue, large.queue = large.queue, {}
        self.queued_bytes -= large.queued_bytes
        large.queued_bytes = 0
        return queue

    @contextmanager
    def watching(self) -> Iterator[set[bytes]]:
        """Collect the keys that are written within the context: what was read of them before is outdated."""
        written: set[bytes] = set()
        self._watches.append(written)
        self.is_watching = True
        try:
            yield written
        finally:
            self._watches = [each for each in self._watches if each is not written]
            self.is_watching = bool(self.ranges or self._watches)
