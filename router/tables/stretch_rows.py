"""Reads and changes the stretch row of a strong table, for operations on tables.

The caller has been authorised for this region's row, from which every function here starts.
"""

from collections.abc import Callable
from contextlib import suppress

from catalog.jobs import change_jobs
from catalog.quotas.checks import may_grow
from catalog.strong_tables.descriptions import up_to_date
from catalog.strong_tables.member_updates import with_protection
from catalog.strong_tables.quarantine import check_has_copy, check_is_confirmed
from catalog.strong_tables.refusals import (
    check_is_not_converting,
    no_stretch_cluster,
    no_stretch_row,
)
from catalog.strong_tables.settings import (
    belong_together,
    with_client_change,
    with_own_throughput,
    with_shared_settings,
)
from catalog.tables.table_descriptions import TableDescription
from catalog.tables.table_updates import check_is_there
from datamodel.errors import InternalServerError
from router.call import Call
from router.routing.clusters import Cluster
from router.tables.lookup import fetch_namesake, fetch_table
from router.tables.management import (
    TIMEOUT_S,
    change_catalog,
    hold,
    known_stretch_row,
    left_s,
    now_ms,
)
from router.tables.other_regions import check_quotas_elsewhere
from runtime.cluster.catalog import CatalogUnavailable, WritePlan, insert, update
from runtime.cluster.quotas import admit_change


def stretch_cluster(call: Call) -> Cluster:
    """Return the stretch cluster. Raises `ValidationError` if this router has none."""
    if call.services.stretch is None:
        raise no_stretch_cluster(call.services.region)
    return call.services.stretch


async def fetch_if_strong(name: str, call: Call) -> TableDescription | None:
    """Return this region's row of a strong table as it is now; None for any other table.

    A table that this router does not know to be strong costs no read. So whoever then changes it as a regional
    table must refuse one that has become strong meanwhile (`refusals.check_is_not_strong`).
    """
    known = call.services.catalog.view.tables.get(name)
    if known is None or known.strong is None:
        return None
    table = await fetch_table(name, call, left_s(call))
    return None if table is None or table.strong is None else table


async def fetch_stretch_row(replica: TableDescription, call: Call) -> TableDescription | None:
    """Return the stretch row of a region's row as committed now; None if it is gone, or another table's."""
    found = await fetch_namesake(replica, stretch_cluster(call), left_s(call))
    return found if belong_together(replica, found) else None


async def fetch_settled_stretch_row(replica: TableDescription, call: Call) -> TableDescription:
    """Return the stretch row of a table that is strong and stays so, as committed now.

    Raises:
        ResourceInUseError: The table is being converted, or this region's replica created or deleted.
        ValidationError: The stretch cluster does not have the table.
        ServiceUnavailableError: The table is in quarantine, and may have left the stretch cluster.
    """
    check_is_there(replica)
    check_is_not_converting(replica)
    stretch = await fetch_stretch_row(replica, call)
    if stretch is None:
        raise no_stretch_row(replica.name)
    check_is_not_converting(stretch)
    check_is_confirmed(stretch)
    check_has_copy(stretch)
    return stretch


async def recall_settings(table: TableDescription, call: Call) -> TableDescription:
    """Return a strong table with its shared settings as they are now, or as last known; another table as it is."""
    stretch = call.services.stretch
    if table.strong is None or stretch is None:
        return table
    with suppress(CatalogUnavailable):
        await fetch_namesake(table, stretch, min(TIMEOUT_S, left_s(call)))
    return up_to_date(table, known_stretch_row(table, call))


async def change_shared_settings(
    replica: TableDescription, call: Call, change: Callable[[TableDescription], TableDescription]
) -> TableDescription:
    """Change what all regions of a strong table share, and leave the jobs for that in the stretch catalog.

    Args:
        replica: This region's row.
        call: The request.
        change: Takes the stretch row, with the throughput that this region has. Returns its next version, or
            itself if nothing is to be done. It is called again when somebody else was faster.

    Returns:
        The stretch row as written.

    Raises:
        DynamoDBError: As `fetch_settled_stretch_row` and `change_catalog`, or what `change` raises.
    """
    cluster = stretch_cluster(call)

    async def plan() -> WritePlan[TableDescription]:
        stretch = await fetch_settled_stretch_row(replica, call)
        before = with_own_throughput(stretch, replica)
        after = change(before)
        if after is before:
            return [], stretch
        after = with_client_change(before, after)
        await _admit(replica, stretch, after, call)
        jobs = change_jobs(stretch, after, now_ms(call))
        return [update(after), *map(insert, jobs)], after

    return await change_catalog(call, plan, cluster)


async def _admit(
    replica: TableDescription, stretch: TableDescription, after: TableDescription, call: Call
) -> None:
    """Hold a change of the stretch row to the quotas of all its regions.

    The change is written to another catalog, so no condition orders it against others of these regions.
    """
    services = call.services
    had, gets = with_shared_settings(replica, stretch), with_shared_settings(replica, after)
    await admit_change(services.catalog, had, gets, services.region, left_s(call))
    if may_grow(had, gets) and after.strong is not None:
        await check_quotas_elsewhere([each.region for each in after.strong.replicas], after, call)


async def share_protection(replica: TableDescription, call: Call) -> None:
    """Copy a replica's deletion protection to the stretch row, where the other regions look for it.

    The replica row is written first, since it is the truth. If this write fails, the region's admin makes it.

    Raises:
        ResourceInUseError: Another region has begun to delete the replica.
        InternalServerError: The protection is on here, but the other regions may not know that yet.
    """

    async def plan() -> WritePlan[None]:
        stretch = await fetch_stretch_row(replica, call)
        # Read second, so that of two requests the earlier one cannot have the last word.
        own = await fetch_table(replica.name, call, left_s(call))
        if own is None or stretch is None or not belong_together(own, stretch):
            return [], None
        return [update(with_protection(stretch, own))], None

    if replica.strong is not None and call.services.stretch is not None:
        try:
            await change_catalog(call, plan, call.services.stretch)
        except CatalogUnavailable as error:
            if replica.deletion_protection:  # a copy that stays on for too long loses nothing
                raise InternalServerError from error


async def hold_until_copied(name: str, call: Call) -> None:
    """Wait a moment until this region's row has the shared settings, since requests are throttled by it."""

    def is_copied() -> bool:
        replica = call.services.catalog.view.tables.get(name)
        stretch = None if replica is None else known_stretch_row(replica, call)
        if replica is None or stretch is None:
            return True
        return replica.status != "UPDATING" and with_shared_settings(replica, stretch) == replica

    await hold(call, is_copied)
