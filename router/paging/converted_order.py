"""Keeps a Scan, or a Query of a global index, from going on across a key conversion. Pure.

The conversion changes the order of partition keys, and of index entries with equal keys. A position in the old
order would skip some items and repeat others. So positions in the new order carry a mark, and others are refused.

A NextToken of PartiQL is opaque, and has the mark for good. A `LastEvaluatedKey` has it as one more attribute.
Some programs keep only its key attributes, so there the mark is given and demanded only for `MARKED_MS`.
"""

from typing import Final

from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ValidationError
from router.paging.index_reads import ESK_INVALID, Item

MARKED_MS: Final = 300_000
"""How long after a conversion an `ExclusiveStartKey` needs the mark. A later one counts as of the new order."""
CLOCKS_MS: Final = 10_000
"""How much longer the mark is given, for the time between two pages and for routers whose clocks are behind."""
UNMARKABLE_MS: Final = 30_000
"""How long after a conversion a position is refused whose protocol has no room for the mark."""
MARK: Final = "quorate:converted"
BEGIN_AGAIN: Final = (
    "a key conversion has changed the order of the table. Begin again at the first page"
)

_MARKED: Final = {"S": "yes"}
"""A string, since programs that encode positions for their own clients expect only the types of keys."""


def marked(position: Item) -> Item:
    """Return a position with the mark."""
    return {**position, MARK: _MARKED}


def unmarked(position: Item) -> Item:
    """Return a position's key attributes."""
    return {name: value for name, value in position.items() if (name, value) != (MARK, _MARKED)}


def last_evaluated_key(table: TableDescription, key: Item, now_ms: float) -> Item:
    """Return what a client gets for the last key of a page whose order a conversion changes."""
    since_ms = table.keys_converted_ms
    return marked(key) if since_ms and now_ms < since_ms + MARKED_MS + CLOCKS_MS else key


def presumed_start_key(table: TableDescription, key: Item, now_ms: float) -> Item:
    """Return the `ExclusiveStartKey` for a position that cannot carry the mark, as that of a table in DAX."""
    since_ms = table.keys_converted_ms
    is_presumed_new = since_ms and now_ms >= since_ms + UNMARKABLE_MS
    return last_evaluated_key(table, key, now_ms) if is_presumed_new else key


def check_start_key(table: TableDescription, start_key: Item, now_ms: float) -> None:
    """Raise `ValidationError` if the `ExclusiveStartKey` of such a page may be from before the conversion."""
    since_ms = table.keys_converted_ms
    if since_ms and now_ms < since_ms + MARKED_MS and start_key.get(MARK) != _MARKED:
        raise ValidationError(
            f"{ESK_INVALID}: {BEGIN_AGAIN}, and pass each LastEvaluatedKey on as it is"
        )
