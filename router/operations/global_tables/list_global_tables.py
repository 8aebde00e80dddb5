"""ListGlobalTables: the global tables of version 2017.11.29 that have a replica in this region, by name."""

from collections.abc import Mapping
from typing import Any, Final

from catalog.global_tables.legacy import legacy_part
from catalog.rows import tables_range
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.global_tables import ListGlobalTablesInput
from datamodel.listings import if_more, page_of
from router.call import Call
from router.tables.management import left_s

LIMIT: Final = 100


async def handle(request: ListGlobalTablesInput, call: Call) -> Mapping[str, Any]:
    """List the global tables; if a region is named, only those that have a replica there."""
    found = {}
    for row in await call.services.catalog.fetch_range(*tables_range(), left_s(call)):
        if not isinstance(row, TableDescription) or (replication := legacy_part(row)) is None:
            continue
        if request.RegionName in (None, *replication.regions):
            group = [{"RegionName": region} for region in replication.regions]
            found[row.name] = {"GlobalTableName": row.name, "ReplicationGroup": group}
    page, last = page_of(found, request.ExclusiveStartGlobalTableName, request.Limit or LIMIT)
    return {"GlobalTables": page, **if_more("LastEvaluatedGlobalTableName", last)}
