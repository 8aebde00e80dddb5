"""Finds the state for the last backup of a strong table that a client has given up.

DeleteTable takes a replica row only if the stretch cluster has lost the items. What this region archived while the
table was regional may then be the last copy. The store is asked and not the catalog, since a catalog that has gone
back behind a conversion does not know the newest window.
"""

from dataclasses import replace

from admin.control.backups.store_prefix import StorePrefix
from catalog.backups.rows import ArchiveRow, Moment
from catalog.tables.table_descriptions import TableDescription
from runtime.archive.formats import table_folder
from runtime.archive.listing import read_progress


def is_given_up(table: TableDescription) -> bool:
    """Return whether DeleteTable has taken a replica row. The row of a region that leaves has no such time."""
    return table.is_remote and table.deleted_ms is not None


def as_regional(table: TableDescription) -> TableDescription:
    """Return a replica row as its last backup describes it. No erasure or restore may look for the lost items."""
    return replace(table, strong=None, is_loading=False, is_opened=False)


async def last_moment(prefix: StorePrefix, archive: ArchiveRow) -> Moment | None:
    """Return the newest state that the store has of a table with recovery on. Raises `StoreError` and `Damaged`."""
    if prefix.given is None and not archive.windows:
        return None  # a region needs no store for the recovery of a strong table
    folder = table_folder(prefix.folder, archive.table_uuid)
    moments = []
    for name in await prefix.store.folders(f"{folder}/"):
        progress = await read_progress(prefix.store, f"{folder}/{name}")
        if progress is not None and progress.latest_us >= archive.enabled_ms * 1000:
            moments.append(Moment(archive.table_id, progress.latest_us, f"{folder}/{name}"))
    return max(moments, key=lambda each: each.at_us, default=None)
