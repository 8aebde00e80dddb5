"""Which times an export may ask for, what its summary says, and how lists are paged."""

from dataclasses import replace

import msgspec
import pytest

from catalog.backups.bucket_jobs import newest_first
from catalog.backups.export_requests import check_export, new_export
from catalog.backups.exports import summary_manifest
from catalog.backups.rows import ArchiveRow, Moment, Window
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.bulk import ExportTableToPointInTimeInput
from datamodel.errors import InvalidExportTimeError, ValidationError
from datamodel.items.key_encoding import KeySchema

START, HOUR = 1_768_000_000, 3600
NOW = START + 100 * HOUR
TABLE = TableDescription(
    "items", 9, "uuid", "ACTIVE", KeySchema("pk", "S"), (), "PAY_PER_REQUEST", (START - HOUR) * 1000
)
OLDER = Window("older", START * 10**6 + 250_400, (START + 50 * HOUR) * 10**6)
NEWER = Window("newer", (START + 51 * HOUR) * 10**6, (NOW - 5) * 10**6)
ARCHIVE = ArchiveRow(9, "items", "uuid", 35, START * 1000, (OLDER, NEWER))


def export(archive=ARCHIVE, **members):
    request = msgspec.convert(
        {"TableArn": "arn", "S3Bucket": "bucket", **members}, ExportTableToPointInTimeInput
    )
    check_export(request)
    return new_export(request, "id", TABLE, archive, NOW * 1000)


def period(start, end=None, **more):
    asked = {"ExportFromTime": start, "ExportToTime": end}
    return export(ExportType="INCREMENTAL_EXPORT", IncrementalExportSpecification=asked, **more)


def test_the_time_of_a_full_export():
    assert export().moment == Moment(9)
    assert export(ExportTime=START + 9.5).moment == Moment(
        9, (START + 9) * 10**6 + 499_999, "older"
    )
    for wrong in (NOW + 1, START - HOUR, -1, 1e300):
        with pytest.raises(InvalidExportTimeError, match="Export Time is invalid"):
            export(ExportTime=wrong)
    for missing in (START - 1, START + 50.5 * HOUR):
        with pytest.raises(InvalidExportTimeError, match="not available for specified export time"):
            export(ExportTime=missing)


def test_periods_that_follow_one_another_share_their_border():
    first, second = (
        period(START + HOUR, START + 2 * HOUR),
        period(START + 2 * HOUR, START + 3 * HOUR),
    )
    assert first.moment == second.period.since == Moment(9, (START + 2 * HOUR) * 10**6 - 1, "older")


@pytest.mark.parametrize("at", [START + 1, START + 1.001, START + HOUR])
def test_a_period_begins_with_the_state_of_a_full_export_of_its_start(at):
    window = replace(OLDER, earliest_us=(START + 1) * 10**6)
    archive = replace(ARCHIVE, windows=(window,))
    full = export(ExportTime=at, archive=archive).moment
    assert full == period(at, at + HOUR, archive=archive).period.since
    assert full.at_us >= window.earliest_us


def test_a_period_may_start_at_the_first_moment_of_the_archive():
    assert period(START + 0.25, START + HOUR).period.since == Moment(9, OLDER.earliest_us, "older")


def test_a_period_without_an_end_goes_as_far_as_the_archive_can():
    assert period(NOW - HOUR).time_ms == NOW * 1000 + 1
    assert period(NOW - HOUR, archive=replace(ARCHIVE, trouble="away")).time_ms == (NOW - 5) * 1000


@pytest.mark.parametrize(
    ("start", "end", "text"),
    [
        (
            START - 2 * HOUR,
            START,
            "cannot be less than the table creation time : 2026-01-09T21:06:40Z",
        ),
        (START + 0.2, START + HOUR, "not available"),
        (NOW - 899, NOW, "less than 15 minutes"),
        (NOW - HOUR, NOW - 2 * HOUR, "less than 15 minutes"),
        (NOW - 24 * HOUR - 1, NOW, "more than 24 hours"),
        (NOW - HOUR, NOW + 1, "cannot be greater than the current time"),
        (START + 49 * HOUR, START + 52 * HOUR, "gap within the period"),
    ],
)
def test_periods_that_are_refused(start, end, text):
    with pytest.raises(InvalidExportTimeError, match=text):
        period(start, end)


def test_a_filter_must_fit_into_the_row():
    values = {":v": {"S": "x" * 70_000}}
    with pytest.raises(ValidationError, match="larger than 65536 bytes"):
        export(
            FilterSpecification={"FilterExpression": "v = :v", "ExpressionAttributeValues": values}
        )


def test_summaries_have_the_members_of_real_ones_in_their_order():
    def members(row):
        return summary_manifest(row, "us-east-1", "0" * 12, "key")

    head = "version exportArn startTime endTime tableArn tableId"
    tail = "s3Bucket s3Prefix s3SseAlgorithm s3SseKmsKeyId manifestFilesS3Key"
    tail += " billedSizeBytes itemCount outputFormat"
    full, incremental = members(export(ExportTime=START + 1.02)), members(period(NOW - HOUR))
    assert " ".join(full) == f"{head} exportTime {tail}"
    assert (
        " ".join(incremental) == f"{head} exportFromTime exportToTime {tail} outputView exportType"
    )
    assert (full["version"], full["exportTime"]) == ("2020-06-30", "2026-01-09T23:06:41.020Z")
    assert (incremental["version"], incremental["billedSizeBytes"]) == ("2023-08-01", 10_000_000)


def test_pages_go_on_behind_a_record_that_is_gone():
    ids = [f"{n:014d}-0000000a" for n in range(20)]
    page, more = newest_first(ids, None, None)
    assert page == ids[:9:-1]
    assert len(more["NextToken"]) % 16 == 0
    assert newest_first(ids[:10] + ids[11:], more["NextToken"], None) == (ids[9::-1], {})
    with pytest.raises(ValidationError):
        newest_first(ids, "nonsense", 1)
