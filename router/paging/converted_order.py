"""Keeps a Scan, or a Query of a global index, from going on across a key conversion. Pure.

1.0.0rc2 converted tables with items, and a replica still follows where another region has done so.
The conversion changes the order of partition keys, of index entries with equal keys, and the items of each segment.
A read that began before it would skip some items and repeat others. Neither a bare key nor a segment's number tells
when its read began, and a client may keep them for any time. So while a table `may_have_old_scans`, a request with
either must show that it is of the new order. Only an operator can say that no old read is left.

    LastEvaluatedKey   has a mark, as one more attribute, for as long
    NextToken          has the mark for good, since it is opaque
    Quorate's commands name the TableId at which they began (`TABLE_ID_HEADER`)

A table that joins a global table is converted without a mark. It joins only while it is empty
(`router.regions.exchanges`), so no earlier read is owed an item. From then until its conversion, it lets no read
begin that takes several requests.
"""

from typing import Final

from catalog.global_tables.key_secrets import is_joining
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ServiceUnavailableError, ValidationError
from router.paging.index_reads import ESK_INVALID, Item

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


def last_evaluated_key(table: TableDescription, key: Item) -> Item:
    """Return what a client gets for the last key of a page whose order a conversion changes.

    Raises:
        ServiceUnavailableError: The table is joining a global table.
    """
    if is_joining(table):
        raise ServiceUnavailableError
    return marked(key) if table.may_have_old_scans else key


def check_order(
    table: TableDescription, start_key: Item | None, *, is_segment: bool, is_same_id: bool | None
) -> None:
    """Refuse the request for such a page if its read may span a conversion.

    Args:
        table: The row that has the partitions.
        start_key: The `ExclusiveStartKey`, with its mark.
        is_segment: Whether it is for one of several segments.
        is_same_id: Whether it names the table's present TableId; None if it names none.

    Raises:
        ValidationError: It may have begun before the conversion.
        ServiceUnavailableError: It is for a segment, and the table is joining a global table.
    """
    if is_segment and is_joining(table):
        raise ServiceUnavailableError
    if is_same_id is False and table.keys_converted_ms is not None and (is_segment or start_key):
        raise ValidationError(f"The table has another TableId: {BEGIN_AGAIN}")
    if is_same_id or not table.may_have_old_scans:
        return
    remedy = f"ask an operator to run `quorate encryption allow-scans {table.name}`"
    if is_segment:
        raise ValidationError(
            f"Table {table.name} refuses parallel Scans, because a key conversion has changed its segments. "
            f"Scan without segments, or {remedy} and begin again in all of them"
        )
    if start_key is not None and start_key.get(MARK) != _MARKED:
        raise ValidationError(
            f"{ESK_INVALID}: a key conversion has changed the order of table {table.name}, so this read could miss "
            "items. Begin again at the first page, and pass each LastEvaluatedKey on with all its attributes. "
            f"If your client cannot, {remedy}"
        )
