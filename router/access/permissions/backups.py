"""The rules of the operations on backups, and of restores.

A backup has neither tags nor a resource policy, and those of its table do not apply to it. That is AWS's rule,
where somebody must be allowed to make the backup first. A cluster backup has every table, so its parts need more.
"""

from collections.abc import Iterable
from typing import Final

from catalog.backups.arns import backup_arn, parse_backup_arn
from catalog.backups.restores import SourceTable, source_table
from catalog.backups.rows import BackupRow
from catalog.json_rows import table_of_text
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.tables.table_descriptions import table_arn, table_name_of
from datamodel.policies.documents import Policy
from datamodel.policies.principals import cluster_arn
from router.access.authorisation import PermissionDenied, check_permission
from router.access.permissions.resources import TagKeys, check_table, resolve, tags_of
from router.access.resource_policies import policy_of
from router.call import Call

# Source: the developer guide, "Using IAM with DynamoDB backup and restore".
_ON_NEW_TABLE: Final = (
    "Scan", "Query", "GetItem", "PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem",
)  # fmt: skip
_RESTORE_PAST: Final = "dynamodb:RestoreTableToPointInTime"


def on_backup(call: Call) -> None:
    """Require the operation's own action on this region's backup, whichever region the ARN names."""
    _check_backup(call, call.services.region)


def list_backups(call: Call) -> None:
    """Require ListBackups on the backups of the table, or on those of all tables."""
    region, account_id = call.services.region, call.services.account_id
    reference = call.request.TableName
    name = "*" if reference is None else table_name_of(reference, region, account_id)
    check_permission(call, "dynamodb:ListBackups", backup_arn(region, account_id, name, "*"))


def restore_backup(call: Call) -> None:
    """Require RestoreTableFromBackup on the backup, then reading and writing the new table."""
    _check_backup(call, None)
    _check_new_table(call)


def check_restore_of_part(call: Call, region: str, backup: BackupRow) -> None:
    """For a part of a region's cluster backup, require what `quorate restore` does, and Scan on its table.

    The table's own permissions would not do: its resource policy may have gone since, with the table or without.
    """
    if backup.cluster_backup:
        cluster = cluster_arn(call.services.region, call.services.account_id)
        _check_for_part(call, "quorate:RestoreTable", cluster)
        check_table_of_part(call, "dynamodb:Scan", region, backup)


def check_table_of_part(call: Call, action: str, region: str, backup: BackupRow) -> None:
    """For a part of a region's cluster backup, require an action on its table, as it was and as it is."""
    if not backup.cluster_backup:
        return
    services, saved = call.services, table_of_text(backup.table)
    arn = table_arn(region, services.account_id, saved.name)
    view = services.catalog.view
    table = view.tables.get(saved.name) if region == services.region else None
    policy = None if table is None else policy_of(view, table.table_id)
    for each in filter(None, (saved, table)):
        _check_for_part(call, action, arn, tags_of(each), policy)


def _check_for_part(
    call: Call, action: str, arn: str, keys: TagKeys | None = None, policy: Policy | None = None
) -> None:
    try:
        check_permission(call, action, arn, keys, policy)
    except PermissionDenied as denial:
        raise PermissionDenied(
            f"{denial.message}. This is needed because the backup is a part of a cluster backup"
        ) from None


def restore_past(call: Call) -> None:
    """Require reading and writing the new table, then RestoreTableToPointInTime on the source.

    A source in another region is left to the handler, which asks that region first (`check_foreign_table`).
    """
    services = call.services
    source = source_table(call.request, services.region, services.account_id)
    _check_new_table(call)
    if source.region == services.region:
        name, table = resolve(call, source.name)
        check_table(call, _RESTORE_PAST, name, table, tags_of(table))


def check_foreign_table(
    call: Call, source: SourceTable, tags: Iterable[tuple[str, str]], resource_policy: str
) -> None:
    """Require RestoreTableToPointInTime on another region's table, given the tags and policy that it reported.

    That policy can deny, but it cannot allow: the users and roles that it names are those of its own region.
    """
    arn = table_arn(source.region, call.services.account_id, source.name)
    check_permission(call, _RESTORE_PAST, arn, TagKeys(tags))
    policy = ResourcePolicyRow(0, source.name, document=resource_policy).policy
    check_permission(call, _RESTORE_PAST, arn, TagKeys(tags), policy)


def check_unasked_table(call: Call, source: SourceTable) -> None:
    """Check a source whose region cannot be reached. The caller must be one who could lift a Deny there anyway."""
    arn = table_arn(source.region, call.services.account_id, source.name)
    check_permission(call, _RESTORE_PAST, arn)
    try:
        for action in ("DeleteResourcePolicy", "TagResource", "UntagResource"):
            check_permission(call, f"dynamodb:{action}", arn)
    except PermissionDenied as denial:
        raise PermissionDenied(
            f"{denial.message}. A restore needs this while {source.region} cannot be asked for "
            "the table's tags and resource policy"
        ) from None


def _check_backup(call: Call, region: str | None) -> None:
    account_id = call.services.account_id
    arn = parse_backup_arn(call.request.BackupArn, account_id)
    resource = backup_arn(region or arn.region, account_id, arn.table_name, arn.id)
    check_permission(call, f"dynamodb:{call.operation}", resource)


def _check_new_table(call: Call) -> None:
    """Require reading and writing the new table.

    The tags and policy of an existing table of that name do not apply.
    """
    name, _ = resolve(call, call.request.TargetTableName)
    for action in _ON_NEW_TABLE:
        check_table(call, f"dynamodb:{action}", name, None, TagKeys())
