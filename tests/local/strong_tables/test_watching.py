"""What a region records about a strong table: metrics of its size, and the audit trail."""

import asyncio

import pytest

from services.metrics.series import CLUSTER, of_table, series_of
from tests.conformance.tables import create_request
from tests.local.database import INDEX, Refused, on_loop
from tests.local.history.test_known_traffic import stored
from tests.local.strong_tables.in_process import make_strong, three_regions
from tests.support.strong_tables import HERE, THERE, strong_request


async def wait_for_metric(db, region, series, at_least):
    """Return the metric's maximum once it has reached a value."""
    admin = db._instance.regions[region].admin
    while (found := await stored(db, series, region)) is None or found.maximum < at_least:
        await asyncio.sleep(0.05)
        await admin.reconcile_now()
        await admin.history.journal.write()
    return found.maximum


@on_loop
async def test_each_region_records_the_size_and_the_filling_of_an_index():
    async with three_regions("--backfill-rate", "5") as db:
        await db.call("CreateTable", THERE, **create_request("earlier", "S"))  # so that ids differ
        await db.create()
        await make_strong(db)
        for number in range(12):
            puts = [{"PutRequest": {"Item": {"pk": {"S": f"{number}-{n}"}}}} for n in range(25)]
            await db.call("BatchWriteItem", RequestItems={"items": puts})
        await db.advance(300)
        count = series_of(CLUSTER, "ItemCount", TableName="items")
        assert [await wait_for_metric(db, each, count, 300) for each in (HERE, THERE)] == [300, 300]
        await db.on_table(
            "UpdateTable",
            AttributeDefinitions=INDEX["AttributeDefinitions"],
            GlobalSecondaryIndexUpdates=[{"Create": INDEX["GlobalSecondaryIndexes"][0]}],
        )
        progress = of_table("OnlineIndexPercentageProgress", "items", "byg")
        assert await wait_for_metric(db, THERE, progress, 0.1) < 100


@on_loop
async def test_the_table_of_the_audit_trail_cannot_become_strong():
    async with three_regions("--audit", "table:trail") as db:
        await db.call("CreateTable", **create_request("trail", "SS"))
        with pytest.raises(Refused, match="The audit trail is not supported"):
            await db.call("UpdateTable", **strong_request("trail"))
