"""The filler record of a split, which deletes a key of no item, harms no other reader of the feed."""

import asyncio
from unittest import mock

import pytest

from admin.control.conversions.copier import Copier
from proto.admin_pb2 import SplitPartitionsRequest
from tests.local.backups.bucket_jobs import export, lines_under, settle, since
from tests.local.database import HERE, STREAM, THERE, on_loop, started
from tests.local.streams.table import StreamedTable
from tests.local.strong_tables.in_process import make_strong, three_regions
from tests.support import strong_tables
from tests.support.clients.streams import is_open

SORTED = {
    "KeySchema": [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ],
    "AttributeDefinitions": [{"AttributeName": it, "AttributeType": "S"} for it in ("pk", "sk")],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "by-sk",
            "KeySchema": [{"AttributeName": "sk", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
    "BillingMode": "PAY_PER_REQUEST",
    "Tags": [{"Key": "quorate:partitions", "Value": "1"}],
}


def items_of(numbers, collections):
    return [{"pk": {"S": str(n % collections)}, "sk": {"S": f"{n * 7 % 64:02}"}} for n in numbers]


def in_order(items):
    return sorted(items, key=lambda item: item["sk"]["S"])


async def eventually(db, items, region=HERE, **members):
    async with asyncio.timeout(60):
        while in_order((await db.call("Scan", region, **members))["Items"]) != in_order(items):  # noqa: ASYNC110
            await asyncio.sleep(0.05)


async def moment(db):
    await db.advance(5)
    at = db.now()
    await db.advance(5)
    return at


@pytest.mark.parametrize("collections", [1, 64])
@on_loop
async def test_indexes_regions_restores_and_exports_have_just_the_items(collections):
    """Within one item collection, the filler's key looks like an item's."""
    async with started(f"--regions={HERE},{THERE}") as db:
        await db.on_table("CreateTable", **SORTED)
        await settle(db)
        await db.replicate()
        first, later = items_of(range(32), collections), items_of(range(32, 64), collections)
        for item in first:
            await db.on_table("PutItem", Item=item)
        switch = {"PointInTimeRecoveryEnabled": True}
        await db.on_table("UpdateContinuousBackups", PointInTimeRecoverySpecification=switch)
        await settle(db)
        table = StreamedTable(db, (await db.on_table("DescribeTable"))["Table"]["LatestStreamArn"])
        await table.roll_over()
        start = await moment(db)
        for _ in range(3):
            await table.split()
        assert len(await table.shards()) == 16
        for item in later:
            await db.on_table("PutItem", Item=item)
        for region in (HERE, THERE):
            await eventually(db, first + later, region, TableName="items")
            await eventually(db, first + later, region, TableName="items", IndexName="by-sk")
        await db.advance(3600)
        end = await moment(db)

        restore = {"SourceTableName": "items", "TargetTableName": "copy", "RestoreDateTime": end}
        await db.call("RestoreTableToPointInTime", **restore)
        await settle(db)
        await eventually(db, first + later, TableName="copy")
        bucket = db.buckets.make("out")
        await export(db, **since(start, ExportToTime=end))
        assert in_order(each["NewImage"] for each in lines_under(bucket, "/data/")) == in_order(
            later
        )


@on_loop
async def test_one_split_closes_the_empty_shard_of_each_region_of_a_strong_table():
    async with three_regions() as db:
        await db.on_table("CreateTable", **SORTED)
        await settle(db)
        await make_strong(db)
        arns = {}
        for region in (HERE, strong_tables.THERE):
            made = await db.on_table("UpdateTable", region, **STREAM)
            arns[region] = made["TableDescription"]["LatestStreamArn"]
            assert await db.router(region).catalog.wait_for(lambda view: not view.jobs, 60)
        stretch = db.stretch.admin
        table_id = stretch.catalog.view.tables["items"].table_id
        count = len(stretch.catalog.view.partitions(table_id).rows)
        await stretch.api.SplitPartitions(SplitPartitionsRequest(target="items"), None)
        assert await stretch.catalog.wait_for(
            lambda view: len(view.partitions(table_id).rows) == 2 * count and not view.jobs, 60
        )
        for region, arn in arns.items():
            described = await db.call("DescribeStream", region, StreamArn=arn)
            shards = described["StreamDescription"]["Shards"]
            closed = [each["ShardId"] for each in shards if not is_open(each)]
            parents = [each.get("ParentShardId") for each in shards if is_open(each)]
            assert (len(closed), sorted(parents)) == (count, sorted(2 * closed))


@pytest.mark.parametrize("collections", [1, 64])
@on_loop
async def test_a_conversion_copies_just_the_items(collections):
    copy_round, splits = Copier.copy_round, []

    async def split_after_the_first(copier):
        await copy_round(copier)
        while len(splits) < 3:
            splits.append(await table.split())

    async with three_regions() as db:
        await db.on_table("CreateTable", **SORTED)
        await settle(db)
        for item in (items := items_of(range(32), collections)):
            await db.on_table("PutItem", Item=item)
        made = await db.on_table("UpdateTable", **STREAM)
        await settle(db)
        table = StreamedTable(db, made["TableDescription"]["LatestStreamArn"])
        with mock.patch.object(Copier, "copy_round", split_after_the_first):
            await make_strong(db)
        assert len(await table.shards()) == 15
        await eventually(db, items, TableName="items")
        await eventually(db, items, TableName="items", IndexName="by-sk")
