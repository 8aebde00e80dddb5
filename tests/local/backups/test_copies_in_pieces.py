"""A base copy whose snapshots expire ends all the same, and its backup keeps the moment of the call."""

import asyncio
from itertools import count
from types import SimpleNamespace

import pytest

from admin.control.backups.read_back import read_back
from admin.control.backups.sweeper import Sweeper
from catalog.backups.rows import Window
from runtime.archive.formats import Damaged
from runtime.archive.listing import read_base, read_progress
from runtime.archive.plans import WindowReader
from runtime.archive.ranges import KeyRanges
from storagenode.workers.archive import base_copies
from storagenode.workers.archive.base_copies import BaseCopies
from tests.local.backups.test_archives import a_moment, archive_of, passes_until, switch
from tests.local.backups.test_moment_of_the_call import back_up, settle
from tests.local.database import HERE, on_loop, started
from tests.support.expiring import expire_after

KEYS = "abcdefghijkl"


async def values_in(db, name):
    await settle(db)
    found = await db.call("Scan", TableName=name)
    return sorted((item["pk"]["S"], item["v"]["N"]) for item in found["Items"])


async def put_all(db, keys, value):
    for key in keys:
        await db.on_table("PutItem", Item={"pk": {"S": key}, "v": {"N": str(value)}})


@pytest.mark.parametrize("is_written", [True, False])
@on_loop
async def test_a_copy_ends_although_no_snapshot_lasts_for_it(monkeypatch, is_written):
    copy_parts, has_moment, rounds, progress = BaseCopies._copy_parts, asyncio.Event(), count(1), []

    async def copy_between_writes(copies, *arguments):
        progress.extend(copies.progress().values())
        await has_moment.wait()
        if is_written:
            await put_all(db, KEYS + "xyz", number := next(rounds))
            await db.on_table("DeleteItem", Key={"pk": {"S": KEYS[number]}})
        return await copy_parts(copies, *arguments)

    monkeypatch.setattr(base_copies, "PART_BYTES", 1)
    monkeypatch.setattr(BaseCopies, "_copy_parts", copy_between_writes)
    monkeypatch.setattr("router.tables.management.HOLD_S", 0)
    async with started() as db:
        store = db.archive_store
        await db.create(Tags=[{"Key": "quorate:partitions", "Value": "1"}])
        await settle(db)
        await put_all(db, KEYS, 0)
        expired = expire_after(db._instance.regions[HERE].storage.core.engine, 8)
        await switch(db, True)
        await passes_until(db, lambda: progress)
        arn = await back_up(db)
        has_moment.set()
        await settle(db)
        assert expired() >= 3
        assert (progress[0][0], progress[-1][0] > progress[-1][1] / 2) == (0, True)

        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="then")
        assert await values_in(db, "then") == [(key, "0") for key in KEYS]
        when = {"SourceTableName": "items", "RestoreDateTime": await a_moment(db)}
        await db.call("RestoreTableToPointInTime", TargetTableName="now", **when)
        assert await values_in(db, "now") == await values_in(db, "items")

        bases = sorted(key for key in store.content if "/bases/" in key)
        assert len(bases) >= 3 if is_written else len(bases) == 1
        folder = archive_of(db).windows[-1].folder
        window = await read_progress(store, folder)
        for key in bases:
            one = KeyRanges.of_key((await read_base(store, key)).start)
            plan = await WindowReader(store, folder, window, one).plan(window.latest_us)
            assert [piece.base for piece in plan.pieces] == [key]

        sweeper = SimpleNamespace(_prefix=SimpleNamespace(store=store))
        only_now = Window(folder, window.latest_us, window.latest_us)
        (oldest,) = (await Sweeper._first_needed(sweeper, only_now)).values()
        assert oldest.key(folder) == bases[0], "a later piece does not supersede an earlier one"

        await store.delete(bases[:1])
        assert len((await WindowReader(store, folder, window).plan(window.latest_us)).losses) == 1
        (partition,) = window.partitions
        with pytest.raises(Damaged, match="is missing"):
            await read_back(store, partition.group, partition.archived, "", {})
