"""Several routers' caches, and the attribute lists that they share."""

import asyncio
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock

import pytest

from catalog.dax.rows import DaxNodeRow
from datamodel.errors import ValidationError
from router.transports.dax import attribute_lists, peers
from router.transports.dax.attribute_lists import AttributeLists
from router.transports.dax.cache import Cache, Entry
from router.transports.dax.peers import Peers
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.membership import LEASE_S
from tests.local.database import HERE, on_loop, started


class Pair:
    """Two routers on one clock, which renew their rows only when the test says so."""

    def __init__(self, catalog):
        self.catalog, self.now, self.cache = catalog, 0, Cache(1 << 20)
        self.reader, self.writer = (
            Peers(catalog, cache, lambda: self.now, DaxNodeRow(name, "az1", "", (1, 1)))
            for name, cache in (("reader", self.cache), ("writer", Cache(0)))
        )

    async def kept_after(self, router):
        """Cache the items a and b at the reader, have a router renew its row, and return those still cached."""
        with self.cache.flight([b"a", b"b"]) as flight:
            for key in (b"a", b"b"):
                self.cache.put(flight, key, Entry(b"", 0))
        await router.renew()
        return [key for key in (b"a", b"b") if self.cache.get(key, 0, 1)]


@asynccontextmanager
async def two_routers():
    """Yield a pair whose writer has written its row once."""
    async with started() as db:
        pair = Pair(db.router(HERE).catalog)
        await pair.writer.renew()
        yield pair


async def fail_to_renew(pair, monkeypatch):
    """Have the writer try to renew its row while the catalog takes no writes."""
    with monkeypatch.context() as patch:
        patch.setattr(pair.catalog, "write", AsyncMock(side_effect=CatalogUnavailable("away")))
        await pair.writer.renew()


@on_loop
async def test_a_router_that_joins_or_renews_without_writes_leaves_other_caches_alone():
    async with started() as db:
        pair = Pair(db.router(HERE).catalog)
        assert await pair.kept_after(pair.writer) == [b"a", b"b"]
        assert await pair.kept_after(pair.writer) == [b"a", b"b"]


@on_loop
async def test_a_router_drops_only_the_items_that_another_has_written():
    async with two_routers() as pair:
        pair.writer.publish([b"a"])
        assert await pair.kept_after(pair.writer) == [b"b"]


@on_loop
async def test_a_router_empties_its_cache_when_another_has_too_many_writes_to_publish():
    async with two_routers() as pair:
        pair.writer.publish(b"%d" % each for each in range(peers.UNPUBLISHED_MAX + 1))
        assert await pair.kept_after(pair.writer) == []


@on_loop
async def test_a_router_that_cannot_renew_its_lease_stops_using_its_cache(monkeypatch):
    async with two_routers() as pair:
        assert pair.writer.is_in_step
        pair.now += LEASE_S
        await fail_to_renew(pair, monkeypatch)
        assert not pair.writer.is_in_step


@on_loop
async def test_a_write_that_could_not_be_published_is_dropped_after_the_next_renewal(monkeypatch):
    async with two_routers() as pair:
        pair.writer.publish([b"a"])
        await fail_to_renew(pair, monkeypatch)
        assert b"a" not in await pair.kept_after(pair.writer)


@on_loop
async def test_a_router_removes_the_row_of_a_silent_one_and_empties_its_cache():
    async with two_routers() as pair:
        assert await pair.kept_after(pair.reader) == [b"a", b"b"]
        # The writer has died, perhaps with writes that it had not published.
        pair.now += LEASE_S + 1
        assert await pair.kept_after(pair.reader) == []
        assert pair.reader.others() == []


@on_loop
async def test_attribute_lists_are_bounded_and_an_unknown_one_is_refused(monkeypatch):
    monkeypatch.setattr(attribute_lists, "LISTS_MAX", 1)
    async with started() as db:
        lists = AttributeLists(db.router(HERE).catalog)
        assert (
            await asyncio.gather(lists.id_of(("a", "b")), lists.id_of(("a", "b")))
            == [2355776541746962] * 2
        )
        with pytest.raises(ValidationError, match="too many different sets"):
            await lists.id_of(("ab",))
        with pytest.raises(ValidationError, match="Restart it"):
            await lists.names_of(2)
