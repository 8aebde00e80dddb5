"""The log's files on a real directory."""

import asyncio
import errno
import os
import queue
import resource
import threading
from itertools import count
from statistics import median

import pytest

from raft import files
from raft.files import FileLogStorage
from raft.group import LogIndex, ReplicaId, Term
from runtime import system
from tests.damage.node_log import CONFIGURATION, OpenLog
from tests.support.waiting import until

SEGMENT_BYTES = 4096


async def append(storage, data, receipt=b""):
    done = asyncio.get_running_loop().create_future()
    storage.append(data, lambda: done.set_result(None), receipt)
    await asyncio.wait_for(done, 10)


def test_a_receipt_is_written_behind_synced_data_and_synced_at_rest(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "REST_S", 0.01)
    synced = []
    fdatasync, path = os.fdatasync, tmp_path / "log" / "0000000000000001.raftlog"

    def sync(file):
        fdatasync(file)
        synced.append(path.read_bytes().rstrip(b"\0"))

    monkeypatch.setattr(os, "fdatasync", sync)

    async def scenario():
        call = asyncio.get_running_loop().call_soon_threadsafe
        storage = FileLogStorage(tmp_path / "log", call, SEGMENT_BYTES)
        storage.roll(1)
        await append(storage, b"one", b"!")
        assert path.read_bytes().rstrip(b"\0") == b"one!"  # before anybody heard of it
        await until(lambda: len(synced) >= 2)
        await append(storage, b"two", b"?")
        storage.close()

    asyncio.run(scenario())
    assert synced == [b"one", b"one!", b"one!two", b"one!two?"]


def test_no_batch_is_synced_beside_a_receipt_whose_sync_fails(tmp_path, monkeypatch):
    """The system would report the loss of the batch's pages to the receipt's sync alone."""
    monkeypatch.setattr(files, "REST_S", 0.01)
    events, settling, overtaken = [], threading.Event(), threading.Event()

    def sync(file):
        if len(events) == 1 and not settling.is_set():
            settling.set()
            overtaken.wait(0.2)
            raise OSError(errno.EIO, "the sync has failed")
        events.append("synced")
        if settling.is_set():
            overtaken.set()

    monkeypatch.setattr(system, "sync_data", sync)
    monkeypatch.setattr(os, "_exit", lambda status: events.append("ended"))
    storage = FileLogStorage(tmp_path, lambda then: None, SEGMENT_BYTES)
    storage.roll(1)
    storage.append(b"one", lambda: None, b"!")
    assert settling.wait(10)
    storage.append(b"two", lambda: None, b"!")
    storage.close()
    assert events[:3] == ["synced", "ended", "synced"]


def test_a_segment_takes_its_space_by_and_by(tmp_path, monkeypatch):
    """Ahead of what is written, so that few syncs have a new size to make durable."""
    monkeypatch.setattr(files, "SPACE_BYTES", 4096)
    path, sizes = tmp_path / "log" / "0000000000000001.raftlog", []

    async def scenario():
        call = asyncio.get_running_loop().call_soon_threadsafe
        storage = FileLogStorage(tmp_path / "log", call, 64 << 10)
        storage.roll(1)
        for _ in range(80):
            await append(storage, b"x" * 1000, b"!")
            sizes.append(path.stat().st_size)
        storage.close()

    asyncio.run(scenario())
    assert sorted({size for size in sizes if size <= 64 << 10}) == [4096 << n for n in range(5)]
    assert sizes[3] == 4096
    assert sizes[-1] == 80 * 1001  # past its end it just grows
    assert path.read_bytes() == (b"x" * 1000 + b"!") * 80


@pytest.mark.parametrize("size", [1001, files.SMALL_BATCH_BYTES, files.SMALL_BATCH_BYTES + 1])
def test_zeros_go_ahead_of_small_batches_and_never_over_a_record(tmp_path, monkeypatch, size):
    zeroed, pwrite = [], os.pwrite

    def noted(file, data, offset):
        if not any(data):
            assert not any(os.pread(file, len(data), offset))
            zeroed.append(len(data))
        return pwrite(file, data, offset)

    monkeypatch.setattr(os, "pwrite", noted)
    monkeypatch.setattr(os, "fdatasync", lambda file: None)
    batches = 2 * files.ZEROED_BYTES // size

    async def scenario():
        storage = FileLogStorage(tmp_path, asyncio.get_running_loop().call_soon_threadsafe, 8 << 20)
        for segment in (1, 2):
            storage.roll(segment)
            for _ in range(batches):
                await append(storage, b"x" * size, b"!")
            assert storage.read(segment).rstrip(b"\0") == (b"x" * size + b"!") * batches
        storage.close()

    asyncio.run(scenario())
    assert sum(zeroed) == (4 * files.ZEROED_BYTES if size <= files.SMALL_BATCH_BYTES else 0)


def test_nobody_waits_until_the_space_of_a_removed_segment_is_free(tmp_path, monkeypatch):
    freed, close = threading.Event(), os.close

    def slow_close(file):
        if threading.current_thread().name == "raft-log-removal":
            assert freed.wait(10)
        close(file)

    monkeypatch.setattr(os, "close", slow_close)

    async def scenario():
        call = asyncio.get_running_loop().call_soon_threadsafe
        storage = FileLogStorage(tmp_path / "log", call, SEGMENT_BYTES)
        storage.roll(1)
        await append(storage, b"one")
        storage.roll(2)
        storage.remove(1)
        await append(storage, b"two")
        assert not freed.is_set()
        freed.set()
        storage.close()

    asyncio.run(scenario())
    assert [p.name for p in (tmp_path / "log").iterdir()] == ["0000000000000002.raftlog"]


def test_appends_rolls_reads_and_removes(tmp_path):
    async def scenario():
        call = asyncio.get_running_loop().call_soon_threadsafe
        storage = FileLogStorage(tmp_path / "log", call, SEGMENT_BYTES)
        assert storage.segments() == []
        storage.roll(1)
        await append(storage, b"one")
        await append(storage, b"two")
        storage.roll(2)
        await append(storage, b"x" * (SEGMENT_BYTES + 10))
        storage.close()

        again = FileLogStorage(tmp_path / "log", call, SEGMENT_BYTES, fsync=False)
        assert again.segments() == [1, 2]
        assert again.read(1) == b"onetwo".ljust(SEGMENT_BYTES, b"\0")
        assert again.read(2) == b"x" * (SEGMENT_BYTES + 10)
        again.rewrite_tail(1, 1, b"NE")
        assert again.read(1) == b"oNE"
        again.remove(1)
        again.roll(3)
        await append(again, b"three")
        assert again.segments() == [2, 3]
        again.close()
        assert sorted(p.name for p in (tmp_path / "log").iterdir()) == [
            "0000000000000002.raftlog",
            "0000000000000003.raftlog",
        ]

    asyncio.run(scenario())


class TimedDisk:
    """A log whose syncs take the time that they are told to, on a loop that is run by hand."""

    def __init__(self, directory, monkeypatch):
        monkeypatch.setattr(files, "REST_S", 60)
        monkeypatch.setattr(system, "sync_data", self._sync)
        self.soon, self.from_thread = [], queue.SimpleQueue()
        self.may_sync = threading.Event()
        self.may_sync.set()
        self._now = self._sync_s = 0.0
        self.storage = FileLogStorage(
            directory,
            self.from_thread.put,
            SEGMENT_BYTES,
            call_soon=self.soon.append,
            now=lambda: self._now,
        )
        self.storage.roll(1)

    def _sync(self, _):
        assert threading.current_thread().name == "raft-log"
        assert self.may_sync.wait(60)
        self._now += self._sync_s

    def append(self, sync_s):
        """Write a batch, and return whether the loop has waited for it."""
        self._sync_s, durable = sync_s, []
        self.storage.append(b"x", lambda: durable.append(True), b"!")
        if has_waited := bool(self.soon):
            self.soon.pop()()
        if not durable:
            self.from_thread.get(timeout=60)()
        assert durable == [True]
        return has_waited


@pytest.mark.parametrize(
    ("slow_syncs", "slow_s", "waits"),
    [
        (files.SYNCS_REMEMBERED - 1, 0.9 * files.WAIT_S, True),
        (files.SYNCS_REMEMBERED - 1, 1.1 * files.WAIT_S, False),
        (files.SYNCS_REMEMBERED, 1.1 * files.QUICK_S, False),
        (files.SYNCS_REMEMBERED, 0.9 * files.QUICK_S, True),
    ],
)
def test_the_loop_waits_for_a_quick_disk_even_if_syncs_wait_a_little_for_a_core(
    tmp_path, monkeypatch, slow_syncs, slow_s, waits
):
    disk = TimedDisk(tmp_path, monkeypatch)
    waited = [disk.append(each) for each in [0.0001] * 100 + [slow_s] * slow_syncs + [0]]
    disk.storage.close()
    assert (waited[0], waited[99], waited[-1]) == (False, True, waits)


@pytest.fixture
def quick_disk(tmp_path, monkeypatch):
    disk = TimedDisk(tmp_path, monkeypatch)
    for _ in range(100):
        disk.append(0.0001)
    yield disk
    disk.may_sync.set()
    disk.storage.close()


def test_a_batch_that_the_loop_has_waited_for_is_reported_in_that_turn(quick_disk, monkeypatch):
    monkeypatch.setattr(files, "WAIT_S", 60)
    reported = []
    quick_disk.storage.append(
        b"y", lambda: reported.append(quick_disk.storage.read(1).rstrip(b"\0")), b"?"
    )
    assert not reported  # the turn's frames leave first
    quick_disk.soon.pop()()
    assert reported == [b"x!" * 100 + b"y?"]
    quick_disk.storage.close()
    assert quick_disk.from_thread.empty()


def test_the_loop_goes_on_during_the_first_slow_sync_of_a_quick_disk(quick_disk):
    reported = []
    quick_disk.may_sync.clear()
    quick_disk.storage.append(b"y", lambda: reported.append(True), b"?")
    quick_disk.soon.pop()()
    assert not reported
    assert quick_disk.from_thread.empty()
    quick_disk.may_sync.set()
    quick_disk.from_thread.get(timeout=60)()
    assert reported == [True]


def test_a_batch_is_written_but_not_reported_if_the_log_closes_before_the_loop_waits(quick_disk):
    quick_disk.storage.append(b"y", lambda: pytest.fail("reported"), b"?")
    quick_disk.storage.close()
    quick_disk.soon.pop()()
    assert quick_disk.storage.read(1).rstrip(b"\0") == b"x!" * 100 + b"y?"


# Creates groups, each durable before its number is printed, until the file size limit (a full disk) ends it.


def test_small_batches_write_little_after_the_open_segment_was_verified(tmp_path):
    """Linux counts a whole folio as written, so with read-ahead this fails where ext4 or XFS has large ones."""
    opened = OpenLog(tmp_path, segment_bytes=8 << 20)
    opened.log.recover()
    journal = opened.log.create(7, ReplicaId(1), CONFIGURATION, LogIndex(10), Term(1), b"")
    indexes = count(11)

    def written_bytes(size):
        before = resource.getrusage(resource.RUSAGE_SELF).ru_oublock
        journal.add(bytes(size), next(indexes), 1)
        opened.sync()
        return 512 * (resource.getrusage(resource.RUSAGE_SELF).ru_oublock - before)

    written_bytes(2_500_000)
    written_bytes(100)
    opened.files.check_next()
    written = [written_bytes(100) for _ in range(9)]
    opened.files.close()
    assert median(written) <= 4 * resource.getpagesize()
