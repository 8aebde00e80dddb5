"""After a power cut LevelDB's store holds a prefix of the batches, whatever is left of its two logs."""

import shutil
import threading
from contextlib import closing
from unittest import mock

import pytest

from runtime.process.leveldb_binding import plyvel
from storagenode.engines.engine import EngineFailure
from storagenode.engines.leveldb import engine as leveldb_engine
from storagenode.engines.leveldb import log_files
from storagenode.engines.leveldb.engine import LevelEngine

KEYS = [b"k%d" % number for number in range(6)]


def held(path):
    with closing(LevelEngine(path)) as engine:
        return [key for key in KEYS if engine.get(key) is not None]


def write_each(engine, keys, value=b"v"):
    for key in keys:
        engine.write([(key, value)])


def in_a_flush(path, older, newer):
    """Leave a store as it is while a flush is under way, with these keys in its two logs. Return the older log.

    The engine writes both logs. All other files are put back as they were before the flush.
    """
    live = path.with_name("live")
    with closing(LevelEngine(live)) as engine:
        write_each(engine, KEYS[:1])
        engine.make_durable()
        write_each(engine, older)
        shutil.copytree(live, path, ignore=shutil.ignore_patterns("names"))
        (old,) = live.glob("*.log")
        with old.open("rb") as file:
            engine.make_durable()
            (path / old.name).write_bytes(file.read())
        write_each(engine, newer)
        shutil.copy(*live.glob("*.log"), path)
    return path / old.name


def test_every_length_of_the_older_log_gives_a_prefix(tmp_path):
    whole = tmp_path / "whole"
    old = in_a_flush(whole, KEYS[1:4], KEYS[4:])
    data = old.read_bytes()
    batch = len(data) // 3
    for length in (0, 1, batch - 1, batch, batch + 1, 2 * batch, 3 * batch - 1, 3 * batch):
        for tail in {b"", bytes(len(data) - length)}:
            path = tmp_path / f"{length}-{len(tail)}"
            shutil.copytree(whole, path)
            (path / old.name).write_bytes(data[:length] + tail)
            assert held(path) == (KEYS if length == len(data) else KEYS[: 1 + length // batch])


def test_a_flush_without_writes_is_not_taken_for_a_loss(tmp_path):
    in_a_flush(tmp_path / "engine", [], KEYS[1:])
    assert held(tmp_path / "engine") == KEYS


@pytest.mark.parametrize("was_opened_before", [False, True])
def test_an_empty_log_of_an_earlier_release_is_no_loss(tmp_path, was_opened_before):
    """Such a release never writes the file, and leaves alone what a later one has written."""
    path = tmp_path / "engine"
    in_a_flush(path, [], KEYS[1:]).write_bytes(b"")
    if was_opened_before:
        (path / "FILLED").write_text("MANIFEST-000001\n")
    else:
        (path / "FILLED").unlink()
    assert held(path) == KEYS


def test_a_crash_during_the_cut_changes_nothing(tmp_path):
    path = tmp_path / "engine"
    old = in_a_flush(path, KEYS[1:4], KEYS[4:])
    old.write_bytes(b"")
    assert log_files.cut_to_prefix(path, int(old.stem), ends_no_empty_log=True)
    assert held(path) == held(path) == KEYS[:1]


def test_zeros_in_the_middle_of_a_log_end_it(tmp_path):
    """LevelDB passes a block of zeros in silence."""
    with closing(LevelEngine(tmp_path)) as engine:
        write_each(engine, KEYS, bytes(log_files.BLOCK_BYTES - 26))
    (log,) = tmp_path.glob("*.log")
    assert log.stat().st_size == len(KEYS) * log_files.BLOCK_BYTES
    with log.open("r+b") as file:
        file.seek(2 * log_files.BLOCK_BYTES)
        file.write(bytes(log_files.BLOCK_BYTES))
    assert held(tmp_path) == KEYS[:2]


def test_a_stray_copy_behind_zeros_is_cut_off(tmp_path):
    """LevelDB would skip the zeros, and with assertions abort on the copy."""
    with closing(LevelEngine(tmp_path)) as engine:
        write_each(engine, KEYS)
    (log,) = tmp_path.glob("*.log")
    data = log.read_bytes()
    log.write_bytes(data.ljust(log_files.BLOCK_BYTES, b"\0") + data)
    assert log_files.cut_to_prefix(tmp_path, 0, ends_no_empty_log=True) == [log.name]
    assert log.read_bytes() == data


def test_no_batch_follows_one_that_has_failed(tmp_path):
    class Failing:
        def put(self, key, value): ...

        delete = put

        def write(self):
            raise plyvel().IOError("No space left on device")

    with closing(LevelEngine(tmp_path)) as engine:
        write_each(engine, KEYS[:1])
        for kind in (Failing, engine._write_batch):
            engine._write_batch = kind
            with pytest.raises(EngineFailure, match="No space left"):
                write_each(engine, KEYS[1:])
        engine.make_durable()
    assert held(tmp_path) == KEYS[:1]


def test_a_sync_waits_until_an_empty_log_before_its_writes_is_gone(tmp_path, monkeypatch):
    """The next start would take that log for a loss, and cut the synced writes behind it."""
    is_polled, synced = threading.Event(), []
    with closing(LevelEngine(tmp_path)) as engine:
        write_each(engine, KEYS)
        (empty := tmp_path / "000001.log").touch()

        def flush():
            is_polled.wait(60)
            empty.unlink()

        def sync(_):
            synced.append(empty.exists())
            is_polled.set()

        engine._flushes = [threading.Thread(target=flush)]
        engine._flushes[0].start()
        monkeypatch.setattr(leveldb_engine, "time", mock.Mock(sleep=lambda _: is_polled.set()))
        monkeypatch.setattr(leveldb_engine.system, "sync_data", sync)
        engine.sync_log()
    assert synced == [False]
