"""Old values and deleted keys leave LevelDB's files."""

import asyncio
import os
import shutil
from contextlib import closing
from itertools import count

import pytest

from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb import erasure
from storagenode.engines.leveldb.engine import LevelEngine
from tests.support.stored_bytes import found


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


GONE = b"\x01\xfeDELETED-KEY"
LIVE = {b"c": b"before", b"d1 stays": b"within", b"e": b"behind"}


def write_and_delete(folder, length=0, compression=None):
    """Return an engine with deleted keys in its tables, its manifest and both of its `LOG` files."""
    keys = [b"d%03d%b%b" % (number, GONE, b"." * length) for number in range(100)]
    for _ in range(2):
        with closing(LevelEngine(folder, compression)) as engine:
            for part in (keys[:50], keys[50:], keys):
                engine.write([(key, b"value") for key in part])
                engine._db.compact_range(start=part[0], stop=part[-1])
    engine = LevelEngine(folder, compression)
    engine.write([(key, b"value") for key in keys])
    engine._db.compact_range(start=b"a", stop=b"z")
    engine.write([*((key, None) for key in keys), *LIVE.items()])
    return engine


def places(folder):
    names = (name.rpartition("/")[2] for name in found(folder, [GONE]))
    return {name.lstrip("0123456789").partition("-")[0] for name in names}


def assert_is_whole(folder):
    with closing(LevelEngine(folder)) as engine:
        engine._db.compact_range(start=b"a", stop=b"z")
        with closing(engine.iterate(b"a", b"z")) as cursor:
            assert dict(cursor) == LIVE
    assert not list(folder.glob("*.erasing"))


@pytest.mark.parametrize(
    ("length", "compression"),
    [(0, None), (40, "snappy"), (33_000, None)],
    ids=["short", "compressed", "longer than a block"],
)
def test_a_purge_of_keys_leaves_no_deleted_key_in_any_file(tmp_path, length, compression):
    with closing(write_and_delete(tmp_path, length, compression)) as engine:
        asyncio.run(engine.purge(b"d", b"e"))
        assert places(tmp_path) == {".ldb", "MANIFEST", "LOG", "LOG.old"}
        asyncio.run(engine.purge(b"d", b"e", keys=True))
        assert places(tmp_path) == set()
        engine.write(LIVE.items())
        engine.make_durable()  # LevelDB appends to the manifest that was changed
    assert_is_whole(tmp_path)
    assert places(tmp_path) == set()


@pytest.mark.parametrize("merged_at", [None, 0, 1])
def test_a_snapshot_that_begins_during_a_purge_keeps_no_deleted_key(tmp_path, merged_at):
    """The purge deletes keys again, and LevelDB keeps such a marker for an older snapshot."""

    async def scenario(engine):
        loop, touch, touches = asyncio.get_running_loop(), engine._touch, count()

        async def touch_under_a_snapshot(keys):
            snapshot = engine.snapshot()
            await touch(keys)
            if next(touches) == merged_at:
                engine._db.compact_range(start=b"a", stop=b"z")  # as LevelDB may by itself
            loop.call_later(0.05, snapshot.close)

        engine._touch = touch_under_a_snapshot
        await engine.purge(b"d", b"e", keys=True)

    with closing(write_and_delete(tmp_path)) as engine:
        asyncio.run(scenario(engine))
        assert places(tmp_path) == set()


def test_a_power_cut_that_tears_a_record_of_the_manifest_is_mended_by_the_next_start(
    tmp_path, monkeypatch
):
    with closing(write_and_delete(tmp_path)) as engine, monkeypatch.context() as patch:
        patch.setattr(erasure, "finish_erasure", lambda _: None)
        asyncio.run(engine.purge(b"d", b"e", keys=True))
    (pending,) = tmp_path.glob("*.erasing")
    manifest = pending.with_suffix("")
    manifest.write_bytes(manifest.read_bytes().replace(GONE, bytes(6) + GONE[6:], 1))

    pending.rename(tmp_path / "aside")
    copy = shutil.copytree(tmp_path, tmp_path.with_name(f"{tmp_path.name}-copy"))
    with pytest.raises(EngineFailure):
        LevelEngine(copy)
    (tmp_path / "aside").rename(pending)
    assert_is_whole(tmp_path)
    assert places(tmp_path) == set()


def test_a_purge_gives_no_damaged_record_of_the_manifest_a_good_checksum(tmp_path):
    with closing(write_and_delete(tmp_path)) as engine:
        asyncio.run(engine.purge(b"d", b"e"))
        (manifest,) = tmp_path.glob("MANIFEST-*")
        with manifest.open("r+b") as file:
            file.seek(file.read().index(GONE))
            file.write(b"?")
        with pytest.raises(EngineFailure, match="manifest is damaged"):
            asyncio.run(engine.purge(b"d", b"e", keys=True))
