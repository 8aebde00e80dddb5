"""UpdateTable's ReplicaUpdates: their rules, and the table description that results. Pure.

This is version 2019.11.21 of global tables. One replica is added or deleted at a time, and nothing else changes
beside it; settings of any number of them can change together. For `Disassociate` see `disassociation`.

Source: findings on the service published in 2026 by the authors of an AWS controller; texts are theirs, as
recorded (DDB-TABLE-203, 223 to 227, 250, 252, 294, 295, 307).
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final, TypeAlias

import msgspec

from catalog.global_tables.key_secrets import agreed_secret, is_changing_keys
from catalog.global_tables.members import Event
from catalog.global_tables.membership import (
    founded,
    has_lost_its_heirs,
    with_event,
    with_new_replica,
)
from catalog.global_tables.shared_settings import (
    CLASS,
    MAX_READ,
    READ,
    key_in,
    of_index,
    of_region,
    with_settings,
    with_throughput,
)
from catalog.regions import LEGACY_VERSION, Replication, have_numbers_of_their_own
from catalog.tables.encryption import Encryption, check_is_accessible
from catalog.tables.table_descriptions import INVALID, Provisioned, StreamSetting, TableDescription
from catalog.tables.table_requests import check_table_class, outside_range, stream_label
from catalog.tables.table_updates import TableUpdate, check_is_there
from datamodel.api.requests.tables import (
    CreateReplicationGroupMemberAction,
    OnDemandThroughputOverride,
    ProvisionedThroughputOverride,
    ReplicationGroupUpdate,
    UpdateReplicationGroupMemberAction,
    UpdateTableInput,
)
from datamodel.errors import ResourceInUseError, ValidationError

_Settings: TypeAlias = CreateReplicationGroupMemberAction | UpdateReplicationGroupMemberAction

_KINDS: Final = ("Create", "Update", "Delete", "Disassociate")

LOCAL_REGION: Final = (
    "Cannot add or delete the local region through ReplicaUpdates. Use CreateTable, DeleteTable, or "
    "UpdateTable as required."
)
NO_ACTION: Final = "There are no actions specified in the Replica Update Action of the request."
SEVERAL_TYPES: Final = (
    "Update table operation with more than one type of replica actions not allowed."
)
SEVERAL_ACTIONS: Final = (
    "Update table operation with more than one create or delete replica actions not allowed"
)
IN_USE: Final = "The resource which you are attempting to change is in use."
NO_KEYS: Final = f"{INVALID}KMSMasterKeyId must be specified for each replica."
"""The error text for any replica key on a table that is encrypted with the service's own key."""


def check_replica_updates(request: UpdateTableInput) -> None:
    """Check the rules of replica updates that do not depend on the table.

    Raises:
        ValidationError: Not one change, none at all, or settings that are invalid.
    """
    updates = request.ReplicaUpdates or []
    if kind_of_updates(updates) != "Update" and any(update != updates[0] for update in updates):
        raise ValidationError(SEVERAL_ACTIONS)
    for update in updates:
        settings = update.Create or update.Update
        if settings is not None:
            _check_settings(settings)


def kind_of_updates(updates: Sequence[ReplicationGroupUpdate]) -> str:
    """Return the action that all these updates have. Raises `ValidationError` for none, or several."""
    kinds = set()
    for update in updates:
        found = [kind for kind in _KINDS if getattr(update, kind) is not None]
        if not found:
            raise ValidationError(NO_ACTION)
        kinds.update(found)
    if len(kinds) > 1:
        raise ValidationError(SEVERAL_TYPES)
    (kind,) = kinds
    return kind


def _check_settings(settings: _Settings) -> None:
    others = (settings.KMSMasterKeyId, settings.TableClassOverride)
    if _is_update(settings) and others == (None, None) and not any(_throughput(settings)):
        raise ValidationError(NO_ACTION)
    if settings.TableClassOverride is not None:
        check_table_class(settings.TableClassOverride)


def _throughput(settings: _Settings) -> Iterator[tuple[str | None, str, int]]:
    """Yield the requested throughput as (index name or None, setting name, units)."""
    parts: list[
        tuple[str | None, ProvisionedThroughputOverride | None, OnDemandThroughputOverride | None]
    ] = [(None, settings.ProvisionedThroughputOverride, settings.OnDemandThroughputOverride)]
    parts += [
        (each.IndexName, each.ProvisionedThroughputOverride, each.OnDemandThroughputOverride)
        for each in settings.GlobalSecondaryIndexes or ()
    ]
    for index, provisioned, on_demand in parts:
        if provisioned is not None and provisioned.ReadCapacityUnits is not None:
            yield index, READ, provisioned.ReadCapacityUnits
        if on_demand is not None and on_demand.MaxReadRequestUnits is not None:
            yield index, MAX_READ, on_demand.MaxReadRequestUnits


def update_replicas(
    updates: Sequence[ReplicationGroupUpdate],
    table: TableDescription,
    *,
    region: str,
    known: Collection[str],
    now_ms: int,
) -> TableUpdate:
    """Return the table with a replica added, marked for deletion, or changed. The answer shows none of that.

    Args:
        updates: They have passed `check_replica_updates`.
        table: The current description.
        region: Name of this region.
        known: Names of all regions that can have replicas.
        now_ms: Wall clock.

    Raises:
        ResourceInUseError: The table is being created, updated or deleted.
        ValidationError: There is such a replica already, or none, or no such region; or a setting does not fit.
    """
    # A table that is being deleted never serves again. If it has the last copy of the items, only a new replica
    # can save them.
    is_last = table.replication is not None and has_lost_its_heirs(table.replication)
    gets_heir = is_last and table.status == "DELETING" and updates[0].Create is not None
    if not gets_heir:
        check_is_there(table.for_clients)
    if table.replication is not None and table.replication.legacy_ms:
        raise ValidationError(
            f"{INVALID}Table {table.name} belongs to a global table of version {LEGACY_VERSION}: use "
            "UpdateGlobalTable"
        )
    for update in updates:
        _check_region(update, table, region, known)
    if table.status != "ACTIVE" and not gets_heir:
        raise ResourceInUseError(IN_USE)
    if updates[0].Create is not None and not gets_heir:
        check_keys_stay(table)
    if updates[0].Update is not None:
        changed = table
        for update in updates:
            assert update.Update is not None, "all are of one kind"
            changed = _with_overrides(update.Update, changed, now_ms)
        if changed is not table:
            changed = replace(changed, version=table.version + 1)
        return TableUpdate(changed, replace(table, status="UPDATING"))
    return _with_replica(updates[0], table, region, now_ms)


def _check_region(
    update: ReplicationGroupUpdate, table: TableDescription, region: str, known: Collection[str]
) -> None:
    action = update.Create or update.Update or update.Delete
    assert action is not None, "it passed the check"
    name = action.RegionName
    if name == region:
        raise ValidationError(LOCAL_REGION)
    found = None if table.replication is None else table.replication.replica(name)
    if update.Create is not None:
        if name not in known or not have_numbers_of_their_own((*known, region)):
            raise ValidationError(
                f"Region {name} is not supported. The latest version of global tables are only supported in "
                f"the following regions: [{', '.join(sorted(known))}]"
            )
        if found is not None and found.status != "CREATION_FAILED":
            raise already_there(table.name)
    elif found is None:
        raise ValidationError(
            "Update global table operation failed because one or more replicas were not part of the global "
            f"table. Please retry the request without these replicas: [{name}]."
        )
    if update.Create is not None:
        check_is_accessible(table.encryption)
    key, is_named = table.kms_key, getattr(action, "KMSMasterKeyId", None) is not None
    needs_name = key is not None and not key.is_managed and update.Create is not None
    if (key is None and is_named) or (needs_name and not is_named):
        raise ValidationError(NO_KEYS)


def check_keys_stay(table: TableDescription) -> None:
    """Refuse a new replica of a table whose keys are being converted. Raises `ResourceInUseError`."""
    if is_changing_keys(table):
        raise keys_in_conversion(table.name)


def keys_in_conversion(table_name: str) -> ResourceInUseError:
    """The error for a change of replicas that must wait for a key conversion."""
    return ResourceInUseError(f"{IN_USE} The keys of table {table_name} are being converted.")


def already_there(table_name: str) -> ValidationError:
    """The error for a region that already has a table of that name, whether a replica or not."""
    return ValidationError(
        f"Failed to create a the new replica of table with name: \u2018{table_name}\u2019 because one or "
        "more replicas already existed as tables."
    )


def is_protected(table_name: str, region: str) -> ValidationError:
    """The error for a replica that is protected from deletion."""
    return ValidationError(
        f"Cannot delete table {table_name} in region {region} because it has deletion protection enabled. "
        "Disable deletion protection first."
    )


def check_replicas_are_settled(table: TableDescription) -> None:
    """Refuse a change while a replica is being created or deleted.

    Raises:
        ResourceInUseError: A replica is being created or deleted.
    """
    replicas = () if table.replication is None else table.replication.replicas
    is_moving = any(each.status in ("CREATING", "DELETING") for each in replicas)
    if is_moving and table.status == "UPDATING":
        raise ResourceInUseError(IN_USE)


def _with_replica(
    update: ReplicationGroupUpdate, table: TableDescription, region: str, now_ms: int
) -> TableUpdate:
    """Return the table with a replica that is being created or deleted."""
    action = update.Create or update.Delete
    assert action is not None, "it is of these kinds"
    changed = table if table.replication is not None else founded(table, region, now_ms)
    replication = changed.replication
    if update.Create is not None:
        changed = with_new_replica(changed, action.RegionName, now_ms)
    else:
        changed = with_event(changed, action.RegionName, Event.DROP_ORDERED)
    changed = changed.with_status("DELETING" if table.status == "DELETING" else "UPDATING")
    changed = replace(changed, rules_version=table.rules_version + 1)
    if changed.stream is None and table.status != "DELETING":
        # A global table has a stream; the service turns it on.
        label = stream_label(now_ms, table.last_stream_label)
        setting = StreamSetting(label, "NEW_AND_OLD_IMAGES")
        changed = replace(changed, stream=setting, last_stream_label=label)
    if update.Create is not None:
        changed = _with_overrides(update.Create, changed, now_ms)
    return TableUpdate(changed, replace(changed, replication=replication))


def _with_overrides(settings: _Settings, table: TableDescription, now_ms: int) -> TableDescription:
    """Return the table with a replica's overrides recorded. A value equal to the shared one is no override."""
    replication = table.replication
    assert replication is not None, "it has that replica"
    known = {each.name for each in replication.settings}
    changed: dict[str, str] = {}
    seeds: dict[str, str] = {}
    for index, name, units in _throughput(settings):
        part: Provisioned | None = table if index is None else table.global_secondary_index(index)
        if part is None or not _fits(name, table, is_new=not _is_update(settings)):
            continue  # the service ignores an index that does not exist
        if name == MAX_READ and units < 1 and units != -1:
            raise outside_range("MaxReadRequestUnits")
        setting = of_index(name, index)
        current = part.read_units if name == READ else part.max_read_units
        everywhere = replication.setting(setting) if setting in known else current
        seeds[setting] = _json(current)
        is_as_all = units in (everywhere, -1)
        changed[of_region(setting, settings.RegionName)] = _json(None if is_as_all else units)
    if settings.TableClassOverride is not None:
        seeds[CLASS] = _json(table.table_class)
        changed[of_region(CLASS, settings.RegionName)] = _json(settings.TableClassOverride)
    return with_settings(table, changed, now_ms, seeds)


def _is_update(settings: _Settings) -> bool:
    return isinstance(settings, UpdateReplicationGroupMemberAction)


def _fits(name: str, table: TableDescription, *, is_new: bool) -> bool:
    """Whether a throughput setting fits the billing mode. For a new replica the service ignores one that does not.

    Raises:
        ValidationError: It does not fit, and the replica exists.
    """
    is_provisioned = table.billing_mode == "PROVISIONED"
    if is_provisioned == (name == READ):
        return True
    if is_new:
        return False
    if is_provisioned:
        raise ValidationError(
            "MaxReadRequestUnits for OnDemandThroughput cannot be specified when the table BillingMode is "
            "PROVISIONED"
        )
    raise ValidationError(
        "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST"
    )


def _json(value: Any) -> str:
    return msgspec.json.encode(value).decode()


def replica_of(
    table: TableDescription, replication: Replication, *, uuid: str, now_ms: int
) -> TableDescription:
    """The table that a region is to have as its replica of another region's; CREATING, without a number.

    Args:
        table: In the other region.
        replication: As this region is to know it.
        uuid: Its TableId.
        now_ms: Wall clock.
    """
    stream, live = table.stream, table.time_to_live
    if stream is not None:
        stream = replace(stream, label=stream_label(now_ms, None))
    indexes = tuple(
        replace(index, status="CREATING", is_added=False, is_backfilling=False)
        for index in table.global_indexes
        if index.status != "DELETING"
    )
    made = replace(
        table,
        table_id=0,
        uuid=uuid,
        key_schema=replace(table.key_schema, secret=agreed_secret(table)),
        status="CREATING",
        created_ms=now_ms,
        deleted_ms=None,
        tags=(),
        deletion_protection=False,
        version=1,
        rules_version=1,
        global_indexes=indexes,
        stream=stream,
        last_stream_label=None if stream is None else stream.label,
        time_to_live=None if live is None else replace(live, is_changing=False),
        replication=replication,
        archive="",
        feed_label="",
        is_loading=False,
        is_fenced=False,
        converts_to=0,
        converted_from=0,
        former_uuid="",
        kept_uuid="",
        former_global_ids=(),
        lineage=replace(table.lineage, former=()),
        erasing=(),  # each region makes its own rules of the shared records
        quarantine=None,  # only the recovered region has the job that ends it
        encryption=Encryption(key) if (key := key_in(replication, replication.region)) else None,
    )
    return with_throughput(made, now_ms)
