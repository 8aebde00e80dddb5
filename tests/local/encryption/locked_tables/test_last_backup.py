"""The system backup of a deleted table has every acknowledged write, or is not offered."""

import asyncio

import pytest

from catalog.backups.rows import BackupRow
from tests.local.backups.bucket_jobs import admin_of, kill_jobs, recoverable, settle
from tests.local.database import HERE, Refused, on_loop, started
from tests.local.encryption.locked_tables.keyed import encrypted, jobs_shown, new_key, switch, until

# Nothing is archived unless the test or a job asks for it.
FLAGS = ("--archive-interval=3600",)
KEYS = [f"{number:02d}" for number in range(20)]
DAY_S = 86_400


async def archive(database):
    await admin_of(database).backups.reconciler.reconcile()


async def deleted_while_locked(database, archived):
    """Write `KEYS`, of which so many are archived. Then disable the table's key, and delete the table."""
    key = await new_key(database)
    await recoverable(database, **encrypted(key))
    for each in KEYS[:archived]:
        await database.put(each)
    await archive(database)
    for each in KEYS[archived:]:
        await database.put(each)
    await switch(database, key, is_on=False)
    await database.on_table("DeleteTable")
    await until(database, lambda view: view.rows(BackupRow))
    return key


async def last_backups(database):
    return (await database.call("ListBackups", BackupType="SYSTEM"))["BackupSummaries"]


async def restored_keys(database):
    await settle(database)
    (backup,) = await last_backups(database)
    await database.call(
        "RestoreTableFromBackup", TargetTableName="items", BackupArn=backup["BackupArn"]
    )
    await settle(database)
    return await database.keys()


async def has_waited(database):
    """Return once the backup's job has found that it cannot go on, or has ended."""
    catalog = admin_of(database).catalog
    assert await catalog.wait_for(
        lambda view: any(row.at_us for row in view.rows(BackupRow).values()), 60
    )
    await archive(database)


@on_loop
async def test_a_locked_table_stays_until_its_last_backup_has_every_write():
    async with started(*FLAGS) as database:
        key = await deleted_while_locked(database, archived=10)
        await has_waited(database)
        await kill_jobs(database)
        await database.advance(34 * DAY_S)
        assert [each["BackupStatus"] for each in await last_backups(database)] == ["CREATING"]
        assert (await database.on_table("DescribeTable"))["Table"]["TableStatus"] == "DELETING"
        assert key in jobs_shown(database)["delete_table"]
        await database.call("KMS.EnableKey", KeyId=key)
        assert await restored_keys(database) == KEYS


@on_loop
async def test_a_locked_table_is_deleted_at_once_if_its_archive_has_every_write():
    async with started(*FLAGS) as database:
        key = await deleted_while_locked(database, archived=len(KEYS))
        await settle(database)
        assert not (await database.call("ListTables"))["TableNames"]
        await database.call("KMS.EnableKey", KeyId=key)
        assert await restored_keys(database) == KEYS


async def delete_the_key(database, key):
    await database.call("KMS.ScheduleKeyDeletion", KeyId=key, PendingWindowInDays=7)
    await database.advance(8 * DAY_S)


async def switch_recovery_off(database, _key):
    off = {"PointInTimeRecoveryEnabled": False}
    await database.on_table("UpdateContinuousBackups", PointInTimeRecoverySpecification=off)


async def let_the_backup_expire(database, _key):
    await database.advance(35 * DAY_S)


@pytest.mark.parametrize("give_up", [delete_the_key, switch_recovery_off, let_the_backup_expire])
@on_loop
async def test_a_table_whose_key_does_not_return_is_deleted_without_a_backup(give_up):
    async with started(*FLAGS) as database:
        key = await deleted_while_locked(database, archived=10)
        await has_waited(database)
        await give_up(database, key)
        await settle(database)
        assert not (await database.call("ListTables"))["TableNames"]
        rows = database.router(HERE).catalog.view.rows(BackupRow).values()
        assert all(row.status == "DELETED" for row in rows)


@on_loop
async def test_a_write_that_is_late_for_the_last_backup_is_not_acknowledged(monkeypatch):
    """Its router has not heard of the deletion, and it reaches its partition after the backup's moment."""
    async with started(*FLAGS) as database:
        await recoverable(database)
        await database.put("early")
        store, is_written, may_end = database.archive_store, asyncio.Event(), asyncio.Event()
        put = store.put

        async def held(name, data):
            await put(name, data)
            if "/backups/" in name:
                is_written.set()
                await may_end.wait()

        monkeypatch.setattr(store, "put", held)
        entry = database.router(HERE).services.tables.get("items")
        await database.on_table("DeleteTable")
        await is_written.wait()
        with monkeypatch.context() as stale:
            stale.setitem(database.router(HERE).services.tables._entries, "items", entry)
            late = asyncio.create_task(database.put("late"))
            await asyncio.sleep(0)
        with pytest.raises(Refused, match="ResourceNotFound"):
            await late
        may_end.set()
        assert await restored_keys(database) == ["early"]
