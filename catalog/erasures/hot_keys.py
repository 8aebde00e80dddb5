"""Which of a table's hot keys its erasures take. Metrics have them as texts, and are filtered when read."""

from collections.abc import Iterable
from math import inf
from typing import Final

from catalog.erasures.rows import ErasureRow, is_of
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import Matcher

_COUNTED_WITHIN_S: Final = 5
"""How long after a request a router may count its key."""


class ErasedHotKeys:
    """The erasures of one table, as a filter of the keys that were counted in it or in its indexes."""

    def __init__(self, rows: Iterable[ErasureRow], table: TableDescription) -> None:
        """Take the table's own of any records."""
        ends = [
            (row.keys, row.at_us / 1e6 + _COUNTED_WITHIN_S) for row in rows if is_of(row, table)
        ]
        self._schema, self._matcher = table.key_schema, Matcher(ends)
        self._last_s = max((end_s for _, end_s in ends), default=-1.0)

    def takes(
        self, key: Iterable[tuple[str, str]], since_s: float = 0, length_max: float = inf
    ) -> bool:
        """Whether a key that was counted from a Unix second on is an erased item's.

        Args:
            key: The names and values of its attributes. Without the table's partition key, nothing tells.
            since_s: A key that is used again after its erasure is not taken.
            length_max: A longer value has lost its end, so any later erasure may have it.
        """
        if since_s > self._last_s or (text := dict(key).get(self._schema.partition_name)) is None:
            return False
        value = {self._schema.partition_type: text}
        return len(text) > length_max or any(
            since_s <= end_s for end_s in self._matcher.matching(value)
        )
