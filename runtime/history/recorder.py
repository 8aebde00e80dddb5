"""Adds values to series, in memory; the journal writes them."""

from collections.abc import Callable, Iterator
from typing import Final

from runtime.history.journal import Journal
from runtime.history.metrics import Block, block_record, hour_of, listing_record
from runtime.history.table import Record
from services.metrics.series import COUNT, Series, minute_of
from services.metrics.summaries import Summary, merged, single

BLOCKS_MAX: Final = 100_000
"""Maximum blocks in memory; further values are dropped. They pile up only while the table is unavailable."""
BLOCK_BYTES: Final = 2000
"""Written size at which a block is closed, so that a whole hour is not rewritten again and again."""


class _OpenBlock:
    def __init__(self, recorder: "Recorder", series: Series, unit: str, hour_s: int) -> None:
        self.block = Block(unit, {})
        self._recorder = recorder
        self._series = series
        self._hour_s = hour_s
        self._key = recorder.journal.new_key()
        self._is_listed = False
        self._size = 0

    def records(self, version: int) -> Iterator[Record]:
        series, hour_s, retention_s = self._series, self._hour_s, self._recorder.retention_s
        record = block_record(series, hour_s, self._key, self.block, retention_s, version)
        self._size = len(record.data)
        yield record
        if not self._is_listed:
            yield listing_record(series, hour_s, retention_s)

    def written(self) -> None:
        self._is_listed = True
        if self._size > BLOCK_BYTES:
            self._recorder.close(self._series, self._hour_s, self)


class Recorder:
    """Records one process's metric values in blocks.

    Attributes:
        journal: Writes its blocks.
        retention_s: How long they are kept; 0: nothing is recorded.
        dropped: The number of values dropped because of `BLOCKS_MAX`.
    """

    def __init__(
        self, journal: Journal, wall_clock: Callable[[], float], retention_s: float
    ) -> None:
        self.journal = journal
        self.retention_s = retention_s
        self.dropped = 0
        self._wall_clock = wall_clock
        self._hour_s = 0
        self._blocks: dict[Series, _OpenBlock] = {}

    def count(
        self, series: Series, value: float, unit: str = COUNT, time_s: float | None = None
    ) -> None:
        """Add one value of a series that has no percentiles; by default to the present minute."""
        self.add(series, single(value), unit, time_s, with_buckets=False)

    def add(
        self,
        series: Series,
        summary: Summary,
        unit: str,
        time_s: float | None = None,
        *,
        with_buckets: bool = True,
    ) -> None:
        """Add values to a minute of a series, which always has this unit; by default to the present minute."""
        if not self.retention_s:
            return
        minute_s = minute_of(self._wall_clock() if time_s is None else time_s)
        hour_s = hour_of(minute_s)
        if hour_s != self._hour_s:
            # The journal holds those that are still to be written.
            self._hour_s, self._blocks = hour_s, {}
        open_block = self._blocks.get(series)
        if open_block is None:
            if max(len(self._blocks), self.journal.waiting) >= BLOCKS_MAX:
                self.dropped += 1
                return
            open_block = self._blocks[series] = _OpenBlock(self, series, unit, hour_s)
        points = open_block.block.points
        before = points.get(minute_s - hour_s)
        if before is not None:
            summary = merged((before, summary), with_buckets=with_buckets)
        points[minute_s - hour_s] = summary
        self.journal.note(open_block)

    def close(self, series: Series, hour_s: int, open_block: object) -> None:
        """Let further values of a series begin another block."""
        if hour_s == self._hour_s and self._blocks.get(series) is open_block:
            del self._blocks[series]
