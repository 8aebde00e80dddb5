"""A table's past from before its key conversion: it stays readable, and is deleted in its time."""

import json
from dataclasses import replace
from types import SimpleNamespace
from uuid import uuid4

import pytest

from admin.control.cluster_backups.choice import Source
from admin.control.cluster_backups.newest_access import lacking_tables
from admin.control.cluster_backups.stored import KnownTable
from catalog.backups.rows import ArchiveRow, Moment
from catalog.cluster_backups.settings import Attachments
from catalog.cluster_backups.triggers import TableCopy, planned_triggers
from catalog.tables.table_descriptions import StreamSetting
from catalog.triggers.rows import MappingRow
from cli.backups.past import PastUnreadable
from tests.local.backups.bucket_jobs import (
    TABLE_ARN,
    admin_of,
    export,
    lines_under,
    recoverable,
    settle,
)
from tests.local.backups.operators import ACCOUNT, operated
from tests.local.backups.test_archives import DAY, a_moment, metric, passes_until, restored, switch
from tests.local.backups.test_secrets import (
    assert_goes_on,
    assert_is_whole,
    filled,
    plain_keys,
    secret_of,
)
from tests.local.database import Refused, on_loop, started
from tests.local.rewinding.past.reading import reading
from tests.local.strong_tables import test_backups_across_clusters as strong
from tests.local.strong_tables.in_process import make_strong, three_regions
from tests.support.modelled_cluster import table_row
from tests.support.plain_keys import convert_keys

ONLY_A = {
    "FilterSpecification": {
        "KeyConditionExpression": "pk = :a",
        "ExpressionAttributeValues": {":a": {"S": "a"}},
    }
}


async def plain_and_recoverable(db):
    with plain_keys():
        await recoverable(db)


async def convert(db):
    """Convert the keys of `items`, and return its old row once the new one has a window."""
    catalog = admin_of(db).catalog
    old = await convert_keys(catalog, "items", db.now())

    def has_window(view):
        table = view.tables["items"]
        rows = view.rows(ArchiveRow).values()
        folders = [window.folder for row in rows for window in row.windows if window.latest_us]
        return table.table_id != old.table_id and table.archive in folders and not view.jobs

    assert await catalog.wait_for(has_window, 60)
    await settle(db)
    return old


@on_loop
async def test_earlier_times_are_restored_and_exported_until_they_expire():
    async with started() as db:
        await plain_and_recoverable(db)
        await switch(db, True, RecoveryPeriodInDays=1)
        await db.put("a")
        arn = (await db.on_table("CreateBackup", BackupName="first"))["BackupDetails"]["BackupArn"]
        await db.put("b")
        before = await a_moment(db)
        await db.put("c")
        old = await convert(db)
        await db.put("d")
        after = await a_moment(db)
        await db.advance(0.5 * DAY)  # a sweep of both rows is due
        assert [await restored(db, at) for at in (before, after, None)] == ["ab", "abcd", "abcd"]
        assert (await db.call("GetItem", TableName="copy-0", Key={"pk": {"S": "b"}}))["Item"]
        for number, at in enumerate((before, after)):
            bucket = db.buckets.make(f"out{number}")
            await export(db, S3Bucket=f"out{number}", ExportTime=at, **ONLY_A)
            assert lines_under(bucket, "/data/") == [{"Item": {"pk": {"S": "a"}}}]
        assert not metric(db, "quorate_admin_archive_gaps_total")
        assert len((await db.call("ListBackups", BackupType="ALL"))["BackupSummaries"]) == 1

        def old_objects(part=""):
            return [key for key in db.archive_store.content if old.uuid in key and part in key]

        rows = admin_of(db).catalog.view.rows(ArchiveRow)
        assert old_objects("/progress/")
        assert not old_objects("/archives/")
        await db.advance(0.6 * DAY)
        await passes_until(db, lambda: not old_objects("/progress/"))
        with pytest.raises(Refused, match="InvalidRestoreTime"):
            await restored(db, before)
        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="first")
        await settle(db)
        await assert_is_whole(db, "first", "", [{"pk": {"S": "a"}}])
        await db.call("DeleteBackup", BackupArn=arn)
        await passes_until(db, lambda: not old_objects() and len(rows) == 1)


@on_loop
async def test_the_past_is_read_with_the_keys_of_its_time():
    async with reading(plain_and_recoverable) as table:
        await table.put(a="1", b="1")
        first = await table.now()
        await table.put(a="2", b=None)
        second = await table.now()
        await convert(table.database)
        with pytest.raises(PastUnreadable, match="were converted meanwhile"):
            await table.items(first)
        table.table = None
        third = await table.now()
        await table.put(a="3", c="3")
        fourth = await table.now()
        assert await table.items(first) == {"a": "1", "b": "1"}
        assert await table.items(fourth) == {"a": "3", "c": "3"}
        assert await table.changes(first, second, "b") == {"b": ("1", None)}
        assert await table.changes(third, fourth, "a") == {"a": ("2", "3")}
        assert await table.history("a") == ["3", "2", "2", "1", None]
        with pytest.raises(PastUnreadable, match="keys of table items were converted after"):
            await table.changes(first, fourth)


@on_loop
async def test_the_refusal_of_old_positions_travels_with_every_restore(tmp_path):
    async def check(database, name):
        with pytest.raises(Refused, match="Begin again"):
            await database.call("Scan", TableName=name, ExclusiveStartKey=old["LastEvaluatedKey"])
        await assert_goes_on(database, name, new)

    async with operated(tmp_path) as cluster:
        db = cluster.database
        await filled(db, is_plain=True)
        old, before = await db.on_table("Scan", Limit=20), await a_moment(db)
        await convert(db)
        new = await db.on_table("Scan", Limit=20)
        arn = (await db.on_table("CreateBackup", BackupName="later"))["BackupDetails"]["BackupArn"]
        await settle(db)
        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="backup")
        asked = {"SourceTableName": "items", "RestoreDateTime": before}
        await db.call("RestoreTableToPointInTime", TargetTableName="earlier", **asked)
        await settle(db)
        for name in ("backup", "earlier"):
            await check(db, name)
        await cluster.done("backup", "nightly")
    async with operated(tmp_path) as cluster:
        await cluster.done("restore", "nightly")
        await check(cluster.database, "items")


def denying(action):
    deny = {"Effect": "Deny", "Principal": {"AWS": ACCOUNT}, "Action": f"dynamodb:{action}"}
    return json.dumps({"Version": "2012-10-17", "Statement": [deny | {"Resource": TABLE_ARN}]})


@on_loop
async def test_another_cluster_restores_both_sides_with_the_present_policy(tmp_path):
    async with operated(tmp_path) as old:
        db = old.database
        await filled(db, is_plain=True)
        await db.call("PutResourcePolicy", ResourceArn=TABLE_ARN, Policy=denying("DeleteItem"))
        await old.done("backup", "nightly")
        await convert(db)
        await db.call("PutResourcePolicy", ResourceArn=TABLE_ARN, Policy=denying("UpdateItem"))
        secret = secret_of(db, "items")
        await old.done("restore", "--table", "items", "--backup", "first", "--to", "own")
        policy = await db.call("GetResourcePolicy", ResourceArn=TABLE_ARN.replace("items", "own"))
        assert "UpdateItem" in policy["Policy"]
        await db.call("DeleteTable", TableName="own")
        await settle(db)
        assert not any(each["problems"] for each in await old.done("backups", "verify"))
        await old.admin.reconcile_now()
    async with operated(tmp_path) as new:
        await new.done(
            "restore",
            "--from",
            old.store_prefix,
            "--table",
            "items",
            "--backup",
            "first",
            "--to",
            "early",
        )
        assert secret_of(new.database, "early") == b""
        policy = await new.call(
            "GetResourcePolicy", ResourceArn=TABLE_ARN.replace("items", "early")
        )
        assert "UpdateItem" in policy["Policy"]
        await new.done("restore", "--from", old.store_prefix, "--latest")
        assert secret_of(new.database, "items") == secret
        for name in ("early", "items"):
            await assert_is_whole(new.database, name)


def test_a_cluster_restore_finds_a_table_and_its_triggers_under_its_old_id():
    old = table_row("items", 256)
    stream = StreamSetting("later", "KEYS_ONLY")
    new = replace(old, table_id=257, uuid=str(uuid4()), converted_from=256, stream=stream)
    known = KnownTable(new.uuid, 257, "items", 0, Attachments(), True, converted_from=256)
    access = SimpleNamespace(tables=[known])
    assert not list(lacking_tables(access, [Source(old, Moment(0), 1)], [], 0))
    assert list(lacking_tables(access, [], [], 0))

    copies = dict.fromkeys((256, 257), TableCopy(new, new.uuid))
    for table_id, count in (
        (256, 1),
        (257, 0),
    ):  # under the new id, that label is of a disabled stream
        saved = MappingRow(
            id="m",
            table_id=table_id,
            table_name="items",
            transition="",
            modified_ms=0,
            label="earlier",
            function="f",
            settings=None,
        )
        assert len(planned_triggers([saved], copies, (), enables=False).mappings) == count


@on_loop
async def test_the_times_in_which_it_was_strong_stay_too():
    async with three_regions() as db:
        await plain_and_recoverable(db)
        await db.put("a")
        await make_strong(db)
        await db.put("b")
        rows = db.stretch.admin.catalog.view.rows(ArchiveRow)
        await strong.back_up(db)
        (window,) = next(iter(rows.values())).windows
        assert not window.secret
        await strong.make_regional(db)
        await settle(db)
        await convert(db)
        uuid = admin_of(db).catalog.view.tables["items"].uuid

        def has_followed(_view):
            return any(each.table_uuid == uuid for row in rows.values() for each in row.periods)

        assert await db.stretch.admin.catalog.wait_for(has_followed, 30)
        (window,) = next(iter(rows.values())).windows
        at = window.latest_us // 1000 / 1000
        assert await strong.restored(db, "then", SourceTableName="items", RestoreDateTime=at) == [
            "a",
            "b",
        ]
        assert await strong.exported(db, "out", ExportTime=at, **ONLY_A) == ["a"]
