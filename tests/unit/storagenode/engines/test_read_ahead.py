"""Records that are read ahead spare the loop a read, and are never stale."""

import asyncio
import random

import pytest

from storagenode.engines.leveldb.engine import LevelEngine


@pytest.fixture
def engine(tmp_path):
    engine = LevelEngine(tmp_path / "engine")
    yield engine
    engine.close()


def test_leveldb_is_asked_only_for_what_was_not_found_ahead(engine):
    engine.write([(b"da", b"1"), (b"dc", b"3")])
    asked, get = [], engine._get
    engine._get = lambda key, **options: asked.append(key) or get(key, **options)

    async def run():
        async with engine.read_ahead([b"dc", b"db", b"da"]):
            assert [engine.get(key) for key in (b"da", b"db", b"dc")] == [b"1", None, b"3"]
        assert asked == [b"db"]
        assert engine.get(b"da") == b"1"
        assert asked == [b"db", b"da"]

    asyncio.run(run())


@pytest.mark.parametrize("seed", range(3))
def test_no_write_is_missed_whenever_it_comes(engine, seed):
    rng = random.Random(seed)
    keys = [b"d%d" % number for number in range(8)]
    model = {}

    async def write_and_check():
        key = rng.choice(keys)
        model[key] = rng.choice((None, rng.randbytes(4)))
        engine.write([(key, model[key])])
        await asyncio.sleep(0)
        assert [engine.get(key) for key in keys] == [model.get(key) for key in keys]

    async def reader():
        for _ in range(40):
            async with engine.read_ahead(rng.sample(keys, 5)):
                await write_and_check()

    async def run():
        readers = asyncio.gather(reader(), reader())
        while not readers.done():
            await write_and_check()
        await readers

    asyncio.run(run())
