"""A range gets blob files before it has grown large, if it is announced or if heavy values come quickly."""

import asyncio
from contextlib import closing
from unittest import mock

import pytest

from storagenode.engines.blobs import engine as blobs_engine
from storagenode.engines.blobs.engine import HEAVY_BYTES
from storagenode.engines.blobs.formats import is_reference
from storagenode.engines.engine import Maintenance
from storagenode.engines.opening import open_engine
from tests.support.waiting import until
from tests.unit.storagenode.engines.test_blobs import ALL, maintained


@pytest.mark.parametrize(
    ("size_bytes", "is_maintained", "files"),
    [(1 << 20, True, 1), ((1 << 20) - 1, True, 0), (1 << 20, False, 0)],
)
def test_an_announced_range_writes_large_values_once(tmp_path, size_bytes, is_maintained, files):
    with closing(open_engine(tmp_path, memory_mb=16, blobs_from_mb=1)) as engine:
        for work in engine.maintenance(Maintenance(list, lambda *_: ())) if is_maintained else ():
            work.close()
        engine.expect(b"da", b"dm", size_bytes)
        engine.expect(b"dc", b"dz", size_bytes)  # it overlaps, and is passed over
        asyncio.run(engine.write_bulk([(b"db", bytes(70_000)), (b"dx", bytes(70_000))]))
        assert engine.blob_figures().files == files
        assert engine.get(b"db") == engine.get(b"dx") == bytes(70_000)


def test_an_announcement_outlasts_a_measurement_that_began_before_it(tmp_path, monkeypatch):
    monkeypatch.setattr(blobs_engine, "POLL_S", 0)
    partitions = [(b"da", b"db")]

    async def open_partition_meanwhile(work, *arguments):
        found = work(*arguments)
        if len(partitions) == 1:
            partitions.append((b"dm", b"dz"))
            engine.expect(b"dm", b"dz", 1 << 20)
        return found

    async def follow():
        node = Maintenance(partitions.copy, lambda *_: ())
        for work in engine.maintenance(node):
            work.close()
        following = asyncio.create_task(engine._follow_partitions(node))
        await engine._knows_ranges.wait()
        following.cancel()

    with closing(open_engine(tmp_path, memory_mb=16, blobs_from_mb=1)) as engine:
        engine.write([(b"dc", bytes(2 << 20))])
        engine.make_durable()
        monkeypatch.setattr(asyncio, "to_thread", open_partition_meanwhile)
        asyncio.run(follow())
        assert [(each.start, each.end) for each in engine._ranges.ranges] == [(b"dm", b"dz")]


@pytest.mark.parametrize(
    ("size", "keys", "is_large"),
    [
        (HEAVY_BYTES, [b"db"] * 32, True),
        (HEAVY_BYTES, [b"db"] * 31, False),
        (HEAVY_BYTES - 1, [b"db"] * 40, False),
        (HEAVY_BYTES, [b"db", b"dm", b"d", b"dz"] * 31, False),
    ],
)
def test_heavy_values_that_come_quickly_pass_leveldb_by(tmp_path, size, keys, is_large):
    node = Maintenance(lambda: [(b"dm", b"dz"), (b"da", b"dm")], lambda *_: ())
    with closing(open_engine(tmp_path, memory_mb=16, blobs_from_mb=1)) as engine:
        for work in engine.maintenance(node):
            work.close()
        for key in keys:
            engine.write_behind([(key, bytes(size))])
        later = [(b"dc%d" % n, bytes([n]) * 30_000) for n in range(20)]
        for pair in later:
            engine.write_behind([pair])
        asyncio.run(engine.drain())
        assert is_reference(engine._store.get(later[-1][0])) == is_large
        assert list(engine.iterate(b"dc", b"dd")) == sorted(later)


def test_heavy_values_count_for_a_while_and_a_small_range_is_purged(tmp_path, monkeypatch):
    monkeypatch.setattr(blobs_engine, "HEAVY_POLLS", 2)

    async def run():
        async with maintained(tmp_path, monkeypatch) as engine:
            size_of = engine._store.approximate_size_bytes
            polls = engine._store.approximate_size_bytes = mock.Mock(wraps=size_of)
            for _ in range(3):
                engine.write_behind([(b"da", b"o" * HEAVY_BYTES)] * 31)
                polls.reset_mock()
                await until(lambda: polls.call_count >= 2)
            assert not engine._ranges.ranges
            engine.write_behind([(b"d%d" % n, b"o" * HEAVY_BYTES) for n in range(10)] * 4)
            await until(lambda: is_reference(engine._store.get(b"d9")))
            engine.write([(key, b"new") for key, _ in engine.iterate(*ALL)])
            async with asyncio.timeout(30):
                await engine.purge(*ALL)

    asyncio.run(run())
    files = [each for each in tmp_path.rglob("*") if each.is_file()]
    assert not any(b"o" * 1000 in each.read_bytes() for each in files)
