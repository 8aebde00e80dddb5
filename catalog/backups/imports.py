"""Imports: their row, and how clients see it. The rules of the request are in `import_requests.py`."""

from dataclasses import dataclass, field
from typing import Any, Final, Literal, TypeAlias

import msgspec

from catalog.backups.arns import import_arn
from catalog.backups.positions import Position
from catalog.json_rows import json_row_kind
from catalog.tables.table_descriptions import table_arn
from datamodel.api.requests.bulk import ImportTableInput

ImportStatus: TypeAlias = Literal["IN_PROGRESS", "COMPLETED", "FAILED"]

ERRORS_LISTED_MAX: Final = 10_000
"""Maximum errors of an import that are listed. Further ones are only counted."""
ERRORS_TOLD_MAX: Final = 5
"""Maximum errors that are kept in the import's row and shown in its FailureMessage."""

_SUMMARY: Final = (
    "ImportArn", "ImportStatus", "TableArn", "S3BucketSource", "CloudWatchLogGroupArn", "InputFormat",
    "StartTime", "EndTime",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class ImportRow:
    """An import, while it runs and for 90 days after. Counters and position are always written together.

    Attributes:
        import_id: The last part of its ARN.
        table_id: The new table's id.
        table_name: Its name.
        table_uuid: Its TableId.
        request_text: The JSON of the request, with its defaults filled in.
        started_ms: When it was asked for.
        status: Every error makes it FAILED in the end.
        ended_ms: When it ended; 0 before.
        position: How far the objects are read.
        imported_count: Records that were written, also those that a later one replaced.
        error_count: Records that could not be taken.
        given_up_count: Objects that were not read to their end. Each is one of the errors.
        first_errors: Up to `ERRORS_TOLD_MAX`, for people, until they go into `failure_message`.
        failure_code: Empty unless it failed. It is set while the table of a failed import is being deleted.
        failure_message: Set and empty together with `failure_code`.
    """

    import_id: str
    table_id: int
    table_name: str
    table_uuid: str
    request_text: str
    started_ms: int
    status: ImportStatus = "IN_PROGRESS"
    ended_ms: int = 0
    position: Position = field(default_factory=Position)
    imported_count: int = 0
    error_count: int = 0
    given_up_count: int = 0
    first_errors: tuple[str, ...] = ()
    failure_code: str = ""
    failure_message: str = ""
    version: int = 1

    @property
    def request(self) -> ImportTableInput:
        """What the client asked for."""
        return msgspec.json.decode(self.request_text, type=ImportTableInput)


def render_import(row: ImportRow, region: str, account_id: str) -> dict[str, Any]:
    """The `ImportTableDescription`."""
    shown: dict[str, Any] = {
        "ImportArn": import_arn(region, account_id, row.table_name, row.import_id),
        "ImportStatus": row.status,
        "TableArn": table_arn(region, account_id, row.table_name),
        "TableId": row.table_uuid,
        "CloudWatchLogGroupArn": f"arn:aws:logs:{region}:{account_id}:log-group:/aws-dynamodb/imports:*",
        **msgspec.json.decode(row.request_text),
        "StartTime": row.started_ms / 1000,
        "ProcessedItemCount": row.imported_count + row.error_count,
        "ImportedItemCount": row.imported_count,
        "ErrorCount": row.error_count,
    }
    if row.status != "IN_PROGRESS":
        shown |= {"EndTime": row.ended_ms / 1000, "ProcessedSizeBytes": row.position.plain_bytes}
    if row.status == "FAILED":
        shown |= {"FailureCode": row.failure_code, "FailureMessage": row.failure_message}
    return shown


def render_import_summary(row: ImportRow, region: str, account_id: str) -> dict[str, Any]:
    """The `ImportSummary`."""
    shown = render_import(row, region, account_id)
    return {member: shown[member] for member in _SUMMARY if member in shown}


def validation_message(row: ImportRow, list_key: str) -> str:
    """The FailureMessage of an import with errors: the service's words, then what its users would find in the logs.

    Args:
        row: The import's row with its final counters.
        list_key: The key of the list of errors in the backup store; empty if there is none.
    """
    lines = [
        "Some of the items failed validation checks and were not imported. "
        "Please check CloudWatch error logs for more details.",
        *row.first_errors,
    ]
    if row.error_count > len(row.first_errors):
        lines.append(f"Further errors: {row.error_count - len(row.first_errors)}.")
    if row.given_up_count:
        lines.append(f"Objects that were not read to their end: {row.given_up_count}.")
    listed = f"the first {ERRORS_LISTED_MAX}" if row.error_count > ERRORS_LISTED_MAX else "the"
    places = f", and in the backup store at {list_key}" if list_key else ""
    lines.append(f"Quorate lists {listed} errors in the admin's log{places}")
    return "\n".join(lines)


IMPORT_ROWS: Final = json_row_kind("import", ImportRow, lambda row: row.import_id)
