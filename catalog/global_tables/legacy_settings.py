"""UpdateGlobalTableSettings: what it sets, for all replicas or for one, as settings of the table. Pure.

Nobody has recorded what is refused, but for a global table that is not there: texts are those of
UpdateTableReplicaAutoScaling, which does the same for the newer version.
"""

import json
from collections.abc import Iterator

from catalog.global_tables.replica_scaling import (
    ScalingUpdate,
    check_some_update,
    no_index,
    no_replicas,
    wanted_target,
)
from catalog.global_tables.shared_settings import CLASS, MODE, READ, WRITE, of_index, of_region
from catalog.regions import Replication
from catalog.scaling.targets import Place, Side
from catalog.tables.table_descriptions import INVALID, TableDescription
from catalog.tables.table_requests import BOTH_UNITS_ON_DEMAND, check_table_class
from datamodel.api.requests.global_tables import (
    AutoScalingSettingsUpdate,
    UpdateGlobalTableSettingsInput,
)
from datamodel.errors import IndexNotFoundError, ReplicaNotFoundError, ValidationError


def changed_settings(
    request: UpdateGlobalTableSettingsInput, table: TableDescription, replication: Replication
) -> dict[str, str]:
    """Settings that a request changes: values as JSON, by name.

    Raises:
        IndexNotFoundError: An index is named that there is not.
        ReplicaNotFoundError: A region is named that has no replica.
        ValidationError: Nothing is to be changed, or units do not fit the billing mode.
    """
    everywhere: dict[str, object] = {}
    own: dict[str, object] = {}
    if request.GlobalTableBillingMode is not None:
        everywhere[MODE] = request.GlobalTableBillingMode
    if request.GlobalTableProvisionedWriteCapacityUnits is not None:
        everywhere[WRITE] = request.GlobalTableProvisionedWriteCapacityUnits
    for index in request.GlobalTableGlobalSecondaryIndexSettingsUpdate or ():
        check_index(index.IndexName, None, table)
        if index.ProvisionedWriteCapacityUnits is not None:
            everywhere[of_index(WRITE, index.IndexName)] = index.ProvisionedWriteCapacityUnits
    for replica in request.ReplicaSettingsUpdate or ():
        region = replica.RegionName
        if region not in replication.regions:
            raise ReplicaNotFoundError(no_replicas(table.name, [region]))
        if replica.ReplicaProvisionedReadCapacityUnits is not None:
            own[of_region(READ, region)] = replica.ReplicaProvisionedReadCapacityUnits
        if replica.ReplicaTableClass is not None:
            check_table_class(replica.ReplicaTableClass)
            own[of_region(CLASS, region)] = replica.ReplicaTableClass
        for each in replica.ReplicaGlobalSecondaryIndexSettingsUpdate or ():
            check_index(each.IndexName, region, table)
            if each.ProvisionedReadCapacityUnits is not None:
                name = of_region(of_index(READ, each.IndexName), region)
                own[name] = each.ProvisionedReadCapacityUnits
    check_some_update(table.name, has_some=bool(everywhere or own or list(_scaling(request))))
    _check_units(everywhere, own, table, replication)
    known = {each.name for each in replication.settings}
    regions = (of_region(name, region) for name in everywhere for region in replication.regions)
    cleared = dict.fromkeys((name for name in regions if name in known), None)
    return {name: json.dumps(value) for name, value in (cleared | everywhere | own).items()}


def check_index(name: str, region: str | None, table: TableDescription) -> None:
    """Refuse an index that the table does not have. `region` is given if only that replica is to change.

    Raises:
        IndexNotFoundError: There is no such index.
    """
    if table.global_secondary_index(name) is None:
        raise IndexNotFoundError(no_index(table.name, name, region))


def _check_units(
    everywhere: dict[str, object],
    own: dict[str, object],
    table: TableDescription,
    replication: Replication,
) -> None:
    mode = everywhere.get(MODE, table.billing_mode)
    has_units = any(name.startswith((READ, WRITE)) for name in (*everywhere, *own))
    if mode == "PAY_PER_REQUEST" and has_units:
        raise ValidationError(BOTH_UNITS_ON_DEMAND)
    if mode == "PROVISIONED" != table.billing_mode:
        indexes = (None, *(each.name for each in table.global_secondary_indexes))
        needed = [of_index(WRITE, index) for index in indexes]
        needed += [
            of_region(of_index(READ, index), region)
            for index in indexes
            for region in replication.regions
        ]
        if any(name not in everywhere | own for name in needed):
            raise ValidationError(
                f"{INVALID}Write capacity units, and read capacity units of each replica, must be specified for "
                "the table and its indexes when GlobalTableBillingMode is PROVISIONED"
            )


def scaling_updates(
    request: UpdateGlobalTableSettingsInput, table: TableDescription
) -> list[ScalingUpdate]:
    """Scalable targets that a request sets.

    Raises:
        ValidationError: A target is invalid.
    """
    updates = []
    for index, side, region, update in _scaling(request):
        place = Place(table.name, index, side)
        updates.append(ScalingUpdate(place, region, wanted_target(update, place)))
    return updates


def _scaling(
    request: UpdateGlobalTableSettingsInput,
) -> Iterator[tuple[str | None, Side, str | None, AutoScalingSettingsUpdate]]:
    """Yield each requested update: the index or None, the side, the region or None for all, and the settings."""
    for_table = request.GlobalTableProvisionedWriteCapacityAutoScalingSettingsUpdate
    if for_table is not None:
        yield None, "write", None, for_table
    for index in request.GlobalTableGlobalSecondaryIndexSettingsUpdate or ():
        if index.ProvisionedWriteCapacityAutoScalingSettingsUpdate is not None:
            update = index.ProvisionedWriteCapacityAutoScalingSettingsUpdate
            yield index.IndexName, "write", None, update
    for replica in request.ReplicaSettingsUpdate or ():
        for_replica = replica.ReplicaProvisionedReadCapacityAutoScalingSettingsUpdate
        if for_replica is not None:
            yield None, "read", replica.RegionName, for_replica
        for each in replica.ReplicaGlobalSecondaryIndexSettingsUpdate or ():
            if each.ProvisionedReadCapacityAutoScalingSettingsUpdate is not None:
                update = each.ProvisionedReadCapacityAutoScalingSettingsUpdate
                yield each.IndexName, "read", replica.RegionName, update
