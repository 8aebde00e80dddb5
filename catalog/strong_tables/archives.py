"""Backups and point-in-time recovery of strong tables.

Each region switches recovery for itself, in the `ArchiveRow` of its replica row, as for any global table. Its admin
copies that period into the `ArchiveRow` of the stretch table, which is archived for the longest period of all.

A conversion ends the window in the cluster that the items leave, and another window begins where they arrive. The
ended one can be restored until it is older than the period. So a table's past may lie in several archives.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace
from functools import lru_cache
from typing import Final

from catalog.backups.rows import ArchiveRow, BackupRow, RegionPeriod, row_name
from catalog.identities.directory import Rows
from catalog.json_rows import table_of_text
from catalog.rows import TableRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import TableInUseError

ITEMS_MOVED: Final = "a conversion has moved its items to another cluster"
"""The `ArchiveRow.trouble` of a window that a conversion has ended."""
REGIONS_CACHED: Final = 4096
"""Backups whose regions are remembered, so that ListBackups need not parse the table of each again."""

# --- conversions ---


def is_converting(table: TableDescription) -> bool:
    """Return whether a row's table is becoming strong, or regional again."""
    return table.strong is not None and table.strong.phase != "STRONG"


def check_is_not_converting(table: TableDescription) -> None:
    """Refuse a backup during a conversion. It could miss writes that the other cluster has acknowledged."""
    if is_converting(table):
        raise TableInUseError(
            f"Table {table.name} is changing its MultiRegionConsistency; back it up when it is ACTIVE"
        )


def has_items_elsewhere(table: TableDescription) -> bool:
    """Return whether another cluster has a row's items, so that no window of it is open here."""
    return table.is_remote or (table.strong is not None and table.strong.phase == "ENDED")


def why_fence_must_wait(catalog: Rows, table: TableDescription, since_ms: int) -> str:
    """Return why a table cannot be fenced yet, which stops its window; empty if it can.

    Its backups must be finished, and the window must reach `since_ms`, when the conversion began. A window that
    is in trouble or lacks its first copy is not waited for.
    """
    backups = catalog.rows(BackupRow).values()
    if any(row.table_id == table.table_id and row.status == "CREATING" for row in backups):
        return "a backup of the table is being made"
    row = catalog.rows(ArchiveRow).get(row_name(table.table_id))
    window = row.window(table.archive) if row and row.period_days and not row.trouble else None
    if window is not None and 0 < window.latest_us < since_ms * 1000:
        return "its archive does not reach the start of the conversion yet"
    return ""


# --- recovery periods ---


def period_in(row: ArchiveRow | None, region: str) -> RegionPeriod | None:
    """Return what a region has asked of a stretch table's archive."""
    periods = () if row is None else row.periods
    return next((each for each in periods if each.region == region), None)


def with_period(
    row: ArchiveRow, period: RegionPeriod, replicas: Collection[str], now_ms: int
) -> ArchiveRow:
    """Return the next version of a stretch table's archive, in which a region has this period.

    A region that is no longer among the `replicas` keeps its period until another one changes its own. So the
    loss of the only region that had recovery on does not delete the window.
    """
    before = period_in(row, period.region)
    is_changed = before is not None and before.days > period.days
    others = [
        each
        for each in row.periods
        if each.region != period.region and (each.region in replicas or not is_changed)
    ]
    periods = tuple(sorted([*others, period], key=lambda each: each.region))
    days = max(each.days for each in periods)
    return replace(
        row,
        periods=periods,
        period_days=days,
        enabled_ms=now_ms if days and not row.period_days else row.enabled_ms,
        version=row.version + 1,
    )


def limited_to(row: ArchiveRow, own: ArchiveRow) -> ArchiveRow:
    """Return a stretch table's archive as a region offers it, whose own row has recovery on."""
    return replace(row, period_days=min(row.period_days, own.period_days))


def archives_of(stretch: Rows, region: str, table_uuid: str) -> Iterator[ArchiveRow]:
    """Yield the stretch cluster's archives of a region's table: one for each time that it was strong."""
    for row in stretch.rows(ArchiveRow).values():
        period = period_in(row, region)
        if period is not None and period.table_uuid == table_uuid:
            yield row


# --- backups ---


def replica_regions(table: TableDescription | None) -> frozenset[str]:
    """Return the regions that serve a strong table; none for any other table."""
    strong = None if table is None else table.strong
    return frozenset(() if strong is None else (each.region for each in strong.replicas))


@lru_cache(REGIONS_CACHED)
def _regions_in_text(table: str) -> frozenset[str]:
    return replica_regions(table_of_text(table))


def is_shown_in(region: str, backup: BackupRow, stretch: Rows) -> bool:
    """Return whether a region sees a backup of the stretch cluster: it had a replica then, or has one now."""
    table = stretch.rows(TableRow).get(backup.table_name)
    is_same = table is not None and table.table_id == backup.table_id
    return (is_same and region in replica_regions(table)) or region in _regions_in_text(
        backup.table
    )


# --- restores ---


def staging_prefix(region: str) -> str:
    """Return how the names of a region's staging tables begin. The TableId of the restored table follows."""
    return f"restore.{region}."


def is_staging(table: TableDescription) -> bool:
    """Return whether a table is some region's staging table. A client cannot know the TableId in that name."""
    return table.name.startswith("restore.") and table.name.endswith(f".{table.uuid}")


def staging_table(restored: TableDescription, region: str, now_ms: int) -> TableDescription:
    """Return the table, still without an id, into which the stretch cluster restores items for a region's table."""
    schema = restored.key_schema
    return TableDescription(
        staging_prefix(region) + restored.uuid,
        0,
        restored.uuid,
        "CREATING",
        schema,
        tuple(each for each in restored.attribute_definitions if each[0] in schema.names),
        "PAY_PER_REQUEST",
        now_ms,
        is_loading=True,
    )
