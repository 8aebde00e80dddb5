"""What clients are told when a node is busy, or drops their request."""

import pytest

from proto.wire.messages import Unavailable
from proto.wire.overload import DEADLINE_PASSED, QUEUE_OLD, ends_transaction
from storagenode.replicas.reads.vectors import searches
from storagenode.replicas.shedding import Deadline
from storagenode.serving.requests import Requests
from tests.conformance.tables import create_request
from tests.local.database import HERE, Refused, on_loop, started
from tests.support import vectors

KEY = {"pk": {"S": "a"}}
TABLES = ("quiet", "busy")  # the first has the primary partition of a transaction
PUT = [{"PutRequest": {"Item": KEY}}]
THROTTLED = {
    "GetItem": {"TableName": "busy", "Key": KEY},
    "PutItem": {"TableName": "busy", "Item": KEY},
    "Scan": {"TableName": "busy"},
    "BatchWriteItem": {"RequestItems": {"busy": PUT}},
    "TransactGetItems": {"TransactItems": [{"Get": {"TableName": n, "Key": KEY}} for n in TABLES]},
    "TransactWriteItems": {
        "TransactItems": [{"Put": {"TableName": n, "Item": KEY}} for n in TABLES]
    },
}


@on_loop
async def test_a_busy_partition_is_asked_once_and_its_clients_are_throttled(monkeypatch):
    answer, groups, refused = Requests._answer, [], []

    def refuse(requests, link, message, is_due):
        is_new_work = getattr(message, "timeout_ms", 0) and not ends_transaction(message)
        if getattr(message, "group", 0) in groups and is_new_work:
            refused.append(message)
            link.send(Unavailable(message.id, QUEUE_OLD))
        else:
            answer(requests, link, message, is_due)

    monkeypatch.setattr(Requests, "_answer", refuse)
    async with started() as db:
        replicas = db._instance.clusters[HERE].storage.node.replicas
        for name in TABLES:
            await db.call("CreateTable", **create_request(name, "S"))
            await db.call("Scan", TableName=name)
        services = db.router(HERE).services
        table_id = services.tables.get("busy").table_id
        groups += [group for group, each in replicas.items() if each.table_id == table_id]
        for count, (operation, members) in enumerate(THROTTLED.items(), 1):
            with pytest.raises(Refused, match="#ThrottlingException"):
                await db.call(operation, **members)
            assert len(refused) == count, operation
        got = await db.call("BatchGetItem", RequestItems={n: {"Keys": [KEY]} for n in TABLES})
        assert (list(got["UnprocessedKeys"]), got["Responses"]["quiet"]) == (["busy"], [])
        written = await db.call("BatchWriteItem", RequestItems=dict.fromkeys(TABLES, PUT))
        assert written["UnprocessedItems"] == {"busy": PUT}
        select = {"Statement": "SELECT * FROM busy WHERE pk = 'a'"}
        (one,) = (await db.call("BatchExecuteStatement", Statements=[select]))["Responses"]
        assert one["Error"]["Code"] == "ThrottlingError"
        batches = ("BatchGetItem", "BatchWriteItem", "BatchExecuteStatement")
        assert [services.metrics.operation(n).overload_refusals for n in batches] == [1, 2, 1]


@on_loop
async def test_a_search_is_dropped_at_its_deadline_and_throttled_at_a_full_queue(monkeypatch):
    search, dropped = searches.VectorSearches.search, []

    def behind_a_late_one(self, query, done, deadline):
        search(self, query, dropped.append, Deadline(deadline._link, 1, -1.0))
        search(self, query, done, deadline)

    monkeypatch.setattr(searches.VectorSearches, "search", behind_a_late_one)
    async with started() as db:
        await db.call("CreateTable", **vectors.table(vectors.index()))
        await db.advance(0)
        for _ in range(2):  # the first search loads the vectors
            await db.call("SearchVectors", **vectors.search([1, 2]))
        assert dropped[-1].reason == DEADLINE_PASSED
        monkeypatch.setattr(searches, "WAITING_MAX", 0)
        with pytest.raises(Refused, match="#ThrottlingException"):
            await db.call("SearchVectors", **vectors.search([1, 2]))
