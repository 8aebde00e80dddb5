"""Turns the keys that requests have left in a tally into the contributors of Contributor Insights' rules."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import NamedTuple

from catalog.insight_rows import PKC, PKT, SKC, SKT, InsightRow
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.key_names import key_names
from runtime.history.contributors import RuleMinute
from runtime.history.history import History
from runtime.history.tallies import Keys, KeysByUnits, Tally


class TakenKeys(NamedTuple):
    """The keys that were taken from a `Tally`, in its form."""

    accessed: KeysByUnits
    throttled: list[Keys]


class Rules:
    """The rules of one table or index, in one router."""

    def __init__(self, row: InsightRow, table: TableDescription, history: History) -> None:
        self.row = row
        self._history = history
        self._minutes: dict[str, RuleMinute] = {}
        self._partition_values = len(key_names(table, row.index).partition)

    def open(self, tally: Tally) -> None:
        """Let requests leave their keys in the tally."""
        tally.accessed = defaultdict(list) if PKC in self.row.kinds else None
        tally.throttled = []

    def take(self, tally: Tally) -> TakenKeys | None:
        """Take the keys that requests have left in the tally, if any. This is quick."""
        if not (tally.accessed or tally.throttled):
            return None
        taken = TakenKeys(tally.accessed or defaultdict(list), tally.throttled or [])
        self.open(tally)
        return taken

    def count(self, taken: TakenKeys, minute_s: int) -> None:
        """Add the taken keys to the rules' counts for a minute."""
        for units, keys in taken.accessed.items():
            self._count(PKC, SKC, keys, units, minute_s)
        if taken.throttled:
            self._count(PKT, SKT, taken.throttled, 1.0, minute_s)

    def _count(
        self, by_partition: str, by_item: str, keys: Sequence[Keys], weight: float, minute_s: int
    ) -> None:
        values = self._partition_values
        self._add(by_partition, map(itemgetter(slice(values)), keys), weight, minute_s)
        # A query has only its partition key.
        if self.row.has_sort_key and (items := [key for key in keys if len(key) > values]):
            self._add(by_item, items, weight, minute_s)

    def _add(self, kind: str, keys: Iterable[Keys], weight: float, minute_s: int) -> None:
        history, minute = self._history, self._minutes.get(kind)
        if minute is None or minute.minute_s != minute_s:
            minute = self._minutes[kind] = RuleMinute(
                self.row, kind, minute_s, history.journal.new_key(), history.retention_s
            )
        minute.add(keys, weight)
        history.journal.note(minute, may_be_dropped=True)
