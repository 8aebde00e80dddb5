"""The rules of switching recovery, of times, of lists of backups, and of when a restore may begin."""

from dataclasses import replace

import msgspec
import pytest

from catalog.backups import descriptions, recovery, restores
from catalog.backups.arns import backup_arn, new_id
from catalog.backups.rows import ArchiveRow, BackupRow, Moment, RestoreRow, Window
from catalog.backups.wording import milliseconds, time_text
from catalog.json_rows import table_text
from catalog.tables.table_descriptions import TimeToLive
from catalog.tables.table_requests import new_table
from datamodel import errors
from datamodel.api.requests.backups import ListBackupsInput, PointInTimeRecoverySpecification
from datamodel.api.requests.tables import CreateTableInput
from tests.conformance.tables import create_request
from tests.local.database import INDEX, STREAM

HERE = {"region": "us-east-1", "account_id": "000000000000"}


def table(**members):
    request = msgspec.convert(create_request("items", "S", **members), CreateTableInput)
    return new_table(request, "items", table_id=7, uuid="u", now_ms=500)


def backup(created_ms, **fields):
    row = BackupRow(new_id(created_ms, b""), "name", 7, "items", table_text(table()), created_ms)
    return replace(row, **{"status": "AVAILABLE", **fields})


def arn_of(row):
    return backup_arn(*HERE.values(), row.table_name, row.backup_id)


# --- recovery ---


def switch(row, now_ms, is_on, days=None):
    return recovery.switched(row, table(), PointInTimeRecoverySpecification(is_on, days), now_ms)


def test_a_period_changes_in_place_and_switching_off_forgets_it():
    assert switch(None, 1, False) is None
    on = switch(None, 1, True, 10)
    assert switch(on, 2, True) is on
    shorter = switch(on, 3, True, 2)
    assert (shorter.period_days, shorter.enabled_ms, shorter.version) == (2, 1, 2)
    again = switch(switch(shorter, 4, False), 5, True)
    assert (again.period_days, again.enabled_ms, again.version) == (35, 5, 4)


ARCHIVE = ArchiveRow(7, "items", "u", 1, 10_100, (Window("w", 10_200_000, 50_000_000),))


def test_the_times_that_are_shown_can_be_restored_here_and_elsewhere():
    shown = recovery.render_recovery(ARCHIVE, 60_000)["PointInTimeRecoveryDescription"]
    assert (shown["EarliestRestorableDateTime"], shown["LatestRestorableDateTime"]) == (11, 50)
    for at_ms in (10_200, 11_000, 50_000):
        assert recovery.own_moment(ARCHIVE, at_ms, 60_000) == Moment(7, at_ms * 1000, "w")
        assert recovery.foreign_moment(ARCHIVE, at_ms, 60_000) == Moment(0, at_ms * 1000, "w")
    assert recovery.own_moment(ARCHIVE, None, 60_000) == Moment(7)
    assert recovery.foreign_moment(ARCHIVE, None, 60_000) == Moment(0, 50_000_000, "w")


def test_only_the_own_cluster_waits_for_a_time_that_the_store_lacks():
    assert recovery.own_moment(ARCHIVE, 55_000, 60_000) == Moment(7, 55_000_000)
    with pytest.raises(errors.InvalidRestoreTimeError, match=r"'1970-01-01T00:00:50Z' for table"):
        recovery.foreign_moment(ARCHIVE, 55_000, 60_000)
    with pytest.raises(errors.InvalidRestoreTimeError, match=r"'items': the store is away$"):
        recovery.own_moment(replace(ARCHIVE, trouble="the store is away"), 55_000, 60_000)
    for at_ms in (10_199, 60_001):
        with pytest.raises(errors.InvalidRestoreTimeError, match=r"for table 'items'$"):
            recovery.own_moment(ARCHIVE, at_ms, 60_000)


def test_a_window_from_before_the_switch_is_no_beginning():
    again = replace(ARCHIVE, enabled_ms=55_000)
    assert recovery.has_begun(ARCHIVE)
    assert not recovery.has_begun(again)
    with pytest.raises(errors.PointInTimeRecoveryUnavailableError, match="first copy"):
        recovery.foreign_moment(again, None, 60_000)


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (1791328592, "2026-10-06T23:16:32Z"),
        (0.0005, "1970-01-01T00:00:00.001Z"),
        (-0.0005, "1970-01-01T00:00:00Z"),
        (1.7e308, "+292278994-08-17T07:12:55.807Z"),
        (-1e20, "-292275055-05-16T16:47:04.192Z"),
    ],
)
def test_any_time_can_be_shown(seconds, text):
    assert time_text(milliseconds(seconds)) == text


# --- backups ---


def test_a_description_has_the_features_that_the_table_had():
    assert descriptions.render_backup(backup(1), **HERE)["SourceTableFeatureDetails"] == {}
    rich = replace(table(**INDEX, **STREAM), time_to_live=TimeToLive("t", True, False, 1))
    shown = descriptions.render_backup(backup(1, table=table_text(rich), item_count=3), **HERE)
    no_units = {"ProvisionedThroughput": {"ReadCapacityUnits": 0, "WriteCapacityUnits": 0}}
    assert shown["SourceTableFeatureDetails"] == {
        "GlobalSecondaryIndexes": [INDEX["GlobalSecondaryIndexes"][0] | no_units],
        "StreamDescription": STREAM["StreamSpecification"],
        "TimeToLiveDescription": {"TimeToLiveStatus": "ENABLED", "AttributeName": "t"},
    }
    assert shown["SourceTableDetails"] == no_units | {
        "TableName": "items",
        "TableId": "u",
        "TableArn": "arn:aws:dynamodb:us-east-1:000000000000:table/items",
        "TableSizeBytes": 0,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "ItemCount": 3,
        "TableCreationDateTime": 0.5,
        "BillingMode": "PAY_PER_REQUEST",
    }


BACKUPS = [
    backup(3000),
    backup(1000),
    backup(2000, table_name="others"),
    backup(4000, status="DELETED"),
    backup(5000, backup_type="SYSTEM", expires_ms=9001),
    backup(6000, backup_type="SYSTEM", expires_ms=9000),
]


@pytest.mark.parametrize(
    ("members", "seconds", "goes_on"),
    [
        ({}, [1, 2, 3], False),
        ({"Limit": 3}, [1, 2, 3], False),
        ({"Limit": 2}, [1, 2], True),
        ({"TableName": "items", "BackupType": "ALL"}, [1, 3, 5], False),
        ({"BackupType": "SYSTEM"}, [5], False),
        ({"BackupType": "AWS_BACKUP"}, [], False),
        ({"TimeRangeLowerBound": 2, "TimeRangeUpperBound": 3}, [2], False),
        ({"ExclusiveStartBackupArn": arn_of(BACKUPS[3]), "BackupType": "ALL"}, [5], False),
    ],
)
def test_a_list_is_filtered_and_paged(members, seconds, goes_on):
    request = ListBackupsInput(**members)
    page = descriptions.list_backups(request, request.TableName, BACKUPS, now_ms=9000, **HERE)
    summaries = page["BackupSummaries"]
    assert [each["BackupCreationDateTime"] for each in summaries] == seconds
    assert page.get("LastEvaluatedBackupArn") == (summaries[-1]["BackupArn"] if goes_on else None)


def test_there_is_a_limit_of_backups():
    descriptions.check_can_add_backup(BACKUPS[:1] * (descriptions.BACKUPS_MAX - 1))
    with pytest.raises(errors.LimitExceededError):
        descriptions.check_can_add_backup(BACKUPS[:1] * descriptions.BACKUPS_MAX)


# --- restores ---


def test_only_running_restores_count():
    arn = arn_of(BACKUPS[0])
    running = RestoreRow(7, "items", Moment(1), "source", 1, arn)
    ended = [replace(running, status=status) for status in ("COMPLETED", "FAILED")] * 30
    restores.check_can_restore(None, arn, ended)
    descriptions.check_can_delete_backup(BACKUPS[0], arn, ended)
    with pytest.raises(errors.TableAlreadyExistsError):
        restores.check_can_restore(table(), arn, ended)
    restores.check_can_restore(None, "", [running] * 49)
    with pytest.raises(errors.LimitExceededError, match="Only 50 restore operations"):
        restores.check_can_restore(None, "", [running] * 50)
