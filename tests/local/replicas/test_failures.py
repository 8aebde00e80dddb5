"""A bug on a storage node costs one request, a misread record a moment, and the tests' own check sees both."""

import asyncio
import logging

import pytest

from datamodel.errors import Corruption
from datamodel.items.items import decode_item
from datamodel.items.stored_items import open_record, pack_record, record_size
from runtime.process.logging_setup import JsonFormatter, TextFormatter
from runtime.process.waiting import until
from storagenode.engines.engine import data_range
from storagenode.repair import rechecking
from tests.conformance.tables import create_request
from tests.local.database import HERE, INDEX, STREAM, Refused, on_loop, started
from tests.support import serving, vectors

KEY = {"pk": {"S": "a"}}
VALUES = {"TableName": "items", "ExpressionAttributeValues": {":v": {"S": "poison"}}}
UPDATE = {"Key": KEY, "UpdateExpression": "SET v = :v", **VALUES}
REQUESTS = [
    ("Scan", {"FilterExpression": "v = :v", **VALUES}),
    ("UpdateItem", UPDATE),
    ("TransactWriteItems", {"TransactItems": [{"Update": UPDATE}]}),
    *(
        (
            "TransactWriteItems",
            {"TransactItems": [{"Update": UPDATE}, {"Put": {"TableName": name, "Item": KEY}}]},
        )
        for name in ("older", "newer")
    ),
]


def storage_of(db):
    return db._instance.clusters[HERE].storage


@on_loop
async def test_a_request_that_a_node_cannot_read_fails_once_and_alone(monkeypatch):
    for module in ("evaluation", "reads.query_pages"):
        monkeypatch.setattr(
            f"storagenode.replicas.{module}.decode_item",
            lambda body: decode_item(body.replace(b"poison", b'"')),
        )
    async with started() as db:
        for name in ("older", "items", "newer"):
            await db.call("CreateTable", **create_request(name, "S"))
        for count, (operation, members) in enumerate(REQUESTS, 1):
            with pytest.raises(Refused, match="#InternalServerError"):
                await db.call(operation, **members)
            assert storage_of(db).node.failures.count == count
            with pytest.raises(AssertionError, match="request handler failed"):
                serving.check()
        for name in ("older", "items", "newer"):
            await db.call(
                "PutItem", TableName=name, Item=KEY, ConditionExpression="attribute_not_exists(pk)"
            )


@on_loop
async def test_a_failed_search_leaves_the_vectors_to_the_searches_behind_it(monkeypatch):
    monkeypatch.setattr("storagenode.replicas.reads.vectors.ranges.parse_projection", None)
    async with started() as db:
        await db.call("CreateTable", **vectors.table(vectors.index()))
        await db.on_table("PutItem", Item=vectors.item("a", [1, 2]))
        await db.advance(0)
        failed, found = await asyncio.gather(
            db.call("SearchVectors", **vectors.search([1, 2], ProjectionExpression="pk")),
            db.call("SearchVectors", **vectors.search([1, 2])),
            return_exceptions=True,
        )
    assert "#InternalServerError" in str(failed)
    assert vectors.keys(found) == ["a"]
    assert len(serving.take_alarms()) == 1


@pytest.mark.parametrize("encryption", ["off", "on"])
@on_loop
async def test_the_only_replicas_of_catalog_table_and_index_return(
    monkeypatch, tmp_path, encryption
):
    monkeypatch.setattr(rechecking, "PAUSE_S", 0.001)
    async with started("--data-dir", str(tmp_path), "--encryption", encryption) as db:
        await db.create(**STREAM, **INDEX)
        await db.put("a", g={"S": "g"})
        replicas = list(storage_of(db).node.replicas.values())
        for replica in replicas:
            replica.fail(Corruption("item", "a checksum", "another"))
        async with asyncio.timeout(30):
            await until(lambda: all(each.status.is_leading for each in replicas))
            await db.put("b", g={"S": "g"})
            while await db.keys(IndexName="byg") != ["a", "b"]:
                pass
    with pytest.raises(AssertionError, match="replica out of service"):
        serving.check()


@on_loop
async def test_background_work_survives_a_stored_body_that_is_malformed(caplog):
    async with started() as db:
        await db.create()
        await db.put("malformed")
        await db.put("expired", t={"N": str(int(db.now()))})
        engine = storage_of(db).core.engine
        records = list(engine.iterate(*data_range(b"", b"\xff")))
        ((key, record),) = (
            each for each in records if open_record(each[1]) == b'{"pk":{"S":"malformed"}}'
        )
        engine.write([(key, pack_record(b"{", record_size(record), 1, 1))])
        await db.on_table(
            "UpdateTimeToLive", TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"}
        )
        await db.advance(60)
        assert await db.on_table("GetItem", Key={"pk": {"S": "expired"}}) == {}
        await db.on_table(
            "UpdateTable",
            AttributeDefinitions=INDEX["AttributeDefinitions"],
            GlobalSecondaryIndexUpdates=[{"Create": INDEX["GlobalSecondaryIndexes"][0]}],
        )
        async with asyncio.timeout(30):
            await until(lambda: "an index waits for a malformed item" in caplog.text)
        await db.put("other")


@pytest.mark.parametrize("formatter", [JsonFormatter("node"), TextFormatter(coloured=False)])
@pytest.mark.parametrize("alarm", serving.ALARMS)
def test_the_check_reads_the_log_of_another_process_to_its_end(tmp_path, formatter, alarm):
    line = formatter.format(
        logging.makeLogRecord({"name": "storagenode.node", "msg": alarm, "levelname": "ERROR"})
    )
    with (tmp_path / "log").open("a+") as log:
        serving.watch(log, log)
        print(line[:-5], end="", file=log, flush=True)
        serving.check()
        print(line[-5:], file=log)
    serving.release(log)
    with pytest.raises(AssertionError, match=alarm):
        serving.check()
