"""What admins make of tables' use: shown to people, and noted where it must outlive the catalog's leader."""

import asyncio
from dataclasses import replace

from admin.control.tables.throughput_use import ThroughputUseReconciler, table_uses, warmed
from catalog.stored_rows import row_key
from catalog.throughput.ledger import Usage
from cli.operating.partitions import _render_uses
from datamodel.items.global_indexes import GlobalIndex
from proto.wire.throughput_messages import AskUse, UseReply
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from tests.unit.catalog_fakes import FakeCluster
from tests.unit.router.harness import table

INDEX = GlobalIndex("byg", 1, (("g", "S"),), status="ACTIVE", warm_write_units=4000)
THINGS = replace(table(global_indexes=(INDEX,)), warm_read_units=12_000, warm_write_units=4_000)


def figures(index, limit, *, is_write=True, table_id=300):
    return Usage(table_id, index, is_write, limit, -20.0, 50.0, 700.0, 3)


def test_a_table_is_as_warm_as_it_has_grown():
    grown = warmed(THINGS, {(0, True): 9000.7, (1, True): 5000.0, (0, False): 12_500.0})
    assert (grown.warm_write_units, grown.warm_read_units) == (9000, 12_000)
    assert grown.global_indexes[0].warm_write_units == 5000
    assert grown.version == THINGS.version + 1
    assert warmed(THINGS, {(0, True): 4100.0}) is THINGS
    provisioned = replace(THINGS, billing_mode="PROVISIONED")
    assert warmed(provisioned, {(0, True): 9000.0}) is provisioned


def test_uses_are_shown_by_table_and_index():
    view = CatalogView()
    view.apply(row_key(THINGS), THINGS)
    found = [figures(1, 100.0), figures(0, 40.0, is_write=False), figures(0, 4000.0)]
    found += [figures(9, 1.0), figures(0, 1.0, table_id=9)]  # gone
    uses = table_uses(view, found)
    assert [(use.table_name, use.index_name) for use in uses] == [("Things", ""), ("Things", "byg")]
    assert (uses[0].reads.limit, uses[0].writes.limit, uses[1].writes.refused) == (40.0, 4000.0, 3)
    assert table_uses(view, found, "Others") == []
    _, first, second = _render_uses(uses)[0].splitlines()
    assert first.split() == ["Things", "50", "40", "-20", "3", "50", "4000", "-20", "3"]
    assert second.split() == ["Things/byg", "0", "50", "100", "-20", "3"]


def test_what_tables_have_grown_to_is_written_down():
    class Cluster(FakeCluster):
        async def request(self, request, timeout_s, leader=True):
            if isinstance(request, AskUse):
                return UseReply(0, [figures(0, 9000.0), figures(0, 9000.0, table_id=9)])
            return await super().request(request, timeout_s, leader)

    async def scenario():
        cluster = Cluster([THINGS])
        catalog = CatalogClient(cluster)
        catalog.start()
        await catalog.ready()
        reconciler = ThroughputUseReconciler(catalog, cluster)
        await reconciler.reconcile()
        assert cluster.row(row_key(THINGS)).warm_write_units == 9000
        await catalog.wait_for(lambda view: view.tables["Things"].warm_write_units == 9000, 5.0)
        await reconciler.reconcile()
        assert cluster.row(row_key(THINGS)).version == THINGS.version + 1
        await catalog.stop()

    asyncio.run(scenario())
