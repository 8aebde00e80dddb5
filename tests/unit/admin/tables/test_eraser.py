"""What the eraser waits for before each step of a regional table's erasure, and which times it records."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from admin.control.erasures.eraser import Eraser
from admin.control.erasures.sweeps import Sweeps
from catalog.erasures.relatives import new_record
from catalog.erasures.rows import ErasureRow, ProgressRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import erased_keys
from datamodel.items.key_encoding import KeySchema, table_range
from proto.wire.erasure_messages import ErasurePage
from runtime.cluster.catalog import CatalogClient
from runtime.objects.store import StoreError
from tests.support.repairing import in_virtual_time
from tests.unit.catalog_fakes import FakeCluster

REGION, ADMIN_US = "here", 10_000_000
TABLE = TableDescription(
    "orders", 300, "u", "ACTIVE", KeySchema("pk", "S"), (), "PAY_PER_REQUEST", 1
)
KEYS = erased_keys("S", bytes(16), [{"S": "a"}], ())
RECORD = new_record((), TABLE, (), erasure_id="e", keys=KEYS, now_us=ADMIN_US, regions=(REGION,))


class World(Sweeps):
    """An eraser, and stand-ins for the backup store and for a partition with one erased item.

    The partition's clock is ahead of the admin's.
    """

    is_learning = False

    def __init__(self, catalog):
        self.view, self.has_item, self.hidden, self.published = catalog.view, True, (), []
        self.timestamp, self.oldest_transaction_s = ADMIN_US + 500_000, 0.0
        self.feeds_indexes = self.has_store = True
        now = asyncio.get_running_loop().time
        platform = SimpleNamespace(now=now, wall_clock=lambda: ADMIN_US / 1e6)
        context = SimpleNamespace(catalog=catalog, region=REGION, client=None, platform=platform)
        self.eraser = Eraser(context, self, self)
        self.eraser._sweeps = self

    async def publish(self, row):
        if not self.has_store:
            raise StoreError("it is away")
        self.published.append(row)

    async def configure(self, table):
        self.hidden = tuple(rule.keys for rule in table.erasing)

    def _page(self, erased):
        end, position = table_range(TABLE.table_id)[1], int(not self.has_item)
        indexed = position if self.feeds_indexes else 0
        times = self.timestamp, self.oldest_transaction_s
        return ErasurePage(0, end, erased, [0], *times, position, indexed, position, position)

    async def survey(self, table):
        return {1: self._page([])}

    async def page(self, table, start, rules, *, deletes):
        assert self.hidden == (KEYS,), "a write could still build on the item"
        erased = [int(self.has_item)]
        if deletes and self.has_item:
            self.has_item, self.timestamp = False, self.timestamp + 100_000
        return self._page(erased)

    async def run(self):
        """Take all steps that are possible now, and return the record and its progress."""
        for _ in range(15):
            await self.eraser.reconcile()
        return self.view.rows(ErasureRow)["orders/e"], self.view.rows(ProgressRow)["orders/e"]


@asynccontextmanager
async def erasing():
    catalog = CatalogClient(FakeCluster([TABLE, RECORD]))
    catalog.start()
    try:
        await catalog.ready()
        yield World(catalog)
    finally:
        await catalog.stop()


@in_virtual_time
async def test_the_cut_and_the_end_are_no_earlier_than_the_partitions_time():
    async with erasing() as world:
        before_us = world.timestamp
        row, progress = await world.run()
        assert (world.has_item, progress.is_settled, progress.is_purged) == (False, True, False)
        assert row.cuts == ((REGION, before_us),)
        assert row.at_us == row.ended_us >= world.timestamp > before_us
        assert world.published[-1].at_us == row.at_us
        assert world.view.tables["orders"].erasing == ()


@pytest.mark.parametrize(
    ("obstacle", "value", "reason", "has_item"),
    [
        ("has_store", False, "the backup store", True),
        ("oldest_transaction_s", 60.0, "a transaction from before", True),
        ("feeds_indexes", False, "an index lacks deletions", False),
    ],
)
@in_virtual_time
async def test_an_erasure_waits_with_its_keys_in_the_rules(obstacle, value, reason, has_item):
    async with erasing() as world:
        usual = getattr(world, obstacle)
        setattr(world, obstacle, value)
        row, progress = await world.run()
        assert progress.reason.startswith(reason)
        assert (world.has_item, not row.cuts, progress.is_swept) == (has_item, has_item, False)
        assert [rule.keys for rule in world.view.tables["orders"].erasing] == [KEYS]
        setattr(world, obstacle, usual)
        _, progress = await world.run()
        assert (world.has_item, progress.is_settled) == (False, True)
