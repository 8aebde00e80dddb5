"""A bulk put: its row, the rules of its request, and how answers show it.

Sources: DynamoDB developer guide, "Bulk put items" (November 2026); texts as measured on the service by the authors
of ExtendDB. The text for a global table is not on record.
"""

from dataclasses import dataclass, field
from typing import Any, Final, Literal, TypeAlias

from msgspec.structs import replace

from catalog.backups.arns import bulk_operation_arn
from catalog.backups.bucket_jobs import check_prefix
from catalog.backups.wording import invalid_request
from catalog.json_rows import json_row_kind
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.bulk import StartBulkPutItemsInput
from datamodel.errors import ResourceInUseError

BulkStatus: TypeAlias = Literal[
    "IN_PROGRESS", "COMPLETED", "COMPLETED_WITH_ERRORS", "CANCELLING", "CANCELLED", "FAILED"
]

OUTPUT_PREFIX_BYTES_MAX: Final = 906
"""Maximum size of an output prefix. With it, the longest key of a report has S3's 1,024 bytes."""


@dataclass(frozen=True, slots=True)
class Place:
    """A bucket and a key prefix. Empty members were not in the request."""

    bucket: str
    prefix: str = ""
    owner: str = ""
    sse_algorithm: str = ""
    sse_key_id: str = ""


@dataclass(slots=True)
class Tally:
    """The progress of a bulk put. All that it counts has been written to the table.

    Attributes:
        objects: Input objects that are done, in the order of their keys.
        records: Records of the next object that are done.
        notes: Notes that hold the reports and the outcomes of objects so far.
        item_count: Records that were read.
        failed_count: Records that were invalid or unreadable.
        input_bytes: Bytes read of the objects, as they are stored.
        table_bytes: BulkPutBytes of the table.
        local_bytes, global_bytes: BulkPutBytes of the indexes, by name.
        vector_bytes: BulkPutVectorBytes of the vector indexes, by name.
        verdict: The FailureCode for the end, if an object could not be read at all; the others are still read.
    """

    objects: int = 0
    records: int = 0
    notes: int = 0
    item_count: int = 0
    failed_count: int = 0
    input_bytes: int = 0
    table_bytes: int = 0
    local_bytes: dict[str, int] = field(default_factory=dict)
    global_bytes: dict[str, int] = field(default_factory=dict)
    verdict: str = ""
    vector_bytes: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class BulkRow:
    """A bulk put, while it runs and for 90 days after. Routers only ever set its status to CANCELLING.

    Attributes:
        operation_id: The last part of its ARN.
        table_id, table_name, table_uuid: Identify the table.
        started_ms: When it was asked for.
        source: The place of the input.
        output: The place of the reports and the manifest.
        output_types: The reports that are asked for.
        max_write_units: The limit per second, table and indexes together; 0: no limit.
        total_bytes: The size of all input objects; None until they are listed.
        ended_ms: 0 until it has ended.
        failure_code, failure: Why it stops early. They are shown only once it has ended.
    """

    operation_id: str
    table_id: int
    table_name: str
    table_uuid: str
    started_ms: int
    source: Place
    input_format: str
    compression: str
    output: Place
    output_types: tuple[str, ...]
    max_write_units: int = 0
    tier: str = "STANDARD"
    client_token: str = ""
    status: BulkStatus = "IN_PROGRESS"
    total_bytes: int | None = None
    tally: Tally = field(default_factory=Tally)
    ended_ms: int = 0
    failure_code: str = ""
    failure: str = ""
    version: int = 1


def check_bulk_put(request: StartBulkPutItemsInput) -> None:
    """Check all of a request that does not depend on its table.

    Raises:
        ValidationError: With the service's text.
    """
    output, name = request.OutputS3Configuration, "OutputS3Configuration"
    if not output.OutputType:
        raise invalid_request(f"{name}.OutputType cannot be empty")
    if output.S3Bucket is None:
        raise invalid_request(f"{name}.S3Bucket is invalid")
    algorithm, key = f"{name}.S3SseAlgorithm", f"{name}.S3SseKmsKeyId"
    if output.S3SseKmsKeyId is None:
        if output.S3SseAlgorithm == "KMS":
            raise invalid_request(f"{key} cannot be empty for when {algorithm} is 'KMS'")
    elif output.S3SseAlgorithm is None:
        raise invalid_request(f"{algorithm} is required when {key} is provided")
    elif output.S3SseAlgorithm == "AES256":
        raise invalid_request(f"Cannot provide {key} when {algorithm} is 'AES256'")
    check_prefix(f"{name}.S3KeyPrefix", output.S3KeyPrefix, OUTPUT_PREFIX_BYTES_MAX)


def with_defaults(
    request: StartBulkPutItemsInput, table_name: str, account_id: str
) -> StartBulkPutItemsInput:
    """The request as a client token compares it: a default that is spelt out makes no difference."""
    source, output = request.InputS3Configuration, request.OutputS3Configuration
    return replace(
        request,
        TableName=table_name,
        PerformanceTier=request.PerformanceTier or "STANDARD",
        InputS3Configuration=replace(
            source,
            S3BucketOwner=source.S3BucketOwner or account_id,
            InputCompressionType=source.InputCompressionType or "NONE",
        ),
        OutputS3Configuration=replace(output, S3BucketOwner=output.S3BucketOwner or account_id),
    )


def new_bulk_put(
    request: StartBulkPutItemsInput, operation_id: str, table: TableDescription, now_ms: int
) -> BulkRow:
    """The row for a request that has passed `check_bulk_put`.

    Raises:
        ResourceInUseError: The table or an index of it is being made.
        ValidationError: The table is being deleted, or is a global table.
    """
    if table.status == "DELETING":
        raise invalid_request("Table not found")
    if table.status == "CREATING":
        raise ResourceInUseError("Table is being created, please wait and try again")
    if table.replication is not None:
        raise invalid_request("Bulk operations are not supported on global tables")
    if any(index.status == "CREATING" for index in table.global_indexes):
        raise ResourceInUseError("Table has ongoing index operations, please wait and try again")
    source, output = request.InputS3Configuration, request.OutputS3Configuration
    return BulkRow(
        operation_id,
        table.table_id,
        table.name,
        table.shown_uuid,
        now_ms,
        Place(source.S3Bucket, source.S3KeyPrefix or "", source.S3BucketOwner or ""),
        source.InputFormat,
        source.InputCompressionType or "NONE",
        Place(
            output.S3Bucket or "",
            output.S3KeyPrefix or "",
            output.S3BucketOwner or "",
            output.S3SseAlgorithm or "",
            output.S3SseKmsKeyId or "",
        ),
        tuple(dict.fromkeys(output.OutputType)),
        request.MaxWriteRequestUnits or 0,
        request.PerformanceTier or "STANDARD",
        request.ClientToken or "",
    )


def render_bulk_summary(row: BulkRow, region: str, account_id: str) -> dict[str, Any]:
    """An entry of ListBulkOperations."""
    return _present(
        BulkOperationArn=bulk_operation_arn(region, account_id, row.operation_id),
        BulkOperationStatus=row.status,
        StartTime=row.started_ms / 1000,
        EndTime=row.ended_ms / 1000 or None,
    )


def render_bulk_put(row: BulkRow, region: str, account_id: str) -> dict[str, Any]:
    """The `BulkOperationDescription`."""
    shown = render_bulk_summary(row, region, account_id) | _present(
        TableDetails=[{"TableName": row.table_name, "TableId": row.table_uuid}],
        ClientToken=row.client_token,
        InputS3Configuration=_render_place(row.source, account_id)
        | {"InputFormat": row.input_format, "InputCompressionType": row.compression},
        OutputS3Configuration=_render_place(row.output, account_id)
        | {"OutputType": row.output_types},
        ProcessedItemCount=row.tally.item_count,
        FailedItemCount=row.tally.failed_count,
        ProcessedInputBytes=row.tally.input_bytes,
        TotalInputBytes=row.total_bytes,
        MaxWriteRequestUnits=row.max_write_units or None,
        PerformanceTier=row.tier,
    )
    if row.ended_ms:
        shown |= _present(
            BulkOperationUsage=[_render_usage(row.table_name, row.tally)],
            FailureCode=row.failure_code,
            FailureMessage=row.failure,
        )
    return shown


def _render_place(place: Place, account_id: str) -> dict[str, Any]:
    return _present(
        S3BucketOwner=place.owner or account_id,
        S3Bucket=place.bucket,
        S3KeyPrefix=place.prefix,
        S3SseAlgorithm=place.sse_algorithm,
        S3SseKmsKeyId=place.sse_key_id,
    )


def _render_usage(table_name: str, tally: Tally) -> dict[str, Any]:
    indexes = {
        "LocalSecondaryIndexes": tally.local_bytes,
        "GlobalSecondaryIndexes": tally.global_bytes,
    }
    vectors = {name: {"BulkPutVectorBytes": size} for name, size in tally.vector_bytes.items()}
    return {
        **_present(VectorIndexes=vectors or None),
        "TableName": table_name,
        "BulkPutBytes": tally.table_bytes + sum(sum(each.values()) for each in indexes.values()),
        "Table": {"BulkPutBytes": tally.table_bytes},
        **{
            member: {name: {"BulkPutBytes": size} for name, size in sizes.items()}
            for member, sizes in indexes.items()
            if sizes
        },
    }


def _present(**members: object) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value not in (None, "")}


BULK_PUT_ROWS: Final = json_row_kind("bulk_put", BulkRow, lambda row: row.operation_id)
