"""Transactions of up to 4 MB, in the shapes that are largest as JSON, on a table with a stream and indexes."""

import asyncio
import base64
import random

import pytest

from tests.local.database import STREAM, Refused, on_loop, started

KB = 1000
SHAPES = {
    "binary": lambda size, n: {"B": base64.b64encode(random.Random(n).randbytes(size)).decode()},
    "numbers": lambda size, n: {"L": [{"N": str(n)}] * (size // 3)},
    "control characters": lambda size, n: {"S": chr(n) * size},
    "empty strings": lambda size, n: {"L": [{"N": str(n)}] + [{"S": ""}] * size},
    "exponents": lambda size, n: {"L": [{"N": f"{n}E-130"}] * (size // 3)},
}


async def create(db, global_count=1, local_count=1):
    """Each index has the keys only, but for one global index."""

    def indexes(count, prefix, keys):
        return [
            {
                "IndexName": f"{prefix}{number}",
                "KeySchema": [
                    {"AttributeName": name, "KeyType": kind}
                    for name, kind in zip(keys, ("HASH", "RANGE"), strict=False)
                ],
                "Projection": {
                    "ProjectionType": "KEYS_ONLY" if number or prefix == "local" else "ALL"
                },
            }
            for number in range(count)
        ]

    await db.on_table(
        "CreateTable",
        KeySchema=indexes(1, "", ("pk", "sk"))[0]["KeySchema"],
        AttributeDefinitions=[
            {"AttributeName": n, "AttributeType": "S"} for n in ("pk", "sk", "g")
        ],
        BillingMode="PAY_PER_REQUEST",
        GlobalSecondaryIndexes=indexes(global_count, "global", ("g",)),
        LocalSecondaryIndexes=indexes(local_count, "local", ("pk", "g")),
        **STREAM,
    )


def key(number):
    return {"pk": {"S": "p"}, "sk": {"S": f"{number:03}"}}


def puts(count, value, mark):
    items = [{**key(number), "g": {"S": mark}, "v": value} for number in range(count)]
    return [{"Put": {"TableName": "items", "Item": item}} for item in items]


async def marks(db, **index):
    """Return the attribute `g` of each item or entry."""
    found, start = [], {}
    while True:
        page = await db.on_table("Scan", ProjectionExpression="g", **index, **start)
        found += [item["g"]["S"] for item in page["Items"]]
        if "LastEvaluatedKey" not in page:
            return found
        start = {"ExclusiveStartKey": page["LastEvaluatedKey"]}


async def until_indexed(db, name, expected):
    async with asyncio.timeout(90):
        while await marks(db, IndexName=name) != expected:  # noqa: ASYNC110
            await asyncio.sleep(0)


async def events(db):
    arn = (await db.on_table("DescribeTable"))["Table"]["LatestStreamArn"]
    (shard,) = (await db.call("DescribeStream", StreamArn=arn))["StreamDescription"]["Shards"]
    place = {"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
    found, iterator = [], (await db.call("GetShardIterator", **place))["ShardIterator"]
    while (page := await db.call("GetRecords", ShardIterator=iterator))["Records"]:
        found += [each["eventName"] for each in page["Records"]]
        iterator = page["NextShardIterator"]
    return found


@pytest.mark.parametrize(
    ("shape", "count", "size"),
    [
        ("binary", 10, 405 * KB),
        ("numbers", 10, 405 * KB),
        ("control characters", 10, 405 * KB),
        ("empty strings", 3, 405 * KB),
        # 76 MB as JSON, which is more than a frame. On a crowded machine that can outlast a request's deadline.
        pytest.param("exponents", 4, 405 * KB, marks=pytest.mark.timed),
    ],
)
@on_loop
async def test_items_are_put_replaced_and_deleted(shape, count, size):
    async with started() as db:
        await create(db)
        for number, mark in enumerate(("first", "second"), 1):
            actions = puts(count, SHAPES[shape](size, number), mark)
            await db.call("TransactWriteItems", TransactItems=actions, ClientRequestToken=mark)
            assert await marks(db, IndexName="local0", ConsistentRead=True) == [mark] * count
        await db.call("TransactWriteItems", TransactItems=actions, ClientRequestToken=mark)
        deletes = [{"Delete": {"TableName": "items", "Key": key(n)}} for n in range(count)]
        await db.call("TransactWriteItems", TransactItems=deletes)
        assert await marks(db, ConsistentRead=True) == []
        await until_indexed(db, "global0", [])
        assert await events(db) == ["INSERT"] * count + ["MODIFY"] * count + ["REMOVE"] * count


@on_loop
async def test_a_hundred_large_items_with_all_indexes_are_updated_together_or_not_at_all():
    async with started() as db:
        await create(db, 20, 5)
        for action in puts(100, SHAPES["binary"](400 * KB, 1), "old"):
            await db.call("PutItem", **action["Put"])
        change = {
            "TableName": "items",
            "UpdateExpression": "SET g = :g",
            "ExpressionAttributeValues": {":g": {"S": "new"}},
        }
        actions = [{"Update": {**change, "Key": key(number)}} for number in range(100)]
        failing = {"Update": {**actions[-1]["Update"], "ConditionExpression": "g = :g"}}
        with pytest.raises(Refused, match=r"\[(None, ){99}ConditionalCheckFailed\]"):
            await db.call("TransactWriteItems", TransactItems=[*actions[:-1], failing])
        assert await marks(db, ConsistentRead=True) == ["old"] * 100
        await db.call("TransactWriteItems", TransactItems=actions)
        assert await marks(db, ConsistentRead=True) == ["new"] * 100
        for name in ("global0", "global19"):
            await until_indexed(db, name, ["new"] * 100)
