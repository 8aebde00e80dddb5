"""Old values leave LevelDB's files."""

import asyncio
import os
from contextlib import closing

import pytest

from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb_engine import LevelEngine


def holding(folder, text):
    return [file.name for file in folder.rglob("*") if file.is_file() and text in file.read_bytes()]


@pytest.mark.parametrize("count", [1, 2000])
def test_a_purge_reaches_what_a_snapshot_has_kept_on_the_last_level(tmp_path, count):
    keys = [b"d" + os.urandom(12) for _ in range(count)]

    async def scenario(engine):
        engine.write([(key, b"plain text") for key in [b"c", *keys]])
        engine.write([(b"c", b"outside")])
        snapshot, cursor = engine.snapshot(), engine.iterate(b"d", b"e")
        engine.write(
            [(key, b"new" if number % 2 == 0 else None) for number, key in enumerate(keys)]
        )
        engine._db.compact_range()
        purge = asyncio.create_task(engine.purge(b"d", b"e"))
        await asyncio.sleep(0)
        assert not purge.done()
        assert holding(tmp_path, b"plain text")
        snapshot.close()
        cursor.close()
        await purge

    with closing(LevelEngine(tmp_path)) as engine:
        asyncio.run(scenario(engine))
        assert not holding(tmp_path, b"plain text")
        with closing(engine.iterate(b"a", b"z")) as cursor:
            assert dict(cursor) == {b"c": b"outside"} | dict.fromkeys(keys[::2], b"new")


@pytest.mark.parametrize(
    "key", [rb"d\x00", b"d" + bytes(40_000)], ids=["like an escape", "longer than a block"]
)
def test_a_purge_ends_whatever_key_a_table_begins_with(tmp_path, key):
    with closing(LevelEngine(tmp_path)) as engine:
        engine.write([(key, b"plain text"), (key, b"new")])
        engine.make_durable()
        assert holding(tmp_path, b"plain text")
        asyncio.run(asyncio.wait_for(engine.purge(b"d", b"e"), 30))
        assert not holding(tmp_path, b"plain text")
        assert engine.get(key) == b"new"


def test_a_purge_fails_rather_than_skip_a_table_that_the_manifest_has_lost(tmp_path):
    with closing(LevelEngine(tmp_path)) as engine:
        engine.write([(b"d1", b"value")])
        engine.make_durable()
        next(tmp_path.glob("MANIFEST-*")).write_bytes(b"")
        with pytest.raises(EngineFailure, match="lacks table"):
            asyncio.run(engine.purge(b"d", b"e"))
