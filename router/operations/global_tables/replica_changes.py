"""UpdateTable on global tables: checks in other regions before a replica changes; scaling of new indexes."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from catalog.global_tables.replica_scaling import (
    ScalingUpdate,
    as_settings,
    check_writes_are_scaled,
    scaling_of_new_indexes,
    setting_of,
)
from catalog.global_tables.replica_updates import already_there, is_protected, update_replicas
from catalog.global_tables.shared_settings import as_in_region, with_keys, with_settings
from catalog.scaling.targets import ScalableTarget
from catalog.tables.encryption import MANAGED_ALIAS, KeyName
from catalog.tables.table_descriptions import TableDescription
from catalog.tables.table_updates import TableUpdate
from datamodel.api.requests.tables import ReplicationGroupUpdate, UpdateTableInput
from datamodel.errors import ServiceUnavailableError
from router.call import Call
from router.operations.kms_keys import require_key
from router.services.scaling.target_rows import fetch_table_targets
from router.tables.lookup import fetch_table
from router.tables.management import left_s, now_ms
from router.tables.other_regions import (
    RegionUnavailable,
    describe_elsewhere,
    describe_new_member,
    find_key_elsewhere,
    regions,
)
from runtime.cluster.members import check_migrated


async def replica_change(
    updates: Sequence[ReplicationGroupUpdate], table: TableDescription, call: Call
) -> Callable[[TableDescription], TableUpdate]:
    """What the updates make of the table, once the regions that they are about have been asked.

    Args:
        updates: They have passed `check_replica_updates`.
        table: The table as it is.
        call: The request.

    Raises:
        DynamoDBError: The request fails: also if the region of a new replica cannot say whether the name is free.
    """
    targets: Sequence[ScalableTarget] = ()
    keys: dict[str, KeyName | None] = {}

    def change(table: TableDescription) -> TableUpdate:
        services = call.services
        known = tuple(regions(services))
        if not updates[0].Update:
            check_migrated(table)
        update = update_replicas(
            updates, table, region=services.region, known=known, now_ms=now_ms(call)
        )
        if keys and (keyed := with_keys(update.table, keys, now_ms(call))) is not update.table:
            update = TableUpdate(replace(keyed, version=table.version + 1), update.shown)
        if updates[0].Create is None:
            return update
        return TableUpdate(_with_targets(update.table, targets, call), update.shown)

    name = table.name
    planned = change(table).table
    keys = await _replica_keys(updates, table, call)
    (update, *_) = updates
    if update.Create is not None:
        targets = await fetch_table_targets(name, call)
        check_writes_are_scaled(table, targets)
        try:
            region = update.Create.RegionName
            found = await describe_new_member(
                region, as_in_region(planned, region, now_ms(call)), call
            )
        except RegionUnavailable as error:
            raise ServiceUnavailableError from error
        if found is not None:
            raise already_there(name)
    if update.Delete is not None:
        region = update.Delete.RegionName
        try:
            found = await describe_elsewhere(region, name, call)
        except RegionUnavailable:
            return change  # (the job waits for it, for a while; a replica that is protected stays)
        if found is not None and found.table.deletion_protection:
            ours, theirs = table.replication, found.table.replication
            # Another table of that name is not deleted, so its protection must not keep a failed replica listed.
            if ours and theirs and ours.global_id == theirs.global_id:
                raise is_protected(name, region)
    return change


async def _replica_keys(
    updates: Sequence[ReplicationGroupUpdate], table: TableDescription, call: Call
) -> dict[str, KeyName | None]:
    """Return the KMS keys that the updates give to replicas, by region."""
    keys: dict[str, KeyName | None] = {}
    for update in updates:
        action = update.Create or update.Update
        if action is None or not (update.Create or action.KMSMasterKeyId):
            continue
        keys[action.RegionName] = None
        if table.kms_key is not None:
            reference = action.KMSMasterKeyId or MANAGED_ALIAS
            try:
                keys[action.RegionName] = key = await find_key_elsewhere(
                    action.RegionName, table.name, reference, call
                )
            except RegionUnavailable as error:
                raise ServiceUnavailableError from error
            require_key(call, key, table.name)
    return keys


def _with_targets(
    table: TableDescription, targets: Sequence[ScalableTarget], call: Call
) -> TableDescription:
    """Return the table with the shared settings from which a new replica learns how write units are scaled."""
    updates = [
        ScalingUpdate(target.place, None, setting_of(target))
        for target in targets
        if target.place.side == "write" and table.billing_mode == "PROVISIONED"
    ]
    return with_scaling(table, updates, call)


async def new_index_scaling(
    request: UpdateTableInput, name: str, call: Call
) -> list[ScalingUpdate]:
    """How writes of the indexes are to be scaled that a provisioned global table gets; nothing for other tables."""
    updates = request.GlobalSecondaryIndexUpdates or ()
    names = [each.Create.IndexName for each in updates if each.Create is not None]
    if not names:
        return []
    table = await fetch_table(name, call, left_s(call))
    if table is None or table.replication is None or table.billing_mode != "PROVISIONED":
        return []
    if table.replication.legacy_ms:
        return []
    return list(scaling_of_new_indexes(names, name, await fetch_table_targets(name, call)))


def with_scaling(
    table: TableDescription, updates: Sequence[ScalingUpdate], call: Call
) -> TableDescription:
    """Return the table with scaling updates recorded as shared settings; itself if there are none."""
    if not updates or table.replication is None:
        return table
    return with_settings(table, as_settings(updates, table.replication), now_ms(call))
