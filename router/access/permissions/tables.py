"""The rules of the operations that manage tables, their tags, their policies and their replicas."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from catalog.tables.table_descriptions import TableDescription, table_arn, tagged_resource
from datamodel.errors import ValidationError
from router.access.authorisation import check_permission
from router.access.permissions.resources import (
    TagKeys,
    check_table,
    is_root_deleting_policy,
    request_tags,
    resolve,
    tags_of,
)
from router.access.permissions.streams import check_stream, known_stream
from router.call import Call

REGIONS_MAX: Final = 100
"""Maximum regions that are authorised one by one. A request that names more is invalid."""

# Source: the developer guide, "Using IAM with global tables".
_IN_REPLICA_REGION: Final = {
    "Create": (
        "CreateTable", "CreateTableReplica", "Scan", "Query", "UpdateItem", "PutItem", "GetItem", "DeleteItem",
        "BatchWriteItem",
    ),
    "Update": ("UpdateTable",),
    "Delete": ("DeleteTable", "DeleteTableReplica"),
    "Disassociate": ("DisassociateTableReplica",),
}  # fmt: skip
_IN_WITNESS_REGION: Final = {
    "Create": ("CreateGlobalTableWitness",),
    "Delete": ("DeleteGlobalTableWitness",),
}


def on_account(call: Call) -> None:
    """Require the operation's own action on `*`."""
    check_permission(call, f"dynamodb:{call.operation}", "*")


def list_tables(call: Call) -> None:
    """Require ListTables on `table/*`."""
    check_table(call, "dynamodb:ListTables", "*", None, TagKeys())


def on_table(call: Call) -> None:
    """Require the operation's own action on the table."""
    name, table = resolve(call, call.request.TableName)
    check_table(call, f"dynamodb:{call.operation}", name, table, tags_of(table))


def on_table_or_index(call: Call) -> None:
    """Require the operation's own action on the index that the request names, or else on the table."""
    name, table = resolve(call, call.request.TableName)
    action = f"dynamodb:{call.operation}"
    check_table(call, action, name, table, tags_of(table), call.request.IndexName)


def create_table(call: Call) -> None:
    """Require CreateTable, and the actions for its tags and its policy.

    An existing table of that name is ignored.
    """
    request = call.request
    name, _ = resolve(call, request.TableName)
    keys = request_tags(request)
    check_table(call, "dynamodb:CreateTable", name, None, keys)
    if request.Tags:
        check_table(call, "dynamodb:TagResource", name, None, keys)
    if request.ResourcePolicy is not None:
        check_table(call, "dynamodb:PutResourcePolicy", name, None, keys)


def update_table(call: Call) -> None:
    """Require UpdateTable, and the actions that a change of replicas or of a witness performs in their regions."""
    on_table(call)
    name, table = resolve(call, call.request.TableName)
    for updates, needed in (
        (call.request.ReplicaUpdates, _IN_REPLICA_REGION),
        (call.request.GlobalTableWitnessUpdates, _IN_WITNESS_REGION),
    ):
        for kind, actions in needed.items():
            regions = _regions_of(getattr(update, kind) for update in updates or ())
            for action in actions:
                _check_replicas(call, f"dynamodb:{action}", name, table, regions)


def on_resource(call: Call) -> None:
    """Require the operation's own action on `ResourceArn`, which is a table or a stream."""
    services = call.services
    name, label = tagged_resource(call.request.ResourceArn, services.region, services.account_id)
    if label is not None:
        check_stream(call, name, label, known_stream(call, name, label))
    elif not is_root_deleting_policy(call):
        _, table = resolve(call, name)
        keys = replace(request_tags(call.request), resource_tags=tags_of(table).resource_tags)
        check_table(call, f"dynamodb:{call.operation}", name, table, keys)


def on_global_table(call: Call) -> None:
    """Require the operation's own action on the global table of version 2017.11.29."""
    name = call.request.GlobalTableName
    arn = f"arn:aws:dynamodb::{call.services.account_id}:global-table/{name}"
    check_permission(call, f"dynamodb:{call.operation}", arn)


def on_global_table_and_replicas(call: Call) -> None:
    """Require the operation's action on the global table, and on the table in each region with a present or new
    replica.
    """
    on_global_table(call)
    request, action = call.request, f"dynamodb:{call.operation}"
    name, table = resolve(call, request.GlobalTableName)
    check_table(call, action, name, table, tags_of(table))
    regions = _regions_of(getattr(request, "ReplicationGroup", ()))
    regions |= _regions_of(update.Create for update in getattr(request, "ReplicaUpdates", ()))
    if table is not None and table.replication is not None:
        regions.update(table.replication.regions)
    _check_replicas(call, action, name, table, regions)


def _regions_of(replicas: Iterable[Any]) -> set[str]:
    return {each.RegionName for each in replicas if each is not None and each.RegionName}


def _check_replicas(
    call: Call, action: str, name: str, table: TableDescription | None, regions: set[str]
) -> None:
    """Require an action on the table in other regions.

    They trust this one, so the caller's policies here decide.
    """
    services = call.services
    if len(regions) > REGIONS_MAX:
        raise ValidationError(f"A request can name at most {REGIONS_MAX} regions")
    if services.region in regions:
        check_table(call, action, name, table, tags_of(table))
    for region in sorted(regions - {services.region}):
        keys = replace(tags_of(table), others={"aws:requestedregion": region})
        check_permission(call, action, table_arn(region, services.account_id, name), keys)
