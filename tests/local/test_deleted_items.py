"""Everything that reads many items gets past long runs of deleted ones on LevelDB, and passes them once."""

import asyncio
from collections import Counter

import pytest

from datamodel.items.key_encoding import table_id_of
from storagenode.engines import stop_keys
from storagenode.engines.engine import DATA
from storagenode.engines.leveldb import cursors as leveldb_cursors
from storagenode.engines.leveldb import seeking
from storagenode.workers.expiry import expirer
from tests.conformance.tables import create_request
from tests.local.database import HERE, INDEX, THERE, on_loop, started
from tests.support import queues

ITEMS = 200
ALIVE = [f"k{number:03}" for number in range(0, ITEMS, 50)]


@pytest.fixture(autouse=True)
def passed(monkeypatch):
    """Every deletion leaves a stop key and each of them is a pause. Counts those that cursors pass, by kind."""
    monkeypatch.setattr(stop_keys, "SPACING", 1)
    monkeypatch.setattr(leveldb_cursors, "PAUSE_S", 0)
    counts = Counter()
    monkeypatch.setattr(stop_keys.StopKeys, "note", lambda _, key: counts.update([key[:1]]))
    return counts


async def write(db, requests):
    for at in range(0, len(requests), 25):
        await db.call("BatchWriteItem", RequestItems={"items": requests[at : at + 25]})


async def fill_and_thin_out(db, key_of, **attributes):
    names = [f"k{number:03}" for number in range(ITEMS)]
    await write(db, [{"PutRequest": {"Item": key_of(name) | attributes}} for name in names])
    await write(db, [{"DeleteRequest": {"Key": key_of(n)}} for n in names if n not in ALIVE])


def plain_key(name):
    return {"pk": {"S": name}}


async def settle(db):
    assert await db.router(HERE).catalog.wait_for(lambda view: not view.jobs, 60)


async def expire(db):
    wanted = {"Enabled": True, "AttributeName": "ttl"}
    await db.on_table("UpdateTimeToLive", TimeToLiveSpecification=wanted)
    await settle(db)
    await db.advance(0)


@pytest.mark.parametrize("is_forward", [True, False])
@on_loop
async def test_a_query_over_a_queue_lets_the_loop_turn(tmp_path, monkeypatch, is_forward):
    monkeypatch.setattr("storagenode.replicas.reads.scans.STEP_S", 0)
    # A slice grows with its wait, so on a busy machine one could take most of the steps.
    monkeypatch.setattr("storagenode.replicas.reads.scans.LONG_SLICE_S", 0)
    async with started("--data-dir", str(tmp_path)) as db:
        await db.call("CreateTable", **create_request("items", "SS"))
        await fill_and_thin_out(db, lambda name: {"pk": {"S": "q"}, "sk": {"S": name}})
        query = asyncio.ensure_future(
            db.on_table(
                "Query",
                KeyConditionExpression="pk = :q",
                ExpressionAttributeValues={":q": {"S": "q"}},
                ScanIndexForward=is_forward,
            )
        )
        turns = 0
        while not query.done():
            turns += 1
            await asyncio.sleep(0)
        assert turns > ITEMS / 2
        found = query.result()
        assert [item["sk"]["S"] for item in found["Items"]] == ALIVE[:: 1 if is_forward else -1]
        assert found["ScannedCount"] == len(ALIVE)
        assert "LastEvaluatedKey" not in found


@on_loop
async def test_polls_of_a_queue_and_its_indexes_pass_no_deleted_item_again(tmp_path, monkeypatch):
    monkeypatch.setattr(seeking, "SLOW_STEP_S", 0)
    met = []
    monkeypatch.setattr(stop_keys.StopKeys, "note", lambda _, key: met.append(key))

    async def stop_keys_passed(items):
        await db.advance(0)
        met.clear()
        for index in queues.INDEXES:
            for is_forward in (True, False):
                assert (await db.on_table("Query", **queues.poll(index, is_forward)))[
                    "Items"
                ] == items
        table_id = db.router(HERE).catalog.view.tables["items"].table_id
        return sum(key.startswith(DATA) and table_id_of(key[1:]) == table_id for key in met)

    async with started("--data-dir", str(tmp_path)) as db:
        await db.call("CreateTable", **queues.creation("items"))
        await write(db, queues.puts(range(50)) + queues.deletions(range(50)))
        assert await stop_keys_passed([]) >= 4 * 50
        await write(db, queues.puts(range(50, 100)) + queues.deletions(range(50, 75)))
        await write(db, queues.deletions(range(76, 100)))
        assert await stop_keys_passed([queues.item(75)]) == 0


@on_loop
async def test_backfill_copy_backup_and_expiry_find_the_items_between_deleted_ones(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(stop_keys, "SPACING", 8)
    flags = ("--data-dir", str(tmp_path), "--regions", f"{HERE},{THERE}")
    async with started(*flags) as db:
        await db.create()
        await fill_and_thin_out(db, plain_key, g={"S": "g"}, ttl={"N": str(int(db.now()) - 5)})
        assert await db.keys() == ALIVE

        backup = await db.on_table("CreateBackup", BackupName="all")
        await settle(db)
        arn = backup["BackupDetails"]["BackupArn"]
        await db.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="restored")
        await settle(db)
        assert (await db.call("Scan", TableName="restored"))["Count"] == len(ALIVE)

        await db.on_table(
            "UpdateTable",
            AttributeDefinitions=INDEX["AttributeDefinitions"],
            GlobalSecondaryIndexUpdates=[{"Create": INDEX["GlobalSecondaryIndexes"][0]}],
        )
        await settle(db)
        assert await db.keys(IndexName="byg") == ALIVE

        await db.replicate()
        assert await db.keys(THERE) == ALIVE

        await expire(db)
        assert await db.keys() == []


@on_loop
async def test_expiry_passes_each_deleted_note_a_few_times_only(tmp_path, monkeypatch, passed):
    monkeypatch.setattr(expirer, "DELETES_PER_ROUND_MAX", 10)
    async with started("--data-dir", str(tmp_path)) as db:
        await db.create()
        past = {"ttl": {"N": str(int(db.now()) - 5)}}
        await write(db, [{"PutRequest": {"Item": plain_key(str(n)) | past}} for n in range(ITEMS)])
        await expire(db)
        assert await db.keys() == []
        assert 0 < passed[b"e"] <= 2 * ITEMS

        await db.put("earlier than all", ttl={"N": str(int(db.now()) - 1000)})
        await db.advance(0)
        assert await db.keys() == []


@on_loop
async def test_stop_keys_stay_hidden_after_a_restart(tmp_path, passed):
    async with started("--data-dir", str(tmp_path)) as db:
        await db.create()
        await fill_and_thin_out(db, plain_key)
    async with started("--data-dir", str(tmp_path)) as db:
        assert await db.keys() == ALIVE
    assert passed[b"d"]
