"""DescribeGlobalTableSettings: throughput and auto scaling of the replicas, each as its region has it."""

from collections.abc import Mapping
from typing import Any

from catalog.global_tables.legacy import no_global_table
from catalog.global_tables.replica_scaling import render_replica_settings
from datamodel.api.requests.global_tables import DescribeGlobalTableSettingsInput
from router.call import Call
from router.operations.global_tables.replicas import is_legacy, members
from router.tables.management import fetch_or_recall


async def handle(request: DescribeGlobalTableSettingsInput, call: Call) -> Mapping[str, Any]:
    """Query every region. For one that does not answer, only its status is shown."""
    name = request.GlobalTableName
    table = await fetch_or_recall(name, call)
    if table is None or not is_legacy(table):
        raise no_global_table(name, is_about_settings=True)
    account_id = call.services.account_id
    shown = [
        render_replica_settings(each.region, each.status, each.table, each.targets, account_id)
        for each in await members(table, call)
    ]
    return {"GlobalTableName": name, "ReplicaSettings": shown}
