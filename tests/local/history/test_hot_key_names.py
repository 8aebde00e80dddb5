"""`quorate top` and the heat map name hot keys, although storage nodes know them only by their digests."""

import json

import pytest

from admin.control.access.gate import Gate
from admin.control.console import survey
from catalog.rows import ADMIN_LEASE, SettingRow
from catalog.stored_rows import row_key
from datamodel.items.key_encoding import encode_key
from proto import admin_pb2
from runtime.cluster.key_names import KeyReader
from runtime.process.relay import ANY_TABLE
from tests.local.backups.bucket_jobs import admin_of
from tests.local.console.test_admin import relay
from tests.local.database import HERE, on_loop, started
from tests.local.history.test_contributor_insights import DEFINITION, ODD, key

KEY, PARTITION_KEY, INDEX_KEY = key(ODD, -2.5), {"pk": {"S": ODD}}, {"g": {"B": "AAE="}}
ITEM = KEY | INDEX_KEY
LOCAL_INDEX = {
    "IndexName": "local",
    "KeySchema": [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "g", "KeyType": "RANGE"},
    ],
    "Projection": {"ProjectionType": "KEYS_ONLY"},
}


def query(attributes, **more):
    ((name, value),) = attributes.items()
    condition = {
        "KeyConditionExpression": f"{name} = :v",
        "ExpressionAttributeValues": {":v": value},
    }
    return lambda db: db.on_table("Query", **condition, **more)


def put(db):
    return db.on_table("PutItem", Item=ITEM | {"fill": {"S": f"{db.now()}"}})


async def put_and_delete(db):
    await db.on_table("PutItem", Item=KEY)
    await db.on_table("DeleteItem", Key=KEY)


TRAFFIC = {
    "get without an item": (lambda db: db.on_table("GetItem", Key=KEY), None, KEY),
    "batch without an item": (
        lambda db: db.call(
            "BatchGetItem", RequestItems={"items": {"Keys": [key(f"{db.now()}", 1), KEY]}}
        ),
        None,
        KEY,
    ),
    "query without an item": (query(PARTITION_KEY), None, PARTITION_KEY),
    "query of an empty index": (query(INDEX_KEY, IndexName="byg"), "byg", INDEX_KEY),
    "put": (put, None, KEY),
    "put into an index": (put, "byg", INDEX_KEY),
    "put and delete": (put_and_delete, None, KEY),
}


def as_text(attributes):
    return [[name, *value.values()] for name, value in attributes.items()]


@pytest.mark.parametrize(("send", "index", "expected"), TRAFFIC.values(), ids=TRAFFIC)
@on_loop
async def test_a_hot_key_is_named(monkeypatch, send, index, expected):
    monkeypatch.setattr(Gate, "passes", lambda *_: True)  # the admin is called without gRPC
    monkeypatch.setattr(survey, "FRESH_S", 0)
    monkeypatch.setattr("storagenode.replicas.load.POLL_S", 1e-6)
    async with started() as db:
        await db.create(**DEFINITION)
        await relay(db, "Overview")  # rates count from the first look
        for _ in range(200):
            await send(db)
        asked = admin_pb2.HotPartitionsRequest(table_name="items", partitions=9, keys=1)
        top = await admin_of(db).api.HotPartitions(asked, None)
        request = {"table": "items"} | ({"index": index} if index else {})
        heat = (await relay(db, "HeatMap", request, readable_table_id=ANY_TABLE))["whole"]
    (partition,) = (each for each in top.partitions if each.state.index_name == (index or ""))
    (partition_key,) = (each for each in top.partition_keys if each.index_name == (index or ""))
    first = dict([next(iter(expected.items()))])
    assert (json.loads(partition.keys[0].key), json.loads(partition_key.key)) == (expected, first)
    assert heat["keys"][0]["name"] == as_text(expected)
    assert heat["partition_keys"][0]["name"] == as_text(first)


@pytest.mark.parametrize("more", [{}, {"LocalSecondaryIndexes": [LOCAL_INDEX]}])
@on_loop
async def test_a_key_is_read_as_far_as_items_tell_it_and_that_is_no_load(more):
    async with started() as db:
        await db.create(**DEFINITION, **more)
        await put(db)
        await db.on_table("PutItem", Item=key("gone", 1) | INDEX_KEY)
        await db.on_table("DeleteItem", Key=key("gone", 1))
        admin = admin_of(db)
        view = admin.catalog.view
        table = view.tables["items"]
        assert table.key_schema.secret
        keys = [
            encode_key(table.table_id, table.key_schema, each)
            for each in (KEY, key(ODD, 7), key("gone", 1))
        ]
        lease = row_key(SettingRow(ADMIN_LEASE, {}))
        found = await KeyReader(admin.catalog, admin._client).attributes([*keys, lease])
        assert [found[each] for each in keys] == [KEY, PARTITION_KEY, {}]
        assert ADMIN_LEASE in str(found[lease])
        assert list(found[lease]) == ["pk", "sk"]
        replicas = db._instance.regions[HERE].storage.node.replicas
        assert {
            each.status.load.reads for each in replicas.values() if each.table_id == table.table_id
        } == {0}
