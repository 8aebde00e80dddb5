"""The keys that Contributor Insights count: how they are stored, and reading them.

Each router writes one record for each rule and minute, with the largest contributors that it has seen.

The samples of keys that storage nodes keep would not do: they are too coarse for exact counts, and know no
throttled requests.
"""

from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

import msgspec

from catalog.erasures.hot_keys import ErasedHotKeys
from catalog.erasures.rows import ErasureRow
from catalog.insight_rows import InsightRow, rules_of
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_names import key_names
from runtime.history.table import HistoryTable, Record, time_key
from runtime.history.tallies import Keys
from services.metrics.heavy_hitters import HeavyHitters, distinct, smallest
from services.metrics.series import MINUTE_S

CONTRIBUTORS_MAX: Final = 100
"""Maximum number of contributors in one record, and in one report."""
KEYS_BYTES_MAX: Final = 32 << 10
"""Maximum size of the keys in one record. The first key is always included."""
READ_KEYS_MAX: Final = 20_000
"""Approximate maximum number of contributors kept in memory while a long span is read."""


class _Stored(msgspec.Struct, array_like=True, gc=False):
    total: float
    largest: list[tuple[Keys, float]]
    checksums: list[int]
    distinct: int


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Stored).decode
_decode_keys = msgspec.msgpack.Decoder(Keys).decode


def _topic(row: InsightRow, kind: str) -> str:
    return f"c {row.name} {row.enabled_ms} {kind}"


def _minute_of(record: Record) -> int:
    return int(record.key.partition(" ")[0]) // 1000


@dataclass(eq=False, slots=True)
class RuleMinute:
    """What one router has counted for a rule in a minute; a `journal.Pending`.

    Attributes:
        row: The setting that has the rule.
        kind: Which of its rules.
        minute_s: The minute's first Unix second.
        key: The writer's own.
        retention_s: How long it is kept.
        counts: By the MessagePack of a contributor's `Keys`.
    """

    row: InsightRow
    kind: str
    minute_s: int
    key: str
    retention_s: float
    counts: HeavyHitters = field(default_factory=HeavyHitters)

    def add(self, keys: Iterable[Keys], weight: float) -> None:
        """Add `weight` for each time that a contributor is listed."""
        self.counts.add(list(map(_encode, keys)), weight)

    def records(self, version: int) -> Iterator[Record]:
        """Yield the minute's single record."""
        counts, largest, size = self.counts, [], 0
        for key, count in counts.largest(CONTRIBUTORS_MAX):
            largest.append((_decode_keys(key), count))
            size += len(key)
            if size > KEYS_BYTES_MAX:
                break
        stored = _Stored(
            counts.total, largest, counts.checksums(), 0 if counts.error else len(counts)
        )
        yield Record(
            _topic(self.row, self.kind),
            f"{time_key(self.minute_s)} {self.key}",
            _encode(stored),
            self.minute_s + MINUTE_S + self.retention_s,
            version,
        )

    def written(self) -> None:
        """Do nothing: the counts are kept until their minute is over."""


@dataclass(slots=True)
class Contributions:
    """The contributions that all routers counted in a span of time.

    Attributes:
        total: The sum over all keys.
        values: By contributor, of those that were among the largest.
    """

    total: float = 0.0
    values: Counter[Keys] = field(default_factory=Counter)
    _checksums: list[int] = field(default_factory=list)
    _least: int = 0
    _records: int = 0

    @property
    def distinct(self) -> int:
        """About how many contributors there were."""
        if self._records == 1 and self._least:
            return self._least
        return max(distinct(self._checksums), self._least, len(self.values))

    def metric(self, name: str) -> float | None:
        """One of CloudWatch's metrics of a rule, such as `Sum`; None where it has no value."""
        if name == "UniqueContributors":
            return self.distinct
        if name in ("MaxContributorValue", "Maximum"):
            return max(self.values.values(), default=None)
        # The developer guide says that the others mean nothing for DynamoDB's rules.
        return self.total if name == "Sum" else None

    @property
    def records(self) -> int:
        """How many minutes of single routers were added up."""
        return self._records

    def _add(self, stored: _Stored, keys_max: int) -> None:
        self.total += stored.total
        self.values.update(dict(stored.largest))
        self._checksums = smallest((self._checksums, stored.checksums))
        self._least = max(self._least, stored.distinct)
        self._records += 1
        if len(self.values) > 2 * keys_max:
            self.values = Counter(dict(self.values.most_common(keys_max)))


class Contributors:
    """The stored contributors. Every method raises `HistoryUnavailable` if the table does not answer."""

    def __init__(self, table: HistoryTable, view: CatalogView) -> None:
        self._table = table
        self._view = view

    def rules(self) -> dict[str, tuple[InsightRow, str]]:
        """Return the setting and the kind of each rule that this process knows, by rule name."""
        return rules_of(self._view.rows(InsightRow).values(), self._view.tables_by_id)

    def _unerased(self, row: InsightRow) -> Callable[[Record], _Stored]:
        """Return a decoder of a rule's records that leaves out the keys which were erased later. Totals stay."""
        if (table := self._view.tables_by_id.get(row.table_id)) is None:
            return lambda record: _decode(record.data)
        erased = ErasedHotKeys(self._view.rows(ErasureRow).values(), table)
        names = key_names(table, row.index).all

        def decode(record: Record) -> _Stored:
            stored, minute_s = _decode(record.data), _minute_of(record)
            stored.largest = [
                each
                for each in stored.largest
                if not erased.takes(zip(names, each[0], strict=False), minute_s)
            ]
            return stored

        return decode

    async def read(self, row: InsightRow, kind: str, start_s: float, end_s: float) -> Contributions:
        """Return a rule's contributions in the minutes that begin in [start_s, end_s)."""
        found, unerased = Contributions(), self._unerased(row)
        async for page in self._table.pages(_topic(row, kind), time_key(start_s), time_key(end_s)):
            for record in page:
                found._add(unerased(record), READ_KEYS_MAX)
        return found

    async def each_period(
        self, row: InsightRow, kind: str, start_s: int, end_s: float, period_s: int
    ) -> AsyncGenerator[tuple[int, Contributions], None]:
        """Yield the first Unix second and the contributions of each period with any. One is in memory at a time."""
        first_s, period = start_s, Contributions()
        async for page in self._table.pages(_topic(row, kind), time_key(start_s), time_key(end_s)):
            for record in page:
                if (minute_s := _minute_of(record)) >= first_s + period_s:
                    if period.records:
                        yield first_s, period
                    first_s, period = minute_s - (minute_s - start_s) % period_s, Contributions()
                period._add(_decode(record.data), 2 * CONTRIBUTORS_MAX)
        if period.records:
            yield first_s, period

    async def by_period(
        self, row: InsightRow, kind: str, start_s: int, end_s: float, period_s: int
    ) -> tuple[Contributions, dict[int, Contributions]]:
        """Return the contributions of the whole span, and of each period with any by its first second, oldest
        first.
        """
        whole, periods = Contributions(), dict[int, Contributions]()
        unerased = self._unerased(row)
        async for page in self._table.pages(_topic(row, kind), time_key(start_s), time_key(end_s)):
            for record in page:
                minute_s, stored = _minute_of(record), unerased(record)
                first_s = minute_s - (minute_s - start_s) % period_s
                periods.setdefault(first_s, Contributions())._add(stored, 2 * CONTRIBUTORS_MAX)
                whole._add(stored, READ_KEYS_MAX)
        return whole, periods
