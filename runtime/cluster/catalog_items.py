"""Turns the catalog's items into rows, and deals with those that are damaged or for newer releases."""

import logging
from collections.abc import Iterable

from catalog.item_layouts import StoredItem
from catalog.row_kinds import Row
from catalog.rows import BadRow, NewerRow
from catalog.stored_rows import parse_row, stand_in_for

log = logging.getLogger("runtime.cluster.catalog")


def read_row(item: StoredItem) -> Row | None:
    """Parse a row. An unreadable one that may restrict access is logged and replaced by its stand-in."""
    try:
        return parse_row(item)
    except BadRow as error:
        stand_in = stand_in_for(item)
        if stand_in is None:
            raise
        tell_unread(error)
        return stand_in


def readable_rows(items: Iterable[StoredItem]) -> list[Row]:
    """Return the rows that `read_row` finds. One damaged row must not take the others with it."""
    rows = []
    for item in items:
        try:
            if (row := read_row(item)) is not None:
                rows.append(row)
        except BadRow as error:
            tell_unread(error)
    return rows


def tell_unread(error: BadRow) -> None:
    """Log that a row cannot be read."""
    if isinstance(error, NewerRow):
        log.warning("ignoring a catalog row of a newer release", extra={"reason": str(error)})
    else:
        log.error("catalog row is damaged", exc_info=error)
