"""The write-behind buffer, on a real disk. The simulations `blobs` and `engine` have the crashes."""

import asyncio
import errno
import threading
from contextlib import closing
from itertools import count
from unittest import mock

import pytest

from runtime import system
from runtime.time_slice import TimeSlice
from storagenode.engines import write_budget
from storagenode.engines.blobs import engine, mover, write_buffer
from storagenode.engines.blobs.formats import is_reference
from storagenode.engines.blobs.write_buffer import WriteBuffer
from storagenode.engines.engine import (
    DATA,
    STEP_MUTATIONS,
    EngineDamage,
    EngineFailure,
    Maintenance,
)
from storagenode.engines.opening import open_engine
from tests.support.memory_engine import MemoryEngine
from tests.support.waiting import until

ALL = (DATA, DATA + b"\xff")
KB = 1 << 10


def pairs_of(part: int, count: int, size: int = KB) -> list[tuple[bytes, bytes]]:
    return [(DATA + bytes([part]) + n.to_bytes(4), bytes([n % 191]) * size) for n in range(count)]


@pytest.fixture
def opened(tmp_path):
    """An engine with twenty large ranges, whose background work does not run."""
    with closing(open_engine(tmp_path, memory_mb=256, blobs_from_mb=1)) as each:
        for work in each.maintenance(Maintenance(list, lambda *_: ())):
            work.close()
        for part in range(20):
            each.expect(DATA + bytes([part]), DATA + bytes([part + 1]), 1 << 20)
        yield each


@pytest.fixture
def buffering(opened):
    opened.write_behind(pairs_of(19, 257))
    return opened


def in_files(opened, pairs) -> bool:
    return all(is_reference(opened._store.get(key)) for key, _ in pairs)


@pytest.mark.parametrize(("queued", "is_buffered"), [(255, False), (257, True)])
def test_writes_are_buffered_once_large_values_come_quickly(opened, queued, is_buffered):
    opened.write_behind(pairs_of(0, queued))
    opened.write_behind([(DATA, b"small")])
    assert opened.get(DATA) == b"small"
    assert (opened._store.get(DATA) is None) == is_buffered


def test_leveldb_gets_only_the_references_and_only_after_their_sync(buffering, monkeypatch):
    pairs, seen = pairs_of(0, 1000), []
    monkeypatch.setattr(system, "sync_data", lambda _: seen.append(buffering._store.get(DATA)))
    before = buffering.budget.written_bytes
    buffering.write_behind([(DATA, b"small"), *pairs])
    asyncio.run(buffering.drain())
    assert seen == [None]
    assert buffering._store.get(DATA) == b"small"
    assert in_files(buffering, pairs)
    assert buffering.budget.written_bytes - before < 125 * len(pairs)
    assert list(buffering.iterate(DATA + b"\0", DATA + b"\1")) == pairs


def test_a_drain_syncs_only_the_files_that_gain_the_most(buffering):
    few, enough = pairs_of(0, 63), pairs_of(1, 64)
    asyncio.run(buffering.write_bulk(few + enough))
    assert (in_files(buffering, few), in_files(buffering, enough)) == (False, True)
    shares = [pairs_of(part, 64 + part) for part in range(mover.DIRECT_FILES_MAX + 1)]
    asyncio.run(buffering.write_bulk([pair for each in shares for pair in each]))
    assert [in_files(buffering, each) for each in shares] == [False, *16 * [True]]


@pytest.mark.parametrize(("small_kb", "goes_on"), [(290, True), (310, False)])
def test_buffering_ends_when_it_gains_little(buffering, monkeypatch, small_kb, goes_on):
    buffering.write_behind(pairs_of(0, 100) + pairs_of(1, 4 * small_kb, KB // 4))
    drain, verdicts = buffering._drain, []

    async def watched_drain():  # the clock decides how many turns a drain takes
        verdicts.append(await drain())
        return verdicts[-1]

    monkeypatch.setattr(buffering, "_drain", watched_drain)

    async def run():
        buffering._is_full.set()
        draining = asyncio.create_task(buffering._keep_draining())
        await until(lambda: verdicts)
        buffering.write_behind([(DATA, b"small")])
        draining.cancel()

    asyncio.run(run())
    assert (buffering._store.get(DATA) is None) == goes_on


@pytest.mark.parametrize("limit", ["DRAIN_BYTES", "DRAIN_RECORDS"])
def test_a_slow_sync_pauses_the_budget_and_not_the_loop(buffering, monkeypatch, limit):
    monkeypatch.setattr(engine, limit, 100 * KB if limit == "DRAIN_BYTES" else 100)
    monkeypatch.setattr(engine, "POLL_S", 1000)
    began, ended, go_on = threading.Event(), threading.Event(), mock.Mock()
    monkeypatch.setattr(system, "sync_data", lambda _: (began.set(), ended.wait(30)))
    buffering.budget._on_budget = go_on

    async def run():
        draining = asyncio.create_task(buffering._keep_draining())
        buffering.write_behind(pairs_of(0, 99))
        assert not buffering._is_full.is_set()
        buffering.write_behind(pairs_of(1, 1))
        await until(began.is_set)
        buffering.write_behind(pairs_of(2, 99))
        assert buffering.budget.is_open
        buffering.write_behind(pairs_of(3, 1))
        assert not buffering.budget.is_open
        ended.set()
        await until(lambda: go_on.called)
        assert buffering.budget.is_open
        draining.cancel()

    asyncio.run(run())
    assert in_files(buffering, pairs_of(0, 99))
    assert list(buffering.iterate(DATA + b"\2", DATA + b"\3")) == pairs_of(2, 99)


class HeldCommit:
    """Holds the next batch that a thread is about to give to LevelDB."""

    def __init__(self, opened, monkeypatch):
        self.has_begun, self.may_end = threading.Event(), threading.Event()
        commit = opened._store._commit

        def held(*arguments):
            if threading.current_thread() is not threading.main_thread():
                self.has_begun.set()
                assert self.may_end.wait(60)
            commit(*arguments)

        monkeypatch.setattr(opened._store, "_commit", held)


def test_a_drain_enters_leveldb_in_a_thread_beside_reads_and_writes(buffering, monkeypatch):
    held, pairs = HeldCommit(buffering, monkeypatch), pairs_of(0, 100)
    (first, _), (second, value), *_ = pairs
    buffering.write([(second, b"old")])

    async def run():
        buffering.write_behind(pairs)
        draining = asyncio.create_task(buffering.drain())
        await until(held.has_begun.is_set)
        buffering.write_behind([(first, b"later")])
        async with buffering.read_ahead([second]):
            assert (buffering.get(first), buffering.get(second)) == (b"later", value)
            held.may_end.set()
            await draining
            assert (buffering.get(first), buffering.get(second)) == (b"later", value)

    asyncio.run(run())
    assert in_files(buffering, pairs)


@pytest.mark.parametrize("hurry", ["a stop", "a write"])
def test_a_drain_whose_thread_is_late_overwrites_nothing_newer(buffering, monkeypatch, hurry):
    late, to_thread = [], asyncio.to_thread

    async def never_begins(work, *arguments):
        if work.__name__ != "_call_due" or late:
            return await to_thread(work, *arguments)
        late.append(work)
        return await asyncio.Event().wait()

    monkeypatch.setattr(asyncio, "to_thread", never_begins)

    async def run():
        buffering.write_behind([(b"a", b"old"), (b"b", b"kept")])
        draining = asyncio.create_task(buffering.drain())
        await until(lambda: late)
        if hurry == "a write":
            buffering.write([(b"a", b"new")])
        else:
            draining.cancel()
            await buffering.write_bulk([(b"a", b"new")])
        await to_thread(*late)

    asyncio.run(run())
    assert (buffering._store.get(b"a"), buffering._store.get(b"b")) == (b"new", b"kept")


@pytest.mark.parametrize(("step_s", "is_sliced"), [(0, False), (1, True)])
def test_a_drain_ends_its_turns_by_the_clock(buffering, step_s, is_sliced):
    buffering._now = count(0, step_s).__next__
    buffering.write_behind(pairs_of(0, 10 * STEP_MUTATIONS, 1))
    with mock.patch.object(TimeSlice, "next_slice") as next_slice:
        asyncio.run(buffering.drain())
    assert next_slice.await_count == (2 + 20 if is_sliced else 0)


def test_a_batch_that_has_failed_in_its_thread_fails_later_writes(buffering, monkeypatch):
    buffering.write_behind([(b"a", b"1")])
    with monkeypatch.context() as failing:
        failing.setattr(buffering._store, "_commit", mock.Mock(side_effect=EngineFailure("full")))
        with pytest.raises(EngineFailure):
            asyncio.run(buffering.drain())
    with pytest.raises(EngineFailure):
        buffering.write([(b"a", b"2")])


@pytest.mark.parametrize("later", [engine.LAST_RECORDS_MAX, engine.LAST_RECORDS_MAX + 1])
def test_buffering_goes_on_if_much_has_come_during_the_last_drain(buffering, monkeypatch, later):
    monkeypatch.setattr(engine, "POLL_S", 1000)
    held = HeldCommit(buffering, monkeypatch)

    async def run():
        buffering.write_behind([(DATA, b"small")])
        buffering._is_full.set()
        draining = asyncio.create_task(buffering._keep_draining())
        await until(held.has_begun.is_set)
        buffering.write_behind(pairs_of(0, later, 1))
        held.may_end.set()
        await until(lambda: not buffering._is_full.is_set())
        draining.cancel()

    asyncio.run(run())
    assert (buffering._buffer is None) == (later == engine.LAST_RECORDS_MAX)


def test_no_value_of_a_durable_write_is_moved_before_its_sync(opened, monkeypatch):
    pairs, began, may_end = pairs_of(0, 3), threading.Event(), threading.Event()
    monkeypatch.setattr(opened._store, "sync_log", lambda: (began.set(), may_end.wait(60)))

    async def run():
        writing = asyncio.create_task(opened.write_durably(pairs))
        await until(began.is_set)
        with mock.patch.object(opened._mover, "append", wraps=opened._mover.append) as append:
            moving = asyncio.create_task(opened._mover.move_queue(opened._ranges.ranges[0]))
            await until(lambda: not opened._ranges.queued_bytes)
            assert not append.called
            may_end.set()
            await asyncio.gather(writing, moving)

    asyncio.run(run())
    assert in_files(opened, pairs)


def test_a_pause_has_a_limit_and_so_has_the_buffer(buffering, monkeypatch):
    monkeypatch.setattr(engine, "DRAIN_RECORDS", 10)
    monkeypatch.setattr(write_budget, "TIMEOUT_S", 0.01)

    async def run():
        buffering.write_behind(pairs_of(0, 39))
        assert not buffering.budget.is_open
        await until(lambda: buffering.budget.is_open)
        assert not list(buffering._store.iterate(DATA, DATA + b"\1"))
        buffering.write_behind(pairs_of(1, 1))
        assert list(buffering._store.iterate(DATA, DATA + b"\1")) == pairs_of(0, 39)

    asyncio.run(run())


def test_a_full_disk_leaves_the_values_in_leveldb(buffering, monkeypatch):
    monkeypatch.setattr(system, "sync_data", mock.Mock(side_effect=OSError(errno.ENOSPC, "full")))
    asyncio.run(buffering.write_bulk(pairs_of(0, 100)))
    assert list(buffering._store.iterate(DATA, DATA + b"\1")) == pairs_of(0, 100)


def test_nothing_refers_to_a_file_whose_sync_has_failed(buffering, monkeypatch, tmp_path):
    pairs = pairs_of(0, 100)
    buffering.write_behind(pairs)
    with monkeypatch.context() as failing:
        failing.setattr(system, "sync_data", mock.Mock(side_effect=OSError(errno.EIO, "failed")))
        with pytest.raises(EngineFailure) as caught:
            asyncio.run(buffering.drain())
    assert not isinstance(caught.value, EngineDamage)
    assert not list(buffering._store.iterate(DATA, DATA + b"\1"))
    (tmp_path / "blobs" / "000001.blob").write_bytes(b"")
    asyncio.run(buffering.drain())
    assert in_files(buffering, pairs)
    assert list(buffering.iterate(DATA, DATA + b"\1")) == pairs


def test_a_purge_covers_what_was_overwritten_in_the_buffer_only(buffering, monkeypatch):
    (key, _), *_ = pairs_of(19, 1)
    seen = []

    async def purge(*_, **__):
        seen.append(buffering._store.get(key))

    monkeypatch.setattr(buffering._store, "purge", purge)
    buffering.write_behind([(key, b"new")])
    asyncio.run(buffering.purge(*ALL))
    assert seen == [b"new"]


@pytest.mark.parametrize("kind", ["iterate", "walk", "snapshot"])
def test_a_thread_that_is_overtaken_by_drains_sees_no_mix_of_two_states(buffering, kind):
    buffering.write_behind([(b"a", b"1"), (b"b", b"1")])
    overtaken = buffering._buffer
    asyncio.run(buffering.drain())
    buffering.write([(b"a", b"2"), (b"c", b"2")])
    buffering.write_behind([(b"b", b"3")])
    view = overtaken.snapshot() if kind == "snapshot" else overtaken
    cursor = (view.walk if kind == "walk" else view.iterate)(b"a", b"d")
    assert list(cursor) == [(b"a", b"2"), (b"b", b"3"), (b"c", b"2")]


@pytest.mark.parametrize(("deleted", "pauses"), [(write_buffer.PAUSE_DELETIONS - 1, 0), (2500, 2)])
def test_a_walk_pauses_among_buffered_deletions(deleted, pauses):
    store, pairs = MemoryEngine(), pairs_of(0, deleted + 1, 1)
    store.write(pairs)
    buffer = WriteBuffer(store, [(key, None) for key, _ in pairs[:-1]])
    assert [value for _, value in buffer.walk(*ALL)] == [*pauses * [None], pairs[-1][1]]
    assert list(buffer.iterate(*ALL)) == pairs[-1:]
