"""What following a large catalog costs a router, in counts."""

import asyncio
from dataclasses import replace

import pytest

from catalog.rows import CATALOG_GROUP, PartitionRow, SettingRow
from catalog.stored_rows import row_key
from datamodel.items.key_encoding import table_range
from proto.wire.messages import Discover, Stats
from router.routing import table_sizes
from router.routing.partition_map import Partitions
from runtime.cluster import catalog, catalog_view
from runtime.cluster.catalog_view import CatalogView, PartitionList
from runtime.cluster.routing.group_map import ASKED_NODES
from tests.support.catalog_views import view_with
from tests.support.modelled_cluster import LARGEST, ModelledCluster, node_rows, run, table_rows


def with_router(nodes, partitions, scenario, prepare=lambda router: None):
    async def main():
        cluster = ModelledCluster(nodes, partitions)
        router = cluster.router()
        prepare(router)
        router.start()
        await router.catalog.ready()
        await asyncio.sleep(1)
        try:
            await scenario(cluster, router)
        finally:
            await router.stop()

    run(main())


def view_of(partitions):
    tables, rows = table_rows(node_rows(3), partitions)
    view = view_with([*tables, *rows])
    return view, tables[0].table_id, rows


def test_loading_sorts_each_partition_once(monkeypatch):
    listed = []

    class Counted(PartitionList):
        def __init__(self, rows):
            super().__init__(rows)
            listed.extend(self.rows)

    monkeypatch.setattr(catalog_view, "PartitionList", Counted)
    view, _, rows = view_of(200)
    for _ in range(2):
        assert all(view.has_whole(table_id) for table_id in view.tables_by_id)
    assert len(listed) == len(rows)


def test_whether_a_table_is_whole_is_known_without_going_through_it():
    view, table_id, _ = view_of(200)
    listed = view.partitions(table_id)
    listed.rows = (listed.rows[0], None, listed.rows[-1])
    assert listed.is_whole(*table_range(table_id))


def test_the_partition_before_another_is_found_without_comparing_rows(monkeypatch):
    view, table_id, _ = view_of(200)
    rows = view.partitions(table_id).rows
    monkeypatch.setattr(PartitionRow, "__eq__", lambda *_: pytest.fail("compared"))
    partitions = Partitions(rows)
    assert partitions.before(rows[-1].start) is rows[-2]
    assert partitions.before(rows[-1].start + b"\0") is rows[-1]
    assert partitions.before(rows[-1].end) is rows[-1]


def test_a_copy_of_the_view_stays_as_it_was():
    view, table_id, rows = view_of(50)
    copy = view.copy()
    view.keep_only(())
    assert list(copy.groups()) == rows
    assert copy.has_whole(table_id)
    assert copy.tables[LARGEST] is copy.tables_by_id[table_id]
    assert copy.row(row_key(rows[0])) is rows[0]
    assert not view.partitions(table_id)


def test_partitions_are_loaded_in_slices_and_tables_appear_at_once(monkeypatch):
    monkeypatch.setattr(catalog, "SLICE_ROWS", 30)
    received = []

    async def scenario(cluster, router):
        *slices, last = ([change.new for change in changes] for changes in received)
        assert max(map(len, received)) <= 30
        assert {row for rows in slices for row in rows} == {*cluster.nodes, *cluster.partitions}
        assert all(table in last for table in cluster.tables)
        assert len(router.services.tables.entries()) == len(cluster.tables)
        assert all(len(router.client.replicas(row.group)) == 3 for row in cluster.partitions)

    with_router(6, 200, scenario, lambda router: router.catalog.subscribe(received.append))


def test_a_table_is_fetched_anew_without_going_through_the_others(monkeypatch):
    async def scenario(cluster, router):
        view = router.catalog.view
        unknown = replace(cluster.partitions[0], group=999)
        view.apply(row_key(unknown), unknown)
        monkeypatch.setattr(CatalogView, "groups", lambda _: pytest.fail("all partitions"))
        await router.catalog.refresh_table(LARGEST)
        assert view.group(999) is None
        assert view.has_whole(unknown.table_id)

    with_router(3, 50, scenario)


def test_few_nodes_are_asked_where_the_catalog_is_and_each_gets_its_turn():
    async def scenario(cluster, router):
        asked = set()
        receive = cluster.receive

        def noting(link, message):
            if isinstance(message, Discover):
                asked.add(link.peer.node_id)
            receive(link, message)

        cluster.receive = noting
        cluster.catalog_nodes = cluster.nodes[-3:]
        for version in range(1, len(cluster.nodes) + 3):
            before = cluster.messages[Discover]
            cluster.put(SettingRow("any", {}, version))
            await asyncio.sleep(1)
            assert 0 < cluster.messages[Discover] - before <= 2
        assert len(asked) == len(cluster.nodes)
        found = [replica.node_id for replica in router.client.replicas(CATALOG_GROUP)]
        assert found == [node.node_id for node in cluster.catalog_nodes]
        asked.clear()
        router.client.route(CATALOG_GROUP).leader = None
        router.client.rediscover()
        await asyncio.sleep(0.1)
        assert len(asked) == 3 + ASKED_NODES

    with_router(45, 60, scenario)


def test_a_large_table_is_asked_for_its_size_bit_by_bit(monkeypatch):
    monkeypatch.setattr(table_sizes, "ASKED_TOGETHER", 10)

    async def scenario(cluster, router):
        in_flight, receive = [], cluster.receive

        def slowly(link, message):
            in_flight.append(router.client.in_flight)
            cluster.loop.call_later(0.2 * isinstance(message, Stats), receive, link, message)

        cluster.receive = slowly
        rows = router.services.tables.get(LARGEST).partitions.rows
        sizes = table_sizes.TableSizes()
        found = [(await sizes.fetch(router.client, rows)).item_count for _ in range(3)]
        assert max(in_flight) <= 10 + 2  # and the catalog's feed, and a read of the router's own
        assert found[0] < found[-1] == len(rows) * 1_000_000

    with_router(3, 200, scenario)
