"""UpdateGlobalTableSettings: throughput, billing mode and auto scaling of all replicas of version 2017.11.29."""

from collections.abc import Mapping
from typing import Any

from catalog.global_tables.legacy import legacy_part, no_global_table
from catalog.global_tables.legacy_settings import changed_settings, scaling_updates
from catalog.global_tables.replica_scaling import as_settings, render_replica_settings
from catalog.regions import Replication
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.global_tables import UpdateGlobalTableSettingsInput
from router.call import Call
from router.operations.global_tables.replicas import change_settings, members, set_targets
from router.tables.lookup import fetch_table
from router.tables.management import left_s


async def handle(request: UpdateGlobalTableSettingsInput, call: Call) -> Mapping[str, Any]:
    """Change the settings. The answer shows the old ones, with the status UPDATING."""
    name = request.GlobalTableName
    table = await fetch_table(name, call, left_s(call))
    replication = legacy_part(table)
    if table is None or replication is None:
        raise no_global_table(name, is_about_settings=True)
    changed_settings(request, table, replication)
    updates = scaling_updates(request, table)
    before = await members(table, call)

    def settings(found: TableDescription, part: Replication) -> Mapping[str, str]:
        if not part.legacy_ms:
            raise no_global_table(name, is_about_settings=True)
        return changed_settings(request, found, part) | as_settings(updates, part)

    here = (None, replication.region)
    await set_targets(((each.place, each.wanted) for each in updates if each.region in here), call)
    await change_settings(
        name, call, lambda: no_global_table(name, is_about_settings=True), settings
    )
    shown = [
        render_replica_settings(
            each.region, "UPDATING", each.table, each.targets, call.services.account_id
        )
        for each in before
    ]
    return {"GlobalTableName": name, "ReplicaSettings": shown}
