"""UpdateTableReplicaAutoScaling: sets scalable targets, of write units in all regions, of read units in some."""

from collections.abc import Iterator, Mapping
from typing import Any

from catalog.global_tables.replica_scaling import (
    ScalingUpdate,
    as_settings,
    check_is_provisioned,
    check_some_update,
    check_update_regions,
    no_global_table,
    no_index,
    wanted_target,
)
from catalog.regions import Replication
from catalog.scaling.targets import Place, Side
from catalog.strong_tables.refusals import no_replica_scaling
from catalog.tables.table_descriptions import TableDescription
from catalog.tables.table_updates import check_is_settled
from datamodel.api.requests.global_tables import (
    AutoScalingSettingsUpdate,
    UpdateTableReplicaAutoScalingInput,
)
from datamodel.errors import ResourceNotFoundError
from router.call import Call
from router.operations.global_tables.describe_table_replica_auto_scaling import describe
from router.operations.global_tables.replicas import change_settings, is_legacy, set_targets
from router.tables.lookup import fetch_table
from router.tables.management import left_s, named_table


async def handle(request: UpdateTableReplicaAutoScalingInput, call: Call) -> Mapping[str, Any]:
    """Set the targets here, and leave a job that sets them in the other regions. The answer shows the old ones."""
    name = named_table(request.TableName, call)
    table = await fetch_table(name, call, left_s(call))
    if table is not None and table.strong is not None:
        raise no_replica_scaling()
    if table is None or table.replication is None or is_legacy(table):
        raise no_global_table(name)
    replication = table.replication
    asked = list(_asked(request))
    check_some_update(name, has_some=bool(asked or request.ReplicaUpdates))
    check_update_regions(
        name,
        [
            (each.RegionName, any(region == each.RegionName for _, _, region, _ in asked))
            for each in request.ReplicaUpdates or ()
        ],
        replication,
    )
    updates = [
        ScalingUpdate(place, region, wanted_target(update, place))
        for index, side, region, update in asked
        for place in [Place(name, _checked(index, region, table), side)]
    ]
    check_is_provisioned(table, updates)
    check_is_settled(table)
    before = await describe(table, call)

    def settings(_: TableDescription, part: Replication) -> Mapping[str, str]:
        return as_settings(updates, part)

    here = (None, replication.region)
    await set_targets(((each.place, each.wanted) for each in updates if each.region in here), call)
    await change_settings(name, call, lambda: no_global_table(name), settings)
    return {"TableAutoScalingDescription": before}


def _asked(
    request: UpdateTableReplicaAutoScalingInput,
) -> Iterator[tuple[str | None, Side, str | None, AutoScalingSettingsUpdate]]:
    """Yield each requested update: the index or None, the side, the region or None for all, and the settings."""
    if request.ProvisionedWriteCapacityAutoScalingUpdate is not None:
        yield None, "write", None, request.ProvisionedWriteCapacityAutoScalingUpdate
    for index in request.GlobalSecondaryIndexUpdates or ():
        if index.ProvisionedWriteCapacityAutoScalingUpdate is not None:
            yield index.IndexName, "write", None, index.ProvisionedWriteCapacityAutoScalingUpdate
    for replica in request.ReplicaUpdates or ():
        region = replica.RegionName
        if replica.ReplicaProvisionedReadCapacityAutoScalingUpdate is not None:
            yield None, "read", region, replica.ReplicaProvisionedReadCapacityAutoScalingUpdate
        for each in replica.ReplicaGlobalSecondaryIndexUpdates or ():
            if each.ProvisionedReadCapacityAutoScalingUpdate is not None:
                yield each.IndexName, "read", region, each.ProvisionedReadCapacityAutoScalingUpdate


def _checked(index: str | None, region: str | None, table: TableDescription) -> str | None:
    """Return the index's name. Refuse an index that does not exist, or does not exist yet."""
    if index is not None:
        found = table.global_secondary_index(index)
        if found is None or found.status == "CREATING":
            raise ResourceNotFoundError(no_index(table.name, index, region))
    return index
