"""An expiry in a global table has the expired version's time stamp. The table's past has it at its real time."""

import asyncio

import grpc
import pytest

from admin.admin_api import AdminServer
from cli.backups.past import Past
from cli.connecting.connection import AdminTarget
from tests.local.backups.bucket_jobs import TABLE_ARN, lines_under, since
from tests.local.database import HERE, THERE, on_loop, started

HOUR_S = 3600


async def settled(db, region, operation, **members):
    await db.call(operation, region, **members)
    assert await db.router(region).catalog.wait_for(lambda view: not view.jobs, 60)


async def later(db, region, keys):
    """Let an hour pass, wait until a region has these keys, and return a time at which it had them."""
    await db.advance(HOUR_S)
    async with asyncio.timeout(60):
        while await db.keys(region) != keys:
            await db.advance(1)
            await asyncio.sleep(0.05)
    await db.advance(5)
    at = db.now()
    await db.advance(5)
    return at


async def history(db, region, key):
    server = AdminServer(db._instance.regions[region].admin.api, grpc.aio.server())
    port = await server.start("127.0.0.1:0")
    try:
        pages = Past(AdminTarget(f"127.0.0.1:{port}")).history("items", key)
        return [each for page in await asyncio.to_thread(list, pages) for each in page.versions]
    finally:
        await server.stop(0)


@pytest.mark.parametrize("region", [HERE, THERE])
@on_loop
async def test_restores_exports_and_history_have_the_item_until_its_deletion(region):
    async with started(f"--regions={HERE},{THERE}") as db:
        await db.create()
        await db.replicate()
        expiry = {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "e"}}
        await settled(db, HERE, "UpdateTimeToLive", TableName="items", **expiry)
        recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
        await settled(db, region, "UpdateContinuousBackups", TableName="items", **recovery)
        start = await later(db, region, [])
        item = {"pk": {"S": "a"}, "e": {"N": str(int(start + 1.9 * HOUR_S))}}
        await db.on_table("PutItem", Item=item)
        before = await later(db, region, ["a"])
        after = await later(db, region, [])

        for name, begin, end, old, new in (
            ("before", start, before, None, item),
            ("after", before, after, item, None),
        ):
            restore = {"SourceTableName": "items", "TargetTableName": name, "RestoreDateTime": end}
            await settled(db, region, "RestoreTableToPointInTime", **restore)
            found = await db.call("Scan", region, TableName=name)
            assert found["Items"] == ([new] if new else [])

            bucket = db.buckets.make(name)
            export = {"TableArn": TABLE_ARN.replace(HERE, region), **since(begin, ExportToTime=end)}
            await settled(db, region, "ExportTableToPointInTime", S3Bucket=name, **export)
            (line,) = lines_under(bucket, "/data/")
            assert (line.get("OldImage"), line.get("NewImage")) == (old, new)

        deleted, written, *_ = await history(db, region, {"pk": item["pk"]})
        assert (bool(deleted.item), bool(written.item)) == (False, True)
        assert start < written.time_us / 1e6 < before < deleted.time_us / 1e6 < after
