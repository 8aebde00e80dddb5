"""Restores, imports, bulk puts, auto scaling and other regions are held to quotas too."""

import asyncio

import pytest

from admin.control.backups.imports.jobs import ImportJobs
from admin.control.monitoring.limits import Usage, usages
from proto.admin_pb2 import SetQuotaRequest
from runtime.cluster.quotas import quotas_in
from runtime.history.queries import Reader
from tests.conformance.tables import create_request
from tests.local.backups.bucket_jobs import recoverable, settle
from tests.local.backups.operators import operated
from tests.local.backups.test_bulk_puts import start as start_bulk_put
from tests.local.database import HERE, INDEX, STREAM, THERE, Refused, on_loop, started
from tests.local.quotas.test_teams import provisioned

THIRD = "us-west-2"


class Aborting:
    async def abort(self, _code, text):
        raise Refused(text)


async def limit(db, prefix, region=HERE, **limits):
    admin = db._instance.regions[region].admin
    await admin.api.SetQuota(SetQuotaRequest(prefix=prefix, limits=limits), Aborting())
    await db.router(region).catalog.catch_up()


def maximum(units):
    return {"OnDemandThroughput": {"MaxWriteRequestUnits": units}}


@on_loop
async def test_restores_and_imports():
    async with started() as db:
        await recoverable(db, **provisioned(10))
        made = await db.on_table("CreateBackup", BackupName="first")
        await settle(db)
        db.buckets.make("in").content["a.json"] = b'{"Item": {"pk": {"S": "a"}}}\n'
        requests = {
            "RestoreTableFromBackup": {
                "TargetTableName": "items1",
                "BackupArn": made["BackupDetails"]["BackupArn"],
            },
            "RestoreTableToPointInTime": {
                "TargetTableName": "items2",
                "SourceTableName": "items",
                "UseLatestRestorableTime": True,
            },
            "ImportTable": {
                "S3BucketSource": {"S3Bucket": "in"},
                "InputFormat": "DYNAMODB_JSON",
                "ClientToken": "once",
                "TableCreationParameters": create_request("items3", "S", **provisioned(10)),
            },
        }
        for count, (operation, members) in enumerate(requests.items(), 2):
            await limit(db, "items", write_units=10 * count - 1)
            with pytest.raises(Refused, match=r"LimitExceededException.*items --write-units"):
                await db.call(operation, **members)
            await limit(db, "items", write_units=10 * count)
            await db.call(operation, **members)
            await settle(db)


@on_loop
async def test_a_bulk_put_stops_at_the_quota_of_bytes():
    async with started() as db:
        await db.create()
        await db.put("first")
        db.buckets.make("in").content["a.json"] = b'{"Item": {"pk": {"S": "a"}}}\n'
        db.buckets.make("out")
        for size, keys in ((7, ["first"]), (100, ["a", "first"])):
            await limit(db, "items", bytes=size)
            await start_bulk_put(db, {"S3Bucket": "in"})
            await settle(db)
            assert await db.keys() == keys


@on_loop
async def test_an_import_fails_once_its_prefix_is_full(monkeypatch):
    async with started() as db:
        await db.create()
        await db.put("first")
        db.buckets.make("in").content["a.json"] = b'{"Item": {"pk": {"S": "a"}}}\n'
        fill = ImportJobs._fill

        async def fill_when_full(*arguments):
            await limit(db, "items", bytes=7)
            return await fill(*arguments)

        monkeypatch.setattr(ImportJobs, "_fill", fill_when_full)
        begun = await db.call(
            "ImportTable",
            S3BucketSource={"S3Bucket": "in"},
            InputFormat="DYNAMODB_JSON",
            ClientToken="once",
            TableCreationParameters=create_request("items2", "S"),
        )
        await settle(db)
        arn = begun["ImportTableDescription"]["ImportArn"]
        ended = (await db.call("DescribeImport", ImportArn=arn))["ImportTableDescription"]
        assert (ended["ImportStatus"], ended["FailureCode"]) == ("FAILED", "LimitExceededException")
        assert (await db.call("ListTables"))["TableNames"] == ["items"]


@on_loop
async def test_the_entries_of_indexes_count():
    async with started() as db:
        await db.create(**INDEX)
        await db.put("a", g={"S": "x" * 996})  # 1,000 bytes
        await db.keys(IndexName="byg")
        await limit(db, "items", bytes=2_000)
        with pytest.raises(Refused, match="Storage quota exceeded"):
            await db.put("b")


@on_loop
async def test_updates_that_have_counted_the_same_tables_do_not_both_pass():
    async with started() as db:
        names = [f"items{n}" for n in range(5)]
        for name in names:
            await db.call("CreateTable", **create_request(name, "S", **provisioned(1)))
        await limit(db, "items", write_units=24)
        asked = (db.call("UpdateTable", TableName=name, **provisioned(11)) for name in names)
        answers = await asyncio.gather(*asked, return_exceptions=True)
        assert sum("LimitExceededException" in str(each) for each in answers) == 4


@on_loop
async def test_a_replica_is_held_to_the_quotas_of_its_region():
    async with started("--regions", f"{HERE},{THERE}") as db:
        await db.create(**STREAM, **maximum(10))
        await limit(db, "items", THERE, write_units=9)
        with pytest.raises(Refused, match=f"LimitExceededException.*In {THERE}"):
            await db.replicate()
        await limit(db, "items", THERE, write_units=20)
        await db.replicate()
        with pytest.raises(Refused, match=f"LimitExceededException.*In {THERE}"):
            await db.on_table("UpdateTable", **maximum(21))
        await db.on_table("UpdateTable", **maximum(20))
        await db.put("a", THERE)
        await limit(db, "items", THERE, bytes=1)
        await db.put("b")
        async with asyncio.timeout(30):
            while True:  # a full region still converges
                if await db.keys(THERE) == ["a", "b"]:
                    break
                await asyncio.sleep(0.02)


@on_loop
async def test_a_strong_table_counts_in_each_of_its_regions():
    async with started("--regions", f"{HERE},{THERE},{THIRD}") as db:
        await db.create(**maximum(10))
        replicas = [{"Create": {"RegionName": each}} for each in (THERE, THIRD)]
        strong = {"ReplicaUpdates": replicas, "MultiRegionConsistency": "STRONG"}
        await limit(db, "items", THERE, write_units=9)
        with pytest.raises(Refused, match=f"In {THERE}"):
            await db.on_table("UpdateTable", **strong)
        await limit(db, "items", THERE, write_units=20)
        await db.on_table("UpdateTable", **strong)
        for region in (HERE, THERE):
            assert await db.router(region).catalog.wait_for(
                lambda view: (
                    not view.jobs
                    and "items" in view.tables
                    and view.tables["items"].status == "ACTIVE"
                ),
                60,
            )
        for region in (HERE, THERE):
            with pytest.raises(Refused, match="items --write-units"):
                await db.on_table("UpdateTable", region, **maximum(21))
        await db.on_table("UpdateTable", **maximum(20))
        await db.put("a")
        await limit(db, "items", THERE, bytes=3)
        with pytest.raises(Refused, match="Storage quota exceeded"):
            await db.put("b", THERE)


@on_loop
async def test_a_cluster_comes_back_with_its_quotas_and_with_tables_above_them(tmp_path):
    few = {"Tags": [{"Key": "quorate:partitions", "Value": "1"}]}
    async with operated(tmp_path) as old:
        await limit(old.database, "", table_write_units=50_000)
        await old.database.create(**provisioned(50_000), **few)
        await limit(old.database, "", table_write_units=0)
        await limit(old.database, "items", write_units=5)
        await old.done("backup", "nightly")
        await old.done("backups", "verify", "nightly")
        assert "items --write-units" in await old.refused(
            "restore", "nightly", "--table", "items", "--to", "items2"
        )
    async with operated(tmp_path) as new:
        await new.done("restore", "nightly")
        view = new.admin.catalog.view
        assert view.tables["items"].write_units == 50_000
        assert quotas_in(view).limits == {"items": {"write_units": 5}}


@on_loop
async def test_the_gauges_of_the_alerts_follow_the_quotas():
    async with started() as db:
        admin = db._instance.regions[HERE].admin
        registry = admin.api.admin_context.platform.registry

        async def ratio():
            await admin.reconcile_now()
            return registry.get_sample_value(
                "quorate_admin_quota_bytes_used_ratio", {"prefix": "it*"}
            )

        await db.create(**provisioned(10))
        await db.put("eights")
        await limit(db, "it", bytes=10)
        assert await ratio() == 0.8
        await limit(db, "it", bytes=0)
        assert await ratio() is None
        await limit(db, "", write_units=12)
        assert Usage("write_units", 10, 12) in usages(admin.catalog.view)
        assert Reader(admin.history, db.now()).quotas()["write_units"] == 12
