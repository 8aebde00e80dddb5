"""An index that is wrong on all its replicas is repaired without an operator, slowly, and behind other work."""

import logging
from contextlib import contextmanager

import pytest

from datamodel.items.global_indexes import index_range
from storagenode.engines.engine import data_range
from storagenode.repair.scrubbing import SILENCE_S
from storagenode.snapshots.token_bucket import TokenBucket
from storagenode.workers.global_indexes import comparing, schedule
from tests.simulation.clusters import processes
from tests.simulation.clusters.copies import call, put
from tests.simulation.parts import finish
from tests.simulation.scenes.calm import calm_cluster

SCRUB_S = 0.5
ROUND_S = 28 * SCRUB_S
ITEMS = 30
GAVE_WAY = "a scheduled comparison of indexes has ended early"


@contextmanager
def indexed_table(directory):
    """Yield a cluster with a table of one partition, and a global index of all its items."""
    with calm_cluster(directory, 0.001) as (world, cluster):
        world.run(1.0)
        call(
            cluster,
            "CreateTable",
            TableName="songs",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[
                {"AttributeName": "pk", "AttributeType": "S"},
                {"AttributeName": "v", "AttributeType": "N"},
            ],
            GlobalSecondaryIndexes=[
                {
                    "IndexName": "by-v",
                    "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}],
                    "Projection": {"ProjectionType": "ALL"},
                }
            ],
            Tags=[{"Key": "quorate:partitions", "Value": "1"}],
        )
        put(cluster, "songs", **{f"k{n}": n for n in range(ITEMS)})
        world.run(world.now + 1.0)
        yield world, cluster


@contextmanager
def wrong_index(directory):
    """Yield a cluster whose table has one item that no replica of the index has."""
    with indexed_table(directory) as (world, cluster):
        table = cluster.admins[0].product.catalog.view.tables["songs"]
        entries = data_range(*index_range(table.table_id, table.global_indexes[0].number))
        for engine in (node.machine.engine for node in cluster.nodes):
            engine.write([(min(engine.raw(*entries))[0], None)])
        assert indexed(cluster) == ITEMS - 1
        yield world, cluster


def indexed(cluster) -> int:
    return call(cluster, "Scan", TableName="songs", IndexName="by-v")["Count"]


def comparer_of(node) -> comparing.IndexComparer:
    return node.product._indexes.comparer


@pytest.mark.parametrize("is_on", [True, False])
def test_each_round_compares_once_unless_scrubs_are_off(tmp_path, monkeypatch, is_on):
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", SCRUB_S * is_on)
    with wrong_index(tmp_path) as (world, cluster):
        world.run(world.now + 2 * ROUND_S)
        assert indexed(cluster) == ITEMS - (not is_on)
        assert sum(comparer_of(node).comparisons for node in cluster.nodes) <= 3 * is_on


def test_an_index_is_not_repaired_from_a_leader_that_has_lost_an_item(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", 0.0)
    with indexed_table(tmp_path) as (world, cluster):
        view = cluster.admins[0].product.catalog.view
        (row,) = view.partitions(view.tables["songs"].table_id)
        (node,) = (each for each in cluster.nodes if each.replicas[row.group].status.is_leading)
        engine = node.machine.engine
        engine.write([(min(engine.raw(*data_range(row.start, row.end)))[0], None)])
        with pytest.raises(comparing.NotComparable, match="no majority of its replicas agrees"):
            finish(node, comparer_of(node).compare(row.group, is_scheduled=True))
        world.run(world.now + 5.0)
        items = call(cluster, "Scan", TableName="songs", ConsistentRead=True)["Count"]
        assert (items, indexed(cluster)) == (ITEMS, ITEMS)


def test_a_slow_comparison_gives_way(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", SCRUB_S)
    monkeypatch.setattr(comparing, "ENTRIES_PER_S", 100.0)
    with wrong_index(tmp_path) as (world, cluster):

        def busy():
            return [node for node in cluster.nodes if comparer_of(node)._one_at_a_time.locked()]

        assert world.run(world.now + 2 * ROUND_S, busy)
        world.run(world.now + 1.2)
        (node,) = busy()
        assert (indexed(cluster), caplog.messages.count(GAVE_WAY)) == (ITEMS - 1, 0)
        view = cluster.admins[0].product.catalog.view
        (row,) = view.partitions(view.tables["songs"].table_id)
        compare = comparer_of(node).compare
        node.post(lambda: world.bury(node.loop.create_task(compare(row.group))))
        assert world.run(world.now + 60.0, lambda: GAVE_WAY in caplog.messages)
        assert [each.reason for each in caplog.records if each.msg == GAVE_WAY] == [
            "another comparison waits"
        ]
        assert indexed(cluster) == ITEMS - 1
        for each in cluster.nodes:
            comparer_of(each)._bucket = TokenBucket(0, 0)
        world.run(world.now + 12.0)
        assert indexed(cluster) == ITEMS, "by the operator's comparison, or the next attempt"


def test_a_comparison_ends_although_the_disks_lose_their_room(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", SCRUB_S)
    monkeypatch.setattr(comparing, "STEP_ENTRIES", 10)
    monkeypatch.setattr(comparing, "ENTRIES_PER_S", 200.0)
    # One node may read both sides at that rate, for as long as a simulated stream may be silent.
    monkeypatch.setattr(comparing, "SIGN_OF_LIFE", 100.0)
    with wrong_index(tmp_path) as (world, cluster):
        comparers = [comparer_of(node) for node in cluster.nodes]
        assert world.run(
            world.now + 2 * ROUND_S, lambda: any(c._one_at_a_time.locked() for c in comparers)
        )
        world.run(world.now + 0.6)
        for node in cluster.nodes:
            node.set_free_space(node.machine.SIZE_BYTES // 2)
        assert world.run(world.now + 60.0, lambda: any(c.comparisons for c in comparers))
        world.run(world.now + 0.5)
        assert any(node.product.core.engine.snapshots.expired for node in cluster.nodes)
        assert (indexed(cluster), caplog.messages.count(GAVE_WAY)) == (ITEMS, 0)


def test_a_new_leader_makes_the_comparison_that_its_predecessor_began(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", SCRUB_S)
    monkeypatch.setattr(comparing, "ENTRIES_PER_S", 500.0)
    moments = []
    monkeypatch.setattr(schedule, "is_due", lambda *_: bool(moments) and world.now < moments[0])
    with wrong_index(tmp_path) as (world, cluster):
        moments.append(world.now + SCRUB_S)
        world.run(world.now + SCRUB_S)
        (node,) = (each for each in cluster.nodes if comparer_of(each)._one_at_a_time.locked())
        node.end(machine=False)
        # The scrub before the repair waits for the dead node, and so may a scheduled scrub before that one.
        world.run(world.now + 10.0 + 2 * SILENCE_S)
        assert indexed(cluster) == ITEMS


def test_a_comparison_that_outlasts_its_snapshot_goes_on_in_pieces(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", SCRUB_S)
    monkeypatch.setattr(comparing, "STEP_ENTRIES", 10)
    monkeypatch.setattr(comparing, "ENTRIES_PER_S", 500.0)
    monkeypatch.setattr(comparing, "SCHEDULED_S_MAX", 0.5)  # the items alone take 0.6 s
    with wrong_index(tmp_path) as (world, cluster):
        comparers = [comparer_of(node) for node in cluster.nodes]
        assert world.run(world.now + 3 * ROUND_S, lambda: any(c.comparisons for c in comparers))
        world.run(world.now + 0.5)
        assert (indexed(cluster), caplog.messages.count(GAVE_WAY)) == (ITEMS, 0)
