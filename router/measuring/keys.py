"""Turns the keys that requests have left in a tally into the contributors of Contributor Insights' rules."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from catalog.insight_rows import PKC, PKT, SKC, SKT, InsightRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import HASH_SIZE, KEYSPACE_SIZE
from datamodel.items.shown_keys import key_attributes
from runtime.history.contributors import Keys, RuleMinute
from runtime.history.history import History
from runtime.history.tallies import KeysByUnits, Tally


class TakenKeys(NamedTuple):
    """The keys that were taken from a `Tally`, in its form."""

    accessed: KeysByUnits
    queried: KeysByUnits
    throttled: list[tuple[bytes, bool]]


class Rules:
    """The rules of one table or index, in one router."""

    def __init__(self, row: InsightRow, table: TableDescription, history: History) -> None:
        self.row = row
        self._history = history
        self._minutes: dict[str, RuleMinute] = {}
        index = next((each for each in table.global_indexes if each.number == row.index), None)
        self._partition_values = 1 if index is None else len(index.partition_keys)
        # An entry of an index has its item's key behind its own.
        self._entry_values = None if index is None else len(index.keys)
        self._show = partial(_shown, table)

    def open(self, tally: Tally) -> None:
        """Let requests leave their keys in the tally."""
        has_all = PKC in self.row.kinds
        tally.accessed = defaultdict(list) if has_all else None
        tally.queried = defaultdict(list) if has_all else None
        tally.throttled = []

    def take(self, tally: Tally) -> TakenKeys | None:
        """Take the keys that requests have left in the tally, if any. This is quick."""
        if not (tally.accessed or tally.queried or tally.throttled):
            return None
        taken = TakenKeys(
            tally.accessed or defaultdict(list),
            tally.queried or defaultdict(list),
            tally.throttled or [],
        )
        self.open(tally)
        return taken

    def count(self, taken: TakenKeys, minute_s: int) -> None:
        """Add the taken keys to the rules' counts for a minute."""
        for units, keys in taken.accessed.items():
            self._count_items(PKC, SKC, keys, units, minute_s)
        for units, keys in taken.queried.items():
            self._add(PKC, _cut(keys, self._partition_values), units, minute_s)
        items = [key for key, is_item in taken.throttled if is_item]
        queries = [key for key, is_item in taken.throttled if not is_item]
        self._count_items(PKT, SKT, items, 1.0, minute_s)
        self._add(PKT, _cut(queries, self._partition_values), 1.0, minute_s)

    def _count_items(
        self, by_partition: str, by_item: str, keys: Sequence[bytes], weight: float, minute_s: int
    ) -> None:
        if self._entry_values is not None:
            keys = _cut(keys, self._entry_values)
        if self.row.has_sort_key:
            self._add(by_item, keys, weight, minute_s)
            self._add(by_partition, _cut(keys, self._partition_values), weight, minute_s)
        else:
            self._add(by_partition, keys, weight, minute_s)

    def _add(self, kind: str, keys: Sequence[bytes], weight: float, minute_s: int) -> None:
        if not keys:
            return
        history, minute = self._history, self._minutes.get(kind)
        if minute is None or minute.minute_s != minute_s:
            minute = self._minutes[kind] = RuleMinute(
                self.row, kind, minute_s, history.journal.new_key(), history.retention_s, self._show
            )
        minute.counts.add(keys, weight)
        history.journal.note(minute, may_be_dropped=True)


def _cut(keys: Iterable[bytes], values: int) -> list[bytes]:
    """Cut each key after its first `values` values, and add the end mark that an item's key has."""
    found = []
    # A zero inside a value is followed by 0xFF.
    for key in keys:
        at = KEYSPACE_SIZE + HASH_SIZE
        for _ in range(values):
            at = key.index(0, at) + 2
            while key[at - 1] == 0xFF:
                at = key.index(0, at) + 2
        found.append(key[: at - 1] + b"\x01")
    return found


def _shown(table: TableDescription, key: bytes) -> Keys:
    found = key_attributes(key, table.key_schema, table.global_indexes)
    return tuple(text for value in found.values() for text in value.values())
