"""How series are stored, and reading them.

A *block* is what one process says of one series in one hour: a record under the series' topic, with a summary for
each minute. Readers add all blocks up, so nobody has to merge them in the table. The topic `series` has a record
for each series, by which they are listed. All data is MessagePack, and fields are only added at the end.
"""

from collections.abc import Callable, Iterator, Sequence
from hashlib import sha256
from typing import Final, NamedTuple

import msgspec

from catalog.tables.system_tables import is_system
from runtime.cluster.catalog_view import CatalogView
from runtime.history.table import HistoryTable, HistoryUnavailable, Record, time_key
from services.metrics.series import (
    CONSUMED_READS,
    CONSUMED_WRITES,
    COUNT,
    DYNAMODB,
    HOUR_S,
    INDEX_NAME,
    MINUTE_S,
    TABLE_NAME,
    Series,
    minute_of,
    of_table,
)
from services.metrics.summaries import ZERO, Summary, merged

SERIES_TOPIC: Final = "series"
PUT_SERIES_MAX: Final = 20_000
"""Maximum number of series outside the cluster's own namespaces."""
COUNT_S: Final = 60.0
"""Minimum interval between two recounts of the series that `PUT_SERIES_MAX` limits."""
BLOCK_POINTS_MAX: Final = 60

_OWN_NAMESPACES: Final = ("AWS/", "Quorate/")


class TooManySeries(HistoryUnavailable):
    """There are `PUT_SERIES_MAX` series already. Nothing was written."""


class Point(NamedTuple):
    """Values of a series. `time_s` is the first Unix second of their minute, or their second in high resolution."""

    series: Series
    unit: str
    time_s: float
    summary: Summary


class Listed(NamedTuple):
    """A series, and the end of the last hour in which it had a value, or the present if that is earlier."""

    series: Series
    last_s: float


class Block(msgspec.Struct, array_like=True, gc=False):
    """Summaries by the seconds since the beginning of their hour."""

    unit: str
    points: dict[int, Summary]


_encode = msgspec.msgpack.Encoder().encode
_decode_block = msgspec.msgpack.Decoder(Block).decode
_decode_series = msgspec.msgpack.Decoder(Series).decode


def hour_of(unix_s: float) -> int:
    """The first second of the hour."""
    return int(unix_s // HOUR_S) * HOUR_S


def block_record(
    series: Series, hour_s: int, key: str, block: Block, retention_s: float, version: int
) -> Record:
    """The record of a block; `key` is the writer's own."""
    expires_s = hour_s + HOUR_S + retention_s
    return Record(_topic(series), f"{time_key(hour_s)} {key}", _encode(block), expires_s, version)


def listing_record(series: Series, hour_s: int, retention_s: float) -> Record:
    """The record that lists a series as long as its block of that hour is kept."""
    expires_s = hour_s + HOUR_S + retention_s
    return Record(SERIES_TOPIC, _listing_key(series), _encode(series), expires_s, hour_s)


def _digest(series: Series) -> str:
    return sha256(_encode(series)).hexdigest()[:24]


def _topic(series: Series) -> str:
    return f"m {_digest(series)}"


def _listing_key(series: Series) -> str:
    return f"{series.namespace}\t{_digest(series)}"


class Metrics:
    """The stored series. Every method raises `HistoryUnavailable` if the table does not answer."""

    def __init__(
        self,
        table: HistoryTable,
        view: CatalogView,
        wall_clock: Callable[[], float],
        new_key: Callable[[], str],
        retention_s: float,
    ) -> None:
        """Create; `new_key` is `Journal.new_key`."""
        self._table = table
        self._view = view
        self._wall_clock = wall_clock
        self._new_key = new_key
        self._retention_s = retention_s
        self._put_series: set[Series] = set()
        self._counted_at = -COUNT_S

    async def read(
        self, series: Series, start_s: float, end_s: float
    ) -> dict[str, dict[int, Summary]]:
        """The values from `start_s` on and before `end_s`, by unit and Unix second, the oldest first.

        A table or index has consumed 0 units in each minute of its life of which nothing else is known.
        """
        parts: dict[str, dict[int, list[Summary]]] = {}
        first, end = time_key(hour_of(start_s)), time_key(end_s)
        async for page in self._table.pages(_topic(series), first, end):
            for record in page:
                hour_s = int(record.key.partition(" ")[0]) // 1000
                block = _decode_block(record.data)
                for offset_s, summary in block.points.items():
                    if start_s <= hour_s + offset_s < end_s:
                        of_unit = parts.setdefault(block.unit, {})
                        of_unit.setdefault(hour_s + offset_s, []).append(summary)
        is_consumed = series.name in (CONSUMED_READS, CONSUMED_WRITES)
        found = {
            unit: {
                time_s: each[0] if len(each) == 1 else merged(each, with_buckets=not is_consumed)
                for time_s, each in sorted(points.items())
            }
            for unit, points in parts.items()
        }
        if is_consumed and (minutes := self._minutes_of_life(series, start_s, end_s)):
            filled = dict.fromkeys(minutes, ZERO) | found.get(COUNT, {})
            is_ordered = len(filled) == len(minutes)
            found[COUNT] = filled if is_ordered else dict(sorted(filled.items()))
        return found

    async def sums(self, series: Series, start_s: int, end_s: int) -> list[float]:
        """The sum of each minute from one up to another, or 0. Over days this is many times cheaper than `read`."""
        sums = [0.0] * ((end_s - start_s) // MINUTE_S)
        first, end = time_key(hour_of(start_s)), time_key(end_s)
        async for page in self._table.pages(_topic(series), first, end):
            for record in page:
                shift_s = int(record.key.partition(" ")[0]) // 1000 - start_s
                low_s, high_s = -shift_s, end_s - start_s - shift_s
                for offset_s, summary in _decode_block(record.data).points.items():
                    if low_s <= offset_s < high_s:
                        sums[(shift_s + offset_s) // MINUTE_S] += summary.sum
        return sums

    def _minutes_of_life(self, series: Series, start_s: float, end_s: float) -> range:
        dimensions = dict(series.dimensions)
        name, index = dimensions.get(TABLE_NAME, ""), dimensions.get(INDEX_NAME, "")
        table = self._view.tables.get(name)
        if (
            not self._retention_s
            or table is None
            or is_system(table)
            or series != of_table(series.name, name, index)
            or (index and table.global_index(index) is None)
        ):
            return range(0)
        now_s = self._wall_clock()
        # Before there was history, nobody counted.
        counted_s = (self._table.created_s or now_s) - MINUTE_S
        since_s = minute_of(max(table.created_ms / 1000, now_s - self._retention_s, counted_s))
        first_s = max(since_s, -minute_of(-start_s))
        return range(first_s, -minute_of(-min(end_s, now_s)), MINUTE_S)

    async def listed(self, namespace: str | None = None) -> list[Listed]:
        """All series that have values, or those of one namespace, in their order."""
        now_s = self._wall_clock()
        bounds = ("", "") if namespace is None else (f"{namespace}\t", f"{namespace}\n")
        found: dict[Series, float] = {}
        async for page in self._table.pages(SERIES_TOPIC, *bounds):
            for record in page:
                found[_decode_series(record.data)] = min(record.version + HOUR_S, now_s)
        if self._retention_s and namespace in (None, DYNAMODB):
            found.update(dict.fromkeys(self._consumed_series(), now_s))
        return [Listed(*each) for each in sorted(found.items())]

    def _consumed_series(self) -> Iterator[Series]:
        for table in self._view.tables.values():
            if not is_system(table):
                for index in ("", *(index.name for index in table.global_indexes)):
                    yield of_table(CONSUMED_READS, table.name, index)
                    yield of_table(CONSUMED_WRITES, table.name, index)

    async def put(self, points: Sequence[Point], name: str = "") -> None:
        """Add values; they are durable when this returns. A put of the same `name` replaces the earlier one.

        Raises:
            TooManySeries: New series would exceed `PUT_SERIES_MAX`.
        """
        await self._admit({point.series for point in points})
        hours: dict[tuple[Series, str, int], dict[int, list[Summary]]] = {}
        for series, unit, time_s, summary in points:
            hour_s = hour_of(time_s)
            offsets = hours.setdefault((series, unit, hour_s), {})
            offsets.setdefault(int(time_s) - hour_s, []).append(summary)
        records = []
        for (series, unit, hour_s), offsets in hours.items():
            records.append(listing_record(series, hour_s, self._retention_s))
            summaries = [(offset_s, merged(each)) for offset_s, each in offsets.items()]
            for first in range(0, len(summaries), BLOCK_POINTS_MAX):
                block = Block(unit, dict(summaries[first : first + BLOCK_POINTS_MAX]))
                key = f"{name} {unit} {first}" if name else self._new_key()
                records.append(block_record(series, hour_s, key, block, self._retention_s, 0))
        await self._table.write(records)

    async def _admit(self, wanted: set[Series]) -> None:
        if wanted <= self._put_series:
            return
        if abs(self._wall_clock() - self._counted_at) >= COUNT_S:
            self._put_series = {
                each.series
                for each in await self.listed()
                if not each.series.namespace.startswith(_OWN_NAMESPACES)
            }
            self._counted_at = self._wall_clock()
        if len(self._put_series) + len(wanted - self._put_series) > PUT_SERIES_MAX:
            raise TooManySeries(f"There is a limit of {PUT_SERIES_MAX} custom metrics.")
        self._put_series |= wanted
