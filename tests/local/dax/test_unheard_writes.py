"""No cache keeps an item that a write through DAX has replaced, be it late or at a router that is cut off."""

import asyncio
import json
import time
from contextlib import asynccontextmanager

import pytest

from datamodel.errors import InternalServerError, ServiceUnavailableError, error_body
from router.transports.dax import reads, suspect_keys, writes
from router.transports.dax.call import DaxCall, Refused
from router.transports.dax.context import Client, DaxContext
from router.transports.dax.node import Node
from router.transports.dax.peers import RENEW_S, UNHEARD_WRITES_S
from router.transports.dax.suspect_keys import SUSPECT_S, SUSPECT_TTL_S
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.membership import LEASE_S
from services.dax.wire.cbor import decode_all, encode
from tests.local.database import HERE, on_loop, started
from tests.support.dax import CLUSTER

NEVER = {"ParameterName": "record-ttl-millis", "ParameterValue": "0"}


class Overlay:
    """An object with some attributes replaced."""

    def __init__(self, original, **replaced):
        self.__dict__.update(replaced, _original=original)

    def __getattr__(self, name):
        return getattr(self._original, name)


class Router:
    """A DAX node on its site's clock. It renews its row only when the test says so.

    Attributes:
        is_cut_off: Whether the catalog is out of its reach.
        next_answer: If set, the next request is not executed before `deliver`, and gets this answer, if any.
    """

    def __init__(self, site):
        self.is_cut_off, self.next_answer, self.deliver = False, None, None
        self._router = site.db.router(HERE)
        services = Overlay(
            self._router.services,
            catalog=Overlay(self._router.catalog, fetch=self._fetch),
            now=lambda: site.now,
            wall_clock=lambda: site.now,
        )
        self.node = Node(services, self._dispatch)
        self.node.task.cancel()

    async def _fetch(self, *arguments):
        if self.is_cut_off:
            raise CatalogUnavailable("cut off")
        return await self._router.catalog.fetch(*arguments)

    def _dispatch(self, operation, body, context, reply):
        if self.next_answer is None:
            self._router.dispatch(operation, body, context, reply)
            return

        async def deliver():
            done = asyncio.get_running_loop().create_future()
            context.time_remaining_s = None
            self._router.dispatch(operation, body, context, lambda *it: done.set_result(it))
            assert (await done)[0] == 200

        answer, self.next_answer, self.deliver = self.next_answer(json.loads(body)), None, deliver
        if answer:
            reply(*answer)

    async def call(self, name, handler, *arguments):
        call = DaxCall(self.node, name, DaxContext(b"0" * 52, Client("", False, time.time)))
        call.configuration, call.cluster = await self.node.cluster_at(0)
        return await handler(call, *arguments)

    async def get(self, key="a"):
        (answer,) = decode_all(
            await self.call("GetItem", reads.get_item, b"items", key.encode(), None)
        )
        return decode_all(answer[0])[1]

    async def _values(self, value):
        return encode(await self.node.lists.id_of(("v",)), value)

    async def put(self, value, key="a"):
        values = await self._values(value)
        await self.call("PutItem", writes.write_item, b"items", key.encode(), values, None)

    async def put_in_batch(self, value):
        asked = {"items": [b"a", await self._values(value)]}
        await self.call("BatchWriteItem", writes.batch_write_item, asked, None)

    async def put_in_transaction(self, value):
        columns = [2], [b"items"], [b"a"], [await self._values(value)], None, None, None, None
        await self.call("TransactWriteItems", writes.transact_write_items, *columns, None)


class Site:
    """Routers whose items never expire, and a table whose items `a` and `b` have the value `old`."""

    def __init__(self, db):
        self.db, self.now, self.routers = db, time.time(), []

    async def join(self):
        self.routers.append(router := Router(self))
        await self.wait(0)
        return router

    async def wait(self, seconds):
        """Let time pass, in which all routers renew their rows just often enough."""
        end = self.now + seconds
        while True:
            self.now = min(self.now + LEASE_S - RENEW_S, end)
            for router in self.routers:
                await router.node.peers.renew()
            if self.now == end:
                return

    async def write_beside(self, value, key="a"):
        await self.db.put(key, v={"S": value})

    async def is_cached(self, router, key="a", *, after_s=0):
        """Return whether a router misses a write beside DAX."""
        before = await router.get(key)
        await self.write_beside(f"{before}!", key)
        await self.wait(after_s)
        return await router.get(key) == before


@asynccontextmanager
async def site_with(count):
    async with started("--dax-ports=8111") as db:  # it opens no port
        await db.create()
        await db.call("DAX.CreateParameterGroup", ParameterGroupName="never")
        await db.call(
            "DAX.UpdateParameterGroup", ParameterGroupName="never", ParameterNameValues=[NEVER]
        )
        await db.call(
            "DAX.CreateCluster", ClusterName="cache", ParameterGroupName="never", **CLUSTER
        )
        site = Site(db)
        for key in "ab":
            await site.write_beside("old", key)
        yield site, *[await site.join() for _ in range(count)]


def server_error(_request):
    return 500, error_body(InternalServerError())


def refusal(code):
    return lambda _request: (400, json.dumps({"__type": code}).encode())


def unprocessed(**members):
    return lambda it: (200, json.dumps({"UnprocessedItems": it["RequestItems"]} | members).encode())


async def fail_to_put(router, answer=server_error, key="a"):
    router.next_answer = answer
    with pytest.raises(Refused):
        await router.put("new", key)


@pytest.mark.parametrize(
    ("write", "answer"),
    [
        (Router.put, server_error),
        (Router.put, lambda _: None),
        (Router.put_in_batch, server_error),
        (Router.put_in_batch, unprocessed(QuorateOutcomeUnknown=True)),
        (Router.put_in_transaction, server_error),
    ],
    ids=["put", "cancelled", "batch", "unprocessed", "transaction"],
)
@on_loop
async def test_a_write_that_takes_effect_after_a_strong_read_is_seen_everywhere(write, answer):
    async with site_with(2) as (site, writer, _):
        writer.next_answer = answer
        writing = asyncio.create_task(write(writer, "new"))
        while writer.deliver is None:  # noqa: ASYNC110
            await asyncio.sleep(0)
        await asyncio.wait([writing], timeout=0.1)
        writing.cancel()
        await asyncio.gather(writing, return_exceptions=True)
        await site.join()
        assert [await each.get() for each in site.routers] == ["old"] * 3
        await writer.deliver()
        assert [await each.get() for each in site.routers] == ["new"] * 3
        assert await site.is_cached(writer, "b", after_s=2 * SUSPECT_TTL_S)


@pytest.mark.parametrize("event", ["", "no answer", "another router", "restart"])
@on_loop
async def test_a_miss_reads_strongly_once_a_lagging_replica_could_hide_a_write(event):
    def note(request):
        asked.append(request["ConsistentRead"])
        return 200, b"{}"

    asked = []
    async with started("--dax-ports=8111") as db:
        await db.create()
        router = await (site := Site(db)).join()
        await db.call("DAX.CreateCluster", ClusterName="cache", **CLUSTER)
        await site.wait(0)
        if event == "no answer":
            await fail_to_put(router, key="b")
        elif event == "another router":
            await site.join()
        elif event == "restart":
            await site.routers.pop().node.peers.leave()
            router = await site.join()
        router.next_answer = note
        await router.call("GetItem", reads.get_item, b"items", b"a", None)
    assert asked == [bool(event)]


@on_loop
async def test_a_suspicion_ends_and_takes_what_was_read_meanwhile_with_it():
    async with site_with(1) as (site, router):
        await fail_to_put(router)
        await site.wait(SUSPECT_S - 1)
        assert not await site.is_cached(router)
        await router.deliver()
        await site.wait(1)
        assert await router.get() == "new"
        assert await site.is_cached(router)


@pytest.mark.parametrize(
    "code", ["ConditionalCheckFailedException", "TransactionCanceledException"]
)
@on_loop
async def test_a_failed_condition_drops_the_item_and_leaves_no_suspect_key(code):
    async with site_with(1) as (site, router):
        assert await site.is_cached(router)
        await fail_to_put(router, refusal(code))
        assert await router.get() == "old!"
        assert await site.is_cached(router)


@on_loop
async def test_a_throttled_item_of_a_batch_leaves_no_suspect_key():
    async with site_with(1) as (site, router):
        router.next_answer = unprocessed()
        await router.put_in_batch("new")
        assert await site.is_cached(router)


@on_loop
async def test_with_too_many_writes_in_doubt_all_items_are_short_lived(monkeypatch):
    monkeypatch.setattr(suspect_keys, "KEYS_MAX", 1)
    async with site_with(2) as (site, writer, other):
        await fail_to_put(writer, key="c")
        assert await site.is_cached(other, "b", after_s=SUSPECT_TTL_S)
        await fail_to_put(writer)
        await site.wait(0)
        assert await other.get() == "old"
        await writer.deliver()
        await site.wait(SUSPECT_TTL_S - 1)
        assert await other.get() == "old", "the cache still shields the table"
        await site.wait(1)
        assert await other.get() == "new"


@pytest.mark.parametrize("has_suspect_keys", [False, True])
@on_loop
async def test_a_router_that_stops_passes_its_suspect_keys_to_its_successor(has_suspect_keys):
    async with site_with(2) as (site, first, _):
        if has_suspect_keys:
            await fail_to_put(first)
        await site.routers.pop(0).node.peers.leave()
        successor = await site.join()
        await site.wait(3 * LEASE_S)
        assert len(successor.node.peers.others()) == 1
        for router in site.routers:
            assert await site.is_cached(router, after_s=SUSPECT_TTL_S) != has_suspect_keys


@pytest.mark.parametrize("is_alone", [False, True], ids=["among others", "before another starts"])
@on_loop
async def test_a_router_that_is_cut_off_writes_only_while_the_others_expect_it(is_alone):
    async with site_with(1 if is_alone else 2) as (site, writer, *others):
        await writer.put("old")
        writer.is_cut_off, end = True, site.now + UNHEARD_WRITES_S
        reader = await site.join() if is_alone else others[0]
        for at in (site.now, site.now + 15, end - 1):
            await site.wait(at - site.now)
            await reader.get()
            await writer.put(value := str(at))
            await site.wait(LEASE_S + 1)
            assert await reader.get() == value
        with pytest.raises(ServiceUnavailableError, match="cannot reach the catalog"):
            await writer.put("refused")
        await site.wait(SUSPECT_S)
        assert await reader.get() == value
        assert await site.is_cached(reader, after_s=SUSPECT_TTL_S)
        writer.is_cut_off = False
        await site.wait(0)
        await writer.put("healed")
        await site.wait(0)
        assert await reader.get() == "healed"


@on_loop
async def test_writes_outlast_a_short_outage_of_the_catalog_and_the_first_router_back_has_them():
    async with site_with(2) as (site, reader, writer):
        await reader.put("old")
        reader.is_cut_off = writer.is_cut_off = True
        await writer.put("new")
        await site.wait(LEASE_S)
        reader.is_cut_off = False
        await site.wait(0)
        assert await reader.get() == "new"
