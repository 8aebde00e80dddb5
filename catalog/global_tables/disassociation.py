"""Disassociation: a replica leaves its global table, and stays as a regional table with all its items. Pure.

A replica is protected from it until a request of its own switches that off. The switch is the shared setting
`unprotected@<region>`. Its value is the table's TableId, so a later replica in that region is protected again.

Source of the rules: the developer guide, "Disassociating a global table replica". No error text of the service is
on record, so the texts are ours.
"""

import json
from dataclasses import replace
from typing import Final

from catalog.global_tables.key_secrets import is_changing_keys
from catalog.global_tables.locked_replicas import lock_in
from catalog.global_tables.members import State, members_of
from catalog.global_tables.shared_settings import of_region, value_in, with_settings
from catalog.regions import GLOBAL_TABLE_VERSION, Replication
from catalog.tables.table_descriptions import INVALID, TableDescription
from catalog.tables.table_updates import check_is_settled, check_is_there
from datamodel.errors import ValidationError

_UNPROTECTED: Final = "unprotected"


def is_protected_from_disassociation(table: TableDescription) -> bool:
    """Return a replica's `DisassociationProtectionEnabled`."""
    replication = table.replication
    assert replication is not None, "only replicas have it"
    return bool(value_in(replication, _UNPROTECTED, replication.region, None) != table.uuid)


def with_protection(table: TableDescription, now_ms: int, *, is_enabled: bool) -> TableDescription:
    """Return the next version of a replica with its protection switched; the table itself if that is so already.

    Raises:
        ResourceInUseError: The table is being created or deleted.
        ValidationError: The table is no replica that could be disassociated.
    """
    check_is_there(table.for_clients)
    replication = _replication(table, "DisassociationProtectionEnabled")
    if is_protected_from_disassociation(table) == is_enabled:
        return table
    name = of_region(_UNPROTECTED, replication.region)
    changed = with_settings(table, {name: json.dumps(None if is_enabled else table.uuid)}, now_ms)
    return replace(changed, version=table.version + 1)


def with_protection_kept(table: TableDescription, uuid: str, now_ms: int) -> TableDescription:
    """Return a replica, in the same version, whose protection stays as it is when it gets this TableId."""
    if is_protected_from_disassociation(table):
        return table
    name = of_region(_UNPROTECTED, _replication(table, "Disassociate").region)
    return with_settings(table, {name: json.dumps(uuid)}, now_ms)


def begin_disassociation(table: TableDescription, region: str) -> TableDescription:
    """Return the next version of a replica that is asked to leave under the name `region`.

    Raises:
        ResourceInUseError: The table is being created, updated or deleted.
        ValidationError: The table is no such replica, is protected, or its global table is not in order.
    """
    check_is_there(table.for_clients)
    replication = _replication(table, "Disassociate")
    if region != replication.region:
        raise ValidationError(
            f"{INVALID}A replica can only be disassociated in its own region: RegionName must be "
            f"{replication.region}"
        )
    check_is_settled(table)
    if reason := why_it_stays(table):
        raise cannot_disassociate(table, reason)
    return table.with_status("UPDATING")


def why_it_stays(table: TableDescription) -> str:
    """Return what keeps a replica from leaving, or makes it turn back on its way; empty if nothing does."""
    replication = table.replication
    if replication is None:
        return "it has no replicas"
    if is_protected_from_disassociation(table):
        return "it has disassociation protection enabled. Disable disassociation protection first"
    own = members_of(replication).get(replication.region)
    if own is not None and own.state != State.ACTIVE:
        return f"its own replica is {own.state.name.lower()}"
    if table.key_refusal:
        return "its KMS key cannot be used"
    if is_changing_keys(table):
        return "its keys are being converted"
    for replica in replication.replicas:
        if replica.status != "ACTIVE":
            return f"the replica in {replica.region} is {replica.status}"
        if lock_in(replication, replica.region) is not None:
            return f"the KMS key of the replica in {replica.region} cannot be used"
    return ""


def cannot_disassociate(table: TableDescription, reason: str) -> ValidationError:
    """Return the error for a replica that has to stay in its global table."""
    return ValidationError(f"Cannot disassociate table {table.name} because {reason}.")


def _replication(table: TableDescription, member: str) -> Replication:
    replication = table.replication
    if replication is None or replication.legacy_ms:
        raise ValidationError(
            f"{INVALID}{member} is only supported for a replica of a global table of version "
            f"{GLOBAL_TABLE_VERSION} with MultiRegionConsistency EVENTUAL"
        )
    return replication
