"""A job that runs late, or meets a gap, has the table as it was at its call, or fails and says so."""

import asyncio
from contextlib import contextmanager
from unittest import mock

import pytest

from admin.control.backups.reconciler import ArchiveReconciler
from admin.control.cluster_backups.listings import own_listing
from admin.control.jobs import Waits
from catalog.backups.rows import BackupRow, RestoreRow
from proto import admin_pb2
from router.tables import management
from runtime.archive.rounds import Rounds
from tests.local.backups.test_archives import (
    DAY,
    a_moment,
    admin_of,
    archive_of,
    passes_until,
    switch,
    take_away,
)
from tests.local.database import HERE, Refused, on_loop, started

LATEST = {"SourceTableName": "items", "TargetTableName": "latest", "UseLatestRestorableTime": True}


@contextmanager
def idle_admin():
    with (
        mock.patch.object(management, "HOLD_S", 0),
        mock.patch.object(ArchiveReconciler, "advance", side_effect=Waits("no admin acts")),
    ):
        yield


async def back_up(db):
    return (await db.on_table("CreateBackup", BackupName="before"))["BackupDetails"]["BackupArn"]


async def settle(db):
    assert await db.router(HERE).catalog.wait_for(lambda view: not view.jobs, 60)


async def keys_in(db, name):
    await settle(db)
    found = await db.call("Scan", TableName=name)
    return "".join(sorted(item["pk"]["S"] for item in found["Items"]))


async def keys_of(db, arn):
    await settle(db)
    await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="copy")
    return await keys_in(db, "copy")


@pytest.mark.parametrize(("do_partitions_answer", "keys"), [(True, "a"), (False, "ab")])
@on_loop
async def test_with_recovery_on_the_moment_needs_no_admin(monkeypatch, do_partitions_answer, keys):
    if not do_partitions_answer:
        monkeypatch.setattr(Rounds, "present_us", mock.AsyncMock(return_value=0))
    async with started() as db:
        await db.create()
        await switch(db, True)
        await a_moment(db)
        await db.put("a")
        with idle_admin():
            command = admin_pb2.RestoreTableRequest(table_name="items", target_name="by-command")
            await admin_of(db)._cluster_backups.planner.restore_table(command)
            arn = await back_up(db)
            await db.call("RestoreTableToPointInTime", **LATEST)
            await db.put("b")
            await db.advance(60)
            await db.put("c")
        assert await keys_of(db, arn) == keys
        assert (await keys_in(db, "latest"), await keys_in(db, "by-command")) == (keys, keys)


@on_loop
async def test_without_recovery_a_backup_that_begins_a_minute_late_fails_and_says_why_for_a_week():
    async with started() as db:
        view = admin_of(db).catalog.view
        await db.create()
        await db.put("a")
        with idle_admin():
            late = await back_up(db)
            await db.advance(40)
            timely = await back_up(db)
            await db.advance(20)
        assert await keys_of(db, timely) == "a"
        await db.advance(6 * DAY)
        with pytest.raises(Refused, match=r"BackupNotFoundException.*It has failed.*at the call"):
            await db.call("DescribeBackup", BackupArn=late)
        listed = (await db.call("ListBackups"))["BackupSummaries"]
        assert [each["BackupArn"] for each in listed] == [timely]
        (problem,) = own_listing(view, 0).problems
        assert f"({late.rpartition('/')[2]}) of items FAILED" in problem
        await db.advance(2 * DAY)
        await passes_until(db, lambda: len(view.rows(BackupRow)) == 1)


@on_loop
async def test_a_call_whose_moment_falls_into_a_gap_fails(monkeypatch):
    async with started("--archive-backlog-max=2") as db:
        await db.create()
        await switch(db, True)
        await a_moment(db)
        with monkeypatch.context() as patch:
            patch.setattr(management, "HOLD_S", 0)
            take_away(patch, db.archive_store)
            await db.put("a")
            arn = await back_up(db)
            await db.call("RestoreTableToPointInTime", **LATEST)
            await db.advance(5)
            await asyncio.gather(*map(db.put, "bcd"))
            await passes_until(db, lambda: len(archive_of(db).windows) == 2)
        await settle(db)
        with pytest.raises(Refused, match=r"It has failed.*has a gap"):
            await db.call("DescribeBackup", BackupArn=arn)
        (restore,) = admin_of(db).catalog.view.rows(RestoreRow).values()
        assert (restore.status, "has a gap" in restore.failure) == ("FAILED", True)
        assert await keys_of(db, await back_up(db)) == "abcd"


@on_loop
async def test_a_part_of_a_cluster_backup_is_dated_at_its_moment():
    async with started() as db:
        admin = admin_of(db)
        await db.create()
        with idle_admin():
            await admin._cluster_backups.backups.begin("nightly")
            await db.advance(600)
            written_at = db.now()
            await db.put("a")
        await settle(db)
        (part,) = (await db.call("ListBackups"))["BackupSummaries"]
        assert await keys_of(db, part["BackupArn"]) == "a"
        assert written_at - 0.001 <= part["BackupCreationDateTime"] <= db.now()
