"""Work in the background whose table is locked in the middle of it: it stops, names the key, and loses nothing."""

import asyncio
import json

import pytest

from admin.control.access.gate import Gate
from admin.control.backups import loads
from admin.control.backups.bucket_failures import KEY_INACCESSIBLE
from admin.control.backups.bulk_puts import filling
from admin.control.backups.cuts import Cuts
from admin.control.regions.known import abandon_changes
from admin.control.scrubs.indexes import scrub_indexes
from admin.control.tables.region_jobs import RegionJobs
from admin.triggers.targets import destinations
from admin.triggers.targets.kafka import Producer
from catalog.backups.rows import RestoreRow
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.global_tables.locked_replicas import lock_in
from catalog.global_tables.waiting import waiting_reason
from catalog.triggers.rows import TriggerState
from proto import admin_pb2
from proto.admin_pb2 import RegionsRequest
from runtime.cluster.item_versions import NotReadable, VersionReader
from tests.conformance.tables import create_request
from tests.local.backups import test_bulk_puts as bulk
from tests.local.backups.bucket_jobs import (
    admin_of,
    ended_export,
    put_all,
    recoverable,
    settle,
    start_export,
)
from tests.local.database import HERE, INDEX, STREAM, THERE, Refused, on_loop, started
from tests.local.encryption.locked_tables.keyed import encrypted, jobs_shown, new_key, switch, until
from tests.support.keyed_tables import INACCESSIBLE

KEYS = [f"{number:02d}" for number in range(20)]
ITEMS = [{"pk": {"S": key}, "g": {"S": key}} for key in KEYS]


async def filled(database, **members):
    """Create `items` under a new key, with recovery on and `ITEMS`; returns the key."""
    key = await new_key(database)
    await recoverable(database, **encrypted(key), **members)
    await put_all(database, ITEMS)
    return key


def lock_at(monkeypatch, database, key, owner, method, number=1):
    """Disable the key just before that call of a coroutine. Returns the event of the table being locked."""
    real, calls, is_locked = getattr(owner, method), [], asyncio.Event()

    async def locking(*arguments):
        calls.append(arguments)
        if len(calls) == number:
            await switch(database, key, is_on=False)
            is_locked.set()
        return await real(*arguments)

    monkeypatch.setattr(owner, method, locking)
    return is_locked


def lock_after_reading(monkeypatch, database, key):
    """Disable the key when a job has decrypted its first items from the archive."""
    real = Cuts._reader

    def reader(*arguments):
        made = real(*arguments)
        read = made.items

        async def items(after):
            async for batch in read(after):
                await switch(database, key, is_on=False)
                yield batch

        made.items = items
        return made

    monkeypatch.setattr(Cuts, "_reader", reader)


def table_of(database, region=HERE):
    return database.router(region).catalog.view.tables["items"]


@on_loop
async def test_a_bulk_put_fails_and_reports_no_item_of_the_table(monkeypatch):
    monkeypatch.setattr(filling, "PAUSE_S", 0.0)
    async with started() as database:
        key, sink = await filled(database), database.buckets.make("out")
        source = database.buckets.make("src").content
        source["a"] = bulk.lines(bulk.record(KEYS[0], bulk.IS_NEW), bulk.record("first"))
        source["b"] = bulk.lines(bulk.record("second"))
        lock_at(monkeypatch, database, key, loads.Loads, "write", 2)
        described = await bulk.ended(database, await bulk.start(database))
        assert bulk.outcome(described) == ("FAILED", 2, 0, KEY_INACCESSIBLE)
        assert key in described["FailureMessage"]
        assert not sink.content
        await switch(database, key, is_on=True)
        assert await database.keys() == [*KEYS, "first"]


@on_loop
async def test_an_export_fails_and_leaves_no_item(monkeypatch):
    async with started() as database:
        key, sink = await filled(database), database.buckets.make("out")
        lock_after_reading(monkeypatch, database, key)
        described = await ended_export(database, await start_export(database))
        assert (described["ExportStatus"], described["FailureCode"]) == ("FAILED", KEY_INACCESSIBLE)
        assert key in described["FailureMessage"]
        assert not [name for name in sink.content if "/data/" in name]


@on_loop
async def test_a_restore_from_the_table_fails(monkeypatch):
    async with started() as database:
        key = await filled(database)
        lock_after_reading(monkeypatch, database, key)
        await database.call(
            "RestoreTableToPointInTime",
            SourceTableName="items",
            TargetTableName="copy",
            UseLatestRestorableTime=True,
            SSESpecificationOverride={"Enabled": False},
        )
        await settle(database)
        (row,) = database.router(HERE).catalog.view.rows(RestoreRow).values()
        assert (row.status, key in row.failure) == ("FAILED", True)


async def start_import(database, key):
    database.buckets.make("src").content["a"] = bulk.lines(*({"Item": each} for each in ITEMS))
    await database.call(
        "ImportTable",
        ClientToken="token",
        S3BucketSource={"S3Bucket": "src"},
        InputFormat="DYNAMODB_JSON",
        TableCreationParameters=create_request("items", "S", **encrypted(key)),
    )


async def start_restore(database, key):
    await recoverable(database)
    await put_all(database, ITEMS)
    await database.on_table("DeleteTable")
    await settle(database)
    (backup,) = (await database.call("ListBackups", BackupType="SYSTEM"))["BackupSummaries"]
    await database.call(
        "RestoreTableFromBackup",
        TargetTableName="items",
        BackupArn=backup["BackupArn"],
        SSESpecificationOverride=encrypted(key)["SSESpecification"],
    )


@pytest.mark.parametrize("start", [start_import, start_restore])
@on_loop
async def test_a_job_that_fills_the_table_waits_for_the_key(monkeypatch, start):
    async with started() as database:
        key = await new_key(database)
        is_locked = lock_at(monkeypatch, database, key, loads.Loads, "put")
        await start(database, key)
        await is_locked.wait()
        await database.advance(60)
        (progress,) = jobs_shown(database).values()
        assert key in progress
        assert await admin_of(database).backups.loads.measure(table_of(database)) == (0, 0)
        await switch(database, key, is_on=True)
        await settle(database)
        assert await database.keys() == KEYS


async def start_backup(database):
    await database.on_table("CreateBackup", BackupName="backup")


async def start_index(database):
    (index,) = INDEX["GlobalSecondaryIndexes"]
    await database.on_table(
        "UpdateTable",
        AttributeDefinitions=INDEX["AttributeDefinitions"],
        GlobalSecondaryIndexUpdates=[{"Create": index}],
    )


async def start_and_lock(database, key, start):
    """Ask for a job, and let it begin only when the key is disabled."""
    runner = admin_of(database)._runner
    await runner.stop()
    await start(database)
    await switch(database, key, is_on=False)
    runner.act(True)


@on_loop
async def test_a_backup_waits_for_the_key_and_then_has_every_write():
    async with started("--archive-interval=3600") as database:
        key = await filled(database)
        await admin_of(database).backups.reconciler.reconcile()
        await database.put("not archived")
        await start_and_lock(database, key, start_backup)
        archive = await admin_of(database).backups.reconciler.advance(table_of(database).table_id)
        assert key in archive.row.trouble
        assert key in jobs_shown(database)["create_backup"]
        await switch(database, key, is_on=True)
        await settle(database)
        (backup,) = (await database.call("ListBackups"))["BackupSummaries"]
        await database.call(
            "RestoreTableFromBackup", TargetTableName="copy", BackupArn=backup["BackupArn"]
        )
        await settle(database)
        assert (await database.call("Scan", TableName="copy"))["Count"] == len(KEYS) + 1


@on_loop
async def test_a_cluster_backup_fails_instead_of_waiting_for_one_table(monkeypatch):
    async with started() as database:
        key, backups = await filled(database), admin_of(database)._cluster_backups.backups
        lock_at(monkeypatch, database, key, type(backups), "_finish")
        await backups.begin("nightly")
        await until(database, lambda view: view.rows(ClusterBackupRow))
        await settle(database)
        (row,) = database.router(HERE).catalog.view.rows(ClusterBackupRow).values()
        assert (row.status, "items" in row.trouble) == ("FAILED", True)


@on_loop
async def test_a_backfill_waits_for_the_key():
    async with started() as database:
        key = await filled(database)
        await start_and_lock(database, key, start_index)
        await until(database, lambda view: view.tables["items"].global_indexes[0].is_backfilling)
        await database.advance(60)
        assert key in jobs_shown(database)["create_index"]
        await switch(database, key, is_on=True)
        await settle(database)
        assert await database.keys(IndexName="byg") == KEYS


@on_loop
async def test_no_item_expires_until_the_key_is_back():
    async with started() as database:
        key, admin = await filled(database), admin_of(database)
        expiry = {"Enabled": True, "AttributeName": "until"}
        await database.on_table("UpdateTimeToLive", TimeToLiveSpecification=expiry)
        await settle(database)
        await database.put("brief", until={"N": str(int(database.now()) + 100)})
        await switch(database, key, is_on=False)
        await database.advance(200)
        assert (await admin.backups.loads.measure(table_of(database)))[0] == len(KEYS) + 1
        await switch(database, key, is_on=True)
        await database.advance(200)
        assert await database.keys() == KEYS


@on_loop
async def test_the_first_copy_for_kafka_stops_and_goes_on(monkeypatch):
    sent = []

    async def send(_producer, _topic, messages):
        sent.extend(json.loads(key)["pk"]["S"] for key, _ in messages)
        return [""] * len(messages)

    monkeypatch.setattr(destinations, "KINESIS_RECORDS_MAX", 5)
    monkeypatch.setattr(Producer, "open", lambda _producer: asyncio.sleep(0))
    monkeypatch.setattr(Producer, "check_topic", lambda _producer, _topic: asyncio.sleep(0))
    monkeypatch.setattr(Producer, "send", send)
    async with started() as database:
        key = await filled(database)
        is_locked = lock_at(monkeypatch, database, key, Producer, "send")
        topic = f"arn:aws:kafka:{HERE}:000000000000:topic/all?snapshot=true"
        await database.on_table("EnableKinesisStreamingDestination", StreamArn=topic)
        await is_locked.wait()
        await database.run_triggers()
        (state,) = admin_of(database).catalog.view.rows(TriggerState).values()
        assert (key in state.last_error, len(sent)) == (True, 5)
        await switch(database, key, is_on=True)
        await database.advance(10)
        await database.run_triggers()
        assert sorted(sent) == KEYS


@on_loop
async def test_an_operators_views_and_checks_show_no_key_of_an_item(monkeypatch):
    monkeypatch.setattr(Gate, "passes", lambda *_: True)  # the admin is called without gRPC
    async with started() as database:
        key, admin = await filled(database, **INDEX), admin_of(database)
        view, asked = admin.catalog.view, admin_pb2.HotPartitionsRequest(partitions=9, keys=9)

        async def top():
            return str(await admin.api.HotPartitions(asked, None))

        async with asyncio.timeout(60):
            while "scorching" not in await top():
                await database.put("scorching", fill={"S": "x" * 50_000})
        await switch(database, key, is_on=False)
        shown = await top()
        assert ("scorching" in shown, key in shown) == (False, True)
        (scrub,) = [each async for each in scrub_indexes(admin._nodes, view, "items")]
        assert key in scrub.error
        reader = VersionReader(admin.catalog, admin._client, table_of(database), admin._client.now)
        with pytest.raises(NotReadable, match=key):
            await reader.next_range(b"", 10)


@on_loop
async def test_a_new_replica_waits_while_its_source_is_locked(monkeypatch):
    async with started(f"--regions={HERE},{THERE}") as database:
        key, other = await filled(database, **STREAM), await new_key(database, THERE)
        is_locked = lock_at(monkeypatch, database, key, RegionJobs, "_step")
        addition = [{"Create": {"RegionName": THERE, "KMSMasterKeyId": other}}]
        await database.on_table("UpdateTable", ReplicaUpdates=addition)
        await is_locked.wait()
        await until(database, lambda view: any(t.awaits_copy for t in view.tables.values()), THERE)
        await database.advance(10)
        with pytest.raises(Refused, match="ResourceNotFound"):
            await database.keys(THERE)
        await switch(database, key, is_on=True)
        await until(database, lambda view: not view.tables["items"].awaits_copy, THERE)
        assert await database.keys(THERE) == sorted(KEYS)


@on_loop
async def test_other_regions_show_a_locked_replica_and_it_catches_up():
    async with started(f"--regions={HERE},{THERE}") as database:
        key, other = await filled(database, **STREAM), await new_key(database, THERE)
        addition = [{"Create": {"RegionName": THERE, "KMSMasterKeyId": other}}]
        await switch(database, key, is_on=False)
        with pytest.raises(Refused, match=key):
            await database.on_table("UpdateTable", ReplicaUpdates=addition)
        await switch(database, key, is_on=True)
        await database.on_table("UpdateTable", ReplicaUpdates=addition)
        await settle(database)

        async def seen_from_there(*, is_locked):
            await until(
                database,
                lambda view: is_locked == bool(lock_in(view.tables["items"].replication, HERE)),
                THERE,
            )
            (replica,) = (await database.on_table("DescribeTable", THERE))["Table"]["Replicas"]
            return replica

        await switch(database, key, is_on=False)
        await database.put("there", THERE)
        replica = await seen_from_there(is_locked=True)
        own = (await database.on_table("DescribeTable"))["Table"]["SSEDescription"]
        assert replica["ReplicaStatus"] == INACCESSIBLE
        assert replica["ReplicaInaccessibleDateTime"] == own["InaccessibleEncryptionDateTime"]
        assert key in replica["ReplicaStatusDescription"]
        there = database._instance.regions[THERE].admin
        (note,) = (await there.api.Regions(RegionsRequest(), None)).notes
        assert key in note
        assert (
            "the KMS keys of these tables cannot be used: items. Requests for their items are refused: "
            "see docs/run/runbook.md#quoratetablekeyrefused"
        ) in admin_of(database).encryption.state().troubles
        assert (await admin_of(database).backups.loads.measure(table_of(database)))[0] == len(KEYS)

        await switch(database, key, is_on=True)
        replica = await seen_from_there(is_locked=False)
        assert replica["ReplicaStatus"] == "ACTIVE"
        assert "ReplicaInaccessibleDateTime" not in replica
        await database.advance(1)
        assert await database.keys() == [*KEYS, "there"]


@pytest.mark.parametrize("then", ["the key returns", "abandoned", "the other is deleted"])
@on_loop
async def test_a_locked_replica_keeps_its_items_until_the_other_proves_that_it_has_them(then):
    async with started(f"--regions={HERE},{THERE}") as database:
        key, other = await filled(database, **STREAM), await new_key(database, THERE)
        addition = [{"Create": {"RegionName": THERE, "KMSMasterKeyId": other}}]
        await database.on_table("UpdateTable", ReplicaUpdates=addition)
        # With recovery, the table would also wait for its last backup.
        off = {"PointInTimeRecoveryEnabled": False}
        await database.on_table("UpdateContinuousBackups", PointInTimeRecoverySpecification=off)
        await settle(database)
        await switch(database, key, is_on=False)
        await database.on_table("DeleteTable")
        await database.advance(60)
        await until(
            database,
            lambda view: any("KMS key" in waiting_reason(job) for job in view.jobs.values()),
        )
        assert table_of(database).status == "DELETING"
        assert await database.keys(THERE) == sorted(KEYS)
        if then == "the key returns":
            await switch(database, key, is_on=True)
        elif then == "abandoned":
            await abandon_changes(admin_of(database).catalog, "items", lambda: 1)
        else:
            await database.on_table("DeleteTable", THERE)
        await until(database, lambda view: "items" not in view.tables)
