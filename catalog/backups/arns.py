"""Amazon Resource Names of backups, exports, imports and bulk operations: making them, and reading a request's.

The service checks an ARN in this order: whether it has the shape of its kind, whose it is, and whether partition,
service and id could be right. Each kind has its own error texts.

Sources: findings on the service published in October 2026 by the authors of an AWS controller; tests of floci and
of ScyllaDB that were written against the service; for bulk operations, what the authors of ExtendDB measured.
"""

import re
from hashlib import sha256
from typing import Final, NamedTuple

from catalog.tables.table_descriptions import table_arn
from datamodel.api.table_names import ARN_WORDS, invalid_arn
from datamodel.errors import (
    AccessDeniedError,
    BackupNotFoundError,
    ExportNotFoundError,
    ImportNotFoundError,
    ResourceNotFoundError,
    ValidationError,
)

_OWNER: Final = r"arn:(?P<partition>[^:]*):(?P<service>[^:]*):(?P<region>[^:]*):(?P<account>[^:]*):"
_TABLE: Final = r"table/(?P<table>[a-zA-Z0-9_.-]{3,255})/"
_SHAPES: Final = {
    member: re.compile(rf"{_OWNER}{resource}/(?P<id>[^/]{{3,}})")
    for member, resource in {
        "BackupArn": f"{_TABLE}backup",
        "ExportArn": f"{_TABLE}export",
        "ImportArn": f"{_TABLE}import",
        "BulkOperationArn": "(?P<table>)bulk-operation",
    }.items()
}
assert _SHAPES.keys() == ARN_WORDS.keys()

_is_id = re.compile(r"[0-9]{14}-[0-9a-fA-F]{8}").fullmatch
is_region_name = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]*").fullmatch


class Arn(NamedTuple):
    """The parts of an ARN of this account.

    Attributes:
        region: As the ARN has it.
        table_name: Empty for a bulk operation.
        id: Its last part, which sorts by the time of the request.
    """

    region: str
    table_name: str
    id: str


def new_id(now_ms: int, unique: bytes) -> str:
    """The last part of an ARN, from the time of the request and bytes that no other request has."""
    return f"{now_ms:014d}-{sha256(unique).hexdigest()[:8]}"


def time_of_id(last_part: str) -> int:
    """The time of the request in the last part of an ARN, in Unix milliseconds."""
    return int(last_part.partition("-")[0])


# --- making them ---


def backup_arn(region: str, account_id: str, table_name: str, backup_id: str) -> str:
    """The ARN of a backup."""
    return f"{table_arn(region, account_id, table_name)}/backup/{backup_id}"


def export_arn(region: str, account_id: str, table_name: str, export_id: str) -> str:
    """The ARN of an export."""
    return f"{table_arn(region, account_id, table_name)}/export/{export_id}"


def import_arn(region: str, account_id: str, table_name: str, import_id: str) -> str:
    """The ARN of an import."""
    return f"{table_arn(region, account_id, table_name)}/import/{import_id}"


def bulk_operation_arn(region: str, account_id: str, operation_id: str) -> str:
    """The ARN of a bulk operation."""
    return f"arn:aws:dynamodb:{region}:{account_id}:bulk-operation/{operation_id}"


# --- reading them ---


def parse_backup_arn(arn: str, account_id: str) -> Arn:
    """Read a `BackupArn`, of whatever region.

    Raises:
        ValidationError: It is no backup's ARN.
        AccessDeniedError: It is another account's.
    """
    found, is_valid = _split("BackupArn", arn, account_id)
    if not is_valid:
        raise ValidationError("Invalid Request: BackupArn is not valid")
    return found


def parse_start_of_backups(arn: str, region: str, account_id: str, table_name: str | None) -> str:
    """The id in an `ExclusiveStartBackupArn`, whose backup need not exist.

    Raises:
        ValidationError: It is no ARN of a backup of this region and account, and of the table if one is named.
    """
    match = _SHAPES["BackupArn"].fullmatch(arn.strip())
    if match is None:
        raise invalid_arn("BackupArn")
    for is_right, fault in (
        (_is_valid(match) and match["account"], "is not a valid backup arn"),
        (match["region"] == region, "does not match the region"),
        (match["account"] == account_id, "does not match the account"),
        (table_name in (None, match["table"]), "does not match the table name predicate"),
    ):
        if not is_right:
            raise ValidationError(f"Invalid Request: The supplied ExclusiveStartBackupArn {fault}")
    return match["id"]


def parse_export_arn(arn: str, region: str, account_id: str) -> Arn:
    """Read an `ExportArn`. Raises as `parse_backup_arn`, and `ExportNotFoundError` for another region's."""
    found, is_valid = _split("ExportArn", arn, account_id)
    if not is_valid:
        raise invalid_arn("ExportArn")
    if found.region != region:
        raise ExportNotFoundError("Export not found: Invalid export arn")
    return found


def parse_import_arn(arn: str, region: str, account_id: str) -> Arn:
    """Read an `ImportArn`. Raises as `parse_backup_arn`, and `ImportNotFoundError` for another region's."""
    found, is_valid = _split("ImportArn", arn, account_id)
    if not is_valid:
        raise invalid_arn("ImportArn")
    if found.region != region:
        raise import_not_found(arn)
    return found


def parse_bulk_operation_arn(arn: str, region: str, account_id: str) -> Arn:
    """Read a `BulkOperationArn`. Raises as `parse_backup_arn`, and `ResourceNotFoundError` for another region's."""
    found, is_valid = _split("BulkOperationArn", arn, account_id)
    if found.region != region:
        raise bulk_operation_not_found(arn)
    if not is_valid:
        raise ValidationError("Invalid Request: Bulk operation ARN is invalid.")
    return found


def _split(member: str, arn: str, account_id: str) -> tuple[Arn, bool]:
    """The parts of an ARN of this account, and whether they could be those of one that was given out."""
    match = _SHAPES[member].fullmatch(arn.strip())
    if match is None:
        raise invalid_arn(member)
    if match["account"] != account_id:
        raise AccessDeniedError("Access is denied")
    return Arn(match["region"], match["table"], match["id"]), _is_valid(match)


def _is_valid(match: re.Match[str]) -> bool:
    is_ours = (match["partition"], match["service"]) == ("aws", "dynamodb")
    return bool(is_ours and is_region_name(match["region"]) and _is_id(match["id"]))


# --- what is not there ---


def backup_not_found(arn: str) -> BackupNotFoundError:
    """The error for a backup that does not exist."""
    return BackupNotFoundError(f"Backup not found: {arn}")


def export_not_found(arn: str) -> ExportNotFoundError:
    """The error for an export that does not exist. The service's text repeats itself."""
    return ExportNotFoundError(f"Export not found: Export not found: {arn}")


def import_not_found(arn: str) -> ImportNotFoundError:
    """The error for an import that does not exist. The service's text is not on record."""
    return ImportNotFoundError(f"Import not found: {arn}")


def bulk_operation_not_found(arn: str) -> ResourceNotFoundError:
    """The error for a bulk operation that does not exist."""
    return ResourceNotFoundError(f"Bulk operation with arn: {arn} does not exist")
