"""UpdateGlobalTable: links further tables, or unlinks some. Unlinked tables stay as they are."""

from collections.abc import Mapping, Sequence
from typing import Any

from catalog.global_tables.legacy import (
    check_known,
    no_global_table,
    render_global_table,
    update_global_table,
)
from catalog.jobs import change_jobs
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.global_tables import UpdateGlobalTableInput
from router.call import Call
from router.operations.global_tables.create_global_table import check_members, hold_until_joined
from router.tables.lookup import fetch_table
from router.tables.management import change_table, left_s, now_ms
from router.tables.other_regions import regions
from runtime.cluster.catalog import RowWrite, insert
from runtime.cluster.members import check_migrated


async def handle(request: UpdateGlobalTableInput, call: Call) -> Mapping[str, Any]:
    """Change the replication group. A job notifies all regions, including those that leave it."""
    name = request.GlobalTableName
    services = call.services
    table = await fetch_table(name, call, left_s(call))
    if table is None:
        raise no_global_table(name)
    check_migrated(table)
    update_global_table(request.ReplicaUpdates, table, now_ms(call))
    added = [each.Create.RegionName for each in request.ReplicaUpdates if each.Create is not None]
    check_known(added, services.region, tuple(regions(services)))
    await check_members(added, table, call)

    def change(found: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        check_migrated(found)
        changed = update_global_table(request.ReplicaUpdates, found, now_ms(call))
        return changed, [insert(job) for job in change_jobs(found, changed, now_ms(call))]

    changed = await change_table(name, call, lambda: no_global_table(name), change)
    if added:
        await hold_until_joined(name, call)
    return {"GlobalTableDescription": render_global_table(changed, services.account_id)}
