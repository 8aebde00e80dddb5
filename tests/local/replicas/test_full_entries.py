"""Small requests whose outcome is more than one log entry takes, because a stream keeps the old items."""

import pytest

from tests.conformance.tables import create_request
from tests.local.database import STREAM, on_loop, started

pytestmark = pytest.mark.parametrize("count", [20, 25])  # an entry takes 20 such items


async def fill(db, count):
    await db.create(**STREAM)
    for number in range(count):
        await db.put(f"k{number}", v={"S": "x" * 400_000})
    return [{"pk": {"S": f"k{number}"}} for number in range(count)]


@on_loop
async def test_a_batch_leaves_unprocessed_what_does_not_fit(count):
    async with started() as db:
        left = {"items": [{"DeleteRequest": {"Key": key}} for key in await fill(db, count)]}
        left = (await db.call("BatchWriteItem", RequestItems=left))["UnprocessedItems"]
        assert bool(left) == (count > 20)
        if left:
            assert not (await db.call("BatchWriteItem", RequestItems=left))["UnprocessedItems"]
        assert await db.keys() == []


@on_loop
async def test_an_acknowledged_transaction_is_done_whole(count):
    async with started() as db:
        await db.call("CreateTable", **create_request("first", "S"))
        keys = await fill(db, count)
        actions = [{"Delete": {"TableName": "items", "Key": key}} for key in keys]
        actions.append({"Put": {"TableName": "first", "Item": keys[0]}})
        await db.call("TransactWriteItems", TransactItems=actions)
        await db.put("k19")
        assert await db.keys(ConsistentRead=True) == ["k19"]
