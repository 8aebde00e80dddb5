"""Kills and power cuts. A kill is real. A power cut then shortens the files, but never below what was synced."""

import errno
import os
import random
import signal
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from runtime import system
from storagenode.engines.blobs.directory import SUFFIX, FileDirectory
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.blobs.file_set import FileSet
from storagenode.engines.engine import EngineFailure
from storagenode.engines.hidden.directories import PageCache
from storagenode.engines.leveldb import log_files
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.opening import BLOBS
from tests.simulation.campaigns.effects import REACHED, took_effect
from tests.simulation.engine.model import History

KILL_POINTS = (
    (LevelEngine, "write"),
    (LevelEngine, "make_durable"),
    (LevelEngine, "_compact_step"),
    (LevelEngine, "_commit"),
    (LevelEngine, "_write_unwritten"),
    (FileDirectory, "append"),
    (FileDirectory, "remove"),
    (FileSet, "retire"),
    (BlobEngine, "_replace_buffer"),
    (PageCache, "begin_epoch"),
    (system, "sync_data"),
)
TWO_LOGS_SHARE = 0.5
"""The share of the power cuts that meet two logs of LevelDB."""
_FAILED_SYNC = "a planted failure"
_LONG_CALLS_S = {"_open_as_it_is": 0.002, "make_durable": 0.001, "_compact_step": 0.002}
"""The calls in which a timer kills the process, and about how long they take."""


def kill(history: History) -> None:
    """Kill this process now."""
    history.record("count", REACHED)
    os.kill(os.getpid(), signal.SIGKILL)


def kill_at(owner: object, name: str, history: History, rng: random.Random) -> None:
    """Kill this process just before, during or just after the next call of a function."""
    function = getattr(owner, name)

    def fatal(*arguments: Any, **options: Any) -> None:
        history.record("note", f"killed at {name}")
        history.record("count", REACHED)
        REACHED.clear()
        if name in _LONG_CALLS_S:
            signal.setitimer(signal.ITIMER_REAL, rng.uniform(1e-5, _LONG_CALLS_S[name]))
        if rng.random() < 0.7:
            function(*arguments, **options)
        kill(history)

    setattr(owner, name, fatal)


def watch_syncs(path: Path, history: History) -> None:
    """Record the syncs where they leave the product: at the system call."""

    def sync_data(descriptor: int) -> None:
        status = os.fstat(descriptor)
        for file in _appended_files(path):
            with suppress(FileNotFoundError):
                if os.path.samestat(status, file.stat()):
                    history.record("sync", file.name, status.st_size)
                    return

    system.sync_data = sync_data


def fail_syncs(rng: random.Random) -> None:
    """Let the syncs of blob files, or of logs, fail from now on. Their bytes stay readable until a power cut."""
    sync_data, suffix = system.sync_data, rng.choice((SUFFIX, ".log"))

    def failing(descriptor: int) -> None:
        if os.readlink(f"/proc/self/fd/{descriptor}").endswith(suffix):
            if suffix == SUFFIX:
                took_effect("the sync of a real blob file fails")
            else:
                took_effect("the sync of LevelDB's log fails")
            raise OSError(errno.EIO, _FAILED_SYNC)
        sync_data(descriptor)

    system.sync_data = failing


def has_failed_sync(error: BaseException | None) -> bool:
    """Whether an engine reports a failure of `fail_syncs`, and not as damage."""
    return type(error) is EngineFailure and _FAILED_SYNC in str(error)


def _appended_files(path: Path) -> list[Path]:
    """Return LevelDB's logs, and the blob files with the newest first."""
    return sorted(path.glob("*.log")) + sorted(path.glob(f"{BLOBS}/*"), reverse=True)


def _begin_another_log(path: Path, history: History, rng: random.Random) -> None:
    """Move the last unsynced batches of the only log into a new one, as if LevelDB had just begun a flush.

    A real flush is over too soon for many kills to meet it.
    """
    if len(logs := list(path.glob("*.log"))) != 1:
        return
    data, synced = logs[0].read_bytes(), history.synced.get(logs[0].name, 0)
    ends = [end for end, _, _ in log_files._batches(data)]
    if not (cuts := [end for end in ends[:-1] if end >= synced]):
        return
    cut, batch, new = rng.choice(cuts[-30:]), b"", bytearray()
    for end, kind, fragment in log_files._records(data, is_verified=False):
        batch = fragment if kind in (log_files.FULL, log_files._FIRST) else batch + fragment
        if end > cut and end in ends:
            if len(new) + len(batch) > log_files.BLOCK_BYTES - log_files.HEADER.size:
                break  # the power cut takes the rest
            new += log_files._record(log_files.FULL, batch)
    numbers = [int(each.stem) for each in path.iterdir() if each.stem.isdecimal()]
    # The older log may lose whole batches, or all. Only the sequence numbers show that.
    kept = rng.choice((cut, synced, rng.choice([end for end in cuts if end <= cut])))
    history.trace.append(f"  of {cut} bytes, {logs[0].name} keeps {kept} before a new log")
    logs[0].write_bytes(data[:kept])
    (path / f"{max(numbers) + 1:06d}.log").write_bytes(new)
    took_effect("a power cut meets two logs of LevelDB")


def cut_power(path: Path, history: History, rng: random.Random) -> None:
    """Take some of the unsynced bytes from the end of each file, and perhaps leave other bytes there."""
    history.safe = history.durable
    files = _appended_files(path)
    if rng.random() < TWO_LOGS_SHARE:
        _begin_another_log(path, history, rng)
        files = [
            each for each in _appended_files(path) if each.suffix != ".log" or rng.random() < 0.3
        ]
    for file in files:
        data, synced = file.read_bytes(), history.synced.get(file.name, 0)
        if synced < len(data):
            kept = rng.choice((synced, *2 * [rng.randrange(synced, len(data))]))
            lost = len(data) - kept
            file.write_bytes(data[:kept] + rng.choice((b"", bytes(lost), rng.randbytes(lost))))
            history.trace.append(f"  a power cut leaves {kept} of {len(data)} bytes of {file.name}")


class BlobDirectory(FileDirectory):
    """Real blob files, of which the seed decides what the page cache holds and when their disk is full."""

    def __init__(self, path: Path, rng: random.Random, is_full: Callable[[], bool]) -> None:
        super().__init__(path / BLOBS, rng.choice((1, 100)))
        self._rng, self._is_full = rng, is_full

    def read_cached(self, number: int, offset: int, length: int) -> bytes | None:
        if self.is_open(number) and self._rng.random() < 0.8:
            return self.read(number, offset, length)
        took_effect("a real blob file is not in memory")
        return None

    def free_bytes(self) -> int:
        return 0 if self._is_full() else 1 << 40
