"""Cluster backups on a schedule, day after day on the test clock: retention, restores, failures and limits."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from admin.control.backups.cuts import Cuts
from admin.control.cluster_backups import verification_schedule
from admin.control.cluster_backups.backup_schedule import scheduled_backups
from admin.control.cluster_backups.context import Refused as RefusedCommand
from admin.control.cluster_backups.planning import Planner
from admin.control.cluster_backups.restore_jobs import RestoreJobs
from admin.control.diagnosis.catalog_facts import catalog_facts
from admin.control.monitoring import limits
from catalog.backups import descriptions
from catalog.backups.rows import BackupRow
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.cluster_backups.schedule import Expiry
from proto import admin_pb2
from runtime.cluster.catalog import WriteConflict, update
from tests.docs.examples import ROOT
from tests.local.backups.test_archives import DAY, admin_of, metric, passes_until, take_away
from tests.local.database import HERE, Refused, on_loop, started

FAILING = "quorate_admin_backup_schedule_failing"
USED = "quorate_admin_limit_used_ratio"


def backups(db):
    return scheduled_backups(admin_of(db).catalog.view)


def numbers(db):
    return [each.row.sequence for each in backups(db)]


async def next_day(db, days=1):
    """Move the clock, and wait until that day's backup is verified and what it replaces has expired."""
    last = numbers(db)[0]
    await db.advance(days * DAY)
    await passes_until(db, lambda: numbers(db)[0] > last and backups(db)[0].is_verified)
    await db.advance(0)


@asynccontextmanager
async def daily(retention_days, *more):
    """Yield a database at noon with one item, which the backup with the number 2 has."""
    flags = f"--backup-interval={DAY}", f"--backup-retention-days={retention_days}", *more
    async with started(*flags, "--archive-interval=0.1", "--backup-verify-rate=0") as db:
        await db.advance(1.5 * DAY - db.now() % DAY)
        await db.create()
        await passes_until(db, lambda: backups(db) and backups(db)[0].is_verified)
        await db.put("a")
        await next_day(db)
        yield db


def restore(db, row):
    request = admin_pb2.RestoreTableRequest(table_name="items", target_name="copy", backup=row.name)
    return admin_of(db).api.cluster_backups.planner.restore_table(request)


async def restored_items(db):
    await passes_until(db, lambda: not admin_of(db).catalog.view.jobs)
    await db.router(HERE).catalog.catch_up()
    return (await db.call("Scan", TableName="copy"))["Count"]


def hold(monkeypatch, owner, method):
    """Make a method wait. Return the events that say that it was called, and that let it go on."""
    called, released, original = asyncio.Event(), asyncio.Event(), getattr(owner, method)

    async def held(*arguments, **named):
        if not called.is_set():
            called.set()
            await released.wait()
        return await original(*arguments, **named)

    monkeypatch.setattr(owner, method, held)
    return called, released


@pytest.fixture
def five_backups_at_most(monkeypatch):
    for module in (descriptions, limits):
        monkeypatch.setattr(module, "BACKUPS_MAX", 5)


@pytest.mark.usefixtures("five_backups_at_most")
@on_loop
async def test_daily_backups_fill_neither_the_catalog_nor_the_store():
    async with daily(1.5) as db:
        view, objects = admin_of(db).catalog.view, []
        manual = await admin_of(db).api.cluster_backups.backups.begin("scheduled-by-hand")
        await passes_until(db, lambda: not view.jobs)
        for _ in range(6):
            await next_day(db)
            await passes_until(db, lambda: len(view.rows(BackupRow)) == 3)
            objects.append(sum("/parts/" in key for key in db.archive_store.content))
        assert (numbers(db), metric(db, FAILING)) == ([8, 7], 0)
        assert 0 < objects[-1] <= 3
        assert view.rows(ClusterBackupRow)[manual.backup_id].status == "AVAILABLE"
        await db.on_table("CreateBackup", BackupName="single")
        await restore(db, backups(db)[-1].row)
        assert await restored_items(db) == 1


@pytest.mark.usefixtures("five_backups_at_most")
@on_loop
async def test_only_users_own_backups_count_and_a_warning_comes_before_the_limit(caplog):
    async with daily(0) as db:
        for _ in range(4):
            await next_day(db)
        assert len(admin_of(db).catalog.view.rows(BackupRow)) >= 5
        for share, warnings in (0.2, 0), (0.4, 0), (0.6, 0), (0.8, 1), (1, 1):
            await db.on_table("CreateBackup", BackupName="single")
            await next_day(db)
            assert metric(db, USED, limit="backups") == share
            assert caplog.messages.count("a limit is nearly reached") == warnings
        with pytest.raises(Refused, match="LimitExceededException"):
            await db.on_table("CreateBackup", BackupName="single")


@on_loop
async def test_the_first_backup_waits_for_something_to_lose_and_is_kept_for_a_week():
    async with started(f"--backup-interval={DAY}", "--backup-verify-rate=0") as db:
        await db.advance(1.5 * DAY - db.now() % DAY)
        assert (backups(db), metric(db, FAILING)) == ([], 0)
        await db.create()
        await passes_until(db, lambda: backups(db) and backups(db)[0].is_verified)
        await next_day(db, 6.9)
        assert numbers(db) == [2, 1]
        await db.advance(0.2 * DAY)
        await passes_until(db, lambda: numbers(db) == [2])


@on_loop
async def test_quorate_local_schedules_nothing_and_every_limit_is_measured_and_explained():
    runbook = (ROOT / "docs/run/runbook.md").read_text().partition("### QuorateLimitNear")[2]
    async with started() as db:
        await db.create()
        await db.advance(3 * DAY)
        assert (backups(db), metric(db, FAILING)) == ([], 0)
        assert metric(db, USED, limit="tables") == 1 / 2500
        for each in limits.usages(admin_of(db).catalog.view):
            line = next(line for line in runbook.splitlines() if f"`{each.limit}`" in line)
            assert f" {each.allowed:,}" in line


@on_loop
async def test_the_last_verified_backup_outlasts_a_store_that_is_away_and_one_that_loses_items(
    monkeypatch,
):
    monkeypatch.setattr(verification_schedule, "RETRY_S", (0.0,))
    async with daily(0.5) as db:
        await db.put("b")  # so the next backup has a copy of its own
        with monkeypatch.context() as patch:
            take_away(patch, db.archive_store, "folders")
            await db.advance(DAY)
            assert (numbers(db), metric(db, FAILING)) == ([2], 1)
        content, known = db.archive_store.content, set(db.archive_store.content)
        called, released = hold(monkeypatch, verification_schedule.VerificationSchedule, "_read")
        await passes_until(db, lambda: called.is_set() and numbers(db) == [3, 2])
        (part,) = (key for key in content.keys() - known if "/parts/" in key)
        del content[part]
        released.set()
        await passes_until(db, lambda: metric(db, "quorate_backup_verification_failures") == 1)
        await passes_until(db, lambda: admin_of(db).api.cluster_backups.schedule._task is None)
        assert [each.is_verified for each in backups(db)] == [False, True]
        status, now_ms = admin_pb2.ClusterStatusResponse(), int(db.now() * 1000)
        assert catalog_facts(admin_of(db).catalog.view, status, now_ms).verified_backup_age_s > DAY
        await next_day(db, 300)
        assert (numbers(db), metric(db, FAILING)) == ([4], 0)


@on_loop
async def test_a_backup_that_expires_while_it_is_verified_is_not_called_damaged(
    monkeypatch, caplog
):
    async with daily(0.5) as db:
        row, verifications = backups(db)[0].row, admin_of(db).api.cluster_backups.schedule
        called, released = hold(monkeypatch, type(verifications), "_read")
        verifying = asyncio.create_task(verifications._verify(row))
        await called.wait()
        await next_day(db)
        released.set()
        await verifying
        assert (numbers(db), "a backup cannot be restored" in caplog.messages) == ([3], False)


@pytest.mark.parametrize("way", ["command", "API"])
@on_loop
async def test_a_backup_stays_while_a_restore_needs_it(way, monkeypatch):
    async with daily(0.5) as db:
        if way == "command":
            called, released = hold(monkeypatch, RestoreJobs, "_advance")  # it has no table yet
            asked = restore(db, backups(db)[0].row)
        else:
            called, released = hold(monkeypatch, Cuts, "plan")
            assert (await db.call("ListBackups"))["BackupSummaries"] == []
            (listed,) = (await db.call("ListBackups", BackupType="AWS_BACKUP"))["BackupSummaries"]
            asked = db.call(
                "RestoreTableFromBackup", TargetTableName="copy", BackupArn=listed["BackupArn"]
            )
        await asked
        await called.wait()
        await next_day(db)
        assert numbers(db) == [3, 2]
        released.set()
        assert await restored_items(db) == 1
        await passes_until(db, lambda: numbers(db) == [3])


@on_loop
async def test_of_a_restore_and_an_expiry_at_the_same_time_the_later_one_fails(monkeypatch):
    async with daily(0) as db:
        catalog, jobs = admin_of(db).catalog, admin_of(db).api.cluster_backups.backups
        await next_day(db)
        third, second, first = (each.row for each in backups(db))
        called, released = hold(monkeypatch, Planner, "_pins")
        planning = asyncio.create_task(restore(db, second))
        await called.wait()
        assert await jobs.expire(Expiry(second, third))
        released.set()
        with pytest.raises(RefusedCommand, match="deleted meanwhile"):
            await planning

        await restore(db, third)
        assert await restored_items(db) == 1
        for decided_earlier in Expiry(third, first), Expiry(first, second):
            with pytest.raises(WriteConflict):
                await jobs.expire(decided_earlier)
        assert len(catalog.view.rows(ClusterBackupRow)) == 2


@on_loop
async def test_a_backup_and_a_table_from_the_future_stop_nothing():
    async with daily(0.5) as db:
        catalog, ahead_ms = admin_of(db).catalog, int(db.now() + 365 * DAY) * 1000
        await passes_until(db, lambda: not catalog.view.tables["items"].archive)
        rows = backups(db)[0].row, catalog.view.tables["items"]
        await catalog.write(
            [update(replace(row, created_ms=ahead_ms, version=row.version + 1)) for row in rows]
        )
        await next_day(db, 0)
        assert (numbers(db), backups(db)[0].missing) == ([3, 2], [])
        await next_day(db)
        assert (numbers(db), metric(db, FAILING)) == ([4], 0)
