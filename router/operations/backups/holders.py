"""Finds the cluster that holds a table's past: the region's own, or for a strong table the stretch cluster.

`catalog.strong_tables.archives` explains why one table's past can lie in both.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple, TypeVar

from catalog.backups.recovery import is_on
from catalog.backups.rows import ArchiveRow, row_name
from catalog.backups.times import moment_at
from catalog.row_kinds import RowT
from catalog.strong_tables.archives import archives_of, limited_to
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import (
    InternalServerError,
    PointInTimeRecoveryUnavailableError,
    ServiceUnavailableError,
)
from router.call import Call
from router.routing.clusters import Cluster
from router.tables.management import (
    TIMEOUT_S,
    WRITE_ATTEMPTS_MAX,
    fetch_or_recall_row,
    left_s,
    now_ms,
)
from runtime.cluster.catalog import CatalogUnavailable, RowWrite, WriteConflict, WriteOutcomeUnknown

_T = TypeVar("_T")


class Archive(NamedTuple):
    """A table's archive and its cluster. The row has this region's period, so it is only good for conditions."""

    cluster: Cluster
    row: ArchiveRow


async def find_archive(table: TableDescription, at_ms: int | None, call: Call) -> Archive | None:
    """Return the archive that has a table at a time, or else the one that is being written.

    None if recovery is off in this region.

    Raises:
        PointInTimeRecoveryUnavailableError: The stretch cluster has not been told to archive the table yet.
    """
    services, now = call.services, now_ms(call)
    own = await services.catalog.fetch(ArchiveRow, row_name(table.table_id), left_s(call))
    if own is None or not is_on(own):
        return None
    if at_ms is not None:
        known: list[Archive] = []
        if (stretch := services.stretch) is not None:
            rows = archives_of(stretch.catalog.view, services.region, table.uuid)
            known += (Archive(stretch, limited_to(row, own)) for row in rows if is_on(row))
        # The region's own comes last: after going back behind the conversion, it has archived old items.
        for archive in (*known, Archive(services.regional, own)):
            moment = moment_at(archive.row, at_ms, now)
            if moment is not None and moment.is_fixed:
                return await _refreshed(archive, own, call)
    if not table.is_remote:
        return Archive(services.regional, own)
    cluster, stored = await services.tables.fetch_location(table, left_s(call))
    return await _stretch_archive(cluster, stored.table_id, own, call)


async def _refreshed(archive: Archive, own: ArchiveRow, call: Call) -> Archive:
    if archive.row is own:
        return archive
    return await _stretch_archive(archive.cluster, archive.row.table_id, own, call)


async def _stretch_archive(cluster: Cluster, table_id: int, own: ArchiveRow, call: Call) -> Archive:
    row = await cluster.catalog.fetch(ArchiveRow, row_name(table_id), left_s(call))
    if row is None or not is_on(row):
        raise PointInTimeRecoveryUnavailableError(
            f"Point in time recovery is not available for table '{own.table_name}': "
            "the stretch cluster does not archive it yet"
        )
    return Archive(cluster, limited_to(row, own))


async def strong_recovery(table: TableDescription, own: ArchiveRow, call: Call) -> ArchiveRow:
    """Return the row that describes recovery of a strong table in this region, whose own row has it on."""
    cluster, stored = call.services.tables.locate(table)
    row = await fetch_or_recall_row(ArchiveRow, row_name(stored.table_id), call, cluster)
    if row is None or not is_on(row):
        return own
    return replace(row, period_days=own.period_days)


async def stretch_rows(row_type: type[RowT], table_name: str | None, call: Call) -> Iterable[RowT]:
    """Return the stretch cluster's rows of a kind, for a list about one table or all; as last known if need be.

    Raises:
        CatalogUnavailable: Its catalog was never loaded, and the list is about a strong table.
    """
    services = call.services
    if services.stretch is None:
        return ()
    catalog = services.stretch.catalog
    try:
        await catalog.catch_up(min(TIMEOUT_S, left_s(call)))
    except CatalogUnavailable:
        tables = services.catalog.view.tables.values()
        if not catalog.is_ready and any(
            t.is_remote and table_name in (None, t.name) for t in tables
        ):
            raise
    return catalog.view.rows(row_type).values()


async def change_either_catalog(
    call: Call, plan: Callable[[], Awaitable[tuple[Cluster, Sequence[RowWrite], _T]]]
) -> tuple[Cluster, _T]:
    """Do as `management.change_catalog`, in the catalog of the cluster that the plan names, and return that too."""
    for _ in range(WRITE_ATTEMPTS_MAX):
        cluster, writes, result = await plan()
        try:
            if writes:
                await cluster.catalog.write(writes, left_s(call))
        except WriteConflict:
            await asyncio.sleep(0)
        except WriteOutcomeUnknown as error:
            raise InternalServerError from error
        else:
            return cluster, result
    raise ServiceUnavailableError
