"""How the daily sums of `quorate usage` are stored, and the sums of one router.

Each month has three topics, whose names begin with the format's version. Readers add their records up.

    usage 1 MONTH consumed   a `Consumed` for each day, router process, table and set of tags
    usage 1 MONTH held       a `HeldDay` for each day and table
    usage 1 MONTH tags       each set of tags, under its id. It is written with the first record that names it

A month's first minutes have the tags that were last seen in the month before. So tags are kept a month longer.
"""

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from runtime.history.journal import Journal
from runtime.history.table import HistoryTable, Record, time_key
from services.usage.holdings import HeldDay, Life, Tags, tags_id_of
from services.usage.months import Month, day_of, month_of
from services.usage.totals import Consumed

TOPICS: Final = "usage "
"""What the topics of all versions begin with."""
VERSION: Final = 1
OPEN_SUMS_MAX: Final = 10_000
"""Maximum sums that a router adds to. At this number it begins new records for all."""

_encode = msgspec.msgpack.Encoder().encode
_decode_consumed = msgspec.msgpack.Decoder(Consumed).decode
_decode_held = msgspec.msgpack.Decoder(HeldDay).decode
_decode_tags = msgspec.msgpack.Decoder(Tags).decode


def _topic(month: Month, kind: str) -> str:
    return f"{TOPICS}{VERSION} {month} {kind}"


def _record(kind: str, day_s: int, key: str, content: object, version: int) -> Record:
    month = month_of(day_s)
    expires_s = month.later(1 if kind == "tags" else 0).expires_s
    return Record(_topic(month, kind), key, _encode(content), expires_s, version)


class _OpenSum:
    def __init__(self, day_s: int, life: Life, tags: Tags, key: str) -> None:
        self.consumed = Consumed(life, tags_id_of(tags))
        self._day_s = day_s
        self._key = f"{time_key(day_s)} {key}"
        self._unwritten_tags = tags

    def records(self, version: int) -> Iterator[Record]:
        if self._unwritten_tags:
            yield _record("tags", self._day_s, self.consumed.tags_id, self._unwritten_tags, 0)
        yield _record("consumed", self._day_s, self._key, self.consumed, version)

    def written(self) -> None:
        self._unwritten_tags = ()


class UsageSums:
    """The daily sums, as one process reads and writes them. Every coroutine may raise `HistoryUnavailable`."""

    def __init__(self, table: HistoryTable, journal: Journal) -> None:
        self._table = table
        self._journal = journal
        self._day_s = 0
        self._open: dict[tuple[Life, Tags], _OpenSum] = {}

    def consume(self, life: Life, tags: Tags, time_s: float, reads: float, writes: float) -> None:
        """Add units that this process has served. The journal writes them."""
        day_s = day_of(time_s)
        if day_s != self._day_s or len(self._open) >= OPEN_SUMS_MAX:
            # The journal holds those that are still to be written.
            self._day_s, self._open = day_s, {}
        found = self._open.get((life, tags))
        if found is None:
            found = self._open[life, tags] = _OpenSum(day_s, life, tags, self._journal.new_key())
        found.consumed.read_units += reads
        found.consumed.write_units += writes
        self._journal.note(found)

    async def write_tags(self, day_s: int, tags: Mapping[str, Tags]) -> None:
        """Store sets of tags, given by their ids, for the month of a day."""
        await self._table.write([_record("tags", day_s, *each, 0) for each in tags.items()])

    async def write_held(self, days: Sequence[HeldDay]) -> None:
        """Store days. None replaces a stored one that is summed further."""
        await self._table.write(
            [_record("held", each.day_s, _held_key(each), each, each.until_s) for each in days]
        )

    async def held_on(self, day_s: int) -> list[HeldDay]:
        """Return what all tables have held on one day."""
        topic = _topic(month_of(day_s), "held")
        records = await self._table.read(topic, time_key(day_s), time_key(day_s + 1))
        return [_decode_held(each.data) for each in records]

    async def tags_of(self, month: Month) -> dict[str, Tags]:
        """Return all sets of tags that the sums of a month may name, by their ids."""
        return {
            record.key: _decode_tags(record.data)
            for each in (month.later(-1), month)
            for record in await self._table.read(_topic(each, "tags"))
        }

    async def sums_of(self, month: Month) -> AsyncIterator[Consumed | HeldDay]:
        """Yield all sums of a month."""
        for kind, decode in (("consumed", _decode_consumed), ("held", _decode_held)):
            async for page in self._table.pages(_topic(month, kind)):
                for record in page:
                    yield decode(record.data)


def _held_key(day: HeldDay) -> str:
    return f"{time_key(day.day_s)} {day.life.name} {day.life.created_ms}"
