"""Restores: which source a request names, when one may begin, and how answers show it.

Sources: findings on the service published in October 2026 by the authors of an AWS controller (DDB-TABLE-100, 216,
217, 274, 350); tests of floci that were written against the service.
"""

from collections.abc import Collection
from typing import Any, Final, NamedTuple

from catalog.backups.arns import is_region_name, time_of_id
from catalog.backups.descriptions import is_being_restored
from catalog.backups.overrides import RestoreRequest
from catalog.backups.rows import RestoreRow
from catalog.backups.wording import invalid_request
from catalog.tables.table_descriptions import INVALID, TableDescription
from datamodel.api.requests.backups import RestoreTableToPointInTimeInput
from datamodel.api.table_names import TABLE_ARN, table_name_fault
from datamodel.errors import (
    BackupInUseError,
    LimitExceededError,
    TableAlreadyExistsError,
    TableInUseError,
    ValidationError,
)

RESTORES_MAX: Final = 50
"""Maximum concurrent restores in a region. One more is a LimitExceededException."""


class SourceTable(NamedTuple):
    """The table whose past is restored."""

    region: str
    name: str


def source_table(
    request: RestoreTableToPointInTimeInput, region: str, account_id: str
) -> SourceTable:
    """The source that a request to `region` names. Raises `ValidationError` if that is no table of this account."""
    arn, name = request.SourceTableArn, request.SourceTableName
    if arn is None and name is not None:
        return SourceTable(region, name)
    if arn is None or name is not None:
        raise invalid_request("Must provide exactly one of: sourceTableArn, sourceTableName")
    if not arn.startswith("arn:"):
        raise ValidationError(f"{INVALID}ARNs must start with 'arn:': {arn}")
    match = TABLE_ARN.fullmatch(arn)
    if match is None or (match[1], match[2]) != ("aws", "dynamodb"):
        raise ValidationError(f"{INVALID}Invalid resource Arn: {arn}")
    kind, _, name = match[5].partition("/")
    if kind != "table":
        raise ValidationError(f"{INVALID}sourceTableArn is not a valid ARN")
    if table_name_fault(name) is not None:
        raise invalid_request("Invalid TableArn: Invalid Table ARN")
    if match[4] != account_id:
        raise ValidationError(
            "This action is only supported by accounts that match the resource owner\u2019s account."
        )
    if not is_region_name(match[3]):
        raise invalid_request("Table ARN is invalid.")
    return SourceTable(match[3], name)


def check_across_regions(request: RestoreRequest) -> None:
    """Raise `ValidationError` unless a request says how the copy of another region's table is encrypted."""
    if request.SSESpecificationOverride is None:
        raise invalid_request("sseSpecificationOverride must be provided for cross-region restores")


def check_can_restore(
    target: TableDescription | None, source_backup_arn: str, restores: Collection[RestoreRow]
) -> None:
    """Refuse to begin a restore.

    Args:
        target: The table that has the new table's name, if there is one.
        source_backup_arn: As `backup_arn` writes it; empty for a point in time.
        restores: All of this region.

    Raises:
        TableInUseError: A restore is filling a table of that name.
        TableAlreadyExistsError: Another table has the name.
        BackupInUseError: Another restore reads the backup.
        LimitExceededError: Too many restores run.
    """
    running = [each for each in restores if each.status == "IN_PROGRESS"]
    if target is not None:
        filling = next((each for each in running if each.table_id == target.table_id), None)
        if filling is None:
            raise TableAlreadyExistsError(f"Table already exists: {target.name}")
        # The service's words for a point in time are not on record.
        backup = filling.source_backup_arn
        origin = f"backup: {backup}" if backup else f"table: {filling.source_table_arn}"
        raise TableInUseError(f"Table: {target.name} is already being restored from {origin}")
    if source_backup_arn and is_being_restored(source_backup_arn, running):
        raise BackupInUseError(
            f"Backup is being used to restore another table: {source_backup_arn}"
        )
    if len(running) >= RESTORES_MAX:
        raise LimitExceededError(
            f"Subscriber limit exceeded: Only {RESTORES_MAX} restore operations can be done simultaneously"
        )


def render_summary(restore: RestoreRow) -> dict[str, Any]:
    """The `RestoreSummary` of a table that is being restored."""
    shown: dict[str, Any] = {}
    at_ms = restore.moment.at_us // 1000 or restore.started_ms
    if restore.source_backup_arn:
        shown["SourceBackupArn"] = restore.source_backup_arn
        at_ms = time_of_id(restore.source_backup_arn.rpartition("/")[2])
    return shown | {
        "SourceTableArn": restore.source_table_arn,
        "RestoreDateTime": at_ms / 1000,
        "RestoreInProgress": True,
    }
