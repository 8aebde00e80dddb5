"""Whatever reads the past leaves out what a record says was erased, and new backups do not hold it.

The tests write the record and delete the items themselves, so that they choose the order of events.
"""

import asyncio
import os
from dataclasses import replace

import pytest

from admin.control.backups import loads
from admin.control.backups.erasures import clean_plans, records
from admin.control.backups.loads import Loads
from admin.control.erasures.eraser import Eraser
from admin.control.jobs import NotYet
from catalog.backups.rows import BackupRow, RestoreRow
from catalog.erasures.rows import ErasureRow, with_identity
from cli.backups.past import PastUnreadable
from datamodel.items.erased_keys import erased_keys
from runtime.archive import erasure_records
from runtime.cluster.catalog import insert, remove, update
from storagenode.workers.archive import archiver
from tests.local.backups.bucket_jobs import (
    admin_of,
    ended_export,
    export,
    lines_under,
    recoverable,
    settle,
    since,
    start_export,
)
from tests.local.backups.operators import operated
from tests.local.backups.test_archives import DAY, a_moment, passes_until, switch
from tests.local.backups.test_key_conversions import convert, plain_and_recoverable
from tests.local.database import on_loop, started
from tests.local.rewinding.past.reading import reading
from tests.support.pinned_objects import all_bodies, pinned_bodies

ERASED, NEIGHBOURS = ["t17#a", "t17#b"], ["t1#a", "t170#a"]
PRIVATE = "private"


async def fill(db):
    for key in ERASED:
        await db.put(key, v={"S": PRIVATE})
    for key in NEIGHBOURS:
        await db.put(key, v={"S": "kept"})


async def erase(db, name="items"):
    admin = admin_of(db)
    for key in ERASED:
        await db.call("DeleteItem", TableName=name, Key={"pk": {"S": key}})
    keys = erased_keys("S", os.urandom(16), [], [{"S": "t17#"}])
    at_us = int(db.now() * 1e6) + 1000
    row = ErasureRow(name, os.urandom(8).hex(), keys, at_us, ended_us=at_us)
    row = with_identity(row, admin.catalog.view.tables[name])
    await admin.backups.erasures.publish(row)
    await admin.catalog.write([insert(row)])
    await db.advance(1)
    return row


async def repeat(db, row):
    """End an erasure anew, as after a set-back."""
    admin, later = (
        admin_of(db),
        replace(row, at_us=int(db.now() * 1e6) + 1000, version=row.version + 1),
    )
    await admin.backups.erasures.publish(later)
    await admin.catalog.write([update(later)])
    await db.advance(1)
    return later


async def back_up(db, name="before"):
    made = await db.on_table("CreateBackup", BackupName=name)
    await settle(db)
    return made["BackupDetails"]["BackupArn"]


async def values(db, name):
    await settle(db)
    items = (await db.call("Scan", TableName=name))["Items"]
    return {item["pk"]["S"]: item["v"]["S"] for item in items}


async def from_backup(db, arn, name):
    await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName=name)
    return await values(db, name)


async def from_time(db, at, name):
    members = {"SourceTableName": "items", "TargetTableName": name, "RestoreDateTime": at}
    await db.call("RestoreTableToPointInTime", **members)
    return await values(db, name)


async def pinned(db, name):
    admin = admin_of(db)
    (row,) = (each for each in admin.catalog.view.rows(BackupRow).values() if each.name == name)
    return await pinned_bodies(admin.backups.store_prefix.store, row.manifest)


async def holders_of(db, row):
    return (await admin_of(db).backups.holders.of([row]))[row.erasure_id]


def pause(monkeypatch, owner, method):
    """Hold up the first call of a method. Returns the events of its start and of its release."""
    real, reached, released = getattr(owner, method), asyncio.Event(), asyncio.Event()

    async def paused(*arguments):
        if not reached.is_set():
            reached.set()
            await released.wait()
        return await real(*arguments)

    monkeypatch.setattr(owner, method, paused)
    return reached, released


KEPT = dict.fromkeys(NEIGHBOURS, "kept")


@pytest.mark.parametrize("is_converted", [False, True])
@on_loop
async def test_restores_leave_out_the_erased_and_keep_later_writes(is_converted):
    async with started() as db:
        await (plain_and_recoverable if is_converted else recoverable)(db)
        await fill(db)
        arn, before = await back_up(db), await a_moment(db)
        assert len(await from_backup(db, arn, "unerased")) == 4
        if is_converted:
            await convert(db)
        await erase(db)
        await db.put(ERASED[0], v={"S": "new"})
        after = await a_moment(db)
        assert await from_backup(db, arn, "one") == await from_time(db, before, "two") == KEPT
        assert await from_time(db, after, "three") == KEPT | {ERASED[0]: "new"}


@on_loop
async def test_items_changes_and_history_leave_out_the_erased():
    async with reading() as past:
        db = past.database
        empty = await past.now()
        await fill(db)
        before = await past.now()
        await erase(db)
        between = await past.now()
        await past.put(**{ERASED[0]: "new", NEIGHBOURS[0]: "changed"})
        now = await past.now()
        assert await past.items(before) == KEPT
        later = {ERASED[0]: (None, "new"), NEIGHBOURS[0]: ("kept", "changed")}
        assert await past.changes(before, now) == await past.changes(between, now) == later
        assert await past.changes(before, between) == {}
        assert sorted(await past.changes(empty, before)) == NEIGHBOURS
        assert await past.history(ERASED[0]) == ["new", None]
        assert await past.history(ERASED[1]) == [None]
        assert await past.history(NEIGHBOURS[0]) == ["changed", "kept", None]


@on_loop
async def test_a_repeated_erasure_takes_no_later_write_out_of_a_restore_unsaid(tmp_path):
    async with operated(tmp_path) as site:
        db = site.database
        await recoverable(db)
        await fill(db)
        await site.done("backup", "before")
        row = await erase(db)
        await site.done("backup", "without")
        await db.put(ERASED[0], v={"S": "new"})
        await site.done("backup", "with")
        await repeat(db, row)
        await site.done("backup", "after")
        for name, later in (("before", {}), ("without", {}), ("after", {ERASED[0]: "new"})):
            await site.done("restore", name, "--table", "items", "--to", name)
            assert await values(db, name) == KEPT | later
        restore = "restore", "with", "--table", "items", "--to"
        ran = await site.quorate(*restore, "refused")
        assert (ran.code, f"the erasure {row.erasure_id}" in ran.out + ran.err) == (1, True), ran
        ran = await site.quorate(*restore, "accepted", "--accept-loss")
        assert f"the erasure {row.erasure_id}" in ran.out + ran.err
        assert await values(db, "accepted") == KEPT


@on_loop
async def test_a_restore_under_way_fails_if_a_repetition_would_take_a_later_write(monkeypatch):
    async with started() as db:
        await recoverable(db)
        row = await erase(db)
        await db.put(ERASED[0], v={"S": "new"})
        arn = await back_up(db)
        reached, released = pause(monkeypatch, Loads, "settle")
        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="copy")
        await reached.wait()
        await repeat(db, row)
        released.set()
        await settle(db)
        (restore,) = admin_of(db).catalog.view.rows(RestoreRow).values()
        assert (restore.status, row.erasure_id in restore.failure) == ("FAILED", True)


@on_loop
async def test_readers_of_the_past_name_a_repeated_erasure_that_hides_a_later_write():
    async with reading() as past:
        db = past.database
        await fill(db)
        row = await erase(db)
        without = await past.now()
        await past.put(**{ERASED[0]: "new"})
        between = await past.now()
        await repeat(db, row)
        after = await past.now()
        await past.put(**{ERASED[0]: "newer"})
        now = await past.now()
        assert await past.changes(after, now) == {ERASED[0]: ("new", "newer")}
        for read in (
            lambda: past.items(between),
            lambda: past.changes(without, between),
            lambda: past.changes(between, now),
            lambda: past.history(ERASED[0]),
        ):
            with pytest.raises(PastUnreadable, match=row.erasure_id):
                await read()


@on_loop
async def test_a_rewind_to_a_time_within_an_unfinished_erasure_is_refused(monkeypatch):
    async def held(*_):
        raise NotYet("the test holds it")

    monkeypatch.setattr(Eraser, "_advance", held)
    async with reading() as past:
        db = past.database
        await fill(db)
        keys = erased_keys("S", os.urandom(16), [], [{"S": "t17#"}])
        await admin_of(db).catalog.write(
            [insert(ErasureRow("items", "e1", keys, int(db.now() * 1e6)))]
        )
        await db.advance(1)
        during = await past.now()
        await past.put(**{NEIGHBOURS[0]: "changed"})
        assert list(await past.changes(during, await past.now())) == NEIGHBOURS[:1]
        await db.call("DeleteItem", TableName="items", Key={"pk": {"S": ERASED[0]}})
        now = await past.now()
        for read in (lambda: past.changes(during, now), lambda: past.history(ERASED[0])):
            with pytest.raises(PastUnreadable, match="the erasure e1, until that has ended"):
                await read()


@on_loop
async def test_a_catalog_that_was_set_back_learns_the_first_end_from_an_older_copy():
    async with started() as db:
        await recoverable(db)
        row, admin = await erase(db), admin_of(db)
        await repeat(db, replace(row, ended_us=0))
        rows = admin.catalog.view.rows(ErasureRow)
        await passes_until(db, lambda: [each.ended_us for each in rows.values()] == [row.ended_us])


@on_loop
async def test_exports_leave_out_the_erased_but_tell_of_their_deletion():
    async with started() as db:
        await recoverable(db)
        bucket = db.buckets.make("out")
        await fill(db)
        before = await a_moment(db)
        await erase(db)
        await db.put(ERASED[0], v={"S": "new"})
        await db.advance(1000)
        whole = await export(db, ExportTime=before, S3Prefix="whole")
        keys = sorted(
            line["Item"]["pk"]["S"]
            for line in lines_under(
                bucket, "whole/AWSDynamoDB/" + whole["ExportArn"].rpartition("/")[2] + "/data/"
            )
        )
        assert (keys, whole["ItemCount"]) == (NEIGHBOURS, 2)
        await export(db, S3Prefix="some", **since(before, ExportViewType="NEW_AND_OLD_IMAGES"))
        lines = lines_under(bucket, "some/AWSDynamoDB/data/")
        images = {
            each["Keys"]["pk"]["S"]: (each.get("OldImage"), each.get("NewImage")) for each in lines
        }
        assert images == {
            ERASED[0]: (None, {"pk": {"S": ERASED[0]}, "v": {"S": "new"}}),
            ERASED[1]: ({"pk": {"S": ERASED[1]}}, None),
        }


@on_loop
async def test_an_export_under_way_begins_again(monkeypatch):
    async with started() as db:
        await recoverable(db)
        bucket = db.buckets.make("out")
        await fill(db)
        reached, released = pause(monkeypatch, bucket, "upload")
        begun = await start_export(db)
        await reached.wait()
        await erase(db)
        released.set()
        assert (await ended_export(db, begun))["ItemCount"] == 2
        keys = sorted(line["Item"]["pk"]["S"] for line in lines_under(bucket, "/data/"))
        assert keys == NEIGHBOURS


@pytest.mark.parametrize("method", ["put", "settle"])
@on_loop
async def test_a_restore_under_way_deletes_what_it_has_written(monkeypatch, method):
    monkeypatch.setattr(loads, "LATE_S", 0)
    async with started() as db:
        await recoverable(db)
        await fill(db)
        arn = await back_up(db)
        reached, released = pause(monkeypatch, Loads, method)
        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="copy")
        await reached.wait()
        await erase(db)
        released.set()
        assert await values(db, "copy") == KEPT
        (row,) = admin_of(db).catalog.view.rows(RestoreRow).values()
        assert (row.status, row.item_count, row.left_out) == ("COMPLETED", 2, 2)


@pytest.mark.parametrize("has_new_bases", [False, True])
@on_loop
async def test_a_later_backup_pins_nothing_erased(monkeypatch, has_new_bases):
    monkeypatch.setattr(clean_plans, "PART_BYTES", 1)
    if not has_new_bases:
        monkeypatch.setattr(archiver, "is_due", lambda archived, *_: not archived.base_us)
    async with started() as db:
        await recoverable(db)
        await fill(db)
        await back_up(db)
        row = await erase(db)
        for _ in range(4):
            await db.advance(10)
        await db.put(ERASED[0], v={"S": "new"})
        arn = await back_up(db, "after")
        assert PRIVATE.encode() in await pinned(db, "before")
        assert PRIVATE.encode() not in (bodies := await pinned(db, "after"))
        assert b"kept" in bodies
        assert any("/copy-" in key for key in db.archive_store.content) != has_new_bases
        holders = await holders_of(db, row)
        assert [(each.kind, each.name[:6]) for each in holders] == [
            ("archive", "items"),
            ("backup", "before"),
        ]
        days = (holders[0].last_ms - row.at_us / 1000) / 1000 / DAY
        assert (round(days), holders[1].last_ms) == (35 if has_new_bases else 36, 0)
        await db.advance(2 * DAY)  # with sweeps
        assert await from_backup(db, arn, "copy") == KEPT | {ERASED[0]: "new"}
        await db.call("DeleteBackup", BackupArn=arn)
        await passes_until(db, lambda: not any("/copy-" in key for key in db.archive_store.content))


@on_loop
async def test_the_archive_holds_nothing_erased_after_its_last_day():
    async with started() as db:
        await recoverable(db)
        await fill(db)
        row, admin = await erase(db), admin_of(db)
        for _ in range(4):
            await db.advance(10)
        (holder,) = await holders_of(db, row)
        store = admin.backups.store_prefix.store
        assert PRIVATE.encode() in await all_bodies(store)
        await db.advance(holder.last_ms / 1000 - db.now() + 60)
        for _ in range(2):
            await db.advance(3700)
        assert PRIVATE.encode() not in await all_bodies(store)
        assert b"kept" in await all_bodies(store)
        assert await holders_of(db, row) == []


@on_loop
async def test_a_new_record_is_copied_without_a_comparison_of_all_earlier_ones(monkeypatch):
    async with started() as db:
        await recoverable(db)
        row, admin = await erase(db), admin_of(db)
        copier, folder = admin.backups.erasures, admin.backups.store_prefix.folder
        rows = [replace(row, erasure_id=f"{number:016}") for number in range(32)]

        async def add(*some):
            await admin.catalog.write([insert(each) for each in some])
            keys = {erasure_records.erasure_key(folder, each) for each in some}
            async with asyncio.timeout(30):
                while not keys <= db.archive_store.content.keys():  # noqa: ASYNC110
                    await asyncio.sleep(0.01)

        await add(*rows[:15])
        await add(*rows[15:29])
        await db.advance(3700)
        compared, real = [], copier._compare
        monkeypatch.setattr(copier, "_compare", lambda: compared.append(True) or real())
        for each, comparisons in zip(rows[29:], (0, 0, 1), strict=True):
            await add(each)
            assert len(compared) == comparisons


@on_loop
async def test_each_side_gets_back_a_record_that_it_has_lost():
    async with started() as db:
        await recoverable(db)
        row, admin = await erase(db), admin_of(db)
        content, key = (
            db.archive_store.content,
            erasure_records.erasure_key(admin.backups.store_prefix.folder, row),
        )
        for damaged in ({}, {key: b"damaged"}):
            del content[key]
            content.update(damaged)
            await db.advance(3700)
            assert await erasure_records.read_erasure(admin.backups.store_prefix.store, key) == row
        await admin.catalog.write([remove(row)])
        await passes_until(db, lambda: list(admin.catalog.view.rows(ErasureRow).values()) == [row])


@on_loop
async def test_a_new_cluster_obeys_the_store_and_takes_over_no_record(tmp_path):
    async with operated(tmp_path) as old:
        await recoverable(old.database)
        await fill(old.database)
        await old.done("backup", "before")
        await erase(old.database)
    async with operated(tmp_path) as new:
        verified = await new.quorate(
            "backups", "verify", "before", "--from", old.store_prefix.partition("/")[2], "--json"
        )
        assert (verified.code, '"item_count": 2' in verified.out) == (0, True), verified
        await new.done("restore", "before")
        assert await values(new.database, "items") == KEPT
        assert not new.admin.catalog.view.rows(ErasureRow)


@pytest.mark.parametrize("fault", ["damaged", "newer"])
@on_loop
async def test_a_record_that_cannot_be_read_fails_a_restore(tmp_path, monkeypatch, fault):
    async with operated(tmp_path) as old:
        await recoverable(old.database)
        await fill(old.database)
        await old.done("backup", "before")
        with monkeypatch.context() as patch:
            patch.setattr(records, "VERSION", 2 + (fault == "newer"))
            patch.setattr(erasure_records, "VERSION", records.VERSION)
            row = await erase(old.database)
    if fault == "damaged":
        (tmp_path / erasure_records.erasure_key(old.store_prefix, row)).write_bytes(b"damaged")
    async with operated(tmp_path) as new:
        ran = await new.quorate("restore", "before", "--accept-loss")
        assert ran.code == 1
        assert "The record of an erasure cannot be read" in ran.out + ran.err


@on_loop
async def test_a_restore_that_has_lost_the_deletions_still_lacks_the_items(tmp_path, monkeypatch):
    monkeypatch.setattr(loads, "LATE_S", 0)
    monkeypatch.setattr(archiver, "is_due", lambda archived, *_: not archived.base_us)
    async with operated(tmp_path) as site:
        db = site.database
        await db.create()
        await fill(db)
        await switch(db, True)
        await a_moment(db)
        await erase(db)
        await a_moment(db)
        segments = list(tmp_path.glob("*/*/tables/*/*/changes/*/*"))
        assert segments
        for path in segments:
            path.write_bytes(b"damaged")
        ran = await site.quorate("restore", "--table", "items", "--to", "copy", "--accept-loss")
        assert "is damaged" in ran.out + ran.err
        assert await values(db, "copy") == KEPT


@on_loop
async def test_a_backups_own_copies_are_under_the_tables_key(monkeypatch):
    monkeypatch.setattr(archiver, "is_due", lambda archived, *_: not archived.base_us)
    async with started("--master-key", "5f" * 22) as db:
        await recoverable(db, SSESpecification={"Enabled": True})
        await fill(db)
        await erase(db)
        arn, store = await back_up(db), admin_of(db).backups.store_prefix.store
        parts = [key for key in db.archive_store.content if "/copy-" in key and "/parts/" in key]
        assert parts
        assert all([await store.table_key_of(key) for key in parts])
        assert await from_backup(db, arn, "copy") == KEPT
