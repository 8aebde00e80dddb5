"""Global tables of version 2017.11.29: tables of several regions that are linked and later unlinked. Pure.

Their items are replicated as those of the newer version are. Each region's table has its own settings, except for
what UpdateGlobalTableSettings sets. AWS makes no new ones any more; here they serve programs that know no other
way.

Sources: the API reference of CreateGlobalTable for what tables must have in common; texts of what is not found as
recorded on the service in 2026 by the authors of an AWS controller (DDB-GLOBALTABLE-001 to 004), that of a table
that is missing in a region as its users report it. The other texts are ours: nobody has recorded them.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Any, Final

from catalog.global_tables.key_secrets import without_secrets
from catalog.global_tables.locked_replicas import render_replica_status
from catalog.global_tables.members import Event, Member, State, members_of
from catalog.global_tables.membership import founded, replication_of, with_event, with_new_replica
from catalog.global_tables.replica_updates import check_keys_stay
from catalog.regions import Replication, TableReplica, have_numbers_of_their_own
from catalog.tables.table_descriptions import INVALID, TableDescription
from datamodel.api.requests.global_tables import ReplicaUpdate
from datamodel.errors import (
    GlobalTableAlreadyExistsError,
    GlobalTableNotFoundError,
    ReplicaAlreadyExistsError,
    ReplicaNotFoundError,
    TableNotFoundError,
    ValidationError,
)

STREAM: Final = "NEW_AND_OLD_IMAGES"


def global_table_arn(account_id: str, name: str) -> str:
    """Amazon Resource Name of a global table, which is in no region."""
    return f"arn:aws:dynamodb::{account_id}:global-table/{name}"


def legacy_part(table: TableDescription | None) -> Replication | None:
    """A table's part in a global table of this version."""
    replication = None if table is None else table.replication
    return replication if replication is not None and replication.legacy_ms else None


def no_global_table(name: str, *, is_about_settings: bool = False) -> GlobalTableNotFoundError:
    """The error for a global table that does not exist. Operations on settings use a shorter text."""
    prefix = "" if is_about_settings else "Global table not found: "
    return GlobalTableNotFoundError(f"{prefix}Global table with name: '{name}' does not exist.")


def no_table(name: str, region: str) -> TableNotFoundError:
    """The error for a region that has no table of that name."""
    return TableNotFoundError(f"Table not found: Table: '{name}' not found in region: '{region}'.")


def no_replica(name: str, region: str) -> ReplicaNotFoundError:
    """The error for a region that has no replica."""
    return ReplicaNotFoundError(
        f"Replica not found: Global table with name: '{name}' has no replica in region: '{region}'."
    )


# --- what belongs together -------------------------------------------------------------------------------


def check_regions(names: Sequence[str | None], region: str, known: Collection[str]) -> None:
    """Refuse an invalid replication group.

    Raises:
        ValidationError: No region, one twice, one that is not known, or not this one.
    """
    if not names:
        raise ValidationError(f"{INVALID}ReplicationGroup must have at least one replica")
    if len(set(names)) != len(names):
        raise ValidationError(f"{INVALID}ReplicationGroup names a region more than once")
    check_known(names, region, known)
    if region not in names:
        raise ValidationError(
            f"{INVALID}ReplicationGroup must have the region of the request: {region}"
        )


def check_known(names: Iterable[str | None], region: str, known: Collection[str]) -> None:
    """Refuse unknown regions.

    Raises:
        ValidationError: One is not known.
    """
    everywhere = {*known, region}
    for name in names:
        if name not in everywhere or not have_numbers_of_their_own(everywhere):
            raise ValidationError(
                f"{INVALID}Region {name} is not supported, supported regions are: "
                f"[{', '.join(sorted(everywhere))}]"
            )


def check_table(table: TableDescription, item_count: int, region: str) -> None:
    """Refuse a table that can be no replica, whatever the others are.

    Raises:
        ValidationError: It is strong, is not ACTIVE, has items, or not the stream that replicas need.
    """
    where = f"Table {table.name} in region {region}"
    if table.strong is not None:
        raise ValidationError(f"{INVALID}{where} must not have MultiRegionConsistency STRONG")
    if table.status != "ACTIVE":
        raise ValidationError(f"{INVALID}{where} must be ACTIVE")
    if table.stream is None or table.stream.view != STREAM:
        raise ValidationError(f"{INVALID}{where} must have a stream with StreamViewType {STREAM}")
    if item_count:
        raise ValidationError(f"{INVALID}{where} must be empty")


def check_alike(table: TableDescription, other: TableDescription, region: str) -> None:
    """Refuse two tables that cannot be replicas of one another.

    Raises:
        ValidationError: They differ in what all replicas have in common.
    """
    found = differences(table, other)
    if found:
        raise ValidationError(
            f"{INVALID}Table {table.name} in region {region} must have the same {found} as the other replicas"
        )


def differences(table: TableDescription, other: TableDescription) -> str:
    """Name the settings in which two tables differ although all replicas must agree; empty if there are none."""
    if without_secrets(table).key_schema != without_secrets(other).key_schema:
        return "primary key"

    def indexes(one: TableDescription) -> Any:
        own = {(each.name, each.sort_name, each.sort_type) for each in one.local_indexes}
        return own, {(each.name, each.keys) for each in one.global_indexes}

    return "secondary indexes" if indexes(table) != indexes(other) else ""


# --- global tables that come, change and go --------------------------------------------------------------


def new_global_table(
    table: TableDescription, names: Collection[str], region: str, now_ms: int
) -> TableDescription:
    """The next version of a table that begins to be part of a global table.

    Args:
        table: This region's table.
        names: The names of all regions.
        region: The name of this region.
        now_ms: Wall clock.

    Raises:
        GlobalTableAlreadyExistsError: It is part of one.
    """
    if table.replication is not None or table.strong is not None:
        raise GlobalTableAlreadyExistsError(
            f"Global table already exists: Global table with name: '{table.name}' already exists."
        )
    check_keys_stay(table)
    changed = founded(table, region, now_ms, is_legacy=True)
    for name in sorted(set(names) - {region}):
        changed = with_new_replica(changed, name, now_ms)
    return _next(table, changed)


def can_join(table: TableDescription, theirs: TableDescription, asked: Member) -> bool:
    """Return whether a table can become the member that another region's global table asks for.

    A member that this region has had before, and lost, does not join again: its items may be deleted by now.
    """
    is_free = table.replication is None and table.strong is None and table.serves_items
    is_asked = legacy_part(theirs) is not None and not asked.incarnation
    return is_free and is_asked and not differences(table, theirs)


def _next(table: TableDescription, changed: TableDescription) -> TableDescription:
    return replace(changed, rules_version=table.rules_version + 1, version=table.version + 1)


def update_global_table(
    updates: Sequence[ReplicaUpdate], table: TableDescription, now_ms: int
) -> TableDescription:
    """The next version of a table whose global table gets replicas, or loses some: these stay as tables.

    Raises:
        GlobalTableNotFoundError: It belongs to none.
        ReplicaAlreadyExistsError: A region that is to be added has one.
        ReplicaNotFoundError: A region that is to go has none.
        ValidationError: There is nothing to change.
    """
    replication = legacy_part(table)
    if replication is None or replication.is_leaving:
        raise no_global_table(table.name)
    if not updates or any((each.Create is None) == (each.Delete is None) for each in updates):
        raise ValidationError("One or more parameter values were invalid")
    changed = table
    for each in updates:
        if each.Create is not None:
            name = each.Create.RegionName
            known = replication_of(changed).replica(name)
            if name == replication.region or (known and known.status != "CREATION_FAILED"):
                raise ReplicaAlreadyExistsError(
                    f"Replica already exists: Global table with name: '{table.name}' has a replica in region: "
                    f"'{name}'."
                )
            check_keys_stay(table)
            changed = with_new_replica(changed, name, now_ms)
        if each.Delete is not None:
            name = each.Delete.RegionName
            if name != replication.region and replication_of(changed).replica(name) is None:
                raise no_replica(table.name, name)
            changed = with_event(changed, name, Event.DROP_ORDERED)
    return _next(table, changed)


# --- rendering -------------------------------------------------------------------------------------------


def render_global_table(table: TableDescription, account_id: str) -> dict[str, Any]:
    """The `GlobalTableDescription` of an answer; the table belongs to a global table."""
    replication = table.replication
    assert replication is not None, "it belongs to a global table"
    replicas = [*replication.replicas, TableReplica(replication.region, "ACTIVE")]
    own = members_of(replication).get(replication.region)
    statuses = {each.status for each in replication.replicas}
    status = "ACTIVE"
    if replication.is_leaving:
        status, replicas[-1] = "DELETING", TableReplica(replication.region, "DELETING")
    elif own is not None and own.state == State.FILLING:
        status, replicas[-1] = "CREATING", TableReplica(replication.region, "CREATING")
    elif statuses & {"CREATING", "DELETING"}:
        status = "CREATING" if statuses == {"CREATING"} else "UPDATING"
    return {
        "ReplicationGroup": [
            {"RegionName": each.region, **render_replica_status(each, replication)}
            for each in sorted(replicas, key=lambda each: each.region)
        ],
        "GlobalTableArn": global_table_arn(account_id, table.name),
        "CreationDateTime": replication.legacy_ms / 1000,
        "GlobalTableStatus": status,
        "GlobalTableName": table.name,
    }
