"""The catalog and the backup store give each other the records of erasures that one of them has lost."""

from contextlib import asynccontextmanager
from dataclasses import replace
from unittest import mock

import pytest

from admin.control.backups.erasures.records import COMPARED_PER_CHANGE, ErasureRecords
from admin.control.backups.store_prefix import StorePrefix
from catalog.erasures.rows import ErasureRow
from catalog.tables.lineage import past_of
from datamodel.items.erased_keys import erased_keys
from runtime.archive.erasure_records import (
    VERSION,
    RecordReader,
    StoredErasure,
    erasure_key,
    past_prefix,
    write_erasure,
)
from runtime.archive.formats import decode_document
from runtime.cluster.catalog import CatalogClient, update
from runtime.objects.memory import MemoryStore
from runtime.objects.store import StoreError
from tests.support.repairing import in_virtual_time
from tests.unit.catalog_fakes import FakeCluster

PAST = past_of("ancestor", b"secret", 50)
KEYS = erased_keys("S", bytes(16), [{"S": "a"}], ())
ROW = ErasureRow("orders", "e", KEYS, 100, uuids=("u",), pasts=(PAST,))
ENDED = replace(ROW, at_us=200, ended_us=200)
REPEATED = replace(ROW, at_us=300, ended_us=300)


class Sides:
    def __init__(self, catalog):
        self.catalog, self.store = catalog, MemoryStore()
        prefix = StorePrefix(self.store, "here", lambda: "cluster")
        self.folder, self.records = prefix.folder, ErasureRecords(catalog, prefix)
        self.records.schedule = mock.Mock()

    async def run(self):
        """Run once, and return whether the run asks to be repeated."""
        self.records.schedule.reset_mock()
        await self.records.reconcile()
        return self.records.schedule.run_again.called

    async def stored(self):
        """Return the time of the record `e`, as a restore of the table and one of its ancestor would read it."""
        own = await RecordReader().named(self.store, self.folder, "orders", 0)
        others = await RecordReader().of_past(self.store, PAST)
        return [each.at_us for each in own if each.erasure_id == "e"], len(others)

    @property
    def row(self):
        return self.catalog.view.rows(ErasureRow).get("orders/e")


@asynccontextmanager
async def sides(rows=(), copies=()):
    catalog = CatalogClient(FakeCluster(list(rows)))
    catalog.start()
    try:
        await catalog.ready()
        made = Sides(catalog)
        for each in copies:
            await write_erasure(made.store, made.folder, each, VERSION)
        yield made
    finally:
        await catalog.stop()


@pytest.mark.parametrize("copy", ["its own", "that of the ancestor"])
@pytest.mark.parametrize("harm", ["removed", "damaged"])
@in_virtual_time
async def test_a_lost_copy_is_written_again(copy, harm):
    async with sides([ROW]) as both:
        for _ in range(2):  # the second run reads what the first has written
            await both.run()
        own, content = erasure_key(both.folder, ROW), both.store.content
        key = own if copy == "its own" else f"{past_prefix(PAST)}e"
        content[key] = content[key][:-1]
        if harm == "removed":
            del content[key]
        assert not await both.run()
        assert await both.stored() == ([100], 1)
        assert decode_document(content[own], StoredErasure, own).version == VERSION


@pytest.mark.parametrize("rows", [[], [ROW], [REPEATED]], ids=["lost", "set back", "ended again"])
@in_virtual_time
async def test_the_catalog_learns_the_last_time_and_the_first_end(rows):
    async with sides(rows, [ROW, ENDED, REPEATED]) as both:
        assert not await both.run()
        assert (both.row.at_us, both.row.ended_us) == (300, 200)


@in_virtual_time
async def test_others_can_tell_that_a_run_is_entering_lost_records():
    async with sides([], [ROW]) as both:
        seen = []
        both.catalog.watch(ErasureRow, lambda *_: seen.append(both.records.is_learning))
        await both.run()
        assert (seen, both.records.is_learning) == ([True], False)


@pytest.mark.parametrize(("damaged", "at_us"), [(ENDED, 300), (REPEATED, None)])
@in_virtual_time
async def test_only_an_older_copy_may_be_passed_over(damaged, at_us):
    async with sides([], [ENDED, REPEATED]) as both:
        both.store.content[erasure_key(both.folder, damaged)] = b"damaged"
        assert await both.run() == (at_us is None)
        assert (both.row and both.row.at_us) == at_us


@pytest.mark.parametrize("is_away", [False, True])
@in_virtual_time
async def test_a_change_among_many_records_reaches_the_store(is_away):
    others = [replace(ROW, erasure_id=f"o{n}", pasts=()) for n in range(3 * COMPARED_PER_CHANGE)]
    async with sides([ROW, *others]) as both:
        await both.run()
        await both.catalog.write([update(replace(ENDED, version=2))])
        if is_away:
            with mock.patch.object(both.store, "put", side_effect=StoreError("it is away")):
                assert await both.run()
            await both.catalog.write([update(replace(others[0], at_us=101, version=2))])
        assert not await both.run()
        assert await both.stored() == ([200], 1)
