"""Archives of `quorate local`: gaps, a cluster that is set back, a store that is away, and what the store keeps."""

import asyncio
import dataclasses
import shutil

import pytest

from admin.control.backups import cuts
from admin.control.backups.sweeper import Sweeper
from admin.control.cluster_backups import context
from admin.control.jobs import Waits
from catalog.backups.rows import ArchiveRow, BackupRow, Moment, RestoreRow, row_name
from catalog.tables.system_tables import users_tables
from router.tables import management
from runtime.cluster.catalog import insert, update
from runtime.objects.store import StoreUnavailable
from tests.local.database import HERE, Refused, on_loop, started

DAY = 86_400


async def switch(db, is_on, **more):
    recovery = {"PointInTimeRecoveryEnabled": is_on, **more}
    await db.on_table("UpdateContinuousBackups", PointInTimeRecoverySpecification=recovery)


def admin_of(db):
    return db._instance.regions[HERE].admin


def archive_of(db):
    (row,) = admin_of(db).catalog.view.rows(ArchiveRow).values()
    return row


def metric(db, name, **labels):
    return db._instance.regions[HERE]._platform.registry.get_sample_value(name, labels)


async def passes_until(db, holds):
    async with asyncio.timeout(60):
        while not holds():
            await db.advance(0)
            await asyncio.sleep(0.01)


async def a_moment(db):
    """A time that no write is near."""
    await db.advance(5)
    at = db.now()
    await db.advance(5)
    return at


async def restored(db, at=None):
    catalog = admin_of(db).catalog
    name = f"copy-{len(catalog.view.rows(RestoreRow))}"
    when = {"UseLatestRestorableTime": True} if at is None else {"RestoreDateTime": at}
    await db.call(
        "RestoreTableToPointInTime", SourceTableName="items", TargetTableName=name, **when
    )
    assert await db.router(HERE).catalog.wait_for(lambda view: not view.jobs, 60)
    found = await db.call("Scan", TableName=name)
    return "".join(sorted(item["pk"]["S"] for item in found["Items"]))


def take_away(monkeypatch, store, *calls):
    async def fail(*_):
        raise StoreUnavailable("no route")

    for call in calls or ["put"]:
        monkeypatch.setattr(store, call, fail)


@on_loop
async def test_changes_wait_for_a_store_that_is_away(monkeypatch):
    async with started() as db:
        await db.create()
        await switch(db, True)
        with monkeypatch.context() as patch:
            take_away(patch, db.archive_store)
            await db.put("a")
            at = await a_moment(db)
            await db.put("b")
            await db.advance(600)
            assert "no route" in archive_of(db).trouble
            assert metric(db, "quorate_admin_archive_lag_seconds", table="items") > 600
            with pytest.raises(Refused, match="InvalidRestoreTimeException"):
                await restored(db, at)
        await passes_until(db, lambda: not archive_of(db).trouble)
        assert metric(db, "quorate_admin_archive_lag_seconds", table="items") < 600
        assert (await restored(db, at), await restored(db)) == ("a", "ab")
        assert metric(db, "quorate_admin_archive_gaps_total") == 0


@on_loop
async def test_a_gap_is_counted_and_refused_and_both_sides_of_it_are_restored(monkeypatch):
    async with started("--archive-backlog-max=2") as db:
        await db.create()
        await db.put("a")
        await switch(db, True)
        before = await a_moment(db)
        with monkeypatch.context() as patch:
            take_away(patch, db.archive_store)
            await db.put("b")
            within = await a_moment(db)
            await db.put("c")
            await db.put("d")
            await passes_until(db, lambda: len(archive_of(db).windows) == 2)
        await passes_until(db, lambda: archive_of(db).windows[-1].latest_us)
        assert metric(db, "quorate_admin_archive_gaps_total") == 1
        with pytest.raises(Refused, match="InvalidRestoreTimeException"):
            await restored(db, within)
        assert (await restored(db, before), await restored(db)) == ("a", "abcd")


@on_loop
async def test_a_node_that_cannot_archive_ends_the_window():
    async with started() as db:
        await db.create()
        await switch(db, True)
        catalog = admin_of(db).catalog

        async def register(can_archive):
            (node,) = catalog.view.current_nodes()
            node = dataclasses.replace(node, can_archive=can_archive, version=node.version + 1)
            await catalog.write([update(node)])

        await register(False)
        await passes_until(db, lambda: "without --backup-store: local" in archive_of(db).trouble)
        await db.put("a")
        await register(True)
        await passes_until(db, lambda: not archive_of(db).trouble)
        assert metric(db, "quorate_admin_archive_gaps_total") == 1
        assert await restored(db) == "a"


@on_loop
async def test_a_cluster_that_is_set_back_does_not_mix_two_histories(tmp_path):
    data, copy = tmp_path / "data", tmp_path / "copy"
    flags = f"--data-dir={data}", f"--backup-store={tmp_path / 'store'}"
    async with started(*flags) as db:
        await db.create()
        await switch(db, True)
        await db.put("a")
        await db.advance(0)
    await asyncio.to_thread(shutil.copytree, data, copy)
    async with started(*flags) as db:
        await db.put("x")
        await db.advance(0)
    # The same files get their older content, as when a machine's disk is rolled back.
    for path in [each for each in data.rglob("*") if each.is_file()]:
        if not (copy / path.relative_to(data)).exists():
            path.unlink()
    await asyncio.to_thread(shutil.copytree, copy, data, dirs_exist_ok=True)
    async with started(*flags) as db:
        await db.put("b")
        await db.put("c")
        await passes_until(db, lambda: metric(db, "quorate_admin_archive_gaps_total"))
        assert await restored(db) == "abc"


@on_loop
async def test_the_store_keeps_the_period_and_the_backups_and_nothing_else():
    async with started() as db:
        content = db.archive_store.content
        await db.create()
        await db.put("a")
        await switch(db, True, RecoveryPeriodInDays=1)
        arn = (await db.on_table("CreateBackup", BackupName="first"))["BackupDetails"]["BackupArn"]
        for day in range(12):
            await db.put("b", day={"N": str(day)})
            await db.advance(1.1 * DAY)
            # A base copy that is due begins with one round, and is noted by the next.
            await db.advance(0)
        assert len(content) < 24, "each day brings three objects"
        assert await restored(db, db.now() - 0.9 * DAY) == "ab"

        await switch(db, False)
        await passes_until(db, lambda: not archive_of(db).windows)
        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="first")
        assert await db.router(HERE).catalog.wait_for(lambda view: not view.jobs, 60)
        assert (await db.call("Scan", TableName="first"))["Items"] == [{"pk": {"S": "a"}}]
        await db.call("DeleteBackup", BackupArn=arn)
        await db.on_table("DeleteTable")
        rows = admin_of(db).catalog.view.rows(ArchiveRow)
        await passes_until(db, lambda: not rows)
        kept = ("store-identity/", "/access")
        assert [key for key in content if not any(each in key for each in kept)] == []


@on_loop
async def test_a_swept_window_that_a_recovery_lists_again_is_swept_at_once():
    async with started() as db:
        catalog = admin_of(db).catalog
        await db.create()
        await switch(db, True)
        await passes_until(db, lambda: any(each.latest_us for each in archive_of(db).windows))
        row = archive_of(db)
        await switch(db, False)
        await db.on_table("DeleteTable")
        await passes_until(db, lambda: not catalog.view.rows(ArchiveRow))
        for _ in range(2):  # the second time, the sweeper remembers a row in the same state
            await catalog.write([insert(dataclasses.replace(row, version=1))])
            assert await catalog.wait_for(lambda view: not view.rows(ArchiveRow), 20)
            assert await catalog.fetch(ArchiveRow, row_name(row.table_id)) is None


@on_loop
async def test_an_operator_can_delete_a_system_backup_only_if_the_store_has_lost_it():
    async with started() as db:
        admin = admin_of(db)
        await db.create()
        await switch(db, True)
        await db.on_table("DeleteTable")
        rows = admin.catalog.view.rows(BackupRow)
        await passes_until(db, lambda: any(each.status == "AVAILABLE" for each in rows.values()))
        (backup,) = rows.values()
        with pytest.raises(context.Refused, match="stays until it expires"):
            await admin._cluster_backups.backups.delete(backup.backup_id)
        del db.archive_store.content[backup.manifest]
        await admin._cluster_backups.backups.delete(backup.backup_id)
        await passes_until(db, lambda: not rows)


@on_loop
async def test_the_latest_time_is_never_that_of_a_backup_from_before_recovery(monkeypatch):
    monkeypatch.setattr(cuts, "LATEST_TIMEOUT_S", 0)
    monkeypatch.setattr(Sweeper, "reconcile", lambda self: asyncio.sleep(0))
    async with started() as db:
        view = admin_of(db).catalog.view
        await db.create()
        monkeypatch.setattr(management, "HOLD_S", 0.1)
        await db.on_table("CreateBackup", BackupName="empty")
        await passes_until(db, lambda: not view.jobs and not view.tables["items"].archive)
        await db.put("a")
        await db.advance(5)
        with monkeypatch.context() as patch:
            take_away(patch, db.archive_store)
            await switch(db, True)
            restoring = asyncio.create_task(restored(db))
            await passes_until(db, lambda: view.rows(RestoreRow) and archive_of(db).trouble)
            (row,) = view.rows(RestoreRow).values()
            with pytest.raises(Waits):
                await admin_of(db).backups.cuts.fix(Moment(row.moment.table_id), row.started_ms)
        assert await restoring == "a"


@on_loop
async def test_jobs_that_wait_for_a_store_that_is_gone_can_be_ended(monkeypatch):
    async with started() as db:
        await db.create()
        arn = (await db.on_table("CreateBackup", BackupName="whole"))["BackupDetails"]["BackupArn"]
        view = admin_of(db).catalog.view
        await passes_until(db, lambda: not view.jobs)
        monkeypatch.setattr(management, "HOLD_S", 0)
        take_away(monkeypatch, db.archive_store, "put", "get")
        stuck = (await db.on_table("CreateBackup", BackupName="stuck"))["BackupDetails"][
            "BackupArn"
        ]
        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="copy")
        with pytest.raises(Refused, match="BackupInUseException"):
            await db.call("DeleteBackup", BackupArn=stuck)
        with pytest.raises(Refused, match="ResourceInUseException"):
            await db.call("DeleteTable", TableName="copy")
        await db.advance(601)
        await db.call("DeleteBackup", BackupArn=stuck)
        await db.call("DeleteTable", TableName="copy")
        await db.on_table("DeleteTable")
        await passes_until(db, lambda: not users_tables(view.tables.values()) and not view.jobs)
        assert [row.failure for row in view.rows(RestoreRow).values()] == ["The table was deleted"]
