"""Gives a catalog that has gone back the recovery windows that only the store still knows.

A table's `ListedArchive` is a copy of its row from some time in the past. If the copy is ahead of the row, the
catalog has gone back, and recovery being off is no wish of the user. So whoever would delete or replace the copy
looks at it first. A window that is in the row again is restored, erased and swept like any other.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from itertools import takewhile
from math import inf

from admin.control.backups.store_prefix import StorePrefix
from catalog.backups.recovery import is_on
from catalog.backups.rows import ArchiveRow, Window, row_name
from catalog.tables.table_descriptions import TableDescription
from runtime.archive.formats import Damaged, ListedArchive, NewerArchive, listed_key
from runtime.archive.listing import idle_windows, read_object, stored_window
from runtime.cluster.catalog import CatalogClient, insert, supersede, unchanged
from runtime.encryption.objects import KeyMissing
from runtime.objects.store import NoSuchObject

log = logging.getLogger(__name__)


def is_ahead(listed: ArchiveRow, row: ArchiveRow, now_ms: int) -> bool:
    """Return whether the store's copy of a row is later than the catalog's.

    Switching off raises the version and leaves `enabled_ms`. A time in the future proves nothing.
    """
    return listed.version > row.version or row.enabled_ms < listed.enabled_ms <= now_ms


def _unknown(listed: ArchiveRow, row: ArchiveRow) -> list[Window]:
    """Return the listed windows after the last that the row has. Earlier ones have left the recovery period."""
    return list(takewhile(lambda each: not row.window(each.folder), reversed(listed.windows)))


class LostWindows:
    """Compares rows with their copies in the store. Calls raise `StoreError` and `NewerArchive`."""

    def __init__(
        self, catalog: CatalogClient, prefix: StorePrefix, wall_clock: Callable[[], float]
    ) -> None:
        self._catalog = catalog
        self._prefix = prefix
        self._wall_clock = wall_clock

    async def find(self, row: ArchiveRow) -> ArchiveRow | None:
        """Return the store's copy of a row if the row has missed something, with only the missed windows."""
        store, listed = self._prefix.store, await self._listed(row)
        if listed is None:
            return None
        is_later = is_ahead(listed, row, int(self._wall_clock() * 1000))
        is_same = row.period_days and row.enabled_ms == listed.enabled_ms
        unknown = _unknown(listed, row) if is_later or is_same else []
        idle = await idle_windows(store, self._prefix.folder) if unknown else {}
        windows = []
        for window in reversed(unknown):
            stored = await stored_window(store, window, idle.get(window.folder))
            if stored.latest_us:
                windows.append(replace(stored, former_id=window.former_id, secret=window.secret))
        if not is_later:
            listed = replace(listed, period_days=row.period_days)
        return replace(listed, windows=tuple(windows)) if is_later or windows else None

    async def _listed(self, row: ArchiveRow) -> ArchiveRow | None:
        key = listed_key(self._prefix.folder, row.table_name, row.table_uuid)
        try:
            listed = (await read_object(self._prefix.store, key, ListedArchive)).row
        except NewerArchive:
            raise
        except (NoSuchObject, Damaged, KeyMissing):
            return None  # nothing can be restored by it, and it must not hold up the archive
        # A replica that was made anew can have the TableId of an earlier one.
        return listed if listed.table_id == row.table_id else None

    async def adopt(self, table: TableDescription) -> bool:
        """Enter into a regional table's row what it has missed; return whether there was something.

        The regions decide about the recovery of a strong table (`catalog.strong_tables.archives`).

        Raises:
            CatalogUnavailable, WriteConflict: Try again.
        """
        if table.strong or table.converts_to or not table.serves_items:
            return False
        blank = ArchiveRow(table.table_id, table.name, table.uuid, version=0)
        row = self._catalog.view.rows(ArchiveRow).get(row_name(table.table_id), blank)
        lost = await self.find(row)
        if lost is None or lost.periods or row.periods:
            return False
        merged = _merged(row, lost)
        write = supersede(row.version, merged) if row.version else insert(merged)
        await self._catalog.write([write, unchanged(table)])
        log.warning("recovery is taken over from the backup store", extra={"table": table.name})
        return True

    async def adopt_where_off(self) -> None:
        """Adopt the archives of the tables whose recovery the catalog calls off."""
        view, folder = self._catalog.view, self._prefix.folder
        rows = view.rows(ArchiveRow)
        tables = {
            listed_key(folder, each.name, each.uuid): each
            for each in view.tables.values()
            if not is_on(rows.get(row_name(each.table_id)))
        }
        if tables:
            for key in [
                each.key async for each in self._prefix.store.objects(f"{folder}/archives/")
            ]:
                if key in tables:
                    await self.adopt(tables[key])


def _merged(row: ArchiveRow, lost: ArchiveRow) -> ArchiveRow:
    """Return a row with what it has missed. Its version passes the copy's, so that the next switch counts."""
    # A window without times is the one that has just been opened.
    windows = sorted((*row.windows, *lost.windows), key=lambda each: each.latest_us or inf)
    return replace(
        row,
        period_days=max(row.period_days, lost.period_days),
        enabled_ms=lost.enabled_ms,
        windows=tuple(windows),
        spoiled=tuple(dict.fromkeys((*lost.spoiled, *row.spoiled))),
        leaps=tuple(sorted({*lost.leaps, *row.leaps}, key=lambda each: each.from_us)),
        version=max(row.version, lost.version) + 1,
    )
