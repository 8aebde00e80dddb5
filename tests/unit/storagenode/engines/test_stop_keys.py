"""Stop keys keep LevelDB's iterators from passing long runs of deleted keys, and never show as records."""

import asyncio
import random
import threading
from itertools import count, pairwise

import pytest

from storagenode.engines import stop_keys
from storagenode.engines.bulk_writes import STEP_BYTES, deletion_steps, write_paced
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.stop_keys import SPACING, STOP_VALUE, thinned
from tests.support.memory_engine import MemoryEngine

KEYS = 4_000
ALL = (b"", b"\xff")


def key(number):
    return b"d%06d" % number


def open_engine(path):
    """An engine whose clock runs so fast that a walk pauses at every second stop key."""
    return LevelEngine(path, now=count().__next__)


@pytest.fixture
def engine(tmp_path):
    opened = open_engine(tmp_path / "engine")
    yield opened
    opened.close()


def bury(engine, numbers, size=10):
    engine.write([(key(number), b"v" * size) for number in sorted(numbers)])
    engine.make_durable()
    engine.write([(key(number), None) for number in numbers])


def stored_stop_keys(engine):
    return [found for found, value in engine._db.iterator() if value == STOP_VALUE]


@pytest.mark.parametrize("reverse", [False, True])
def test_a_walk_pauses_often_among_keys_that_were_deleted_in_any_order(engine, reverse):
    bury(engine, random.Random(1).sample(range(KEYS), KEYS))
    for view in (engine, engine.snapshot()):
        pairs = list(view.walk(*ALL, reverse=reverse))
        assert {value for _, value in pairs} == {None}
        places = sorted([0, KEYS, *(int(found[1:]) for found, _ in pairs)])
        assert max(b - a for a, b in pairwise(places)) < 20 * SPACING
        assert list(view.iterate(*ALL, reverse=reverse)) == []


def test_a_cursor_ends_at_the_first_stop_key_behind_its_range(engine):
    engine.write([(b"c", b"alive")])
    bury(engine, range(KEYS))
    cursor = engine.iterate(b"c", b"d")
    assert list(cursor) == [(b"c", b"alive")]
    assert int(next(cursor._iterator)[0][1:]) < 20 * SPACING


@pytest.mark.parametrize("seed", range(3))
def test_the_engine_shows_what_the_reference_shows(engine, seed, monkeypatch):
    monkeypatch.setattr(stop_keys, "SPACING", 2)
    chance, reference = random.Random(seed), MemoryEngine()
    for round_number in range(30):
        batch = [(key(chance.randrange(60)), chance.choice([None, b"", b"v"])) for _ in range(20)]
        engine.write(batch)
        reference.write(batch)
        if round_number % 10 == 9:
            asyncio.run(engine.thin_stop_keys())
        start, end = sorted(key(chance.randrange(61)) for _ in range(2))
        for view in (engine, engine.snapshot()):
            for reverse in (False, True):
                expected = list(reference.iterate(start, end, reverse=reverse))
                assert list(view.iterate(start, end, reverse=reverse)) == expected
                walked = view.walk(start, end, reverse=reverse)
                assert [pair for pair in walked if pair[1] is not None] == expected
            assert [view.get(key(n)) for n in range(60)] == [
                reference.get(key(n)) for n in range(60)
            ]


def test_thinning_leaves_a_stop_key_for_each_gap_and_none_once_the_dead_are_compacted(engine):
    bury(engine, range(KEYS), size=1000)
    assert len(stored_stop_keys(engine)) > KEYS / SPACING / 2
    asyncio.run(engine.thin_stop_keys())
    kept = stored_stop_keys(engine)
    assert len(kept) < 2 * KEYS * 1100 / stop_keys.GAP_BYTES
    gaps = [engine.approximate_size_bytes(a, b) for a, b in pairwise([b"", *kept, b"\xff"])]
    assert stop_keys.GAP_BYTES / 2 < max(gaps) <= stop_keys.GAP_BYTES
    engine._db.compact_range(start=b"a", stop=b"z")
    asyncio.run(engine.thin_stop_keys())
    assert stored_stop_keys(engine) == []


def test_thinning_spares_a_key_that_was_written_again(engine):
    bury(engine, range(200))
    again = stored_stop_keys(engine)[0]
    engine.write([(again, b"new")])
    asyncio.run(engine.thin_stop_keys())
    assert list(engine.iterate(*ALL)) == [(again, b"new")]
    assert stored_stop_keys(engine) == []


def test_thinning_reads_off_the_loop_and_spares_a_key_that_is_written_meanwhile(engine):
    bury(engine, range(200))
    again, get, threads = stored_stop_keys(engine)[0], engine._get, set()

    def get_and_write(found, **options):
        threads.add(threading.current_thread())
        assert not engine._writing.locked()
        value = get(found, **options)
        if found == again:
            engine.write([(again, b"new")])
        return value

    engine._get = get_and_write
    asyncio.run(engine.thin_stop_keys())
    assert threading.current_thread() not in threads
    assert list(engine.iterate(*ALL)) == [(again, b"new")]
    assert stored_stop_keys(engine) == []


def test_stop_keys_of_an_earlier_process_are_hidden_and_thinned_once_a_cursor_met_them(tmp_path):
    first = open_engine(tmp_path)
    bury(first, range(200))
    first.close()
    second = open_engine(tmp_path)
    assert stored_stop_keys(second)
    assert list(second.iterate(*ALL)) == []
    asyncio.run(second.thin_stop_keys())
    assert stored_stop_keys(second) == []
    second.close()


def test_a_stop_key_stays_where_its_neighbours_are_far_apart():
    places = [1, 2, 3, 500, 501, 502, 1000]
    keys = [key(place) for place in places]

    def size_bytes(start, end):
        return (int(end[1:] or 1001) - int(start[1:] or 0)) * stop_keys.GAP_BYTES // 100

    steps = list(thinned(keys, size_bytes))
    assert [kept for _, kept in steps if kept] == [key(3), key(500), key(502), key(1000)]
    assert [each for spare, _ in steps for each in spare] == [key(1), key(2), key(501)]


def test_deleting_a_range_passes_no_deleted_key_twice(engine, monkeypatch):
    monkeypatch.setattr(stop_keys, "SPACING", 1)
    engine.write([(key(number), b"v") for number in range(-1, KEYS + 1)])
    met = []
    monkeypatch.setattr(
        engine, "_stop_key_watch", type(engine._stop_key_watch)(met.append, lambda: 0)
    )
    asyncio.run(write_paced(engine, deletion_steps(engine, key(0), key(KEYS), 100)))
    assert met == []
    assert [found for found, _ in engine.iterate(*ALL)] == [key(-1), key(KEYS)]


def test_a_step_of_deletion_is_bounded_in_bytes_and_ends_at_a_pause(engine):
    bury(engine, range(KEYS))
    engine.write([(key(KEYS + number), b"v" * (STEP_BYTES // 2)) for number in range(10)])
    sizes = [len(step()) for step in deletion_steps(engine, *ALL, 100)]
    assert sizes.count(0) > KEYS / SPACING / 4
    assert sizes[-6:] == [2, 2, 2, 2, 2, 0]
