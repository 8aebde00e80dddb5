"""Begins the stretch cluster's part of a restore, which fills a staging table for a region's new table.

From that write on, no region can delete the source. The router makes it before it accepts the restore, and the
region's admin makes it if the router has died (`admin.control.backups.strong_tables.staging`).
"""

from dataclasses import replace

from catalog.backups.jobs import restore_job
from catalog.backups.rows import ArchiveRow, BackupRow, Moment, RestoreRow, row_name
from catalog.rows import NEXT_TABLE_ID, SettingRow, TableRow
from catalog.strong_tables.archives import staging_table
from runtime.cluster.catalog import CatalogClient, RowWrite, WritePlan, insert, unchanged, update
from runtime.cluster.new_tables import creation


class SourceGone(Exception):
    """The source of a restore was deleted before the stretch cluster had heard of the restore."""


async def plan_staging(
    stretch: CatalogClient, row: RestoreRow, table: TableRow, region: str, now_ms: int
) -> WritePlan[None]:
    """Return the writes to the stretch catalog for a region's restore into `table`; none if they were made.

    Raises:
        SourceGone: They come too late.
        CatalogUnavailable: The stretch catalog does not answer.
    """
    moment = row.stretch_moment
    assert moment is not None, "only such a restore is staged"
    draft = staging_table(table, region, now_ms)
    # The restores are read last. One that begins after that changes the counter, and one that has let its source
    # go is among them.
    counter = await stretch.fetch(SettingRow, NEXT_TABLE_ID)
    guard = await _guard(stretch, row, moment)
    if any(each.table_name == draft.name for each in await stretch.fetch_all(RestoreRow)):
        return [], None
    if guard is None:
        raise SourceGone(
            "The backup has been deleted"
            if row.source_backup_arn
            else "Point-in-time recovery of the source table has been switched off"
        )
    staged, writes = creation(draft, counter)
    restore = RestoreRow(
        staged.table_id,
        staged.name,
        moment,
        row.source_table_arn,
        row.started_ms,
        row.source_backup_arn,
    )
    return [*writes, insert(restore), insert(restore_job(restore)), guard], None


async def _guard(stretch: CatalogClient, row: RestoreRow, moment: Moment) -> RowWrite | None:
    """Return the condition that the stretch cluster has not begun to delete the source; None if it has."""
    if row.source_backup_arn:
        backup = await stretch.fetch(BackupRow, row.source_backup_arn.rpartition("/")[2])
        if backup is None or backup.status != "AVAILABLE":
            return None
        # A new version makes a concurrent deletion check again who reads the backup.
        return update(replace(backup, version=backup.version + 1))
    archive = await stretch.fetch(ArchiveRow, row_name(moment.table_id))
    # In a stretch cluster that was restored meanwhile, the id may be that of another table.
    if archive is None or not archive.period_days or archive.table_name != row.source_name:
        return None
    return unchanged(archive)
