"""Tables' secrets in backups: they travel with them, so a restore keeps its source's order."""

import asyncio
import json
from unittest.mock import patch

import pytest

from admin.control.backups import loads, restore_jobs, sorting
from catalog.backups.rows import RestoreRow
from catalog.rows import SettingRow
from router.operations.backups import restoring
from router.tables import management
from runtime.archive import formats
from runtime.cluster.catalog import insert
from runtime.objects.memory import MemoryStore
from storagenode.workers.archive import base_copies
from tests.local.backups.bucket_jobs import admin_of, kill_jobs, put_all, settle
from tests.local.backups.operators import operated
from tests.local.database import INDEX, on_loop, started
from tests.support.plain_keys import plain_keys
from tests.support.strong_tables import HERE

OLD_KEY, NEW_KEY = "o" * 44, "n" * 44
ITEMS = [{"pk": {"S": f"k{n}"}, "g": {"S": f"g{n % 3}"}} for n in range(60)]
RECOVERY = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}


def secret_of(database, name):
    return admin_of(database).catalog.view.tables[name].key_schema.secret


async def filled(database, *, is_plain):
    """Create `items` with an index, its items and recovery on, and return the ARN of a backup."""
    with plain_keys() if is_plain else patch.dict({}):
        await database.create(**INDEX)
    await settle(database)
    assert bool(secret_of(database, "items")) != is_plain
    await put_all(database, ITEMS)
    await database.on_table("UpdateContinuousBackups", **RECOVERY)
    made = await database.on_table("CreateBackup", BackupName="first")
    await settle(database)
    return made["BackupDetails"]["BackupArn"]


async def assert_is_whole(database, name, index="byg", items=ITEMS):
    """Each item is found by its key, and by that of its index."""
    assert (await database.call("Scan", TableName=name))["Count"] == len(items)
    for item in items:
        found = await database.call("GetItem", TableName=name, Key={"pk": item["pk"]})
        assert found.get("Item") == item
    if index:
        asked = {
            "KeyConditionExpression": "g = :g",
            "ExpressionAttributeValues": {":g": {"S": "g1"}},
        }
        found = await database.call("Query", TableName=name, IndexName=index, **asked)
        assert found["Count"] == sum(item["g"]["S"] == "g1" for item in items) > 0


@pytest.mark.parametrize("is_plain", [False, True])
@on_loop
async def test_a_stored_position_goes_on_in_every_restored_table(tmp_path, monkeypatch, is_plain):
    sorts, real = [], restore_jobs.next_round
    monkeypatch.setattr(restore_jobs, "next_round", lambda size: sorts.append(size) or real(size))
    async with operated(tmp_path, "--data-dir", str(tmp_path / "data")) as cluster:
        database = cluster.database
        arn = await filled(database, is_plain=is_plain)
        renamed = [INDEX["GlobalSecondaryIndexes"][0] | {"IndexName": "other"}]
        for name, indexes in (("renamed", renamed), ("bare", [])):
            asked = {"TargetTableName": name, "GlobalSecondaryIndexOverride": indexes}
            await database.call("RestoreTableFromBackup", BackupArn=arn, **asked)
            await settle(database)
        asked = {"SourceTableName": "items", "UseLatestRestorableTime": True}
        await database.call("RestoreTableToPointInTime", TargetTableName="latest", **asked)
        await cluster.done("restore", "--table", "items", "--to", "commanded")
        await settle(database)
        restored = {"renamed": "other", "bare": "", "latest": "byg", "commanded": "byg"}
        for name, index in restored.items():
            await assert_is_whole(database, name, index)
        first = await database.on_table("Scan", Limit=20)
        for name in restored:
            await assert_goes_on(database, name, first)
        assert not sorts
        await cluster.done("backup", "nightly")
    async with operated(tmp_path) as new:
        await new.done("restore", "nightly")
        await assert_goes_on(new.database, "items", first)


async def assert_goes_on(database, name, first):
    """A Scan of `items` that has got this first page gets exactly the other items from a table."""
    rest = await database.call("Scan", TableName=name, ExclusiveStartKey=first["LastEvaluatedKey"])
    assert sorted(first["Items"] + rest["Items"], key=str) == sorted(ITEMS, key=str), name


@pytest.mark.parametrize("crash_at", [1, 3, 6])
@on_loop
async def test_a_restore_under_another_secret_goes_on_after_its_last_round(monkeypatch, crash_at):
    monkeypatch.setattr(restoring, "in_order_of", lambda draft, _source: draft)
    monkeypatch.setattr(base_copies, "PART_BYTES", 100)
    monkeypatch.setattr(base_copies, "SLICE_RECORDS", 2)
    monkeypatch.setattr(management, "HOLD_S", 0)
    monkeypatch.setattr(restore_jobs, "CHECKPOINT_S", 0)
    for name, size in {"ROUND_BYTES_MIN": 1_500, "ROUND_GROWTH": 0, "RUN_BYTES": 500}.items():
        monkeypatch.setattr(sorting, name, size)
    pages, reached, put = [], asyncio.Event(), loads.Loads.put

    async def put_and_hang(self, table, items):
        await put(self, table, items)
        pages.append([item.key for item in items])
        if len(pages) == crash_at:
            reached.set()
            await asyncio.Event().wait()

    monkeypatch.setattr(loads.Loads, "put", put_and_hang)
    async with started() as database:
        arn = await filled(database, is_plain=True)
        await database.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="copy")
        await asyncio.wait_for(reached.wait(), 60)
        await kill_jobs(database)
        await settle(database)
        await assert_is_whole(database, "copy")
        (row,) = admin_of(database).catalog.view.rows(RestoreRow).values()
        assert (row.status, row.item_count) == ("COMPLETED", len(ITEMS))
        assert all(page == sorted(page) for page in pages)
        # Only the round of the crash is written twice.
        assert sum(map(len, pages)) == len(ITEMS) + len(pages[crash_at - 1])


def is_describing(key):
    return any(part in key for part in ("/backups/", "/archives/", "/catalog-"))


@pytest.mark.parametrize(("is_plain", "version"), [(True, 1), (False, 4)])
@on_loop
async def test_only_objects_with_a_secret_have_the_version_that_older_releases_refuse(
    tmp_path, is_plain, version
):
    async with operated(tmp_path, "--encryption", "off") as cluster:
        await filled(cluster.database, is_plain=is_plain)
        await cluster.done("backup", "nightly")
        store = cluster.admin.api.cluster_backups.context.store
        keys = [each.key async for each in store.objects(cluster.store_prefix)]
        versions = {key: (await store.get(key))[3] for key in keys}
        assert [versions[key] for key in keys if is_describing(key)] == [version] * 4
        assert {versions[key] for key in keys if not is_describing(key)} == {1}


@on_loop
async def test_a_secret_reaches_a_new_cluster_under_a_new_master_key_and_is_never_readable(
    tmp_path,
):
    store, keys = tmp_path / "store", tmp_path / "keys"
    flags = "--encryption", "on", "--master-key", OLD_KEY, "--data-dir", str(tmp_path / "data")
    async with operated(store, *flags) as old:
        await filled(old.database, is_plain=False)
        secret = secret_of(old.database, "items")
        assert any(secret)
        await old.done("backup", "nightly")
    files = [each for each in store.rglob("*") if each.is_file() and is_describing(str(each))]
    assert [each.read_bytes()[:4] for each in files] == [formats.ENCRYPTED_HEAD] * 4
    keys.write_text(f"{NEW_KEY}\n{OLD_KEY}")
    async with operated(store, "--encryption", "on", "--master-key-file", str(keys)) as new:
        await new.admin.secret_cipher.prepare()
        shown = [
            await new.done("backups", "verify", "nightly"),
            await new.done("restore", "nightly"),
        ]
        assert secret_of(new.database, "items") == secret
        await assert_is_whole(new.database, "items")
        await new.done("backup", "again")
        shown += [await new.done("backups"), await new.call("ListBackups")]
        (arn,) = {each["BackupArn"] for each in shown[-1]["BackupSummaries"]}
        shown.append(await new.call("DescribeBackup", BackupArn=arn))
        assert secret.hex() not in json.dumps(shown)


@on_loop
async def test_the_public_secret_of_a_database_in_memory_reaches_no_backup_on_a_disk(tmp_path):
    async with started() as database:
        await filled(database, is_plain=False)
        public = secret_of(database, "items")
        assert not any(public)
        assert isinstance(database.archive_store, MemoryStore)
    async with operated(tmp_path / "store") as in_memory:  # but for its backups
        await filled(in_memory.database, is_plain=False)
        await in_memory.done("backup", "nightly")
    async with operated(tmp_path / "store", "--data-dir", str(tmp_path / "data")) as on_disk:
        await on_disk.done("restore", "nightly")
        assert secret_of(on_disk.database, "items") not in (public, b"")
        await assert_is_whole(on_disk.database, "items")


@on_loop
async def test_the_setting_that_an_upgrade_from_1_0_0rc1_has_left_hinders_nothing(tmp_path):
    async with operated(tmp_path) as cluster:
        database = cluster.database
        catalog = database.router(HERE).catalog
        await catalog.write([insert(SettingRow("upgrading", {}))])
        assert await catalog.wait_for(lambda view: "upgrading" in view.settings, 60)
        await filled(database, is_plain=False)
        await cluster.done("backup", "nightly")
        await cluster.done("restore", "--table", "items", "--to", "copy")
        await settle(database)
        assert secret_of(database, "copy") == secret_of(database, "items") != b""
        await assert_is_whole(database, "copy")
