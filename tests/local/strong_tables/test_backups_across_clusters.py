"""Backups of a strong table where its two clusters differ: in their stores, or in what they know of a restore."""

import asyncio
import time
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from admin.control.backups.restore_jobs import RestoreJobs
from admin.control.conversions import handover
from quorate._local import instance
from router.operations.backups import restoring
from tests.local.backups.bucket_jobs import lines_under, recoverable, start_export
from tests.local.database import Refused, on_loop
from tests.local.strong_tables.in_process import make_strong, three_regions
from tests.support.strong_tables import HERE, THERE, THIRD, strong_request
from tests.support.waiting import until

LEAVE = {"ReplicaUpdates": [{"Delete": {"RegionName": region}} for region in (THERE, THIRD)]}
LATEST = {"SourceTableName": "items", "UseLatestRestorableTime": True}


def take_store(monkeypatch, kind):
    """Start each "Region", or the stretch "Cluster", without a backup store."""
    real = getattr(instance, kind)

    def without_store(name, flags, platform):
        return real(name, flags, replace(platform, archive_store=None))

    monkeypatch.setattr(instance, kind, without_store)


async def switch_recovery(db, *, is_on):
    asked = {"PointInTimeRecoveryEnabled": is_on}
    await db.on_table("UpdateContinuousBackups", PointInTimeRecoverySpecification=asked)


async def back_up(db):
    arn = (await db.on_table("CreateBackup", BackupName="one"))["BackupDetails"]["BackupArn"]

    async def is_available():
        shown = (await db.call("DescribeBackup", BackupArn=arn))["BackupDescription"]
        return shown["BackupDetails"]["BackupStatus"] == "AVAILABLE"

    await until(is_available)
    return arn


async def keys_when_active(db, name):
    async def is_active():
        return (await db.call("DescribeTable", TableName=name))["Table"]["TableStatus"] == "ACTIVE"

    await until(is_active)
    return sorted(item["pk"]["S"] for item in (await db.call("Scan", TableName=name))["Items"])


async def restored(db, name, **source):
    operation = "RestoreTableFromBackup" if "BackupArn" in source else "RestoreTableToPointInTime"
    await db.call(operation, TargetTableName=name, **source)
    return await keys_when_active(db, name)


async def exported(db, name, **members):
    bucket = db.buckets.make(name)
    arn = (await start_export(db, S3Bucket=name, **members))["ExportArn"]

    async def ended():
        shown = (await db.call("DescribeExport", ExportArn=arn))["ExportDescription"]
        return shown["ExportStatus"] != "IN_PROGRESS" and shown

    shown = await until(ended)
    assert shown["ExportStatus"] == "COMPLETED", shown
    return sorted(line["Item"]["pk"]["S"] for line in lines_under(bucket, "/data/"))


async def make_regional(db):
    await db.on_table("UpdateTable", **LEAVE)
    catalog = db.stretch.admin.catalog
    assert await catalog.wait_for(lambda view: "items" not in view.tables and not view.jobs, 60)


@on_loop
async def test_a_region_without_a_store_backs_up_restores_and_exports_a_strong_table(monkeypatch):
    take_store(monkeypatch, "Region")
    async with three_regions() as db:
        await db.create()
        await make_strong(db)
        await switch_recovery(db, is_on=True)
        await db.put("a")
        backup = await back_up(db)
        assert await restored(db, "copy", BackupArn=backup) == ["a"]
        assert await restored(db, "latest", **LATEST) == ["a"]
        assert await exported(db, "out") == ["a"]

        with pytest.raises(Refused, match=r"would lose its point-in-time.*without --backup-store"):
            await make_regional(db)
        await switch_recovery(db, is_on=False)
        await make_regional(db)
        assert await restored(db, "later", BackupArn=backup) == ["a"]
        await db.call("DeleteBackup", BackupArn=backup)


@on_loop
async def test_a_stretch_cluster_without_a_store_is_named_as_the_cause(monkeypatch):
    take_store(monkeypatch, "Cluster")
    cause = "in the stretch cluster, storage nodes without --backup-store"
    async with three_regions() as db:
        await recoverable(db)
        await db.put("a")
        backup = await back_up(db)
        with pytest.raises(Refused, match=cause):
            await make_strong(db)
        await switch_recovery(db, is_on=False)
        await make_strong(db)
        with pytest.raises(Refused, match=cause):
            await back_up(db)
        with pytest.raises(Refused, match=cause):
            await switch_recovery(db, is_on=True)
        assert await restored(db, "copy", BackupArn=backup) == ["a"]


@pytest.mark.parametrize("without_store", ["Cluster", "Region"])
@on_loop
async def test_recovery_is_not_switched_on_while_the_items_move_to_a_cluster_without_a_store(
    monkeypatch, without_store
):
    take_store(monkeypatch, without_store)
    async with three_regions() as db:
        await db.create()
        request = strong_request("items")
        if without_store == "Region":
            await make_strong(db)
            request = {"TableName": "items", **LEAVE}
        monkeypatch.setattr(handover, "why_fence_must_wait", lambda *_: "the test holds it")
        await db.call("UpdateTable", **request)
        with pytest.raises(Refused, match="without --backup-store"):
            await switch_recovery(db, is_on=True)


@asynccontextmanager
async def with_held_restores(monkeypatch):
    """Yield the regions, a strong table's backup, and the event for which all restore jobs wait."""
    begin, go_on = RestoreJobs._begin, asyncio.Event()

    async def held(*arguments):
        await go_on.wait()
        return await begin(*arguments)

    monkeypatch.setattr(RestoreJobs, "_begin", held)
    monkeypatch.setattr(restoring, "hold", lambda *_: asyncio.sleep(0))
    async with three_regions() as db:
        await db.create()
        await make_strong(db)
        await db.put("a")
        yield db, await back_up(db), go_on


@on_loop
async def test_no_region_deletes_a_backup_whose_restore_was_accepted(monkeypatch):
    async with with_held_restores(monkeypatch) as (db, backup, go_on):
        await db.call("RestoreTableFromBackup", TargetTableName="copy", BackupArn=backup)
        for region in (HERE, THERE):
            with pytest.raises(Refused, match="BackupInUse"):
                await db.call("DeleteBackup", region, BackupArn=backup.replace(HERE, region))
        go_on.set()
        assert await keys_when_active(db, "copy") == ["a"]


@on_loop
async def test_a_restore_is_refused_if_another_region_deletes_its_backup_first(monkeypatch):
    async with with_held_restores(monkeypatch) as (db, backup, go_on):
        plan = restoring.plan_staging

        async def overtaken(*arguments):
            await db.call("DeleteBackup", THERE, BackupArn=backup.replace(HERE, THERE))
            return await plan(*arguments)

        async def is_gone():
            return "copy" not in (await db.call("ListTables"))["TableNames"]

        monkeypatch.setattr(restoring, "plan_staging", overtaken)
        with pytest.raises(Refused, match="BackupNotFound"):
            await db.call("RestoreTableFromBackup", TargetTableName="copy", BackupArn=backup)
        go_on.set()
        await until(is_gone)


@on_loop
async def test_each_of_several_periods_as_a_strong_table_is_restored_and_exported():
    async with three_regions() as db:
        await recoverable(db)
        states = []
        for number, convert in enumerate((None, make_strong, make_regional, make_strong)):
            since = time.time()
            if convert is not None:
                await convert(db)

            async def is_open(since=since if convert else 0):
                shown = await db.on_table("DescribeContinuousBackups")
                times = shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
                return time.time() > times["EarliestRestorableDateTime"] >= since

            await until(is_open)
            await db.put(f"key{number}")
            states.append((time.time() + 0.001, await db.keys(ConsistentRead=True)))
            await asyncio.sleep(0.005)  # times to restore are whole milliseconds
        for number, (at, keys) in enumerate(states):
            source = {"SourceTableName": "items", "RestoreDateTime": at}
            assert await restored(db, f"then{number}", **source) == keys
            assert await exported(db, f"out{number}", ExportTime=at) == keys
