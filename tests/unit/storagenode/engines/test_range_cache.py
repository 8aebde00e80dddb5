"""The range cache never changes what a cursor shows, and stays within its limits."""

from contextlib import closing
from itertools import count, islice

import pytest

from storagenode.engines import range_cache
from storagenode.engines.engine import EngineDamage, EngineFailure
from storagenode.engines.leveldb import seeking
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.range_cache import CachedRange, RangeCache, behind, prefix_of

TABLE = b"dtable...\0\0"
QUEUE = TABLE + b"hash...1"
WHOLE = (QUEUE, QUEUE + b"\xff")


def key(number):
    return QUEUE + b"%05d" % number


@pytest.fixture
def engine(tmp_path):
    """An engine by whose clock every step is slow."""
    with closing(LevelEngine(tmp_path, now=count().__next__, cache_bytes=1)) as opened:
        yield opened


def live(cursor, most=None):
    return list(islice((pair for pair in cursor if pair[1] is not None), most))


class Interleaved:
    """Calls `before` ahead of the first use of an object's method, as another thread might."""

    def __init__(self, inner, method, before):
        self._inner, self._method, self._before = inner, method, before

    def __getattr__(self, name):
        if name == self._method:
            self._method = None
            self._before()
        return getattr(self._inner, name)


def test_a_cursor_that_opens_during_a_write_neither_uses_nor_fills_the_cache(engine):
    engine.write([(key(1), b"old")])
    live(engine.walk(*WHOLE))
    shown, batch = [], engine._write_batch

    def read():
        shown.extend(live(engine.walk(*WHOLE, reverse=each)) for each in (False, True))

    engine._write_batch = lambda: Interleaved(batch(), "write", read)
    engine.write([(key(1), None), (key(2), b"new")])
    read()
    assert shown == 2 * [[(key(1), b"old")]] + 2 * [[(key(2), b"new")]]


@pytest.mark.parametrize("others", [0, range_cache.JOURNAL_KEYS_MAX])
def test_a_write_while_a_cursor_opens_is_shown_whole(engine, others):
    engine.write([(key(2), b"old")])
    live(engine.walk(*WHOLE))
    batch = [(key(1), b"new"), (key(2), b"new")]
    padded = batch + others * [(b"g", None)]
    engine._db = Interleaved(engine._db, "raw_iterator", lambda: engine.write(padded))
    assert live(engine.walk(*WHOLE)) == batch


@pytest.mark.parametrize("reverse", [False, True])
def test_a_damaged_block_is_reported_each_time_and_never_cached_as_empty(engine, tmp_path, reverse):
    engine.write([(key(number), b"%d" % number * 5000) for number in range(5)])
    engine.make_durable()
    (table,) = tmp_path.glob("*.ldb")
    table.write_bytes(table.read_bytes().replace(b"2" * 5000, b"x" * 5000))
    for _ in range(4):
        with pytest.raises(EngineDamage):
            live(engine.walk(*WHOLE, reverse=reverse), 3)


def test_a_listed_key_that_leveldb_has_lost_is_a_failure(engine):
    engine.write([(key(1), b"v"), (key(2), b"v")])
    live(engine.walk(*WHOLE))
    engine._db.delete(key(1))
    with pytest.raises(EngineFailure, match="lacks a record"):
        live(engine.walk(*WHOLE))


@pytest.mark.parametrize(("share", "is_cached"), [(0.99, False), (1.01, True)])
def test_only_a_slow_step_gives_writes_anything_to_do(tmp_path, share, is_cached):
    clock = count(0, share * seeking.SLOW_STEP_S)
    with closing(LevelEngine(tmp_path, now=clock.__next__)) as engine:
        live(engine.walk(*WHOLE))
        engine.write([(key(1), b"v")])
        assert engine._range_cache.is_active == is_cached


def test_only_ranges_within_one_keyspace_are_cached():
    assert prefix_of(*WHOLE) == QUEUE
    assert prefix_of(TABLE, behind(TABLE)) == prefix_of(QUEUE, behind(QUEUE)) == TABLE
    assert prefix_of(TABLE, behind(TABLE) + b"\0") is None
    assert prefix_of(QUEUE, QUEUE) is prefix_of(b"d", b"d1") is None


@pytest.fixture
def cache():
    return RangeCache(lambda: False)


def enter(cache, start, cost_s=1, meanwhile=(), reverse=False):
    prefix = start[: len(QUEUE)]
    _, journal, length = cache.look_up(prefix, start, start, reverse)
    cache.note(meanwhile)
    new = CachedRange(start, start + b"\xff", [], is_reverse=reverse, cost_s=cost_s, slow_steps={})
    cache.enter(prefix, new, journal, length)


def hit(cache, origin, reverse=False):
    return cache.look_up(origin[: len(QUEUE)], origin, origin, reverse)[0].get(None)


@pytest.mark.parametrize("more", [0, 1])
def test_a_cursor_that_is_older_than_the_journal_enters_nothing(cache, more):
    enter(cache, QUEUE, meanwhile=(range_cache.JOURNAL_KEYS_MAX + more) * [(key(1), b"v")])
    assert hit(cache, QUEUE) == (None if more else ([key(1)], WHOLE[1], {}))


@pytest.mark.parametrize("reverse", [False, True])
def test_a_full_range_loses_its_far_end(cache, reverse):
    enter(cache, QUEUE, reverse=reverse)
    key_bytes = len(key(0)) + range_cache.KEY_OVERHEAD_BYTES
    room = (range_cache.RANGE_BYTES_MAX - cache.size) // key_bytes
    cache.note([(key(number), b"v") for number in range(room)])
    assert hit(cache, WHOLE[reverse], reverse).edge == WHOLE[not reverse]
    cache.note([(key(room), b"v")])
    assert hit(cache, WHOLE[reverse], reverse).edge == (key(0) + b"\0" if reverse else key(room))


def test_a_full_prefix_loses_its_cheapest_range(cache):
    starts = [key(number) for number in range(range_cache.RANGES_PER_PREFIX_MAX)]
    for number, start in enumerate(starts):
        enter(cache, start, abs(number - 3))
    assert all(hit(cache, start) for start in starts)
    enter(cache, key(99))
    assert [start for start in starts if not hit(cache, start)] == [key(3)]


def test_many_cheap_ranges_do_not_displace_an_expensive_one(cache):
    enter(cache, QUEUE, 2)
    sizes = []
    for number in range(5000):
        enter(cache, TABLE + b"%08d" % number)
        sizes.append(cache.size)
    assert (
        sizes[-1] < 0.99 * range_cache.CACHE_BYTES_MAX < max(sizes) <= range_cache.CACHE_BYTES_MAX
    )
    cache.note([(TABLE + b"%08d" % number + bytes(2000), b"v") for number in range(5000)])
    assert cache.size <= range_cache.CACHE_BYTES_MAX
    assert hit(cache, QUEUE)


@pytest.mark.parametrize("pollers", [1, 2, 8, 10])
def test_each_of_several_pollers_that_take_turns_is_sampled(cache, pollers):
    samples = [cache.takes_sample() for _ in range(200 * pollers)]
    assert all(20 <= sum(samples[each::pollers]) <= 30 for each in range(pollers))


def test_a_range_stays_only_while_it_is_used(cache):
    enter(cache, QUEUE)
    for _ in range(3):
        cache.sweep()
        assert hit(cache, QUEUE)
    cache.sweep()
    cache.sweep()
    cache.note([])
    assert (cache.size, cache.is_active) == (0, False)
