"""Counts one replica's tombstones. The count is kept in memory only. Pure.

Applying an entry reads nothing, so a tombstone that replaces an earlier one of its key is counted again. A scan of
the records (`workers.regions.tombstones`) corrects that. It runs beside the writes: what changes behind its cursor
is added to its result.
"""

from dataclasses import dataclass
from typing import Final

RECORD_BYTES: Final = 32
"""What a tombstone counts for beside its key: its record, and the engine's framing."""
RECOUNT_DIVISOR: Final = 8
"""A scan is due when more than one in this many tombstones has come since the last. That bounds the error, and the
records that are read for each new tombstone."""


@dataclass(slots=True)
class Sums:
    """Some tombstones: their number, their bytes, and a time before which none was stored (0 without any)."""

    count: int = 0
    size_bytes: int = 0
    oldest_us: int = 0

    def add(self, key: bytes, sign: int = 1) -> None:
        """Count a tombstone, or with a `sign` of -1 take it off."""
        self.count = max(self.count + sign, 0)
        self.size_bytes = max(self.size_bytes + sign * (len(key) + RECORD_BYTES), 0)

    def note_time(self, stored_us: int) -> None:
        """Record when one of the tombstones was stored."""
        self.oldest_us = min(self.oldest_us or stored_us, stored_us)


class TombstoneTally:
    """The running count of one replica's tombstones.

    Attributes:
        sums: The present figures. Before the first scan they cover only what was applied in this process.
        scanned: The figures of the keys up to `cursor`, while a scan runs.
        cursor: The keyspace key that the scan has reached; empty if none runs.
        fullness: How much of its bound the table's tombstones take on this node. 1 is all of it.
    """

    __slots__ = ("_end", "_unscanned", "cursor", "fullness", "scanned", "sums")

    def __init__(self) -> None:
        self.sums, self.scanned = Sums(), Sums()
        self.cursor = b""
        self.fullness = 0.0
        self._end = b""  # of the range at the last scan
        self._unscanned = 0

    def is_full(self) -> bool:
        """Whether the partition may begin no further deletion."""
        return self.fullness >= 1

    def add(self, key: bytes, stored_us: int) -> None:
        """Count a tombstone that is being stored."""
        self._unscanned += 1
        for sums in self._covering(key):
            sums.add(key)
            sums.note_time(stored_us)

    def remove(self, key: bytes) -> None:
        """Take off a tombstone that is being forgotten."""
        for sums in self._covering(key):
            sums.add(key, -1)

    def _covering(self, key: bytes) -> tuple[Sums, ...]:
        return (self.sums, self.scanned) if key <= self.cursor else (self.sums,)

    def needs_scan(self, end: bytes) -> bool:
        """Whether the figures are too rough, or not those of the range that now ends at `end`."""
        return end != self._end or self._unscanned * RECOUNT_DIVISOR > self.sums.count

    def begin_scan(self) -> None:
        """Begin to count anew. Another scan is needed unless this one ends."""
        self.scanned, self.cursor, self._end, self._unscanned = Sums(), b"", b"", 0

    def end_scan(self, end: bytes) -> None:
        """Adopt the result of a scan of the range up to `end`."""
        self.sums, self.cursor, self._end = self.scanned, b"", end
