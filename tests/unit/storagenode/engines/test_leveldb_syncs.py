"""What LevelDB's engine syncs before it promises durability, and what it trusts after a failed sync."""

import asyncio
import errno
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from runtime import system
from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb import engine as leveldb_engine
from storagenode.engines.leveldb import log_files
from storagenode.engines.leveldb.engine import LevelEngine
from tests.support.waiting import until, wait_until

BUFFER_BYTES = 64 << 10  # the least that LevelDB takes


class WithoutFlush:
    """A database whose flush returns as it does when the next log cannot be created: at once, and in silence."""

    def __init__(self, database):
        self._database = database

    def compact_range(self, **bounds):
        pass

    def __getattr__(self, name):
        return getattr(self._database, name)


def record_syncs(monkeypatch):
    """Return the set to which the inode of each synced file is added."""
    synced = set()
    for name in ("sync_data", "sync_file"):
        monkeypatch.setattr(system, name, lambda file: synced.add(os.fstat(file).st_ino))
    return synced


@pytest.mark.parametrize(
    "promise",
    [LevelEngine.make_durable, lambda engine: engine.write([(b"b", b"")], sync=True)],
    ids=["make_durable", "a synced write"],
)
def test_a_write_that_begins_a_log_syncs_the_old_one_and_the_new_name(
    tmp_path, monkeypatch, promise
):
    monkeypatch.setattr(leveldb_engine, "WRITE_BUFFER_BYTES", BUFFER_BYTES)
    path = tmp_path / "engine"
    with closing(LevelEngine(path)) as engine:
        engine._db = WithoutFlush(engine._db)
        engine.write([(b"a", bytes(2 * BUFFER_BYTES))])
        (old,) = path.glob("*.log")
        # No table can be written, so the old log stays the only place of that write.
        for number in range(1, 4):
            (path / f"{int(old.stem) + number:06d}.ldb").mkdir()
        synced = record_syncs(monkeypatch)
        promise(engine)
        (new,) = set(path.glob("*.log")) - {old}
        assert synced == {each.stat().st_ino for each in (old, new, path)}


def test_the_name_of_the_only_log_is_not_synced_again(tmp_path, monkeypatch):
    with closing(LevelEngine(tmp_path / "engine")) as engine:
        synced = record_syncs(monkeypatch)
        engine.write([(b"a", b"")], sync=True)
        (only,) = tmp_path.glob("engine/*.log")
        assert synced == {only.stat().st_ino}


def test_no_sync_succeeds_beside_or_after_one_that_fails(tmp_path, monkeypatch):
    failing, overtaken = threading.Event(), threading.Event()

    def fail_once(file):
        if failing.is_set():
            overtaken.set()
        else:
            failing.set()
            overtaken.wait(0.1)
            raise OSError(errno.EIO, "the sync has failed")

    with closing(LevelEngine(tmp_path / "engine")) as engine, ThreadPoolExecutor(1) as thread:
        monkeypatch.setattr(system, "sync_data", fail_once)
        first = thread.submit(engine.sync_log)
        assert failing.wait(10)
        for call in (engine.sync_log, first.result, lambda: engine.write([], sync=True)):
            with pytest.raises(EngineFailure, match="the sync has failed"):
                call()


def test_writes_go_on_while_a_purge_syncs_and_it_overwrites_none_of_them(tmp_path, monkeypatch):
    began, may_end = threading.Event(), threading.Event()

    async def run(engine):
        purging = asyncio.create_task(engine.purge(b"a", b"z"))
        await until(began.is_set)
        assert not engine._writing.locked()
        engine.write([(b"first", b"new"), (b"last", None)])
        may_end.set()
        await purging

    with closing(LevelEngine(tmp_path)) as engine:
        engine.write([(b"first", b"old"), (b"kept", b"old"), (b"last", b"old")])
        monkeypatch.setattr(system, "sync_data", lambda _: (began.set(), may_end.wait(60)))
        asyncio.run(run(engine))
        assert dict(engine.iterate(b"a", b"z")) == {b"first": b"new", b"kept": b"old"}


def test_no_flush_begins_while_another_is_synced(tmp_path):
    """LevelDB would have the second wait at the head of its queue of writers."""
    may_switch, looks, flushes = threading.Event(), [], []

    class SlowToBegin(WithoutFlush):
        def compact_range(self, **bounds):
            flushes.append(may_switch.is_set())
            assert may_switch.wait(60)
            self._database.compact_range(**bounds)

    with closing(LevelEngine(tmp_path)) as engine, ThreadPoolExecutor(2) as threads:
        engine.write([(b"a", b"1")])
        engine._db, logs = SlowToBegin(engine._db), engine._logs
        engine._logs = lambda: looks.append(0) or logs()
        calls = [threads.submit(engine.make_durable) for _ in range(2)]
        wait_until(lambda: flushes and (len(looks) > 50 or len(flushes) > 1))
        may_switch.set()
        for each in calls:
            each.result()
    assert flushes == [False, True]


def test_a_start_relies_on_no_log_or_manifest_whose_sync_may_have_failed(tmp_path):
    path = tmp_path / "engine"
    with closing(LevelEngine(path)) as engine:
        engine.write([(b"flushed", b"1")])
        engine.make_durable()
        engine.write([(b"logged", b"2")])
    old = [*path.glob("*.log"), *path.glob("MANIFEST-*")]
    assert len(old) == 2
    with closing(LevelEngine(path)) as engine:
        assert not any(each.exists() for each in old)
        assert (engine.get(b"flushed"), engine.get(b"logged")) == (b"1", b"2")


def test_a_log_that_cannot_be_looked_at_is_neither_flushed_nor_lost(tmp_path, monkeypatch):
    stat = os.stat

    def failing(path, **options):
        if str(path).endswith(".log"):
            raise OSError(errno.ENOMEM, "the look has failed")
        return stat(path, **options)

    with closing(LevelEngine(tmp_path)) as engine:
        engine.write([(b"logged", b"1")])
        monkeypatch.setattr(os, "stat", failing)
        # As from Python 3.14 on.
        monkeypatch.setattr(Path, "exists", lambda path: os.path.exists(path))
        with pytest.raises(OSError, match="the look has failed"):
            engine.make_durable()
    with pytest.raises(OSError, match="the look has failed"):
        log_files.first_log(tmp_path)
