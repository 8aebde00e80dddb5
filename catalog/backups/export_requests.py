"""The rules of ExportTableToPointInTime: from a request to the row of an export.

Source: texts and their order are findings on the service, published in October 2026 by the authors of an AWS
controller. The texts for a period of more than a day, or one outside the window, are not on record.
"""

from dataclasses import replace
from typing import Final

import msgspec

from catalog.backups.bucket_jobs import check_prefix
from catalog.backups.exports import ExportRow, Period, read_selection
from catalog.backups.key_conversions import as_archived
from catalog.backups.rows import ArchiveRow, Moment
from catalog.backups.times import SPOILED, kept_from_ms, moment_at, restorable, spoiled_at
from catalog.backups.wording import invalid_request, milliseconds, time_text
from catalog.tables.table_descriptions import (
    INVALID,
    MS_PER_DAY,
    TableDescription,
    table_arn,
    table_name_of,
)
from datamodel.api.requests.bulk import ExportTableToPointInTimeInput, FilterSpecification
from datamodel.api.table_names import TABLE_ARN
from datamodel.errors import (
    AccessDeniedError,
    InvalidExportTimeError,
    PointInTimeRecoveryUnavailableError,
    ValidationError,
)

RUNNING_MAX: Final = 300
"""Maximum exports in progress. One more is refused."""
PERIOD_MS_MIN: Final = 15 * 60_000
PERIOD_MS_MAX: Final = MS_PER_DAY
PREFIX_BYTES_MAX: Final = 948
"""Maximum size of a key prefix. With it, the longest key of an export has S3's 1,024 bytes."""
SELECTION_BYTES_MAX: Final = 64 << 10
"""Maximum size of a FilterSpecification as JSON, which the export's row holds."""

_INVALID_TIME: Final = "Export Time is invalid"
_NOT_AVAILABLE: Final = "Point in Time Recovery is not available for specified export time"


def exported_table(arn: str, region: str, account_id: str) -> str:
    """The table's name in a `TableArn`.

    Raises:
        ValidationError: It is not the ARN of a table in this region.
        AccessDeniedError: It is another account's.
    """
    match = TABLE_ARN.fullmatch(arn)
    if match is None:
        raise ValidationError(f"{INVALID}tableArn is not a valid ARN")
    if match[4] != account_id:
        raise AccessDeniedError("Access is denied")
    name = match[5].removeprefix("table/")
    if arn != table_arn(region, account_id, name) or "/" in name:
        raise invalid_request("Table ARN is invalid.")
    return table_name_of(arn, region, account_id)


def check_export(request: ExportTableToPointInTimeInput) -> None:
    """Check all of a request that does not depend on its table.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    if request.S3SseKmsKeyId is not None and request.S3SseAlgorithm != "KMS":
        raise invalid_request("KMS Key Id is not supported for this encryption type")
    check_prefix("S3Prefix", request.S3Prefix, PREFIX_BYTES_MAX)
    period = request.IncrementalExportSpecification
    if request.ExportType == "INCREMENTAL_EXPORT":
        if period is None:
            raise invalid_request(
                "Incremental Export Specification expected when export type is set as Incremental Export"
            )
        if period.ExportFromTime is None:
            raise invalid_request(
                "ExportFromTime must be provided in IncrementalExportSpecification"
            )
        if request.ExportTime is not None:
            raise invalid_request(
                "When Export Type is Incremental Export, Export Time should not be provided"
            )
    elif period is not None and request.ExportType is None:
        raise invalid_request(
            "Export Type expected to be Incremental Export when incremental export specification is provided"
        )
    elif period is not None:
        raise invalid_request(
            "When Export Type is Full Export , Incremental Export Specification should not be provided"
        )
    _selection_text(request.FilterSpecification)


def asked_time_ms(request: ExportTableToPointInTimeInput) -> int | None:
    """The time of a full export, or the start of an incremental one; None for the present."""
    asked = request.IncrementalExportSpecification
    return _ms(request.ExportTime if asked is None else asked.ExportFromTime)


def new_export(
    request: ExportTableToPointInTimeInput,
    export_id: str,
    table: TableDescription,
    archive: ArchiveRow | None,
    now_ms: int,
) -> ExportRow:
    """The row for a request that has passed `check_export`.

    Raises:
        InvalidExportTimeError: The archive does not have that time or period.
        PointInTimeRecoveryUnavailableError: Recovery is off.
        ValidationError: The expressions do not fit the table's key.
    """
    asked = request.IncrementalExportSpecification
    from_ms = None if asked is None else _ms(asked.ExportFromTime)
    # SDKs cut off fractions, so the second in which the table was made is let through here.
    if from_ms is not None and from_ms < table.created_ms // 1000 * 1000:
        raise InvalidExportTimeError(
            "Incremental export period from time cannot be less than the table creation time : "
            + time_text(from_ms)
        )
    if archive is None or not archive.period_days:
        raise PointInTimeRecoveryUnavailableError(
            f"Point in time recovery is not enabled for table '{table.name}'"
        )
    period = None
    if asked is None or from_ms is None:
        time_ms, moment = _state_at(archive, _ms(request.ExportTime), now_ms)
    else:
        time_ms, moment = _end_of_period(archive, from_ms, _ms(asked.ExportToTime), now_ms)
        since = _start_of_period(archive, from_ms, moment, now_ms)
        period = Period(from_ms, since, asked.ExportViewType or "NEW_AND_OLD_IMAGES")
    if request.FilterSpecification is not None:
        read_selection(request.FilterSpecification).key_range(table.key_schema)
    return ExportRow(
        export_id,
        table.name,
        table.shown_uuid,
        as_archived(table, archive.window(moment.folder)).key_schema,
        now_ms,
        time_ms,
        moment,
        request.S3Bucket,
        bucket_owner=request.S3BucketOwner or "",
        prefix=request.S3Prefix or "",
        sse_algorithm=request.S3SseAlgorithm or "",
        sse_key_id=request.S3SseKmsKeyId or "",
        client_token=request.ClientToken or "",
        export_format=request.ExportFormat or "DYNAMODB_JSON",
        export_type=request.ExportType or "",
        period=period,
        selection=_selection_text(request.FilterSpecification),
    )


def _selection_text(asked: FilterSpecification | None) -> str:
    """A FilterSpecification, checked and with normal values, as JSON; empty if there is none."""
    if asked is None:
        return ""
    if asked == FilterSpecification():
        raise invalid_request("Invalid FilterSpecification: The specification can not be empty")
    values = read_selection(asked).values
    text = msgspec.json.encode(
        msgspec.structs.replace(asked, ExpressionAttributeValues=values or None)
    )
    if len(text) > SELECTION_BYTES_MAX:
        raise invalid_request(
            f"Invalid FilterSpecification: The specification is larger than {SELECTION_BYTES_MAX} bytes"
        )
    return text.decode()


def _state_at(archive: ArchiveRow, at_ms: int | None, now_ms: int) -> tuple[int, Moment]:
    """The time of a full export, and the last state before it: the one with which a period of that start begins."""
    if at_ms is None:
        return now_ms, Moment(archive.table_id)
    moment = moment_at(archive, at_ms, now_ms)
    if moment is None:
        # AWS distinguishes the seconds around the enabling of recovery from times that are plainly wrong.
        is_plausible = kept_from_ms(archive, now_ms) - 60_000 <= at_ms <= now_ms
        raise (
            _unavailable(archive, at_ms, now_ms)
            if is_plausible
            else InvalidExportTimeError(_INVALID_TIME)
        )
    has_earlier_state = all(each.earliest_us != moment.at_us for each in archive.windows)
    return at_ms, replace(moment, at_us=moment.at_us - 1) if has_earlier_state else moment


def _end_of_period(
    archive: ArchiveRow, from_ms: int, to_ms: int | None, now_ms: int
) -> tuple[int, Moment]:
    """The end, which is not in the period, and the last moment that is."""
    if to_ms is None:
        to_ms = restorable(archive, now_ms).latest_ms if archive.trouble else now_ms + 1
    elif to_ms > now_ms:
        raise InvalidExportTimeError(
            "Incremental export period to time cannot be greater than the current time : "
            + time_text(to_ms)
        )
    difference = "Difference between export period from time and export period to time is"
    if to_ms - from_ms < PERIOD_MS_MIN:
        raise InvalidExportTimeError(f"{difference} less than 15 minutes")
    if to_ms - from_ms > PERIOD_MS_MAX:
        raise InvalidExportTimeError(f"{difference} more than 24 hours")
    last = moment_at(archive, min(to_ms, now_ms), now_ms)
    if last is None:
        raise _unavailable(archive, min(to_ms, now_ms), now_ms)
    return to_ms, Moment(archive.table_id, to_ms * 1000 - 1, last.folder)


def _start_of_period(archive: ArchiveRow, from_ms: int, last: Moment, now_ms: int) -> Moment:
    """The last state before the period, in the window of its end."""
    # Windows are offered from a whole second on, but the time of a full export may lie just before that.
    first = moment_at(archive, -(-from_ms // 1000) * 1000, now_ms)
    if first is None:
        raise _unavailable(archive, from_ms, now_ms)
    newest = archive.windows[-1].folder
    folder = first.folder or newest
    if folder != (last.folder or newest):
        raise InvalidExportTimeError(f"{_NOT_AVAILABLE}: the archive has a gap within the period")
    earliest_us = next(each.earliest_us for each in archive.windows if each.folder == folder)
    if from_ms < earliest_us // 1000:
        raise InvalidExportTimeError(_NOT_AVAILABLE)
    return Moment(archive.table_id, max(from_ms * 1000 - 1, earliest_us), first.folder)


def _unavailable(archive: ArchiveRow, at_ms: int, now_ms: int) -> InvalidExportTimeError:
    cause = f": {SPOILED}" if spoiled_at(archive, at_ms * 1000, now_ms) else ""
    return InvalidExportTimeError(_NOT_AVAILABLE + cause)


def _ms(seconds: float | None) -> int | None:
    return None if seconds is None else milliseconds(seconds)
