"""Backups as answers show them, which of them a list has, and when one may be made or deleted.

Sources: findings on the service published in October 2026 by the authors of an AWS controller
(DDB-BACKUP-003 to 021); tests of floci that were written against the service.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from catalog.backups.arns import backup_arn, parse_start_of_backups
from catalog.backups.rows import STUCK_MS, BackupRow, RestoreRow
from catalog.backups.wording import invalid_request, milliseconds, time_text
from catalog.json_rows import table_of_text
from catalog.tables.encryption import Encryption, render_encryption
from catalog.tables.table_descriptions import (
    INVALID,
    TableDescription,
    render_index_definition,
    render_table,
    table_arn,
)
from datamodel.api.requests.backups import ListBackupsInput
from datamodel.errors import BackupInUseError, LimitExceededError, ValidationError
from datamodel.listings import if_more, page_of

BACKUPS_MAX: Final = 20_000
"""Maximum backups of a region's users, as processes hold their rows in memory. More: LimitExceededException."""

LIST_LIMIT_MAX: Final = 100
_BOUND_MS_MAX: Final = 10**14 - 1
"""The last time that a backup's id can hold."""

_OF_TABLE: Final = (
    "TableName",
    "TableId",
    "TableArn",
    "TableSizeBytes",
    "KeySchema",
    "OnDemandThroughput",
    "ItemCount",
)
_OF_INDEX: Final = ("IndexName", "KeySchema", "Projection", "OnDemandThroughput")


def is_there(backup: BackupRow, now_ms: int) -> bool:
    """Whether clients see a backup. Its row stays a little longer."""
    return backup.status != "DELETED" and not 0 < backup.expires_ms <= now_ms


# --- making and deleting ---


def count_own(backups: Collection[BackupRow]) -> int:
    """Count the backups that users have asked for, and still have. Scheduled and system backups are not theirs."""
    return sum(row.shown_type == "USER" and row.status != "DELETED" for row in backups)


def check_can_add_backup(backups: Collection[BackupRow]) -> None:
    """Raise `LimitExceededError` if there are as many backups as there may be."""
    if count_own(backups) >= BACKUPS_MAX:
        raise LimitExceededError(
            f"Subscriber limit exceeded: There is a limit of {BACKUPS_MAX} backups per subscriber"
        )


def check_is_available(backup: BackupRow, arn: str) -> None:
    """Raise `BackupInUseError` while a backup is being made. The service's text is not on record."""
    if backup.status == "CREATING":
        raise BackupInUseError(f"Backup is being created: {arn}")


def is_being_restored(arn: str, restores: Iterable[RestoreRow]) -> bool:
    """Whether a running restore reads the backup that has this ARN, in whichever region it was asked for."""
    resource = arn.partition(":table/")[2]
    running = (each for each in restores if each.status == "IN_PROGRESS")
    return any(each.source_backup_arn.partition(":table/")[2] == resource for each in running)


def check_can_delete_backup(
    backup: BackupRow, arn: str, restores: Iterable[RestoreRow], now_ms: int = 0
) -> None:
    """Refuse to delete a backup.

    Raises:
        ValidationError: It is a system backup.
        BackupInUseError: It is being made (for less than `STUCK_MS`), belongs to a cluster backup, or a restore
            reads it.
    """
    if backup.backup_type == "SYSTEM":
        raise invalid_request(
            f"User is not allowed to delete the system backup with arn {arn}. "
            f"It will automatically expire on {time_text(backup.expires_ms)}"
        )
    if backup.cluster_backup:
        raise BackupInUseError(
            f"Backup is a part of a cluster backup: {arn}. "
            f"`quorate backups --delete {backup.name}` deletes all of that"
        )
    # A backup that a wrong clock has dated far ahead would otherwise stay until then.
    if abs(now_ms - backup.created_ms) < STUCK_MS:
        check_is_available(backup, arn)
    if is_being_restored(arn, restores):
        raise BackupInUseError(f"Backup is being used to restore table: {arn}")


# --- one backup ---


def render_details(backup: BackupRow, region: str, account_id: str) -> dict[str, Any]:
    """The `BackupDetails` of an answer."""
    shown: dict[str, Any] = {
        "BackupArn": backup_arn(region, account_id, backup.table_name, backup.backup_id),
        "BackupName": backup.name,
        "BackupSizeBytes": backup.size_bytes,
        "BackupStatus": backup.status,
        "BackupType": backup.shown_type,
        "BackupCreationDateTime": backup.created_ms / 1000,
    }
    if backup.expires_ms:
        shown["BackupExpiryDateTime"] = backup.expires_ms / 1000
    return shown


def render_backup(backup: BackupRow, region: str, account_id: str) -> dict[str, Any]:
    """The `BackupDescription` of an answer: the backup, and its table as it was."""
    table = _source_in(region, backup)
    shown = render_table(
        table,
        region=region,
        account_id=account_id,
        now_ms=backup.created_ms,
        item_count=backup.item_count,
        size_bytes=backup.size_bytes,
    )
    features: dict[str, Any] = {}
    if table.local_indexes:
        features["LocalSecondaryIndexes"] = [
            _only(index, _OF_INDEX) for index in shown["LocalSecondaryIndexes"]
        ]
    global_indexes = [
        _only(index, _OF_INDEX) | _throughput(index)
        for index in shown.get("GlobalSecondaryIndexes", ())
        if index["IndexStatus"] != "DELETING"
    ]
    if global_indexes:
        features["GlobalSecondaryIndexes"] = global_indexes
    if kept := [index for index in table.vector_indexes if index.status != "DELETING"]:
        features["VectorIndexes"] = [render_index_definition(index) for index in kept]
    if table.kms_key is not None:
        features["SSEDescription"] = render_encryption(Encryption(table.kms_key), "")[
            "SSEDescription"
        ]
    if table.stream is not None:
        features["StreamDescription"] = shown["StreamSpecification"]
    if table.time_to_live is not None and table.time_to_live.is_enabled:
        features["TimeToLiveDescription"] = {
            "TimeToLiveStatus": "ENABLED",
            "AttributeName": table.time_to_live.attribute,
        }
    return {
        "BackupDetails": render_details(backup, region, account_id),
        "SourceTableDetails": {
            **_only(shown, _OF_TABLE),
            **_throughput(shown),
            "TableCreationDateTime": shown["CreationDateTime"],
            "BillingMode": table.billing_mode,
        },
        "SourceTableFeatureDetails": features,
    }


def _source_in(region: str, backup: BackupRow) -> TableDescription:
    """A backup's table. A strong one has another TableId in each region."""
    table = table_of_text(backup.table)
    member = None if table.strong is None else table.strong.member(region)
    return replace(table, uuid=member.table_uuid) if member and member.table_uuid else table


def _only(shown: Mapping[str, Any], members: Iterable[str]) -> dict[str, Any]:
    return {member: shown[member] for member in members if member in shown}


def _throughput(shown: Mapping[str, Any]) -> dict[str, Any]:
    units = _only(shown["ProvisionedThroughput"], ("ReadCapacityUnits", "WriteCapacityUnits"))
    return {"ProvisionedThroughput": units}


# --- lists ---


def list_backups(
    request: ListBackupsInput,
    table_name: str | None,
    backups: Iterable[BackupRow],
    *,
    region: str,
    account_id: str,
    now_ms: int,
) -> dict[str, Any]:
    """The answer of ListBackups: a page of backups, the oldest first.

    Args:
        request: Structurally valid.
        table_name: The name behind its `TableName`; None for all tables.
        backups: All rows.
        region: Appears in ARNs.
        account_id: Appears in ARNs.
        now_ms: Wall clock.

    Raises:
        ValidationError: The bounds or the start are wrong.
    """
    from_ms, to_ms = _bounds_ms(request)
    after = ""
    if request.ExclusiveStartBackupArn is not None:
        after = parse_start_of_backups(
            request.ExclusiveStartBackupArn, region, account_id, table_name
        )
    wanted_type, limit = request.BackupType or "USER", request.Limit or LIST_LIMIT_MAX
    fitting = {
        backup.backup_id: backup
        for backup in backups
        if is_there(backup, now_ms)
        and table_name in (None, backup.table_name)
        and wanted_type in ("ALL", backup.shown_type)
        and from_ms <= backup.created_ms < to_ms
    }
    page, last = page_of(fitting, after, limit)
    summaries = [
        {
            "TableName": backup.table_name,
            "TableId": _source_in(region, backup).shown_uuid,
            "TableArn": table_arn(region, account_id, backup.table_name),
            **render_details(backup, region, account_id),
        }
        for backup in page
    ]
    more = if_more("LastEvaluatedBackupArn", last and summaries[-1]["BackupArn"])
    return {"BackupSummaries": summaries, **more}


def _bounds_ms(request: ListBackupsInput) -> tuple[int, int]:
    """The first time that is listed, and the first that is not."""
    lower, upper = (
        None if seconds is None else milliseconds(seconds)
        for seconds in (request.TimeRangeLowerBound, request.TimeRangeUpperBound)
    )
    if lower is not None and upper is not None and lower > upper:
        raise ValidationError(
            f"{INVALID}Time range lower bound must be less than or equal to upper bound"
        )
    for member, bound in (("TimeRangeLowerBound", lower), ("TimeRangeUpperBound", upper)):
        if bound is not None and not 0 <= bound <= _BOUND_MS_MAX:
            side = f"before {time_text(0)}" if bound < 0 else f"after {time_text(_BOUND_MS_MAX)}"
            raise invalid_request(f"The supplied {member} must not be {side}")
    return lower or 0, _BOUND_MS_MAX if upper is None else upper
