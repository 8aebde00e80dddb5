"""Asking for the warm throughput that a table on demand shows anyway gives it the partitions for that."""

import pytest

from admin.control.tables.table_jobs import wanted_partitions
from tests.local.database import HERE, INDEX, on_loop, started

WARM = {"WarmThroughput": {"WriteUnitsPerSecond": 4000}}
WARM_INDEX = {"GlobalSecondaryIndexes": [INDEX["GlobalSecondaryIndexes"][0] | WARM]}
UPDATE_INDEX = {"GlobalSecondaryIndexUpdates": [{"Update": {"IndexName": "byg", **WARM}}]}


@pytest.mark.parametrize(
    ("created", "updated", "partitions"),
    [
        ({}, {}, {0: 1, 1: 1}),
        (WARM, {}, {0: 4, 1: 1}),
        ({}, WARM, {0: 4, 1: 1}),
        (WARM_INDEX, {}, {0: 1, 1: 4}),
        ({}, UPDATE_INDEX, {0: 1, 1: 4}),
    ],
)
@on_loop
async def test_the_wish_is_stored(created, updated, partitions):
    async with started() as db:
        await db.create(**INDEX | created)
        if updated:
            await db.on_table("UpdateTable", **updated)
        stored = await db.router(HERE).catalog.fetch_table("items")
        assert wanted_partitions(stored) == partitions
