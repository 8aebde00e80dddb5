"""Old values leave LevelDB's files."""

import asyncio
import os
from contextlib import closing

import pytest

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
