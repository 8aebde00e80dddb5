"""The cluster's own reads and writes of a table follow a real split, and the audit trail passes a real lock."""

from types import SimpleNamespace

import pytest

from admin.triggers.delivery.feeds import Feeds
from admin.triggers.delivery.sources import Source
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import encode_key
from proto.admin_pb2 import SplitPartitionsRequest
from proto.wire.messages import WrongPartition
from runtime.audit.table import TrailTable
from runtime.audit.trail import Entry
from runtime.cluster.key_names import KeyReader
from tests.local.backups.bucket_jobs import admin_of
from tests.local.database import on_loop, started
from tests.local.encryption.locked_tables.keyed import encrypted, new_key, switch

EVENTS = [f"event {number:02d}" for number in range(20)]
KEYS = [{"pk": {"S": "p"}, "sk": {"S": each}} for each in EVENTS]
DAY_S = 86_400


class SplitsFirst:
    """The admin's cluster client. The table `items` is split while the first request is on its way."""

    def __init__(self, database):
        self._admin, self.answers = admin_of(database), []
        self.next_request_id = self._admin._client.next_request_id

    async def request(self, *arguments):
        if not self.answers:
            catalog = self._admin.catalog
            table_id = catalog.view.tables["items"].table_id
            await self._admin.api.SplitPartitions(SplitPartitionsRequest(target="items"), None)
            assert await catalog.wait_for(lambda view: len(view.partitions(table_id)) == 2, 60)
        self.answers.append(await self._admin._client.request(*arguments))
        return self.answers[-1]

    @property
    def has_missed(self):
        return isinstance(self.answers[0], WrongPartition)


def key_schema(sort_key):
    return [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": sort_key, "KeyType": "RANGE"},
    ]


async def create(database, names=("pk", "sk"), **members):
    """Create `items` with one partition, and return the admin's catalog once that has it."""
    await database.on_table(
        "CreateTable",
        KeySchema=key_schema("sk"),
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in names],
        BillingMode="PAY_PER_REQUEST",
        **members,
    )
    catalog = admin_of(database).catalog
    assert (await catalog.refresh_table("items")).status == "ACTIVE"
    return catalog


def entries(database):
    """Return `EVENTS`, a second apart from the last midnight on."""
    midnight_s = database.now() // DAY_S * DAY_S
    return [Entry(midnight_s + n, str(n), each.encode()) for n, each in enumerate(EVENTS)]


async def read(trail, written):
    first_s = written[0].time_s
    return [each async for page in trail.read(first_s, first_s + DAY_S) for each in page]


@pytest.mark.parametrize("call", ["write", "read", "read_back"])
@on_loop
async def test_the_audit_trail_follows_a_split(call):
    async with started() as database:
        catalog, client, written = await create(database), SplitsFirst(database), entries(database)
        calm = TrailTable("items", catalog, admin_of(database)._client)
        trail = TrailTable("items", catalog, client)
        await calm.write(written[::2] if call == "write" else written)
        if call == "write":
            await trail.write(written[1::2])
        if call == "read_back":
            newest_first = trail.read_back("", written[-1].time_s)
            found = [line.decode() async for _, line in newest_first][::-1]
        else:
            found = await read(trail, written)
        assert (found, client.has_missed) == (EVENTS, True)


@pytest.mark.parametrize("has_index", [False, True])
@on_loop
async def test_a_triggers_snapshot_follows_a_split_and_has_no_entries_of_local_indexes(has_index):
    index = {
        "IndexName": "byg",
        "KeySchema": key_schema("g"),
        "Projection": {"ProjectionType": "ALL"},
    }
    members = {"names": ("pk", "sk", "g"), "LocalSecondaryIndexes": [index]} if has_index else {}
    async with started() as database:
        catalog, client = await create(database, **members), SplitsFirst(database)
        for each in EVENTS:
            await database.put(each, sk={"S": "s"}, g={"S": "g"})
        source = Source(client, catalog, catalog.view.tables["items"].table_id, None)
        feeds, start, found = Feeds(SimpleNamespace(now_ms=lambda: 0), source), b"", []
        while start is not None:
            records, start = await feeds.items(start, 3)
            found += (decode_item(each.new)["pk"]["S"] for each in records)
        assert (sorted(found), client.has_missed) == (EVENTS, True)


@on_loop
async def test_a_key_is_named_although_its_partition_splits():
    async with started() as database:
        catalog, client = await create(database), SplitsFirst(database)
        for each in KEYS:
            await database.on_table("PutItem", Item=each)
        table = catalog.view.tables["items"]
        key = encode_key(table.table_id, table.key_schema, KEYS[-1])
        found = await KeyReader(catalog, client).attributes([key])
        assert (found, client.has_missed) == ({key: KEYS[-1]}, True)


@on_loop
async def test_the_audit_trail_is_written_but_not_read_while_its_table_is_locked():
    async with started() as database:
        key = await new_key(database)
        catalog, written = await create(database, **encrypted(key)), entries(database)
        trail = TrailTable("items", catalog, admin_of(database)._client)
        await trail.write(written[:10])
        await switch(database, key, is_on=False)
        await trail.write(written[10:])
        with pytest.raises(OSError, match=key):
            await read(trail, written)
        await switch(database, key, is_on=True)
        assert await read(trail, written) == EVENTS
