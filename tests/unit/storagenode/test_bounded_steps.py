"""Work that removes data takes short steps, whatever the size of the records and the number of partitions."""

import asyncio
import threading
from types import SimpleNamespace

from proto.wire.feed_messages import StreamRule, TableRules
from runtime.jobs.scheduler import UNPACED
from storagenode.attention.changes import Changes
from storagenode.engines.bulk_reads import PacedReads
from storagenode.engines.bulk_writes import write_paced
from storagenode.replicas.leading.leadership import BATCH_READ_BYTES_MAX
from storagenode.replicas.leftovers import STEPS_PER_ROUND_MAX, Leftovers
from storagenode.replicas.log_entries import decode_entry
from storagenode.workers.streams import retention, trimming
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import World, delete, put
from tests.unit.storagenode.feed.test_consumers import Trimming

STREAMED = TableRules(1, ["pk"], [], StreamRule("label", "KEYS_ONLY"))


def commit_all(world):
    world.environment.turn()
    while world.group.proposals:
        world.group.commit()
        world.environment.turn()


def test_deletions_of_large_items_are_spread_over_entries():
    world, size = World().lead(), BATCH_READ_BYTES_MAX // 6
    names = [f"b{number}" for number in range(18)]
    for name in names:
        world.written(put(name, a={"S": "x" * size}))
    before = len(world.group.log)
    for name in names:
        world.write(delete(name))
    commit_all(world)
    entries = [decode_entry(payload) for _, _, payload in world.group.log[before:]]
    assert [len(entry.outcomes) for entry in entries] == [6, 6, 6]


def test_bulk_work_of_a_node_reads_in_a_thread_and_writes_one_step_in_a_turn():
    engine, turn, turns, readers = MemoryEngine(), [0], [], set()
    engine.write = lambda mutations: turns.append(turn[0])

    def step():
        readers.add(threading.get_ident())
        return [(b"key", None)]

    async def run():
        work = asyncio.gather(*(write_paced(engine, [step] * 3) for _ in range(5)))
        while not work.done():
            turn[0] += 1
            await asyncio.sleep(0)

    asyncio.run(run())
    assert len(set(turns)) == 15
    assert threading.get_ident() not in readers


def test_bulk_reads_run_in_a_thread_and_one_step_at_a_time():
    reads, events, readers = PacedReads(UNPACED), [], set()

    def steps():
        for number in range(3):
            readers.add(threading.get_ident())
            events.append("begins")
            bytes(1 << 20).hex()
            events.append("ends")
            yield number

    async def read():
        return [each async for each in reads.run(steps())]

    async def run():
        return await asyncio.gather(*(read() for _ in range(4)))

    assert asyncio.run(run()) == [[0, 1, 2]] * 4
    assert events == ["begins", "ends"] * 12
    assert threading.get_ident() not in readers


def test_the_age_of_a_streams_records_is_found_by_bisection(monkeypatch):
    kept = Trimming(STREAMED)
    for number in range(256):
        kept.here.written(put(f"b{number}"))
        kept.here.wall += 100_000
    read = []
    read_feed = retention.read_feed

    def counted(*arguments):
        for record in read_feed(*arguments):
            read.append(record)
            yield record

    monkeypatch.setattr(retention, "read_feed", counted)
    assert kept.keep() == 157, "the last of those that are 10 s old"
    assert len(read) <= 10


def test_a_backlog_of_trimming_is_reported_until_it_is_gone(monkeypatch):
    monkeypatch.setattr(trimming, "TRIM_RECORDS_MAX", 4)
    kept = Trimming(STREAMED)
    here = kept.here
    for number in range(10):
        here.written(put(f"b{number}"))
    here.wall += 20_000_000
    node = SimpleNamespace(replicas={7: here.replica}, changes=Changes(), consumers=here.consumers)
    trimmer = trimming.FeedTrimmer(node, lambda: here.wall, lambda: here.wall, 10.0)
    rounds = []
    for _ in range(3):
        has_more = asyncio.run(trimmer.look())
        commit_all(here)
        rounds.append((has_more, here.replica.feed.trimmed))
    assert rounds == [(True, 4), (True, 8), (False, 10)]


def test_leftovers_are_deleted_in_rounds_that_go_on_where_the_last_one_stopped():
    starts = []

    class Watched(MemoryEngine):
        def walk(self, start, end, **options):
            starts.append(start)
            return super().walk(start, end, **options)

    engine, replica = Watched(), World().replica
    engine.write([(b"k%03d" % number, b"") for number in range(STEPS_PER_ROUND_MAX + 5)])
    leftovers = Leftovers(engine, step_keys=1)
    rounds = [asyncio.run(leftovers.delete_some(replica, [(b"k", b"l")])) for _ in range(3)]
    assert rounds == [True, False, False]
    assert list(engine.iterate(b"k", b"l")) == []
    assert starts == sorted(set(starts))
