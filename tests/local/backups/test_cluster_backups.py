"""`quorate backup`, `restore` and `backups` between databases in this process."""

import asyncio
import json
import time
from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import patch

import msgspec
import pytest

from admin.control.cluster_backups import listings
from admin.control.cluster_backups.listings import troubled_archives
from catalog.alarms.rows import AlarmRow
from catalog.backups.rows import ArchiveRow, BackupRow, row_name
from catalog.backups.times import restorable
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from catalog.identities.rows import ROOT_ID, AccessKey, User
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.rows import CATALOG_GROUP
from catalog.scaling.rows import read_target, target_row
from catalog.scaling.targets import ScalableTarget
from catalog.stored_rows import parse_row, row_item, row_key
from catalog.tables.system_tables import HISTORY_TABLE
from cli.backups.exit_codes import restore_exit_code
from cli.operating.status import render_status
from datamodel.items.items import encode_item
from proto import admin_pb2
from proto.wire.messages import Write
from runtime.access.secret_cipher import MasterKey
from runtime.cluster.catalog import insert
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.store import StoreUnavailable
from tests.conformance.tables import create_request
from tests.local.backups.operators import ACCOUNT, operated, table_names
from tests.local.database import HERE, INDEX, STREAM, Refused, on_loop

OLD_KEY, NEW_KEY = "o" * 44, "n" * 44
ARN = f"arn:aws:dynamodb:{HERE}:{ACCOUNT}:table/"
UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 7}
ALICE = User(id="AIDAALICE", name="alice")
ALICES_KEY = AccessKey(id="AKIAALICE", user_id=ALICE.id)


def deny_scans(name):
    principal = {"AWS": f"arn:aws:iam::{ACCOUNT}:user/alice"}
    deny = {"Effect": "Deny", "Principal": principal, "Action": "dynamodb:Scan"}
    return {"Version": "2012-10-17", "Statement": [deny | {"Resource": ARN + name}]}


async def furnish(context):
    """Alice, `orders` with every setting, `plain` with auto scaling, and an alarm."""

    def add(draft):
        draft.put(ALICE)
        draft.put_key(ALICES_KEY, "her secret")
        draft.put_key(AccessKey(id="AKIAOLDROOT", user_id=ROOT_ID), "root's secret")

    await context.identities.change(add)
    settings = {
        "Tags": [{"Key": "team", "Value": "shop"}],
        "TableClass": "STANDARD_INFREQUENT_ACCESS",
        "DeletionProtectionEnabled": True,
        "ResourcePolicy": json.dumps(deny_scans("orders")),
    }
    await context.call(
        "CreateTable", **create_request("orders", "S", **INDEX, **STREAM, **settings)
    )
    provisioned = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS}
    await context.call("CreateTable", **create_request("plain", "S", **provisioned))
    live = {"Enabled": True, "AttributeName": "expires"}
    await context.call("UpdateTimeToLive", TableName="orders", TimeToLiveSpecification=live)
    recovery = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": 7}
    await context.call(
        "UpdateContinuousBackups", TableName="orders", PointInTimeRecoverySpecification=recovery
    )
    uid, dimension = "0" * 32, "dynamodb:table:ReadCapacityUnits"
    target = ScalableTarget("table/plain", dimension, uid, 2, 20, created_ms=1)
    await context.admin.catalog.write([insert(target_row(target, None, 1))])
    policy = target.part_arn(HERE, ACCOUNT, "scalingPolicy", "track")
    alarm = {"AlarmName": "on", "AlarmRule": "TRUE", "OKActions": [policy]}
    await context.call("CloudWatch.PutCompositeAlarm", **alarm, Tags=settings["Tags"])
    await context.until(lambda view: view.rows(AlarmRow)["on"].state.value == "ALARM")
    await context.put("orders", "a", "b", g={"S": "x"})
    await context.put("plain", "p")


async def assert_has_settings(context, name):
    table = (await context.call("DescribeTable", TableName=name))["Table"]
    assert table["TableStatus"] == "ACTIVE"
    assert table["DeletionProtectionEnabled"]
    assert table["TableClassSummary"]["TableClass"] == "STANDARD_INFREQUENT_ACCESS"
    live = (await context.call("DescribeTimeToLive", TableName=name))["TimeToLiveDescription"]
    assert live == {"TimeToLiveStatus": "ENABLED", "AttributeName": "expires"}
    tags = await context.call("ListTagsOfResource", ResourceArn=ARN + name)
    assert tags["Tags"] == [{"Key": "team", "Value": "shop"}]
    policy = await context.call("GetResourcePolicy", ResourceArn=ARN + name)
    assert json.loads(policy["Policy"]) == deny_scans(name)
    recovery = await context.call("DescribeContinuousBackups", TableName=name)
    shown = recovery["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
    assert shown["RecoveryPeriodInDays"] == 7
    # The stream has what is written from now on, and nothing of the restore.
    await context.put(name, "streamed")
    arn, records = table["LatestStreamArn"], []
    for shard in (await context.call("DescribeStream", StreamArn=arn))["StreamDescription"][
        "Shards"
    ]:
        place = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        records += (
            await context.call("GetRecords", **await context.call("GetShardIterator", **place))
        )["Records"]
    assert [each["dynamodb"]["Keys"]["pk"]["S"] for each in records] == ["streamed"]


async def archived_up_to_now(context, table_id):
    """Wait until the store has all writes so far; returns a time that has them and no later one."""
    archives, key = context.admin.catalog.view.rows(ArchiveRow), row_name(table_id)

    def latest_us():
        return max((window.latest_us for window in archives[key].windows), default=0)

    await context.until(lambda _: latest_us())
    now_ms = int(time.time() * 1000) + 1
    at_ms = max(now_ms, restorable(archives[key], now_ms).earliest_ms)
    await context.until(lambda _: latest_us() > at_ms * 1000)
    return f"{at_ms / 1000:.3f}"


def damage(path):
    data = bytearray(path.read_bytes())
    data[-1] ^= 1
    path.write_bytes(data)


@on_loop
async def test_a_cluster_comes_back_in_another(tmp_path):
    store, keys = tmp_path / "store", tmp_path / "master-keys"
    async with operated(store, "--master-key", OLD_KEY) as old:
        await furnish(old)
        await old.database.router(HERE).write_history()
        await old.until(lambda view: HISTORY_TABLE in view.tables)  # which no backup has
        made = await old.done("backup", "nightly")
        assert (made["status"], made["tables"], made["tables_done"]) == ("AVAILABLE", 2, 2)
        await old.put("orders", "too late")
        assert "choose another name" in await old.refused("backup", "nightly")
        assert "3 to 255" in await old.refused("backup", "a/b")
        assert "exist already: orders, plain" in await old.refused("restore", "nightly")
        part = (await old.call("ListBackups", TableName="plain"))["BackupSummaries"][0]
        with pytest.raises(
            Refused, match=r"BackupInUseException.*quorate backups --delete nightly"
        ):
            await old.call("DeleteBackup", BackupArn=part["BackupArn"])

    keys.write_text(NEW_KEY + "\n")
    keys.chmod(0o600)
    async with operated(store, "--master-key-file", str(keys)) as new:
        assert old.store_prefix in (await new.done("backups"))["other_clusters"]
        listed = await new.quorate("backups", "--from", old.store_prefix.partition("/")[2][:8])
        assert made["backup_id"] in listed.out
        assert "no finished cluster backup weekly" in await new.refused("restore", "weekly")
        assert MasterKey.from_text(OLD_KEY).key_id in await new.refused("restore", "nightly")
        keys.write_text(f"{NEW_KEY}\n{OLD_KEY}\n")
        namesake = User(id="AIDAOTHER", name="Alice")
        await new.identities.change(lambda draft: draft.put(namesake))
        assert "of these names: user alice" in await new.refused("restore", "nightly", "--revive")
        await new.identities.change(lambda draft: draft.delete(namesake))
        plan = await new.done("restore", "nightly", "--dry-run")
        assert [each["table_name"] for each in plan["table_restores"]] == ["orders", "plain"]
        assert not table_names(new.admin.catalog.view)

        ran = await new.quorate("restore", "nightly")
        assert ran.code == 0, ran
        assert "WARNING: Time to live is switched on for orders" in ran.out
        assert await new.keys("orders") == await new.keys("orders", IndexName="byg") == ["a", "b"]
        assert await new.keys("plain") == ["p"]
        await assert_has_settings(new, "orders")
        (target,) = map(read_target, new.admin.catalog.view.scaling.values())
        assert (target.resource_id, target.max_capacity) == ("table/plain", 20)
        (alarm,) = new.admin.catalog.view.rows(AlarmRow).values()
        assert (alarm.name, alarm.state.value, alarm.tags) == ("on", "ALARM", {"team": "shop"})
        assert alarm.state.changed_ms < alarm.configured_ms
        assert target.uid in alarm.settings["OKActions"][0]
        assert new.admin.secret_cipher.keyring.master_key_id == MasterKey.from_text(NEW_KEY).key_id
        assert new.identities.find(ALICES_KEY.id, None, 0).secret == "her secret"
        assert not new.identities.directory.keys_of(ROOT_ID)

        await new.call("DeleteTable", TableName="plain")
        await new.until(lambda view: "plain" not in view.tables)
        again = await new.done("restore", "nightly")
        assert [each["table_name"] for each in again["table_restores"]] == ["plain"]
        assert "streamed" in await new.keys("orders")

    async with operated(store, "--account-id", "111111111111") as stranger:
        assert "--account-id 000000000000" in await stranger.refused("restore", "nightly")
        await stranger.done("restore", "nightly", "--without-identities", "--dry-run")
        one = ("--table", "orders", "--backup", "nightly", "--with-settings", "--without-ttl")
        await stranger.done("restore", *one)
        arn = ARN.replace(ACCOUNT, "111111111111") + "orders"
        policy = json.loads((await stranger.call("GetResourcePolicy", ResourceArn=arn))["Policy"])
        assert policy["Statement"][0]["Resource"] == arn


@on_loop
async def test_one_table_and_then_a_lost_cluster(tmp_path):
    async with operated(tmp_path) as old:
        await furnish(old)
        await old.call("CreateBackup", TableName="plain", BackupName="once")
        before = await archived_up_to_now(old, old.admin.catalog.view.tables["orders"].table_id)
        await old.call("DeleteItem", TableName="orders", Key={"pk": {"S": "a"}})
        restore = ("restore", "--table", "orders")
        assert "--to" in await old.refused(*restore)
        assert "only from" in await old.refused(*restore, "--to", "early", "--time", "1d ago")
        assert "future" in await old.refused(*restore, "--time", "2999-01-01T00:00Z")
        assert "--backup takes" in await old.refused("restore", "--table", "plain", "--to", "copy")

        bare = await old.done(*restore, "--to", "bare", "--time", before, "--without-protection")
        assert await old.keys("bare") == ["a", "b"]
        assert (
            "time to live, stream, tags, table class, deletion protection, resource policy, recovery"
            in bare["notes"][0]
        )
        assert old.admin.catalog.view.tables["bare"].time_to_live is None
        await old.done(*restore, "--to", "full", "--with-settings")
        assert await old.keys("full") == ["b"]
        await assert_has_settings(old, "full")
        listing = await old.done("backups")
        periods = {each["table_name"]: each["period_days"] for each in listing["archives"]}
        assert periods == {"bare": 0, "full": 7, "orders": 7, "plain": 0}
        assert [each["item_count"] for each in listing["table_restores"]] == [2, 1]
        assert (await old.done("backups", "--verify", "orders"))[0]["item_count"] == 1

        by_name = json.dumps(deny_scans("${aws:username}") | {"Version": "2012-10-17"})
        await old.call("PutResourcePolicy", ResourceArn=ARN + "orders", Policy=by_name)
        await old.until(
            lambda view: any("${" in row.document for row in view.rows(ResourcePolicyRow).values())
        )
        assert "variable" in await old.refused(*restore, "--to", "open")
        assert "--without-protection" in await old.refused(*restore, "--to", "open")
        await old.call("DeleteResourcePolicy", ResourceArn=ARN + "orders")
        await old.database.advance(0)

    async with operated(tmp_path) as new:
        ran = await new.quorate(
            "restore", "--from", old.store_prefix, "--time", before, "--without-ttl"
        )
        assert ran.code == 1
        assert "LEFT OUT: identities, policies" in ran.out  # there is no cluster backup
        assert "left out: time to live of table orders" in ran.out
        assert (await new.keys("orders"), await new.keys("plain")) == (["a", "b"], ["p"])
        orders = new.admin.catalog.view.tables["orders"]
        assert (orders.time_to_live, orders.deletion_protection) == (None, True)
        await new.done(*restore, "--from", old.store_prefix, "--to", "last")
        assert await new.keys("last") == ["b"]


@on_loop
async def test_damage_is_found_told_and_passed_over_only_on_request(tmp_path):
    async with operated(tmp_path) as old:
        for name in ("hurt", "sound"):
            await old.call("CreateTable", **create_request(name, "S"))
            await old.put(name, "a", "b")
        await old.done("backup", "nightly")
        assert [
            each["item_count"] for each in await old.done("backups", "--verify", "nightly")
        ] == [
            0,
            2,
            2,
        ]
        uuid = old.admin.catalog.view.tables["hurt"].uuid
    (part,) = (p for p in tmp_path.glob(f"*/*/tables/{uuid}/*/parts/*/*") if p.is_file())
    damage(part)

    async with operated(tmp_path) as new:
        verified = await new.quorate("backups", "--verify", "nightly")
        assert verified.code == 1
        assert f"{part.relative_to(tmp_path)} is damaged" in verified.out
        failed = await new.quorate("restore", "nightly")
        assert failed.code == 1
        assert "restore of hurt FAILED" in failed.out
        assert "is damaged" in failed.out
        await new.until(lambda view: table_names(view) == {"sound"})
        accepted = await new.quorate("restore", "nightly", "--accept-loss")
        assert accepted.code == 0
        assert "LOST in hurt" in accepted.out
        assert (await new.keys("hurt"), await new.keys("sound")) == ([], ["a", "b"])

        damage(min(tmp_path.glob(f"{old.store_prefix}/backups/*")))
        for source in (["nightly"], ["--from", old.store_prefix, "--latest"]):
            assert "--accept-loss restores the rest" in await new.refused("restore", *source)
        damage(next(tmp_path.glob(f"{old.store_prefix}/clusters/*/manifest")))
        assert "manifest is damaged" in await new.refused("restore", "nightly")


@on_loop
async def test_a_missing_manifest_of_a_table_is_not_taken_for_its_deletion(tmp_path):
    async with operated(tmp_path) as old:
        await old.database.create()
        await old.put("items", "a")
        await old.done("backup", "monday")
        await old.done("backup", "tuesday")
    newest = max(tmp_path.glob(f"{old.store_prefix}/backups/[!.]*"))
    newest.unlink()
    async with operated(tmp_path) as new:
        latest = ("restore", "--from", old.store_prefix, "--latest")
        assert f"{newest.name} is missing" in await new.refused(*latest)
        await new.done(*latest, "--accept-loss")
        assert await new.keys("items") == ["a"]


@on_loop
async def test_a_row_that_cannot_be_read_is_named_by_the_backup(tmp_path):
    async with operated(tmp_path) as cluster:
        write = insert(ALICE)
        body = encode_item(row_item(ALICE) | {"body": {"S": "{"}})
        action = msgspec.structs.replace(write.action, body=body)
        client = cluster.admin.api.cluster_backups.context.client
        await client.request(Write(0, CATALOG_GROUP, client.next_request_id(), [action]), 10)
        ran = await cluster.quorate("backup", "nightly")
        assert (ran.code, "LEFT OUT: catalog row iam-user/AIDAALICE" in ran.out) == (1, True), ran


def test_a_restore_that_an_older_admin_has_ended_does_not_count_as_whole():
    def shown(status):
        note = "An admin of release 0.8.0 would not finish this restore."
        stored = RestoreOrderRow("id", "nightly", 0, "", (), status, notes=("kept", note))
        return listings.restore(parse_row(row_item(stored)))

    assert (restore_exit_code(shown("IN_PROGRESS")), restore_exit_code(shown("COMPLETED"))) == (
        0,
        1,
    )
    assert shown("IN_PROGRESS").notes == shown("COMPLETED").notes == ["kept"]


@contextmanager
def interrupted(context):
    """Every write of the catalog by a job of this package takes effect, and the job then starts anew."""
    catalog, runner, count = context.admin.catalog, context.admin._runner, [0]
    write = catalog.write

    async def write_and_die(rows, *more):
        await write(rows, *more)
        for job_id, task in runner._tasks.items():
            if task is asyncio.current_task() and job_id.startswith(("cluster", "restore-order")):
                count[0] += 1
                task.cancel()
                await asyncio.sleep(0)

    with patch.object(catalog, "write", write_and_die):
        yield
    assert count[0] >= 4


@on_loop
async def test_jobs_go_on_after_every_write_and_when_the_store_is_back(tmp_path):
    async with operated(tmp_path, "--master-key", OLD_KEY) as old:
        await furnish(old)
        store = old.database.archive_store
        put, is_away = store.put, True

        async def put_unless_away(key, data):
            if is_away and "/clusters/" in key:
                raise StoreUnavailable("the disk is full")
            await put(key, data)

        with interrupted(old), patch.object(store, "put", put_unless_away):
            begun = await old.done("backup", "nightly", "--no-wait")
            await old.until(lambda view: view.rows(ClusterBackupRow)[begun["backup_id"]].trouble)
            assert "nightly: the disk is full" in (await old.quorate("backups")).out
            assert (await old.done("backup", "nightly", "--no-wait"))["backup_id"] == begun[
                "backup_id"
            ]
            is_away = False
            await old.until(
                lambda view: view.rows(ClusterBackupRow)[begun["backup_id"]].status == "AVAILABLE"
            )

        async with operated(tmp_path, "--master-key", OLD_KEY) as new:
            with interrupted(new):
                await new.done("restore", "nightly", "--no-wait")
                assert (await new.done("restore", "nightly"))["status"] == "COMPLETED"
            assert (await new.keys("orders"), await new.keys("plain")) == (["a", "b"], ["p"])
            await assert_has_settings(new, "orders")

        await old.done("backups", "--delete", "nightly")
        await old.until(lambda view: not view.rows(ClusterBackupRow) and not view.rows(BackupRow))
        assert not [each async for each in store.objects(f"{old.store_prefix}/clusters/")]
        assert not [each async for each in store.objects(f"{old.store_prefix}/backups/")]
        assert "no cluster backup nightly" in await old.refused("backups", "--delete", "nightly")


@on_loop
async def test_the_last_backup_of_a_deleted_table_goes_only_with_its_number_of_items(tmp_path):
    async with operated(tmp_path) as old:
        for name in ("gone", "kept"):
            await old.call("CreateTable", **create_request(name, "S"))
            await old.put(name, "a", "b", "c")
        for name in ("monday", "tuesday"):
            await old.done("backup", name)
        await old.call("DeleteTable", TableName="gone")
        await old.until(lambda view: "gone" not in view.tables)
        await old.call("CreateTable", **create_request("gone", "S"))
        ran = await old.quorate("backups", "--delete", "monday")
        assert (ran.code, "monday has 2 tables with 6 items" in ran.err) == (0, True), ran
        for limit in ((), ("--max-items=2",)):
            said = await old.refused("backups", "--delete", "tuesday", *limit)
            assert "last backup of 3 items of deleted tables: gone." in said
        assert (await old.done("backups", "verify", "tuesday"))[0]
        await old.done("backups", "--delete", "tuesday", "--max-items=3")
        await old.until(lambda view: not view.rows(ClusterBackupRow))


@on_loop
async def test_status_names_an_archive_that_stands_still(tmp_path):
    async with operated(tmp_path) as context:
        assert (await context.done("backup"))["tables"] == 0
        await context.database.create()
        table = context.admin.catalog.view.tables["items"]
    view, row = CatalogView(), ArchiveRow(table.table_id, "items", table.uuid, 1, trouble="no room")
    for each in (table, row, replace(row, table_id=999, table_name="gone")):
        view.apply(row_key(each), each)
    status = admin_pb2.ClusterStatusResponse(troubled_archives=troubled_archives(view, 0))
    lines = [line for line in render_status(status).splitlines() if "archive" in line]
    assert lines == ["the archive of items stands still: no room"]
