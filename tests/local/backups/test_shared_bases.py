"""Scheduled backups of an unchanged table share one base copy, which outlives the backup that made it."""

from dataclasses import replace

from admin.control.backups.backup_jobs import BackupJobs
from admin.control.backups.sweeper import Sweeper
from catalog.backups.rows import BackupRow
from runtime.archive.listing import read_backup
from runtime.cluster.catalog import update
from tests.local.backups.test_archives import admin_of, passes_until
from tests.local.backups.test_erased_past import ERASED, erase
from tests.local.backups.test_schedule import (
    backups,
    daily,
    next_day,
    restore,
    restored_items,
)
from tests.local.database import on_loop


def parts(db):
    return {key for key in db.archive_store.content if "/parts/" in key}


async def newest_bases(db):
    admin = admin_of(db)
    newest = max(admin.catalog.view.rows(BackupRow).values(), key=lambda row: row.created_ms)
    manifest = await read_backup(admin.api.cluster_backups.context.store, newest.manifest)
    return [piece.base for piece in manifest.plan.pieces]


async def swept(db, count):
    await db.advance(3700)
    await passes_until(db, lambda: len(parts(db)) == count)


@on_loop
async def test_one_copy_serves_all_days_and_a_change_gets_a_new_one():
    async with daily(1.5) as db:
        first, bases = parts(db), await newest_bases(db)
        for _ in range(4):
            await next_day(db)
            assert await newest_bases(db) == bases
        await swept(db, 1)
        assert parts(db) == first
        await db.put("a", v={"S": "changed"})
        await next_day(db)
        assert await newest_bases(db) != bases
        await restore(db, backups(db)[1].row)
        assert await restored_items(db) == 1
        assert (await db.call("Scan", TableName="copy"))["Items"] == [{"pk": {"S": "a"}}]


@on_loop
async def test_the_older_backup_may_go_while_the_newer_is_being_made(monkeypatch):
    async with daily(0) as db:
        bases, admin, finish = await newest_bases(db), admin_of(db), BackupJobs._finish
        rows = admin.catalog.view.rows(BackupRow)
        older = max(rows.values(), key=lambda row: row.created_ms)
        (sweeper,) = (each for each in admin.backups.reconcilers if isinstance(each, Sweeper))

        async def finish_after_a_sweep(*arguments):
            deleted = replace(older, status="DELETED", version=older.version + 1)
            await admin.catalog.write([update(deleted)])
            await sweeper.reconcile()
            await finish(*arguments)

        monkeypatch.setattr(BackupJobs, "_finish", finish_after_a_sweep)
        await next_day(db)
        await passes_until(db, lambda: older.backup_id not in rows)
        await swept(db, 1)
        assert await newest_bases(db) == bases
        await restore(db, backups(db)[0].row)
        assert await restored_items(db) == 1


@on_loop
async def test_a_lost_copy_is_not_shared():
    async with daily(0) as db:
        bases = await newest_bases(db)
        await db.archive_store.delete(list(parts(db)))
        await next_day(db)
        assert await newest_bases(db) != bases


@on_loop
async def test_a_copy_is_shared_after_a_change_of_key_only_if_it_was_encrypted_anew():
    async with daily(0, "--master-key", "5f" * 22) as db:
        bases, content = await newest_bases(db), db.archive_store.content
        under_old_key = {key: content[key] for key in parts(db)}
        await db.on_table("UpdateTable", SSESpecification={"Enabled": True})
        await passes_until(db, lambda: all(content[k] != old for k, old in under_old_key.items()))
        await next_day(db)
        assert await newest_bases(db) == bases
        content.update(under_old_key)
        await next_day(db)
        assert await newest_bases(db) != bases


@on_loop
async def test_a_copy_from_before_an_erasure_is_not_shared_though_the_item_was_written_again():
    async with daily(0) as db:
        await db.put(ERASED[0])
        await next_day(db)
        bases = await newest_bases(db)
        await erase(db)
        await db.put(ERASED[0])
        await next_day(db)
        clean = await newest_bases(db)
        assert clean != bases
        await next_day(db)
        assert await newest_bases(db) == clean
        await restore(db, backups(db)[0].row)
        assert await restored_items(db) == 2
