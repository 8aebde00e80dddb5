"""When scheduled cluster backups are due, verified and expired, and when their schedule counts as failing."""

from dataclasses import replace

import msgspec
import pytest

from admin.control.cluster_backups.subjects import subject_key
from admin.control.cluster_backups.verification_schedule import due_subjects
from catalog.backups.descriptions import check_can_delete_backup
from catalog.backups.rows import STUCK_MS, BackupRow
from catalog.backups.verifications import VerificationRow
from catalog.cluster_backups.omissions import DELETED, NOT_READY, TABLE, Omission
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.cluster_backups.schedule import RETRY_MS, BackupPolicy, ScheduledBackup
from datamodel.errors import BackupInUseError
from datamodel.stored_times import AHEAD_MS_MAX

DAY = 86_400_000
POLICY = BackupPolicy(DAY, 3 * DAY)
LOCKED = Omission(TABLE, "orders", "its key is disabled", table_id=1)
NEW = Omission(TABLE, "new", NOT_READY, table_id=2)
NO_CODE = Omission("function", "f", "its code is lost")


def made(day, *omissions, status="AVAILABLE", is_verified=True, trouble=""):
    """Return a backup that is named after its day, and has table 1 unless it leaves that out."""
    row = ClusterBackupRow(
        "", str(day), day * DAY, "", status, trouble=trouble, omissions=omissions
    )
    tables = {1} - {each.table_id for each in omissions}
    return ScheduledBackup(row, is_verified and status == "AVAILABLE", tables)


@pytest.mark.parametrize(
    ("status", "not_due_ms", "due_ms"),
    [
        ("AVAILABLE", DAY - 1, DAY),
        ("FAILED", RETRY_MS - 1, RETRY_MS),
        ("AVAILABLE", -AHEAD_MS_MAX, -AHEAD_MS_MAX - 1),
        ("CREATING", 9 * DAY, -AHEAD_MS_MAX - 1),
    ],
)
def test_when_the_next_backup_is_due(status, not_due_ms, due_ms):
    backups = [made(10, status=status)]
    assert not POLICY.is_due(backups, 10 * DAY + not_due_ms)
    assert POLICY.is_due(backups, 10 * DAY + due_ms)


@pytest.mark.parametrize(("is_retroactive", "days"), [(False, ["3"]), (True, ["3", "2", "1"])])
def test_the_default_period_cuts_no_backups_own_short(is_retroactive, days):
    periods = {10: 3, 3: 7, 2: 9, 1: 0}
    backups = [
        replace(made(day), row=replace(made(day).row, retention_ms=period * DAY))
        for day, period in periods.items()
    ]
    expired = replace(POLICY, is_retroactive=is_retroactive).expired(backups, 10 * DAY)
    assert [each.row.name for each in expired] == days


def test_a_backup_from_the_future_does_not_count_when_its_day_has_come():
    assert POLICY.is_due([made(9), made(10)], 10 * DAY)


@pytest.mark.parametrize(
    ("backups", "days"),
    [
        ([made(10), made(8), made(7), made(6)], [7, 6]),
        ([made(3), made(2)], [2]),
        ([made(4, is_verified=False), made(3), made(2, is_verified=False)], [2]),
        ([made(4, is_verified=False), made(3, is_verified=False)], []),
        ([made(4, status="DELETING"), made(3)], []),
        ([made(5, LOCKED), made(4, LOCKED), made(3), made(2)], [4, 2]),
        ([made(5, NO_CODE), made(4, NO_CODE), made(3), made(2)], [4, 2]),
        ([made(5, NEW), made(4)], [4]),
        ([made(8), made(400)], []),
        ([made(7), made(400)], [400]),
        ([made(10), made(400, status="CREATING")], [400]),
        ([made(10, status="CREATING"), made(9, status="FAILED"), made(8, status="FAILED")], [8]),
    ],
)
def test_what_has_expired_on_the_tenth_day(backups, days):
    assert [int(each.row.name) for each in POLICY.expired(backups, 10 * DAY)] == days


def test_nothing_expires_early_or_without_a_retention_period():
    backups = [made(9), made(7)]
    assert not list(POLICY.expired(backups, 10 * DAY - 1))
    assert not list(BackupPolicy(DAY, 0).expired(backups, 1000 * DAY))


@pytest.mark.parametrize(
    ("backups", "words"),
    [
        ([made(10, status="CREATING"), made(9, status="FAILED")], "9 has failed"),
        ([made(10), made(9, status="FAILED")], ""),
        ([made(10, status="CREATING", trouble="no route")], "no route"),
        ([made(10), made(1, status="DELETING", trouble="denied")], "denied"),
        ([made(10, LOCKED), made(9)], "orders"),
        ([made(10, NO_CODE)], "function f"),
        ([made(10, NEW), made(9)], ""),
        ([made(10, NEW), made(9, NEW)], "table new"),
        ([made(10, Omission(TABLE, "orders", DELETED, table_id=1)), made(9)], ""),
        ([made(10, is_verified=False), made(8), made(1)], ""),
        ([made(10, is_verified=False), made(7)], "verified"),
        ([made(7, status="CREATING")], "verified"),
        ([made(7, is_verified=False), made(400)], "verified"),
    ],
)
def test_why_the_schedule_fails_on_the_tenth_day(backups, words):
    reason = POLICY.why_failing(backups, 10 * DAY)
    assert (bool(reason), words in reason) == (bool(words), True), reason


def test_a_row_of_an_older_release_is_not_scheduled():
    stored = b'{"backup_id":"1","name":"scheduled-20261225T000012Z","created_ms":1,"home":"h"}'
    assert msgspec.json.decode(stored, type=ClusterBackupRow).sequence == 0


def test_a_partly_verified_cluster_backup_is_finished_and_then_the_newest_is_read():
    parts = [BackupRow(f"{n}p", "", 1, "", "", 0, cluster_backup=n) for n in "123"]
    wholes = [ClusterBackupRow(n, "", 0, "") for n in "123"]
    offered = {subject_key(each): each for each in (*parts, *wholes)}
    due = due_subjects(offered, {"backup/1p": VerificationRow("", DAY)}, 3600, DAY)
    assert [key.partition("/")[2] for key in due] == ["1", "3p", "3", "2p", "2"]


def test_a_verification_from_the_future_is_repeated():
    offered, rows = {"key": made(1).row}, {"key": VerificationRow("key", DAY + AHEAD_MS_MAX)}
    assert due_subjects(offered, rows, 3600, DAY) == []
    assert due_subjects(offered, rows, 3600, DAY - 1) == ["key"]


def test_an_unfinished_backup_from_the_future_can_be_deleted():
    backup = BackupRow("id", "", 1, "", "", DAY + STUCK_MS)
    check_can_delete_backup(backup, "", [], DAY)
    with pytest.raises(BackupInUseError):
        check_can_delete_backup(backup, "", [], DAY + 1)
