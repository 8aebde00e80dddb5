"""`quorate erase` for tables that are or were strong. Only Scans, restores and exports say what is left."""

import asyncio
import io
import json
import time
from contextlib import AsyncExitStack, asynccontextmanager, closing
from functools import cache
from unittest import mock

import grpc
import pytest

from admin.admin_api import AdminServer
from admin.control.conversions import handover
from admin.control.erasures.eraser import Eraser
from admin.control.erasures.strong_tables import Courier
from admin.control.strong_tables.conversion import entering, leaving
from catalog.strong_tables.archives import is_staging
from cli.backups.running import run
from cli.connecting.connection import AdminTarget
from cli.erasing.running import erase
from cli.main import build_parser
from cli.operating.partitions import Failed
from router.transports.dax.cache import Entry
from router.transports.dax.node import Node
from tests.local.advice.past import running_past
from tests.local.backups.bucket_jobs import lines_under, recoverable
from tests.local.database import INDEX, STREAM, Refused, on_loop
from tests.local.permissions.harness import allow, deny, document
from tests.local.rewinding.past.served import Served
from tests.local.strong_tables.in_process import make_strong, three_regions
from tests.support.erasing import erase_arguments
from tests.support.strong_tables import (
    HERE,
    REGIONS,
    REGIONS_FLAG,
    THERE,
    THIRD,
    is_strong,
    strong_request,
)
from tests.support.waiting import until, wait_until

GONE, KEPT = ["t1#a", "t1#b"], ["t10#a", "t2#a"]
PREFIX = "--partition-key-prefix=t1#"
_parser = cache(build_parser)


class Installation:
    """Three regions with the table `items`, and what an operator does with them."""

    def __init__(self, db, targets):
        self.db, self._targets, self._names = db, targets, iter(range(1000))

    def admin(self, region):
        return self.db._instance.regions[region].admin

    async def erase(self, region, *arguments, table="items", wait_s=30):
        """Return the exit code, and the report on the last erasure."""
        out = io.StringIO()
        words = "erase", table, *arguments, "--json", f"--timeout={wait_s}"
        flags = _parser().parse_args(words)
        code = await asyncio.to_thread(erase, self._targets[region], flags, out, io.StringIO())
        return code, json.loads(out.getvalue())["erasures"][-1]

    async def dry_run(self, region):
        """Return the exit code of a dry run."""
        flags, said = _parser().parse_args(("erase", "items", PREFIX, "--dry-run")), io.StringIO()
        return await asyncio.to_thread(erase, self._targets[region], flags, said, said)

    async def in_stretch(self, *words):
        """Run a command on backups in the stretch cluster, which must succeed."""
        flags, said = _parser().parse_args(words), io.StringIO()
        code = await asyncio.to_thread(run, self._targets["stretch"], flags, said, said)
        assert code == 0, said.getvalue()

    async def done(self, region):
        """Return the report on the last erasure, once its exit code is 0."""

        async def report():
            code, found = await self.erase(region, "--report")
            return not code and found

        return await until(report)

    async def make_regional(self, region):
        others = [{"Delete": {"RegionName": each}} for each in REGIONS if each != region]
        await self.db.on_table("UpdateTable", region, ReplicaUpdates=others)
        views = self.db.stretch.admin.catalog.view, self.admin(region).catalog.view
        await until(lambda: "items" not in views[0].tables and not any(e.jobs for e in views))

    async def back_up(self, region, name):
        made = await self.db.on_table("CreateBackup", region, BackupName=name)
        arn = made["BackupDetails"]["BackupArn"]

        async def is_available():
            shown = await self.db.call("DescribeBackup", region, BackupArn=arn)
            return shown["BackupDescription"]["BackupDetails"]["BackupStatus"] == "AVAILABLE"

        await until(is_available)
        return arn

    async def recover(self, region, *, is_on=True):
        switch = {"PointInTimeRecoveryEnabled": is_on}
        await self.db.on_table(
            "UpdateContinuousBackups", region, PointInTimeRecoverySpecification=switch
        )

    async def moment(self, region):
        """Return a time in the window that opens next, or has just opened."""
        await asyncio.sleep(0.005)  # times to restore are whole milliseconds
        since = self.admin(region).catalog.view.tables["items"].converted_ms or 0

        async def is_open():
            shown = await self.db.on_table("DescribeContinuousBackups", region)
            times = shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
            return time.time() > times["EarliestRestorableDateTime"] >= since / 1000 - 0.05

        await until(is_open)
        at = time.time() + 0.001
        await asyncio.sleep(0.005)
        return at

    async def restored(self, region, source, *, keeps=False):
        """Return the keys in a backup, or at a time."""
        name, call = f"copy{next(self._names)}", self.db.call
        if isinstance(source, str):
            members = {"BackupArn": source, "SSESpecificationOverride": {"Enabled": False}}
            await call("RestoreTableFromBackup", region, TargetTableName=name, **members)
        else:
            members = {"SourceTableName": "items", "RestoreDateTime": source}
            await call("RestoreTableToPointInTime", region, TargetTableName=name, **members)
        view = self.admin(region).catalog.view
        await until(lambda: name in view.tables and view.tables[name].status == "ACTIVE")
        items = (await call("Scan", region, TableName=name))["Items"]
        if not keeps:
            await call("DeleteTable", region, TableName=name)
            await until(lambda: name not in view.tables)
        return sorted(item["pk"]["S"] for item in items)

    async def exported(self, region, at):
        name = f"out{next(self._names)}"
        bucket, arn = (
            self.db.buckets.make(name),
            f"arn:aws:dynamodb:{region}:000000000000:table/items",
        )
        begun = await self.db.call(
            "ExportTableToPointInTime", region, TableArn=arn, S3Bucket=name, ExportTime=at
        )

        async def status():
            export = begun["ExportDescription"]["ExportArn"]
            shown = await self.db.call("DescribeExport", region, ExportArn=export)
            return shown["ExportDescription"]["ExportStatus"].replace("IN_PROGRESS", "")

        assert await until(status) == "COMPLETED"
        return sorted(line["Item"]["pk"]["S"] for line in lines_under(bucket, "/data/"))


@asynccontextmanager
async def filled(**members):
    async with three_regions() as db, AsyncExitStack() as stack:
        targets = {}
        for name, cluster in {**db._instance.regions, "stretch": db.stretch}.items():
            server = AdminServer(cluster.admin.api, grpc.aio.server())
            targets[name] = AdminTarget(f"127.0.0.1:{await server.start('127.0.0.1:0')}")
            stack.push_async_callback(server.stop, 0)
        await recoverable(db, **members)
        for key in GONE + KEPT:
            await db.put(key, g={"S": key})
        yield Installation(db, targets)


@pytest.fixture
def idle(monkeypatch):
    """The clusters whose admins exchange no records for now."""
    reconcile, names = Courier.reconcile, set()

    async def unless_idle(courier):
        if courier._context.region in names:
            return courier.schedule.run_again()
        return await reconcile(courier)

    monkeypatch.setattr(Courier, "reconcile", unless_idle)
    return names


def backups_in(report):
    """Return the name of each backup among the holders, with the cluster if it is another one."""
    names = (each["name"] for each in report["holders"] if each["kind"] == "backup")
    return {(name.partition(" ")[0], name.partition(", in ")[2]) for name in names}


def convert_as_rc2(monkeypatch):
    monkeypatch.setattr(entering, "with_entered_lineage", lambda row, *_: row)
    monkeypatch.setattr(leaving, "with_left_lineage", lambda row, *_: row)


@pytest.mark.parametrize("is_from_rc2", [False, True])
@on_loop
async def test_a_strong_tables_items_come_from_nowhere(monkeypatch, is_from_rc2):
    if is_from_rc2:
        convert_as_rc2(monkeypatch)
    async with filled(**INDEX, **STREAM) as all_:
        db = all_.db
        regional_time, regional = await all_.moment(HERE), await all_.back_up(HERE, "regional")
        await make_strong(db)
        await all_.recover(THIRD)
        strong_time, strong = await all_.moment(HERE), await all_.back_up(THIRD, "strong")
        assert await all_.restored(THERE, regional) == GONE + KEPT

        with pytest.raises(Failed, match=r"matches 2 items.*--max-items 2"):
            await all_.erase(THERE, PREFIX, "--max-items=1")
        code, report = await all_.erase(THERE, PREFIX, "--max-items=2")
        assert (code, report["deleted"], report["left"]) == (0, 2, 0), report
        assert backups_in(report) == {("regional", HERE), ("strong", "the stretch cluster")}
        assert "partitions" in {each["kind"] for each in report["holders"]}

        for region in REGIONS:
            assert await db.keys(region) == await db.keys(region, IndexName="byg") == KEPT
            assert await all_.restored(region, regional) == KEPT
            assert await all_.restored(region, strong.replace(THIRD, region)) == KEPT
        for region, at in ((HERE, regional_time), (HERE, strong_time), (THIRD, strong_time)):
            assert await all_.restored(region, at) == await all_.exported(region, at) == KEPT

        assert (await all_.erase(HERE, PREFIX, "--yes"))[0] == 0
        await db.call("DeleteBackup", BackupArn=regional)

        async def holding():
            return backups_in((await all_.erase(THIRD, "--report"))[1])

        await until(lambda: _equals(holding(), {("strong", "the stretch cluster")}))

        # The key may be used again, also once the table is back in its retired partitions.
        await db.put(GONE[0], THIRD)
        later = await all_.back_up(HERE, "later")
        await all_.make_regional(HERE)
        again = [GONE[0], *KEPT]
        assert await db.keys() == await all_.restored(HERE, later) == again
        assert await all_.restored(HERE, await all_.back_up(HERE, "last")) == again
        code, report = await all_.erase(HERE, "--report")
        assert (code, report["left"], report["written_later"]) == (0, 0, 1)


@on_loop
async def test_a_strong_tables_stream_has_only_the_keys_of_erased_items():
    async with filled(**STREAM) as all_:
        db = all_.db
        await make_strong(db)
        assert (await all_.erase(THERE, PREFIX, "--max-items=2"))[0] == 0
        stream = {"StreamArn": (await db.on_table("DescribeTable"))["Table"]["LatestStreamArn"]}
        removed = []
        for shard in (await db.call("DescribeStream", **stream))["StreamDescription"]["Shards"]:
            place = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
            iterator = await db.call("GetShardIterator", **stream, **place)
            records = (await db.call("GetRecords", **iterator))["Records"]
            removed += [each for each in records if each["eventName"] == "REMOVE"]
        images = sorted((each["dynamodb"]["OldImage"] for each in removed), key=str)
        assert images == [{"pk": {"S": key}} for key in GONE]
        assert {each["userIdentity"]["Type"] for each in removed} == {"Erasure"}


async def _equals(found, wanted):
    return await found == wanted


@pytest.mark.parametrize("is_from_rc2", [False, True])
@on_loop
async def test_a_table_that_was_strong_is_erased_from_all_its_pasts(monkeypatch, is_from_rc2):
    if is_from_rc2:
        convert_as_rc2(monkeypatch)
    async with filled() as all_:
        db = all_.db
        regional = await all_.back_up(HERE, "regional")
        await make_strong(db)
        await all_.recover(THERE)
        strong_time, strong = await all_.moment(HERE), await all_.back_up(THIRD, "strong")
        await all_.make_regional(THERE)
        assert await all_.exported(THERE, strong_time) == GONE + KEPT

        code, report = await all_.erase(THERE, PREFIX, "--max-items=2")
        assert (code, report["deleted"]) == (0, 2), report
        assert backups_in(report) == {("regional", HERE), ("strong", "the stretch cluster")}
        for is_strong_again in (False, True):
            if is_strong_again:
                await db.put(GONE[0], THERE)
                await make_strong(db, source=THERE)
            assert await all_.exported(THERE, strong_time) == KEPT
            for region in REGIONS:
                assert await all_.restored(region, regional) == KEPT
                assert await all_.restored(region, strong.replace(THIRD, region)) == KEPT
        later = await all_.back_up(HERE, "later")
        assert await db.keys() == await all_.restored(HERE, later) == [GONE[0], *KEPT]


@pytest.mark.parametrize("stays_strong", [False, True])
@on_loop
async def test_the_stretch_clusters_own_backup_leaves_the_items_out(stays_strong):
    async with filled() as all_:
        await make_strong(all_.db)
        await all_.in_stretch("backup", "whole")
        if not stays_strong:
            await all_.make_regional(THERE)
        code, report = await all_.erase(THERE, PREFIX, "--max-items=2")
        held = [each["name"] for each in report["holders"] if each["kind"] == "cluster backup"]
        assert (code, [name.partition(" ")[0] for name in held]) == (0, ["whole"]), report
        await all_.in_stretch("restore", "--table=items", "--backup=whole", "--to=again")
        view = all_.admin(HERE).catalog.view
        await until(lambda: "again" in view.tables and view.tables["again"].status == "ACTIVE")
        items = (await all_.db.call("Scan", TableName="again"))["Items"]
        assert sorted(item["pk"]["S"] for item in items) == KEPT


@on_loop
async def test_the_witness_keeps_its_own_table_of_that_name():
    async with filled() as all_:
        db = all_.db
        await make_strong(db, witness=True)
        definition = {
            "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        }
        await db.on_table("CreateTable", THIRD, BillingMode="PAY_PER_REQUEST", **definition)
        await db.put(GONE[0], THIRD)
        own = await all_.back_up(THIRD, "own")
        code, report = await all_.erase(HERE, PREFIX, "--max-items=2")
        assert (code, backups_in(report)) == (0, set())
        await all_.admin(THIRD).reconcile_now()
        assert await db.keys(THIRD) == await all_.restored(THIRD, own) == [GONE[0]]
        with pytest.raises(Failed, match="it has no erasure"):
            await all_.erase(THIRD, "--report")


@pytest.mark.parametrize(
    ("stays_strong", "away"), [(True, HERE), (False, HERE), (False, "stretch")]
)
@on_loop
async def test_a_cluster_that_has_not_learnt_the_record_is_named(idle, stays_strong, away):
    idle.add(away)
    async with filled() as all_:
        regional = await all_.back_up(HERE, "regional")
        await make_strong(all_.db)
        if not stays_strong:
            await all_.make_regional(THERE)
        code, report = await all_.erase(THERE, PREFIX, "--max-items=2", wait_s=2)
        assert (code, report["left"]) == (4, 0), report
        assert away in report["waits_for"]
        assert await all_.dry_run(THERE) == 4
        idle.clear()
        await all_.done(THERE)
        assert await all_.dry_run(THERE) == 0
        assert await all_.restored(HERE, regional) == KEPT


@pytest.mark.parametrize("stays_strong", [False, True])
@on_loop
async def test_an_erasure_and_a_conversion_refuse_each_other(stays_strong):
    async with filled() as all_:
        db, request = all_.db, strong_request("items")
        if stays_strong:
            await make_strong(db)
            others = [{"Delete": {"RegionName": each}} for each in (THERE, THIRD)]
            request = {"TableName": "items", "ReplicaUpdates": others}

        async def takes_no_step(eraser):
            eraser.schedule.run_again()

        with mock.patch.object(Eraser, "reconcile", takes_no_step):
            assert (await all_.erase(HERE, PREFIX, "--max-items=2", wait_s=0.5))[0] == 1
            with pytest.raises(Refused, match=r"ResourceInUse.*are being erased"):
                await db.call("UpdateTable", **request)
        assert (await all_.erase(HERE, PREFIX, "--max-items=2"))[0] == 0

        with mock.patch.object(handover, "why_fence_must_wait", return_value="the test holds it"):
            await db.call("UpdateTable", **request)
            with pytest.raises(Failed, match="changing its MultiRegionConsistency"):
                await all_.erase(HERE, f"--partition-key={KEPT[0]}", "--max-items=1")
        assert await db.keys(ConsistentRead=True) == KEPT


@pytest.mark.parametrize("is_from_rc2", [False, True])
@on_loop
async def test_an_eventual_replica_waits_for_the_clusters_of_the_strong_past(
    monkeypatch, idle, is_from_rc2
):
    if is_from_rc2:
        convert_as_rc2(monkeypatch)
    async with filled() as all_:
        db = all_.db
        await make_strong(db)
        strong = await all_.back_up(HERE, "strong")
        await all_.make_regional(HERE)
        await db.on_table("UpdateTable", ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
        view = all_.admin(THERE).catalog.view
        await until(
            lambda: "items" in view.tables and view.tables["items"].for_clients.serves_items
        )
        idle.add("stretch")
        code, report = await all_.erase(THERE, PREFIX, "--max-items=2", wait_s=4)
        assert (code, report["left"]) == (4, 0), report
        idle.clear()
        for region in (THERE, HERE):
            assert ("strong", "the stretch cluster") in backups_in(await all_.done(region))
        assert await all_.restored(THIRD, strong.replace(HERE, THIRD)) == KEPT


@pytest.mark.parametrize(
    ("is_from_rc2", "has_parted"), [(False, False), (False, True), (True, True)]
)
@on_loop
async def test_a_replica_that_outlives_its_source_covers_the_strong_past(
    monkeypatch, is_from_rc2, has_parted
):
    if is_from_rc2:
        convert_as_rc2(monkeypatch)
    async with filled() as all_:
        db = all_.db
        regional = await all_.back_up(HERE, "regional")
        await make_strong(db)
        strong = await all_.back_up(HERE, "strong")
        await all_.make_regional(HERE)
        await db.on_table("UpdateTable", ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
        here, there = (all_.admin(region).catalog.view for region in (HERE, THERE))
        await until(lambda: "items" in there.tables and not (here.jobs or there.jobs))
        if has_parted:
            await db.on_table("UpdateTable", THERE, DisassociationProtectionEnabled=False)
            await until(lambda: not (here.jobs or there.jobs))
            leave = {"RegionName": THERE, "DisassociationMode": "WAIT_FOR_REPLICATION"}
            await db.on_table("UpdateTable", THERE, ReplicaUpdates=[{"Disassociate": leave}])
            await until(lambda: here.tables["items"].replication is None)
            own = await all_.back_up(HERE, "own")
        else:
            await db.on_table(
                "UpdateTable", THERE, ReplicaUpdates=[{"Delete": {"RegionName": HERE}}]
            )
            await until(lambda: "items" not in here.tables)
        await until(lambda: there.tables["items"].replication is None)

        code, report = await all_.erase(THERE, PREFIX, "--max-items=2")
        assert (code, report["deleted"]) == (0, 2), report
        assert await all_.restored(THIRD, strong.replace(HERE, THIRD)) == KEPT
        assert await all_.restored(HERE, regional) == KEPT
        assert backups_in(report) >= {("regional", HERE), ("strong", "the stretch cluster")}
        if has_parted:
            assert await db.keys() == await all_.restored(HERE, own) == GONE + KEPT


@on_loop
async def test_a_table_that_another_region_has_restored_is_named_and_kept():
    async with filled() as all_:
        db = all_.db
        await make_strong(db)
        await all_.restored(THIRD, await all_.back_up(THIRD, "strong"), keeps=True)
        await until(lambda: not any(map(is_staging, db.stretch.admin.catalog.view.tables.values())))
        code, report = await all_.erase(HERE, PREFIX, "--max-items=2")
        found = [(each["kind"], each["name"], each["region"]) for each in report["relatives"]]
        assert (code, found) == (4, [("descendant", "copy0", THIRD)])
        assert (await db.call("Scan", THIRD, TableName="copy0"))["Count"] == len(GONE + KEPT)
        assert await all_.dry_run(HERE) == 4
        await all_.erase(THIRD, PREFIX, "--max-items=2", table="copy0")
        await all_.done(HERE)
        assert await all_.dry_run(HERE) == 0


@pytest.mark.parametrize(
    ("has_strong_backup", "is_from_rc2"), [(True, False), (False, False), (False, True)]
)
@on_loop
async def test_a_region_that_the_table_has_left_names_the_one_that_has_it(
    monkeypatch, has_strong_backup, is_from_rc2
):
    if is_from_rc2:
        convert_as_rc2(monkeypatch)
    async with filled() as all_:
        await all_.back_up(HERE, "regional")
        await all_.recover(HERE, is_on=False)  # an archive would show the other TableIds
        await make_strong(all_.db)
        if has_strong_backup:
            await all_.back_up(HERE, "strong")
        await all_.make_regional(THERE)
        code, report = await all_.erase(HERE, PREFIX, "--max-items=2")
        found = [(each["kind"], each["place"]) for each in report["relatives"]]
        assert (code, found) == (4, [("replica", THERE)]), report
        assert await all_.db.keys(THERE) == GONE + KEPT
        assert (await all_.erase(THERE, PREFIX, "--max-items=2"))[0] == 0
        await all_.done(HERE)


@pytest.mark.parametrize("has_replica", [False, True])
@on_loop
async def test_a_deleted_table_names_a_replica_that_is_later_than_its_backup(has_replica):
    async with filled() as all_:
        db = all_.db
        await all_.back_up(HERE, "regional")
        await all_.recover(HERE, is_on=False)  # else the deletion leaves a backup
        here, there = (all_.admin(region).catalog.view for region in (HERE, THERE))
        if has_replica:
            await db.on_table("UpdateTable", ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
            await until(lambda: "items" in there.tables and here.tables["items"].status == "ACTIVE")
        await db.on_table("DeleteTable")
        await until(lambda: "items" not in here.tables)
        code, report = await all_.erase(HERE, PREFIX, "--max-items=2")
        found = [(each["kind"], each["place"]) for each in report["relatives"]]
        assert (code, found) == ((4, [("replica", THERE)]) if has_replica else (0, [])), report
        if has_replica:
            assert await db.keys(THERE) == GONE + KEPT


@on_loop
async def test_every_regions_dax_forgets_the_items():
    async with filled() as all_:
        await make_strong(all_.db)
        routers = [all_.db.router(region) for region in REGIONS]
        nodes = [Node(each.services, each.dispatch) for each in routers]
        try:
            for node in nodes:
                with node.cache.flight([b"key"]) as flight:
                    node.cache.put(flight, b"key", Entry(b"item", 0.0))
                assert node.cache.get(b"key", 0.0, 60.0) is not None
            assert (await all_.erase(HERE, PREFIX, "--max-items=2"))[0] == 0
            assert [node.cache.get(b"key", 0.0, 60.0) for node in nodes] == [None] * 3
        finally:
            for node in nodes:
                node.task.cancel()


def test_the_regions_own_policy_of_the_table_decides(tmp_path):
    with running_past(tmp_path, REGIONS_FLAG, days=0) as server:
        server.reach_the_present()
        served = Served(server)
        with closing(served.dynamodb) as dynamodb:
            table = served.table()
            dynamodb.put_item(TableName=table, Item={"pk": {"S": "gone"}})
            arn = dynamodb.update_table(**strong_request(table))["TableDescription"]["TableArn"]
            wait_until(lambda: is_strong(dynamodb.describe_table(TableName=table)["Table"]), 60)
            key, words = served.user(allow()), erase_arguments(table, keys=["gone"])
            denial = deny("dynamodb:DeleteItem", arn, Principal="*")
            dynamodb.put_resource_policy(ResourceArn=arn, Policy=document(denial))
            refused = served.quorate(*words, key=key)
            assert (refused.code, "dynamodb:DeleteItem" in refused.err) == (1, True), refused
            assert dynamodb.scan(TableName=table, ConsistentRead=True)["Count"] == 1
            dynamodb.delete_resource_policy(ResourceArn=arn)
            assert served.quorate(*words, key=key).code == 0
            assert dynamodb.scan(TableName=table, ConsistentRead=True)["Count"] == 0
