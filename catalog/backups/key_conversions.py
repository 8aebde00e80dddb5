"""What a key conversion does to a table's archive. Pure.

The converted table has a new id, and so a new `ArchiveRow`. That row inherits the windows, so for its readers the
conversion is a gap like any other. The objects of those windows stay in the old table's folder, where its backups
need them too. The old row is kept for the sweeper, which deletes from that folder what neither needs any more.
"""

from dataclasses import replace
from typing import Final

from catalog.backups.rows import ArchiveRow, Window
from catalog.tables.table_descriptions import TableDescription

KEYS_CONVERTED: Final = "a key conversion has ended its window"
"""The `ArchiveRow.trouble` of a converted table until it has a window of its own."""


def converted_archives(row: ArchiveRow, table: TableDescription) -> tuple[ArchiveRow, ArchiveRow]:
    """Return the next version of the row of a table with recovery on, and the row of its converted copy `table`."""
    windows = tuple(
        replace(w, former_id=w.former_id or row.table_id) for w in row.windows if w.latest_us
    )
    new = replace(
        row,
        table_id=table.table_id,
        table_uuid=table.uuid,
        windows=windows,
        trouble=KEYS_CONVERTED,
        version=1,
    )
    old = replace(
        row, period_days=0, periods=(), successor_id=table.table_id, version=row.version + 1
    )
    return old, new


def inherited(row: ArchiveRow | None) -> tuple[Window, ...]:
    """Return a row's windows from before its table's key conversion."""
    return () if row is None else tuple(each for each in row.windows if each.former_id)


def has_only_inherited(row: ArchiveRow | None) -> bool:
    """Return whether a row offers times, and all of them lie before its table's key conversion."""
    windows = [each for each in row.windows if each.latest_us] if row and row.period_days else []
    return bool(windows) and all(each.former_id for each in windows)


def as_archived(table: TableDescription, window: Window | None) -> TableDescription:
    """Return a table with the id and the key schema from which the keys in one of its windows were made."""
    if window is None:
        return table
    schema = replace(table.key_schema, secret=window.secret)
    return replace(table, table_id=window.former_id or table.table_id, key_schema=schema)
