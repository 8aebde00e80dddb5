"""An index's leader counts its entries by the source's word. The counters must match what every replica stores."""

import random
import tempfile
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec import structs

from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import index_of_key
from datamodel.items.stored_items import open_record
from storagenode.engines.engine import data_range
from storagenode.feed import change_cache
from storagenode.repair.recounting import Recounter
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.replicas.leading.split import LeaderSplit
from storagenode.workers.global_indexes.feeder import Target
from storagenode.workers.global_indexes.index_batches import IndexBatch
from tests.simulation.clusters import processes
from tests.simulation.clusters.copies import call, delete, put
from tests.simulation.options import Violation
from tests.simulation.parts import finish
from tests.simulation.patching import mutated, nothing, rewritten
from tests.simulation.planted import Harm, find
from tests.simulation.scenes.indexes.test_index_schedule import ITEMS, comparer_of, indexed_table

PROJECTIONS = {
    "keys": {"ProjectionType": "KEYS_ONLY"},
    "some": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["text"]},
}


@pytest.fixture(autouse=True)
def no_scrubs(monkeypatch):
    """A comparison would correct the counters."""
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", 0.0)


def index_replicas(cluster):
    found = ((node, each) for node in cluster.nodes for each in node.replicas.values())
    return [(node, each) for node, each in found if each.group_id and index_of_key(each.start)]


def miscounted(world, cluster):
    """Let all settle, and return the counters and the truth of each replica where they differ."""
    world.run(world.now + 5.0)
    wrong = []
    for node, replica in index_replicas(cluster):
        records = node.machine.engine.raw(*data_range(replica.start, replica.end))
        sizes = [item_size(decode_item(open_record(record))) for _, record in records]
        counters, truth = (replica.item_count, replica.size_bytes), (len(sizes), sum(sizes))
        if counters != truth or replica.is_estimated:
            wrong.append((counters, truth))
    return wrong


@contextmanager
def counting_batches(is_old_leader=lambda: False):
    """Count the batches with entries by whether they made reads. An old leader does not see `growth`."""
    batches, evaluate = Counter(), Evaluator._evaluate_batch

    def counted(evaluator, request, batch):
        reads, get = [], evaluator._engine_get
        evaluator._engine_get = lambda key: reads.append(key) or get(key)
        try:
            seen = structs.replace(request, growth=None) if is_old_leader() else request
            return evaluate(evaluator, seen, batch)
        finally:
            evaluator._engine_get = get
            batches["read" if reads else "unread"] += bool(request.actions)

    with mutated(((Evaluator, "_evaluate_batch", counted),)):
        yield batches


def write_any(cluster, chance):
    name = f"k{chance.randrange(ITEMS + 10)}"
    if chance.random() < 0.2:
        delete(cluster, "songs", name)
        return
    values = {"v": {"N": str(chance.randrange(3))}, "text": {"S": "t" * chance.randrange(40)}}
    some = {each: value for each, value in values.items() if chance.random() < 0.8}
    call(cluster, "PutItem", TableName="songs", Item={"pk": {"S": name}, **some})


def add_index(cluster, name):
    key = [{"AttributeName": "v", "KeyType": "HASH"}]
    index = {"IndexName": name, "KeySchema": key, "Projection": PROJECTIONS[name]}
    call(
        cluster,
        "UpdateTable",
        TableName="songs",
        AttributeDefinitions=[{"AttributeName": "v", "AttributeType": "N"}],
        GlobalSecondaryIndexUpdates=[{"Create": index}],
    )


def busy_table(directory, seed):
    """Write while indexes are added and nodes crash; return `miscounted`. Recounts are off."""
    chance = random.Random(seed)

    async def no_recount(_):
        pass

    with (
        mutated(((Recounter, "look", no_recount),)),
        counting_batches(lambda: chance.random() < 0.2) as batches,
        indexed_table(directory) as (world, cluster),
    ):
        for name in PROJECTIONS:
            add_index(cluster, name)
            for number in range(120):
                write_any(cluster, chance)
                world.run(world.now + chance.choice([0, 0, 0, 0.01, 0.05]))
                if number % 50 == 49:
                    leaders = (n for n, r in index_replicas(cluster) if r.status.is_leading)
                    node = next(leaders, cluster.nodes[0])
                    node.end(machine=True)
                    node.start()
        wrong = miscounted(world, cluster)
        assert len(index_replicas(cluster)) == 9
        assert min(batches["read"], batches["unread"]) > 10
        return wrong


@pytest.mark.parametrize("changes_kept", [1, change_cache.CHANGES_KEPT], ids=["backlog", "cached"])
def test_counters_stay_exact_through_backfills_crashes_and_old_leaders(
    tmp_path, monkeypatch, changes_kept
):
    monkeypatch.setattr(change_cache, "CHANGES_KEPT", changes_kept)
    assert busy_table(tmp_path, changes_kept) == []


MISTAKES = {
    "a replaced entry counts again": rewritten(IndexBatch, "take", "(replaced > 0)", "0"),
    "an unknown size counts as none": (
        change_cache,
        "_entry_size",
        lambda *of, real=change_cache._entry_size: real(*of) or 0,
    ),
}


def check_busy_table(seed):
    with tempfile.TemporaryDirectory() as directory:
        if wrong := busy_table(Path(directory), seed):
            raise Violation("miscounted", wrong)


@pytest.mark.parametrize("bug", MISTAKES)
def test_a_planted_bug_is_found(bug):
    find(check_busy_table, MISTAKES[bug], Harm("miscounted", aim=(change_cache, "CHANGES_KEPT", 1)))


def test_the_leader_of_a_filled_index_reads_nothing(tmp_path):
    chance = random.Random(0)
    with counting_batches() as batches, indexed_table(tmp_path) as (world, cluster):
        for _ in range(60):
            write_any(cluster, chance)
        assert miscounted(world, cluster) == []
        assert batches["unread"] > 0 == batches["read"]


def lose_entries(cluster, count):
    """Take entries from every replica of the index, and from its counters, as a recovery from an old copy does."""
    for node, replica in index_replicas(cluster):
        engine = node.machine.engine
        lost = list(engine.raw(*data_range(replica.start, replica.end)))[:count]
        engine.write([(key, None) for key, _ in lost])
        items = [decode_item(open_record(record)) for _, record in lost]
        for counters in (replica, *([replica.leadership.draft] if replica.leadership else ())):
            counters.item_count -= count
            counters.size_bytes -= sum(map(item_size, items))
    return [item["pk"]["S"] for item in items]


def compare(cluster):
    view = cluster.admins[0].product.catalog.view
    (row,) = view.partitions(view.tables["songs"].table_id)
    (node,) = (each for each in cluster.nodes if each.replicas[row.group].status.is_leading)
    (part,) = finish(node, comparer_of(node).compare(row.group))
    return part.differences


@pytest.mark.parametrize("is_planted", [False, True])
def test_a_comparison_finds_the_count_that_a_past_difference_has_spoiled(tmp_path, is_planted):
    mistakes = ((LeaderSplit, "ask_recount", nothing),) * is_planted
    with mutated(mistakes), indexed_table(tmp_path) as (world, cluster):
        put(cluster, "songs", **dict.fromkeys(lose_entries(cluster, 2), 77))
        assert len(miscounted(world, cluster)) == 3
        assert compare(cluster) == 0
        assert len(miscounted(world, cluster)) == 3 * is_planted


@pytest.mark.parametrize("is_planted", [False, True])
def test_a_repair_recounts_what_writes_have_spoiled_since_the_comparison(tmp_path, is_planted):
    repair, late = Target.repair, []
    mistakes = (rewritten(LeaderSplit, "take", "request.is_repair", "False"),) * is_planted

    def after_a_write(target, *arguments):
        item = {"TableName": "songs", "Item": {"pk": {"S": late.pop()}, "v": {"N": "77"}}}
        router, wait = cluster.routers[0], target._feeder.environment.call_later
        router.post(lambda: router.call("PutItem", item, nothing))
        wait(0.2, lambda: repair(target, *arguments))

    with (
        mutated((*mistakes, (Target, "repair", after_a_write))),
        indexed_table(tmp_path) as (world, cluster),
    ):
        late += lose_entries(cluster, 2)
        assert compare(cluster) == 2
        assert len(miscounted(world, cluster)) == 3 * is_planted


@pytest.mark.parametrize("deleted", [ITEMS - 2, ITEMS - 1], ids=["zero", "below zero"])
def test_counters_that_fall_below_zero_are_recounted_at_once(tmp_path, deleted):
    with indexed_table(tmp_path) as (world, cluster):
        lost = lose_entries(cluster, 2)
        # The longest keys stay, so that the bytes do not fall below zero first.
        others = sorted({f"k{n}" for n in range(ITEMS)} - set(lost), key=len)
        for name in [*lost, *others][:deleted]:
            delete(cluster, "songs", name)
        wrong = miscounted(world, cluster)
        assert all(min(counters) >= 0 for counters, _ in wrong)
        assert bool(wrong) == (deleted == ITEMS - 2)
