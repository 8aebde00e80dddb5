"""An export: its row, and how answers and the summary manifest show it."""

from dataclasses import dataclass
from typing import Any, Final, Literal

import msgspec

from catalog.backups.arns import export_arn
from catalog.backups.rows import Moment
from catalog.json_rows import json_row_kind
from catalog.tables.table_descriptions import table_arn
from datamodel.api.requests.bulk import FilterSpecification
from datamodel.expressions.selections import Selection
from datamodel.formatting import iso_time_ms
from datamodel.items.key_encoding import KeySchema

INCREMENTAL_BILLED_BYTES_MIN: Final = 10_000_000


@dataclass(frozen=True, slots=True)
class Period:
    """The period of an incremental export: from `from_ms` up to, but not including, the export's time.

    Attributes:
        since: The last state before those writes.
    """

    from_ms: int
    since: Moment
    view: Literal["NEW_IMAGE", "NEW_AND_OLD_IMAGES"]


@dataclass(frozen=True, slots=True)
class ExportRow:
    """An export, while it runs and for 90 days after. Empty texts were not in the request.

    Attributes:
        export_id: The last part of its ARN.
        table_name: The table's name.
        table_uuid: Its TableId.
        schema: Its key schema at that time, with the secret.
        started_ms: When the export was asked for.
        time_ms: Its ExportTime, or the end of its period.
        moment: The last state of the table before that time.
        bucket, bucket_owner, prefix, sse_algorithm, sse_key_id: Where and how its objects are written.
        export_type: As the request had it.
        period: None for a full export.
        selection: Its FilterSpecification as JSON.
        files: Item count, MD5 and ETag of each data file that is whole. Emptied at the end.
        after: The key of the last item that those files cover. Emptied at the end.
        item_count: Lines in those files.
        size_bytes: The size of the items that were read for them.
        ended_ms: When the last data file was whole, or the export failed; 0 before.
        manifest: Key of the summary, once it is COMPLETED.
        region, account_id: In the stretch cluster, whose export it is; empty elsewhere.
    """

    export_id: str
    table_name: str
    table_uuid: str
    schema: KeySchema
    started_ms: int
    time_ms: int
    moment: Moment
    bucket: str
    bucket_owner: str = ""
    prefix: str = ""
    sse_algorithm: str = ""
    sse_key_id: str = ""
    client_token: str = ""
    export_format: Literal["DYNAMODB_JSON", "ION"] = "DYNAMODB_JSON"
    export_type: str = ""
    period: Period | None = None
    selection: str = ""
    status: Literal["IN_PROGRESS", "COMPLETED", "FAILED"] = "IN_PROGRESS"
    files: tuple[tuple[int, str, str], ...] = ()
    after: bytes = b""
    item_count: int = 0
    size_bytes: int = 0
    ended_ms: int = 0
    manifest: str = ""
    failure_code: str = ""
    failure: str = ""
    version: int = 1
    region: str = ""
    account_id: str = ""

    @property
    def billed_bytes(self) -> int:
        """BilledSizeBytes."""
        return max(self.size_bytes, INCREMENTAL_BILLED_BYTES_MIN if self.period else 0)


def read_selection(asked: FilterSpecification) -> Selection:
    """Return the checked expressions of a FilterSpecification. Raises what `Selection` raises."""
    return Selection(
        asked.KeyConditionExpression,
        asked.FilterExpression,
        asked.ProjectionExpression,
        asked.ExpressionAttributeNames,
        asked.ExpressionAttributeValues,
    )


def selection_of(row: ExportRow) -> Selection | None:
    """What an export selects; None for everything."""
    if not row.selection:
        return None
    return read_selection(msgspec.json.decode(row.selection, type=FilterSpecification))


def render_export(row: ExportRow, region: str, account_id: str) -> dict[str, Any]:
    """The `ExportDescription`."""
    shown: dict[str, Any] = {
        "ExportArn": export_arn(region, account_id, row.table_name, row.export_id),
        "ExportStatus": row.status,
        "StartTime": row.started_ms / 1000,
        "TableArn": table_arn(region, account_id, row.table_name),
        "TableId": row.table_uuid,
        "S3Bucket": row.bucket,
        "S3SseAlgorithm": row.sse_algorithm or "AES256",
        "ExportFormat": row.export_format,
    }
    optional = {
        "ClientToken": row.client_token,
        "S3BucketOwner": row.bucket_owner,
        "S3Prefix": row.prefix,
        "S3SseKmsKeyId": row.sse_key_id,
        "ExportType": row.export_type,
        "FilterSpecification": row.selection and msgspec.json.decode(row.selection),
        "FailureCode": row.failure_code,
        "FailureMessage": row.failure,
        "ExportManifest": row.manifest,
    }
    shown |= {member: value for member, value in optional.items() if value}
    if row.period is None:
        shown["ExportTime"] = row.time_ms / 1000
    else:
        shown["IncrementalExportSpecification"] = {
            "ExportFromTime": row.period.from_ms / 1000,
            "ExportToTime": row.time_ms / 1000,
            "ExportViewType": row.period.view,
        }
    if row.status != "IN_PROGRESS":
        shown["EndTime"] = row.ended_ms / 1000
    if row.status == "COMPLETED":
        shown |= {"ItemCount": row.item_count, "BilledSizeBytes": row.billed_bytes}
    return shown


def render_export_summary(row: ExportRow, region: str, account_id: str) -> dict[str, Any]:
    """An entry of ListExports."""
    return {
        "ExportArn": export_arn(region, account_id, row.table_name, row.export_id),
        "ExportStatus": row.status,
        "ExportType": "INCREMENTAL_EXPORT" if row.period else "FULL_EXPORT",
    }


def summary_manifest(
    row: ExportRow, region: str, account_id: str, files_manifest_key: str
) -> dict[str, Any]:
    """The members of `manifest-summary.json`, in the service's order."""
    period = row.period
    if period is None:
        times, more = {"exportTime": iso_time_ms(row.time_ms)}, {}
    else:
        times = {
            "exportFromTime": iso_time_ms(period.from_ms),
            "exportToTime": iso_time_ms(row.time_ms),
        }
        more = {"outputView": period.view, "exportType": "INCREMENTAL_EXPORT"}
    return {
        "version": "2020-06-30" if period is None else "2023-08-01",
        "exportArn": export_arn(region, account_id, row.table_name, row.export_id),
        "startTime": iso_time_ms(row.started_ms),
        "endTime": iso_time_ms(row.ended_ms),
        "tableArn": table_arn(region, account_id, row.table_name),
        "tableId": row.table_uuid,
        **times,
        "s3Bucket": row.bucket,
        "s3Prefix": row.prefix or None,
        "s3SseAlgorithm": row.sse_algorithm or "AES256",
        "s3SseKmsKeyId": row.sse_key_id or None,
        "manifestFilesS3Key": files_manifest_key,
        "billedSizeBytes": row.billed_bytes,
        "itemCount": row.item_count,
        "outputFormat": row.export_format,
        **more,
        # Not AWS's. Without it, a reader of the files would take a part of the table for the whole.
        **({"hasFilter": True} if row.selection else {}),
    }


EXPORT_ROWS: Final = json_row_kind("export", ExportRow, lambda row: row.export_id)
