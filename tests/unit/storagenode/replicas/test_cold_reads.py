"""Reads of items, pages and feeds that are not in memory."""

import msgspec
import pytest

from proto.wire.feed_messages import ReadFeed
from proto.wire.items import unpack_item
from proto.wire.messages import GetEach, NotLeader, Query, Unavailable, Value
from proto.wire.overload import DISK_BUSY
from proto.wire.places import Child
from proto.wire.transaction_messages import GetTogether
from storagenode.engines.cold_reads import readers, waits
from storagenode.engines.engine import DATA
from storagenode.replicas.log_entries import Split
from storagenode.replicas.reads.outlets import LINK_UNSENT_BYTES_MAX, POLL_S, Outlets
from tests.support.partition import World, get, put, read
from tests.unit.storagenode.replicas.slow_engine import SlowEngine, cold_world

NAMES = [f"k{n:02}" for n in range(50)]
KEYS = [name.encode() for name in NAMES]
REQUESTS = {
    "get": lambda world: get(world, "k07"),
    "eventual get": lambda world: get(world, "k07", strong=False),
    "batch": lambda world: world.replica.on_query(world.link, GetEach(1, 7, KEYS, True, 1 << 20)),
    "together": lambda world: world.replica.on_get_together(world.link, GetTogether(1, 7, KEYS)),
    "page": lambda world: world.replica.on_query(world.link, Query(1, 7, b"k", b"l", True)),
}
OF_ITEMS = ["get", "eventual get", "batch", "together"]


def split_at(world, key):
    split = Split(Child(8, key, b"z", 2, [(1, "n1")]), 0, 0, [])
    world.replica.splitting.propose(lambda: split, lambda _: None)
    world.environment.turn()
    world.group.commit()
    assert world.replica.end == key


@pytest.mark.parametrize("kind", REQUESTS)
def test_a_cold_read_waits_in_a_thread_and_gets_the_answer_of_a_cached_one(kind):
    world = cold_world(*NAMES)
    load = world.replica.status.load
    before = load.reads
    REQUESTS[kind](world)
    assert not world.link.sent
    world.engine.finish()
    (cold,) = world.link.take()
    assert world.engine.loop_waits == 0
    used = load.reads - before
    REQUESTS[kind](world)
    world.engine.finish()
    (cached,) = world.link.take()
    assert msgspec.structs.replace(cached, id=cold.id) == cold
    assert b"k07" in msgspec.msgpack.encode(cold)
    assert load.reads - before == 2 * used


def test_many_reads_wait_at_once_and_a_key_in_use_waits_for_none():
    world = cold_world(*NAMES)
    get(world, "y")
    world.engine.finish()
    world.link.take()
    asked = [get(world, name) for name in NAMES]
    assert len(world.engine.jobs) == len(NAMES)
    assert read(world, "y") is not None
    world.engine.finish()
    assert [answer.id for answer in world.link.take()] == asked[::-1]


def test_the_keys_of_a_batch_are_read_at_once_and_only_as_far_as_the_answer_goes():
    world = cold_world(*NAMES)
    world.replica.on_query(world.link, GetEach(1, 7, KEYS, True, 25))
    assert len(world.engine.jobs) == readers.REQUEST_THREADS_MAX
    world.engine.finish()
    assert len(world.link.take()[0].values) == 3
    assert DATA + KEYS[-1] in world.engine.cold
    assert world.engine.loop_waits == 0


def test_a_read_shows_a_write_that_was_acknowledged_during_its_wait():
    world = cold_world("k")
    get(world, "k")
    done = world.engine.work()
    world.write(put("k", n={"N": "1"}))
    world.environment.turn()
    world.engine.finish()
    world.environment.turn()
    world.group.commit()
    done()
    written, value = world.link.take()
    assert value.position == written.position
    assert b'"1"' in unpack_item(value.value)[0]


@pytest.mark.parametrize("kind", ["get", "batch", "together"])
def test_a_strong_read_is_sent_on_if_the_leadership_ends_during_its_wait(kind):
    world = cold_world(*NAMES)
    REQUESTS[kind](world)
    world.group.follow()
    world.engine.finish()
    assert [type(answer) for answer in world.link.take()] == [NotLeader]


@pytest.mark.parametrize("kind", OF_ITEMS)
def test_a_read_is_not_answered_from_a_range_that_was_split_off_during_its_wait(kind):
    world = cold_world(*NAMES)
    REQUESTS[kind](world)
    split_at(world, b"k05")
    world.engine.finish()
    world.environment.advance(5.0)
    assert [type(answer).__name__ for answer in world.link.take()] == ["WrongPartition"]


def test_a_large_answer_that_is_made_again_is_not_made_from_a_range_that_was_split_off():
    world = World().lead()
    world.replica._reads._outlets = Outlets(world.environment, bytes_max=0)
    world.written(put("k", pad={"S": "x" * 100_000}))
    world.link.unsent_bytes = LINK_UNSENT_BYTES_MAX
    get(world, "k")
    split_at(world, b"c")
    world.link.unsent_bytes = 0
    world.environment.advance(POLL_S)
    world.environment.advance(5.0)
    assert [type(answer).__name__ for answer in world.link.take()] == ["WrongPartition"]


def test_a_page_leaves_the_loop_after_its_first_cold_items_and_keeps_its_state():
    engine = SlowEngine()
    world = World(engine=engine, read_threads=engine).lead()
    world.written(*map(put, NAMES))
    engine.evict()
    REQUESTS["page"](world)
    assert engine.loop_waits == readers.FIRST_ITEMS
    world.written(put("k99"))
    engine.finish()
    assert world.link.take()[0].count == len(NAMES)
    assert engine.loop_waits == readers.FIRST_ITEMS


def test_a_page_of_the_feed_leaves_the_loop_too():
    world = cold_world(*NAMES, feed=True)
    world.replica.on_feed(world.link, ReadFeed(1, 7, 0, 0, 0))
    assert not world.link.sent
    world.engine.finish()
    world.environment.turn()
    world.engine.finish()
    (page,) = world.link.take()
    assert [record.position for record in page.records] == list(range(1, len(NAMES) + 3))
    assert world.engine.loop_waits == readers.FIRST_ITEMS


@pytest.mark.parametrize("kind", REQUESTS)
def test_damage_that_a_thread_meets_takes_the_replica_out_of_service(kind):
    world = cold_world(*NAMES)
    world.engine.write([(DATA + b"k07", world.engine._values[DATA + b"k07"][:-1] + b"?")])
    REQUESTS[kind](world)
    world.engine.finish()
    assert world.replica.status.fault is not None
    assert len(world.link.take()) == 1


def test_a_partition_is_warm_again_after_reads_that_needed_no_disk(monkeypatch):
    monkeypatch.setattr(readers, "WARM_AFTER", 5)
    world = cold_world(*NAMES)
    world.engine.cold.clear()
    for name in NAMES:
        get(world, name)
        world.engine.finish()
    assert sum(world.context.disk_waits.ended.values()) == 5


def test_a_slow_read_that_did_not_use_the_disk_sends_nothing_to_threads():
    engine = SlowEngine()
    engine.now = iter(range(100)).__next__
    world = World(engine=engine, read_threads=engine).lead()
    assert [read(world, name) for name in "bcd"] == [None] * 3


def test_a_key_counts_as_cached_for_a_while_only():
    world = cold_world("k")
    get(world, "k")
    world.engine.finish()
    world.engine.time += 2 * waits.RECENT_S + 1
    get(world, "k")
    assert world.engine.jobs


@pytest.mark.parametrize("kind", REQUESTS)
def test_reads_are_refused_when_too_many_wait_or_no_thread_came_in_time(kind, monkeypatch):
    monkeypatch.setattr(waits, "WAITING_MAX", 1)
    world = cold_world(*NAMES)
    REQUESTS[kind](world)
    REQUESTS[kind](world)
    assert len(world.link.sent) == 1
    world.engine.time += waits.QUEUED_S_MAX + 0.1
    world.engine.finish()
    assert [(type(a), a.reason) for a in world.link.take()] == [(Unavailable, DISK_BUSY)] * 2
    assert world.context.disk_waits.refused == 2
    get(world, "k01")
    world.engine.finish()
    assert type(world.link.take()[0]) is Value


@pytest.mark.parametrize("kind", [*OF_ITEMS, "write"])
def test_a_cold_blob_never_waits_on_the_loop_and_sends_no_other_read_to_threads(kind):
    engine = SlowEngine()
    world = World(engine=engine, read_threads=engine).lead()
    world.written(*map(put, NAMES))
    engine.blobs, engine.cold = {DATA + b"k07"}, {DATA + b"k07"}
    REQUESTS.get(kind, lambda world: world.write(put("k07")))(world)
    world.environment.turn()
    assert read(world, "k08") is not None
    engine.finish()
    world.environment.turn()
    world.group.commit()
    assert type(world.link.take()[0]) is not Unavailable
    assert read(world, "k09") is not None
    assert (engine.loop_waits, engine.cold) == (0, set())


def blob_world():
    engine = SlowEngine()
    world = World(engine=engine, read_threads=engine).lead()
    world.written(*map(put, NAMES))
    engine.evict()
    engine.blobs, engine.prefetches = set(engine.cold), True
    return world


def test_blobs_that_arrive_soon_need_no_thread_and_one_that_does_not_gets_one():
    world = blob_world()
    engine = world.engine
    slow, quick = get(world, "k01"), get(world, "k02")
    engine.tick()
    assert not world.link.sent
    engine.cold.remove(DATA + b"k02")
    engine.tick()
    assert ([answer.id for answer in world.link.take()], engine.jobs) == ([quick], [])
    while engine.timers:
        engine.tick()
    engine.finish()
    assert [answer.id for answer in world.link.take()] == [slow]
    assert (engine.loop_waits, sum(world.context.disk_waits.waiting.values())) == (0, 0)


@pytest.mark.parametrize(("are_keys_cold", "threads"), [(True, 5), (False, 0)])
def test_behind_cold_blobs_only_cold_keys_make_a_partition_cold(
    are_keys_cold, threads, monkeypatch
):
    monkeypatch.setattr(readers, "WARM_AFTER", 5)
    monkeypatch.setattr(readers, "SLOW_MISS_S", -1.0)
    monkeypatch.setattr(readers, "SUSPECT_READS", 1)
    world = blob_world()
    engine = world.engine
    get(world, "k01")
    monkeypatch.setattr(readers, "SLOW_MISS_S", 1.0)
    if not are_keys_cold:
        engine.cold.remove(DATA + b"k02")
    get(world, "k02")
    used = 0
    for name in NAMES[3:]:
        get(world, name)
        used += len(engine.jobs)
        engine.finish()
    assert used == threads


@pytest.mark.parametrize("kind", ["get", "page"])
@pytest.mark.parametrize(("ago", "is_blamed"), [(0.9, True), (1.1, False)])
def test_a_read_that_lost_its_core_is_not_blamed_for_earlier_blocks(kind, ago, is_blamed):
    engine = SlowEngine()
    world = World(engine=engine, read_threads=engine).lead()
    world.written(put("k07"))
    engine.loop_waits += 1  # the file system has read a bitmap for that write
    engine.time += ago * waits.COUNTED_S
    engine._touch = lambda key: setattr(engine, "time", engine.time + 2 * readers.SLOW_S)
    REQUESTS[kind](world)
    REQUESTS[kind](world)
    assert bool(engine.jobs) is is_blamed
