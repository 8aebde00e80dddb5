"""Blob files and the compaction of garbage, on a real disk. `tests/simulation/blobs/` has the crashes."""

import asyncio
import errno
import os
import random
from contextlib import asynccontextmanager, closing
from itertools import pairwise
from pathlib import Path
from unittest import mock

import pytest

from runtime import system
from storagenode.engines.blobs import collector, engine, mover
from storagenode.engines.blobs.directory import FileDirectory
from storagenode.engines.blobs.formats import BlobFile
from storagenode.engines.engine import DATA, EngineDamage, Maintenance, WouldBlock
from storagenode.engines.leveldb import engine as leveldb_engine
from storagenode.engines.leveldb import garbage as leveldb_garbage
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.opening import open_engine
from tests.support.blob_engine import EagerBlobEngine
from tests.support.jobs import CountedTurns
from tests.support.waiting import until

ALL = (DATA, DATA + b"\xff")
MB = 1 << 20


def pairs_of(count: int, size: int, seed: int = 0) -> list[tuple[bytes, bytes]]:
    chance = random.Random(seed)
    return [(DATA + n.to_bytes(4, "big"), b"v" + chance.randbytes(size)) for n in range(count)]


def disk_bytes(path: Path, suffix: str) -> int:
    folder = path / "blobs" if suffix == "blob" else path
    return sum(file.stat().st_size for file in folder.glob(f"*.{suffix}"))


@asynccontextmanager
async def maintained(path: Path, monkeypatch, **options):
    """An engine with its background work, which polls quickly."""
    for module, name in ((engine, "POLL_S"), (engine, "REMOVAL_POLL_S"), (collector, "QUIET_S")):
        monkeypatch.setattr(module, name, 0.01)
    monkeypatch.setattr(mover, "REST_FACTOR", 0)
    with closing(open_engine(path, **{"memory_mb": 256, "blobs_from_mb": 1, **options})) as opened:
        work = opened.maintenance(Maintenance(lambda: [ALL], lambda *_: ()))
        tasks = [asyncio.create_task(each) for each in work]
        yield opened
        assert not any(task.done() for task in tasks)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await asyncio.get_running_loop().shutdown_default_executor()


def write_old_format(path: Path, pairs) -> None:
    with closing(LevelEngine(path)) as old:
        old.write(pairs)
        old.make_durable()


def test_older_data_is_converted_and_garbage_gives_its_space_back(tmp_path, monkeypatch):
    pairs = pairs_of(1500, 4000)
    write_old_format(tmp_path, pairs)

    async def run():
        async with maintained(tmp_path, monkeypatch) as opened:
            await until(lambda: opened._store.approximate_size_bytes(*ALL) < MB / 4)
            assert list(opened.iterate(*ALL)) == pairs
            assert opened.approximate_size_bytes(*ALL) == pytest.approx(6e6, rel=0.05)
            opened.write([(key, None) for key, _ in pairs[1::3] + pairs[2::3]])
            await until(lambda: opened.blob_figures().collected_files)
            await until(lambda: not (tmp_path / "blobs" / "000001.blob").exists())
            assert disk_bytes(tmp_path, "blob") == pytest.approx(2e6, rel=0.05)

    asyncio.run(run())
    with closing(EagerBlobEngine(tmp_path)) as again:
        assert list(again.iterate(*ALL)) == pairs[::3]


@pytest.mark.parametrize("has_clients", [False, True])
def test_a_conversion_takes_short_turns_only_beside_clients(tmp_path, monkeypatch, has_clients):
    pairs = pairs_of(1000, 4000)
    write_old_format(tmp_path, pairs)

    async def run():
        async with maintained(tmp_path, monkeypatch) as opened:
            jobs = opened.budget.jobs = CountedTurns(has_clients=has_clients)
            await until(lambda: opened.blob_figures().moved_bytes > 4_000_000)
            return jobs.turns

    turns = asyncio.run(run())
    assert turns >= 4_000_000 / mover.SHORT_STEP_BYTES if has_clients else not turns


@pytest.mark.parametrize("reason", ["small", "compression", "full disk"])
def test_values_stay_in_leveldb(tmp_path, monkeypatch, caplog, reason):
    pairs = pairs_of(500, 4000)
    write_old_format(tmp_path, pairs)
    options = {
        "small": {"blobs_from_mb": 3},
        "compression": {"compression": "snappy"},
    }.get(reason, {})
    if reason == "full disk":
        monkeypatch.setattr(mover, "FREE_BYTES_MIN", 1 << 60)

    async def run():
        async with maintained(tmp_path, monkeypatch, **options) as opened:
            size_of = opened._store.approximate_size_bytes
            polls = opened._store.approximate_size_bytes = mock.Mock(wraps=size_of)
            await until(lambda: polls.call_count > 5)
            if reason == "full disk":
                await until(lambda: "too full" in caplog.text)
            else:
                assert not opened._ranges.ranges
            await opened.write_bulk(pairs[:100])
            assert list(opened.iterate(*ALL)) == pairs

    asyncio.run(run())
    assert not (tmp_path / "blobs").exists()


def test_a_deleted_range_gives_its_space_back_and_a_snapshot_keeps_it(tmp_path):
    pairs = pairs_of(300, 4000) + pairs_of(4000, 300)[300:]
    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        opened.write(pairs)
        opened.make_durable()
        with closing(opened.snapshot()) as snapshot:
            opened._files.drop_within(*ALL)
            asyncio.run(opened._files.remove_retired())
            assert list(snapshot.iterate(*ALL)) == pairs
        asyncio.run(opened.delete_range(*ALL, 2000))
        assert list(opened.iterate(b"", b"\xff")) == []
        assert disk_bytes(tmp_path, "blob") + disk_bytes(tmp_path, "ldb") < MB / 20


@pytest.mark.parametrize(("batch_s", "most"), [(0, 20), (0.0004, 3), (1, 1)])
def test_a_move_ends_its_turns_by_the_clock(tmp_path, monkeypatch, batch_s, most):
    pairs, batches, seen = pairs_of(20 * mover.PIECE_VALUES, 600), [], [0]

    async def move():
        moving = asyncio.create_task(opened._mover.move(pairs, set()))
        while not moving.done():
            await asyncio.sleep(0)
            seen.append(len(batches))
        await moving

    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        write = opened._store.write_in_place
        monkeypatch.setattr(
            opened._store, "write_in_place", lambda batch: batches.append(write(batch))
        )
        monkeypatch.setattr(opened._mover, "_now", lambda: batch_s * len(batches))
        asyncio.run(move())
        assert list(opened.iterate(*ALL)) == pairs
    assert max(after - before for before, after in pairwise(seen)) == most


@pytest.mark.parametrize(("free_files", "rewritten"), [(9, 1), (11, 2), (41, 5)])
def test_rewrites_beside_a_snapshot_do_not_fill_the_disk(
    tmp_path, monkeypatch, free_files, rewritten
):
    pairs = pairs_of(100, 4000)
    monkeypatch.setattr(mover, "FILE_BYTES", 1)
    monkeypatch.setattr(mover, "FREE_BYTES_MIN", 0)
    monkeypatch.setattr(FileDirectory, "free_bytes", lambda _: free_files * 20 * 4000)

    async def collect():
        while await opened._collector.collect_next():
            pass
        return opened.blob_figures().collected_files

    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        for first in range(5):
            opened.write(pairs[first::5])
        with closing(opened.snapshot()):
            asyncio.run(opened.delete_range(ALL[0], pairs[30][0], 2000))
            assert asyncio.run(collect()) == rewritten
        assert asyncio.run(collect()) == 5
        assert list(opened.iterate(*ALL)) == pairs[30:]


@pytest.mark.parametrize(("live", "appends"), [(100, 10), (50, 5), (10, 1)])
def test_garbage_does_not_slow_its_own_collection(tmp_path, monkeypatch, live, appends):
    monkeypatch.setattr(mover, "CHUNK_VALUES_MAX", 10)
    monkeypatch.setattr(collector, "STEP_KEYS_MAX", 10)
    pairs = pairs_of(100, 600)
    kept = pairs[:: 100 // live]
    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        opened.write(pairs)
        opened.write([(key, None) for key, _ in set(pairs) - set(kept)])
        syncs = opened._directory.append = mock.Mock(wraps=opened._directory.append)
        opened._collector.condemn([1])
        asyncio.run(opened._collector.collect_next())
        assert (syncs.call_count, opened.blob_figures().collected_files) == (appends, 1)
        assert list(opened.iterate(*ALL)) == kept


@pytest.mark.parametrize(
    ("writes_s", "size", "collected"),
    [(499, 600, 4), (500, 600, 2), (10, 100_000, 4), (11, 100_000, 2)],
)
def test_heavy_load_spares_the_newest_files_until_it_ends(
    tmp_path, monkeypatch, writes_s, size, collected
):
    monkeypatch.setattr(mover, "FILE_BYTES", 1)
    pairs = pairs_of(writes_s, size)

    async def collect(now):
        opened._collector.poll(now)
        while await opened._collector.collect_next():
            pass
        return opened.blob_figures().collected_files

    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        opened._collector.poll(0)
        for first in range(4):
            opened.write(pairs[first::4])
        opened.write([(key, None) for key, _ in pairs])
        assert asyncio.run(collect(2)) == collected
        assert asyncio.run(collect(2 + collector.QUIET_S)) == 4


@pytest.mark.parametrize(("neighbour_writes", "collected"), [(369, 1), (371, 0)])
def test_the_load_of_all_ranges_decides_how_much_garbage_stays_and_outlasts_a_lull(
    tmp_path, neighbour_writes, collected
):
    pairs = pairs_of(1000, 600)
    own, middle = pairs[:100], pairs[100][0]
    with closing(EagerBlobEngine(tmp_path, [(ALL[0], middle), (middle, ALL[1])])) as opened:
        found = opened._collector
        found.poll(0)
        opened.write(own)
        opened.write(pairs[100 : 100 + neighbour_writes])
        opened.write([(key, None) for key, _ in own[:30]])
        found.poll(1)
        opened.write([(key, None) for key, _ in own[:10]])
        found.poll(1 + collector.HEAVY_S / 2)

        async def collect():
            while await found.collect_next():
                pass

        asyncio.run(collect())
        assert found.collected_files == collected


@pytest.mark.parametrize(
    ("writes", "is_purged", "pauses"), [(500, False, 10), (498, False, 0), (500, True, 0)]
)
def test_under_heavy_load_a_rewrite_pauses_even_within_garbage(
    tmp_path, monkeypatch, writes, is_purged, pauses
):
    monkeypatch.setattr(mover, "CHUNK_VALUES_MAX", 25)
    monkeypatch.setattr(mover, "REST_FACTOR", 0)
    monkeypatch.setattr(collector, "STEP_KEYS_MAX", 25)
    monkeypatch.setattr(collector, "SPARED_FILES", 0)
    monkeypatch.setattr(collector, "pause_s", pause_s := mock.Mock(return_value=0))
    pairs = pairs_of(writes // 2, 600)

    async def collect():
        with mock.patch.object(asyncio.get_running_loop(), "time", return_value=1):
            assert await opened._collector.collect_next()

    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        opened._collector.poll(0)
        opened.write(pairs)
        opened.write([(key, None) for key, _ in pairs])
        opened._collector.poll(1)
        if is_purged:
            opened._collector.condemn([1])
        asyncio.run(collect())
        assert opened.blob_figures().collected_files == 1
    assert pause_s.call_args_list == [mock.call(0, 25, 500)] * pauses


@pytest.mark.parametrize(
    ("freed", "writes_s", "pause_s"),
    [(2000, 20_000, 0.04), (2000, 200_000, 0), (0, 500, 0), (2000, 500, 0.08), (2000, 0, 0.08)],
)
def test_a_paced_rewrite_frees_twice_what_is_written_and_pauses_within_a_bound(
    freed, writes_s, pause_s
):
    assert collector.pause_s(0.01, freed, writes_s) == pytest.approx(pause_s)


def test_files_from_before_a_split_go_with_both_parts_and_not_with_one(tmp_path):
    pairs = pairs_of(90, 4000)
    cuts = [ALL[0], pairs[30][0], pairs[60][0], ALL[1]]

    async def delete(*parts):
        await asyncio.gather(*(opened.delete_range(cuts[n], cuts[n + 1], 7) for n in parts))

    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        opened.write(pairs)
        asyncio.run(delete(0, 2))
        assert list(opened.iterate(*ALL)) == pairs[30:60]
        opened.write(pairs)
        opened.budget.bulk_turn = asyncio.Lock()  # for another loop
        asyncio.run(delete(2, 0, 1))
        assert disk_bytes(tmp_path, "blob") == 0
        assert list(opened.iterate(b"", b"\xff")) == []


def test_a_value_outside_the_page_cache_would_block(tmp_path, monkeypatch):
    (key, value), *_ = pairs = pairs_of(3, 4000)
    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        opened.write(pairs)
        with pytest.raises(WouldBlock):  # its file is not open yet
            opened.get_cached(key)
        assert opened.get(key) == opened.get_cached(key) == value
        monkeypatch.setattr(system, "read_cached", lambda *_: None)
        with pytest.raises(WouldBlock):
            opened.get_cached(key)


def test_damage_to_a_blob_file_is_found_without_a_reader(tmp_path):
    with closing(EagerBlobEngine(tmp_path, [ALL])) as opened:
        opened.write(pairs_of(10, 4000))
        opened.check_files()
        file = tmp_path / "blobs" / "000001.blob"
        data = file.read_bytes()
        for at in (2, 9, 30, len(data) - 1):
            file.write_bytes(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])
            with pytest.raises(EngineDamage):
                opened.check_files()
        file.unlink()
        with pytest.raises(EngineDamage, match="missing"):
            opened.check_files()
    with pytest.raises(EngineDamage, match="missing"):
        EagerBlobEngine(tmp_path)


def test_the_bytes_of_a_file_within_a_range_are_interpolated():
    file = BlobFile(1, b"d\x00", b"d\x80", length=1000)
    ranges = [(b"d", b"e"), (b"d", b"d\x20"), (b"d\x40", b"e"), (b"e", b"f")]
    assert [file.bytes_within(*each) for each in ranges] == [1000, 250, 500, 0]


def test_only_segments_with_many_deleted_records_are_compacted(tmp_path, monkeypatch):
    monkeypatch.setattr(leveldb_garbage, "GARBAGE_BYTES_MIN", MB // 2)
    pairs = pairs_of(12_000, 400)
    with closing(LevelEngine(tmp_path)) as store:
        for at in range(0, len(pairs), 4000):
            store.write(pairs[at : at + 4000])
            store.make_durable()
        assert [start for start, _ in store.segments(*ALL)] == [
            DATA,
            *(k for k, _ in pairs[::4000]),
        ]
        assert leveldb_garbage.wasteful_ranges(store) == []
        store.write([(key, None) for key, _ in pairs[4000:8000:2]])
        assert leveldb_garbage.wasteful_ranges(store) == [(pairs[4000][0], pairs[8000][0])]
        before = disk_bytes(tmp_path, "ldb")
        asyncio.run(store.compact(pairs[4000][0], pairs[8000][0]))
        assert disk_bytes(tmp_path, "ldb") / before == pytest.approx(5 / 6, abs=0.02)
        assert leveldb_garbage.wasteful_ranges(store) == []


@pytest.mark.parametrize("is_large", [False, True])
def test_reads_of_a_large_store_set_off_no_compaction(tmp_path, monkeypatch, is_large):
    monkeypatch.setattr(leveldb_engine, "SEEKS_FROM_BYTES", 1000 if is_large else MB)
    pairs = pairs_of(2000, 20)
    with closing(LevelEngine(tmp_path)) as store:
        for part in (pairs, [pairs[0], pairs[-1]]):
            store.write(part)
            store.make_durable()
        store.check_files()
        assert all(store.get(key) == value for key, value in pairs)
        store.finish_compactions()
        assert len(store._tables()) == (2 if is_large else 1)


@pytest.mark.parametrize(("number", "warnings"), [(errno.EOPNOTSUPP, 1), (errno.EAGAIN, 0)])
def test_a_file_system_that_cannot_tell_whether_a_read_waits_is_reported_once(
    monkeypatch, caplog, tmp_path, number, warnings
):
    monkeypatch.setattr(os, "preadv", mock.Mock(side_effect=OSError(number, "refused")))
    with closing(FileDirectory(tmp_path / "blobs", 10)) as directory:
        for file in (1, 2):
            directory.append(file, 0, b"value")
            assert directory.read(file, 0, 5) == b"value"
    assert caplog.text.count("cannot tell whether a read would wait") == warnings
