"""Restores and imports fill several partitions at once, and go on from where each was."""

import asyncio

import pytest

from admin.control.backups import key_ranges, loads, restore_jobs
from catalog.backups.rows import RestoreRow
from router.tables import management
from storagenode.workers.archive import base_copies
from tests.local.backups.bucket_jobs import admin_of, kill_jobs, put_all, recoverable, settle
from tests.local.backups.test_imports import ended, lines, start
from tests.local.database import on_loop, started

PARTITIONS = 6
FLAGS = "--on-demand-partitions", str(PARTITIONS)
ITEMS = [{"pk": {"S": f"k{n:03}"}, "v": {"S": "x" * (n % 7)}} for n in range(240)]


class Puts:
    """Watches the pages that jobs write.

    Attributes:
        at_once: The most that were under way together.
        keys: Of all items that were written, with repeats.
        left: How many pages are still acknowledged. Later ones are written, and their jobs hang.
        hangs: Set when one does.
    """

    def __init__(self, monkeypatch):
        self.at_once, self.keys, self.left, self.hangs = 0, [], 10**6, asyncio.Event()
        running, put = set(), loads.Loads.put

        async def watched(of, table, items):
            running.add(task := asyncio.current_task())
            try:
                await put(of, table, items)
                await asyncio.sleep(0.02)  # as a distant node would take
                self.at_once = max(self.at_once, len(running))
                self.keys += [item.key for item in items]
                self.left -= 1
                if self.left < 0:
                    self.hangs.set()
                    await asyncio.Event().wait()
            finally:
                running.remove(task)

        monkeypatch.setattr(loads.Loads, "put", watched)
        monkeypatch.setattr(
            key_ranges, "RANGES_PER_NODE", 2
        )  # the one node stands for two copysets
        monkeypatch.setattr(base_copies, "PART_BYTES", 100)
        monkeypatch.setattr(base_copies, "SLICE_RECORDS", 2)
        monkeypatch.setattr(management, "HOLD_S", 0)
        monkeypatch.setattr(restore_jobs, "CHECKPOINT_S", 0)


async def scanned(database, name):
    items = (await database.call("Scan", TableName=name, ConsistentRead=True))["Items"]
    return sorted(items, key=lambda item: item["pk"]["S"])


async def backed_up(database):
    await database.create()
    await settle(database)
    await put_all(database, ITEMS)
    made = await database.on_table("CreateBackup", BackupName="first")
    await settle(database)
    return made["BackupDetails"]["BackupArn"]


@on_loop
async def test_a_restore_that_is_killed_again_and_again_goes_on_in_each_range(monkeypatch):
    puts = Puts(monkeypatch)
    async with started(*FLAGS) as database:
        arn, view = await backed_up(database), admin_of(database).catalog.view
        puts.left, with_gaps = 5, 0
        await database.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="copy")
        for left in (5, 5, 5, 10**6):
            await asyncio.wait_for(puts.hangs.wait(), 60)
            (job,) = view.jobs.values()
            with_gaps += bool(job.args.get("spans_1"))
            puts.hangs.clear()
            puts.left = left
            await kill_jobs(database)
        await settle(database)
        assert await scanned(database, "copy") == ITEMS
        (row,) = view.rows(RestoreRow).values()
        assert (row.status, row.item_count) == ("COMPLETED", len(ITEMS))
        assert with_gaps
        assert puts.at_once == key_ranges.RANGES_PER_NODE
        assert len(ITEMS) < len(puts.keys) < 1.3 * len(ITEMS)


@on_loop
async def test_a_restore_to_a_time_lays_the_changes_over_each_range(monkeypatch):
    puts = Puts(monkeypatch)
    async with started(*FLAGS) as database:
        await recoverable(database)
        await put_all(database, ITEMS)
        asked = {"SourceTableName": "items", "UseLatestRestorableTime": True}
        await database.call("RestoreTableToPointInTime", TargetTableName="copy", **asked)
        await settle(database)
        assert await scanned(database, "copy") == ITEMS
        assert len(puts.keys) == len(ITEMS)


@on_loop
async def test_one_node_gets_all_keys_in_order(monkeypatch):
    per_node, puts = key_ranges.RANGES_PER_NODE, Puts(monkeypatch)
    monkeypatch.setattr(key_ranges, "RANGES_PER_NODE", per_node)
    async with started(*FLAGS) as database:
        arn = await backed_up(database)
        await database.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="copy")
        await settle(database)
        assert (puts.at_once, len(puts.keys), puts.keys) == (1, len(ITEMS), sorted(puts.keys))


@on_loop
async def test_all_jobs_together_write_a_bounded_number_of_ranges(monkeypatch):
    puts = Puts(monkeypatch)
    monkeypatch.setattr(key_ranges, "RANGES_PER_NODE", PARTITIONS)  # as on many nodes
    async with started(*FLAGS) as database:
        arn = await backed_up(database)
        again = await database.on_table("CreateBackup", BackupName="second")
        await settle(database)
        puts.left = 0
        await database.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="first")
        await asyncio.wait_for(puts.hangs.wait(), 60)
        puts.left = 10**6
        await kill_jobs(database)  # which must give its ranges back
        arn = again["BackupDetails"]["BackupArn"]
        await database.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="second")
        await settle(database)
        assert puts.at_once == 2 + loads.FURTHER_RANGES_MAX
        assert await scanned(database, "first") == await scanned(database, "second") == ITEMS


@pytest.mark.parametrize("run_bytes", [2_000, 1 << 20])
@on_loop
async def test_an_import_fills_several_partitions_and_outlasts_a_kill(monkeypatch, run_bytes):
    puts = Puts(monkeypatch)
    monkeypatch.setattr("datamodel.files.reading.BATCH_ENTRIES_MAX", 7)
    monkeypatch.setattr("admin.control.backups.sorting.RUN_BYTES", run_bytes)
    monkeypatch.setattr("runtime.archive.sorted_runs.BLOCK_BYTES", 600)
    async with started(*FLAGS) as database:
        older = [item | {"v": {"S": "old"}} for item in ITEMS[::3]]
        database.buckets.make("files").content["data/1"] = lines(*older, *ITEMS)
        puts.left = 3
        begun = await start(database)
        await asyncio.wait_for(puts.hangs.wait(), 60)
        puts.left = 10**6
        await kill_jobs(database)
        assert (await ended(database, begun))["ImportStatus"] == "COMPLETED"
        assert await scanned(database, "items") == ITEMS
        assert puts.at_once == key_ranges.RANGES_PER_NODE
