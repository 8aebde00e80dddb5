"""DescribeTableReplicaAutoScaling: what scales each replica of a table, as its region has it."""

from collections.abc import Mapping
from typing import Any

from catalog.global_tables.replica_scaling import no_global_table, render_replica_scaling
from catalog.strong_tables.descriptions import as_global_table
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.global_tables import DescribeTableReplicaAutoScalingInput
from router.call import Call
from router.operations.global_tables.replicas import is_legacy, members
from router.tables.management import fetch_or_recall, named_table
from router.tables.stretch_rows import recall_settings


async def handle(request: DescribeTableReplicaAutoScalingInput, call: Call) -> Mapping[str, Any]:
    """Ask every region; one that does not answer is shown without auto scaling."""
    name = named_table(request.TableName, call)
    table = await fetch_or_recall(name, call)
    if table is not None and table.strong is not None:
        table = as_global_table(await recall_settings(table, call))
    if table is None or table.replication is None or is_legacy(table):
        raise no_global_table(name)
    return {"TableAutoScalingDescription": await describe(table, call)}


async def describe(table: TableDescription, call: Call) -> dict[str, Any]:
    """The description of a table with replicas."""
    replicas = [
        render_replica_scaling(
            each.region,
            each.status,
            each.table or table,
            each.targets,
            call.services.account_id,
        )
        for each in await members(table, call)
    ]
    return {"TableName": table.name, "TableStatus": table.for_clients.status, "Replicas": replicas}
