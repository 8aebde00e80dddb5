"""The log's files: preallocated segments, one fdatasync per batch (and one when the log goes idle).

Space is allocated ahead of the writes, so that a batch's fdatasync need not also make a new file size durable. A
segment starts at `SPACE_BYTES` and doubles up to its full size. So it grows five times, and a nearly empty log
takes little disk space. A file system marks such space as unwritten, and the first sync of each block also has to
store that it no longer is. So zeros are written ahead of small batches, which does that for many blocks at once.

After recovery, one thread does all file work in order, and notifies the event loop when a batch is durable. The
loop never syncs, because any sync can be the one that takes half a second. But while syncs are quick, it waits for
the thread, for at most `WAIT_S`: a busy loop keeps the interpreter's lock from the thread after each system call.
A disk error ends the process at once: it is no longer known which acknowledged writes are on disk, and a later
successful fsync would prove nothing about the pages of the one that failed.

Neither io_uring nor O_DIRECT makes a sync much cheaper. Segments are not reused, because their end would be harder
to find after a crash.
"""

import contextlib
import logging
import os
import queue
import threading
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from raft.log_check import check_segment
from raft.node_log import SEGMENT_HEADER, Corruption, parse_segment_header
from runtime import durable, system

log = logging.getLogger(__name__)

_SUFFIX = ".raftlog"
SPACE_BYTES = 1 << 20
# Zeros are written this far ahead of batches up to `SMALL_BATCH_BYTES`. Larger ones would gain less than it costs
# to write everything twice.
ZEROED_BYTES = 256 << 10
SMALL_BATCH_BYTES = 32 << 10
_ZERO_PAGE = bytes(4096)
# Idle time after which the last receipt is synced.
REST_S = 0.25
# The loop waits at most this long for a batch. After that it goes on, and is notified.
WAIT_S = 0.001
# It waits only while one of the last `SYNCS_REMEMBERED` syncs was quick, and their average is below `WAIT_S`.
# The quickest tells what the disk can do. The others include waits for a core and for the interpreter's lock, which
# are longest while the loop does not wait: by their average alone, a busy node would never begin to.
QUICK_S = 0.0004
SYNCS_REMEMBERED = 32
SYNCS_AVERAGED = 8
# Exit status of a process whose disk failed (EX_IOERR).
DISK_ERROR_EXIT_STATUS = 74

_Job = tuple[Callable[[], None], Callable[[], None] | None]


class FileLogStorage:
    """`group.LogStorage` in a directory. Made and used on the loop; `close` when the host has stopped.

    Args:
        directory: Holds nothing but the log; created if missing.
        call_on_loop: Runs a function on the loop from another thread (`loop.call_soon_threadsafe`).
        segment_bytes: Preallocated per segment, by and by; a batch that reaches past it just makes the file longer.
        fsync: False only to measure what the disk costs; such a log survives a crash of the process, not of
            the machine.
        call_soon: Runs a function at the end of this turn of the loop; without it the loop never waits.
        now: Monotonic seconds, to time syncs.
    """

    def __init__(
        self,
        directory: Path,
        call_on_loop: Callable[[Callable[[], None]], object],
        segment_bytes: int,
        *,
        fsync: bool = True,
        call_soon: Callable[[Callable[[], None]], object] | None = None,
        now: Callable[[], float] = lambda: 0.0,
    ) -> None:
        self._directory = directory
        self._call_on_loop = call_on_loop
        self._segment_bytes = segment_bytes
        self._fsync = fsync
        self._jobs: queue.SimpleQueue[_Job | None] = queue.SimpleQueue()
        self._file = -1
        self._offset = 0
        self._space = 0  # bytes of the open file that are preallocated
        self._zeroed = 0  # bytes of it that were written with zeros
        self._segment = 0
        self._durable = (0, 0)  # the open segment, and how much of it is synced
        # The segment that was read again last, and the batch that must follow it.
        self._checked = 0
        self._expected: int | None = None
        self._is_settled = True  # whether the last receipt is synced
        self._call_soon = call_soon
        self._now = now
        self._sync_s = 1.0  # what a sync takes, on average
        self._slow_syncs = 0  # since the last quick one
        # The write and the callback of a batch that the loop is about to wait for.
        self._awaited: tuple[Callable[[], None], Callable[[], None]] | None = None
        durable.make_folder(directory)
        self._removing: set[int] = set()
        self._numbers = [int(path.stem) for path in segment_files(directory)]
        self._thread = threading.Thread(target=self._run, name="raft-log", daemon=True)
        self._thread.start()

    def _path(self, segment: int) -> Path:
        return self._directory / f"{segment:016d}{_SUFFIX}"

    # LogStorage

    def append(self, data: bytes, on_durable: Callable[[], None], receipt: bytes) -> None:
        """Append `data` durably, then write the receipt, and call `on_durable` on the loop in a later turn.

        Only one append may be in flight: the next one must wait for the callback.
        """
        is_quick = self._slow_syncs < SYNCS_REMEMBERED and self._sync_s < WAIT_S
        write = partial(self._write, data, receipt)
        if is_quick and self._call_soon is not None:
            # After this turn's frames are sent, so that followers can write the same entries in parallel.
            self._awaited = (write, on_durable)
            self._call_soon(self._wait_for_thread)
        else:
            self._jobs.put((write, on_durable))

    def _wait_for_thread(self) -> None:
        """Hand the batch over, and report it in this turn if the thread takes no longer than `WAIT_S`."""
        if self._awaited is None:
            return  # the log was closed meanwhile
        (write, on_durable), self._awaited = self._awaited, None
        writing = threading.Lock()
        writing.acquire()

        def write_and_tell() -> None:
            write()
            writing.release()

        self._jobs.put((write_and_tell, None))
        if writing.acquire(timeout=WAIT_S):
            on_durable()
        else:
            self._jobs.put((_nothing, on_durable))  # the thread gets to this after the write

    def roll(self, segment: int) -> None:
        """Following appends go to a new segment file."""
        self._numbers.append(segment)
        self._jobs.put((lambda: self._open(segment), None))

    def segments(self) -> Sequence[int]:
        """Numbers of the segments, ascending."""
        return list(self._numbers)

    def read(self, segment: int) -> bytes:
        """All bytes of a segment, preallocated zeros included (recovery only)."""
        return self._path(segment).read_bytes()

    def check_next(self) -> None:
        """Verify the durable part of the next segment, in rotation. Call this in a thread of its own.

        Raises:
            raft.node_log.Corruption: The segment differs from what was written.
            OSError: It cannot be read.
        """
        numbers = list(self._numbers)
        before, self._checked = self._checked, 0
        number = next((n for n in numbers if n > before), numbers[0] if numbers else 0)
        open_segment, synced = self._durable
        if not 0 < number <= open_segment:
            return  # it is being made
        follows = before in numbers and numbers.index(before) + 1 == numbers.index(number)
        try:
            with self._path(number).open("rb", buffering=1 << 18) as file:
                # The system's copy in memory says nothing about the disk.
                system.drop_cached_pages(file.fileno())
                # Read-ahead would cache the space behind the last batch in folios of up to 2 MB. Linux dirties,
                # and counts as written, a whole folio for each small batch that is then appended to it.
                system.disable_read_ahead(file.fileno())
                is_open = number == open_segment
                following = check_segment(
                    file,
                    number,
                    synced if is_open else None,
                    self._expected if follows else None,
                )
                # The open segment may get more batches before it is closed, so its successor's first is unknown.
                self._expected = None if is_open else following
        except FileNotFoundError:
            if number in self._numbers:
                raise Corruption(f"segment {number} is gone") from None
            return
        self._checked = number

    def rewrite_tail(self, segment: int, offset: int, data: bytes) -> None:
        """See `LogStorage`. A torn write of the same bytes in the same place changes nothing that was durable."""
        with self._path(segment).open("r+b") as file:
            file.seek(offset)
            file.write(data)
            file.truncate()
            system.sync_file(file.fileno())

    def remove(self, segment: int) -> None:
        """Delete a segment."""
        self._numbers.remove(segment)
        self._removing.add(segment)
        self._jobs.put((lambda: self._delete(segment), None))

    def is_removing(self) -> bool:
        """Whether a removed segment could still come back after a crash."""
        return bool(self._removing)

    def close(self) -> None:
        """Finish the queued writes and end the thread. No callback is called afterwards."""
        if self._awaited is not None:
            self._jobs.put((self._awaited[0], None))
            self._awaited = None
        self._jobs.put((self._settle, None))
        self._jobs.put(None)
        self._thread.join()
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    # the thread

    def _run(self) -> None:
        while (job := self._next_job()) is not None:
            work, then = job
            _do(work)
            if then is not None:
                try:
                    self._call_on_loop(then)
                except RuntimeError:
                    return  # the loop is closed, so nobody is left to notify

    def _next_job(self) -> _Job | None:
        try:
            return self._jobs.get(timeout=None if self._is_settled else REST_S)
        except queue.Empty:
            return self._settle, None

    def _settle(self) -> None:
        if not self._is_settled and self._fsync:
            system.sync_data(self._file)
        self._is_settled = True

    def _write(self, data: bytes, receipt: bytes) -> None:
        end = self._offset + len(data) + len(receipt)
        if end > self._space and self._space < self._segment_bytes:
            self._take_space(end)
        if end > self._zeroed and len(data) <= SMALL_BATCH_BYTES and self._fsync:
            self._zero_from(end)
        self._put(data)
        if self._fsync:
            began = self._now()
            system.sync_data(self._file)
            took_s = self._now() - began
            self._sync_s += (took_s - self._sync_s) / SYNCS_AVERAGED
            self._slow_syncs = 0 if took_s < QUICK_S else self._slow_syncs + 1
        self._durable = (self._segment, self._offset)
        # In one write, and in the page cache before anybody may rely on the data.
        self._put(receipt)
        self._is_settled = False

    def _take_space(self, wanted: int) -> None:
        space = min(max(2 * self._space, SPACE_BYTES, wanted), self._segment_bytes)
        system.allocate(self._file, self._space, space - self._space)
        self._space = space

    def _zero_from(self, offset: int) -> None:
        """Write zeros over allocated space, which reads as zeros already. So a crash can change nothing there."""
        self._zeroed = min(offset + ZEROED_BYTES, self._space)
        # One large write would get a large folio, all of which each later batch would dirty.
        for at in range(offset, self._zeroed, len(_ZERO_PAGE)):
            system.write_at(self._file, _ZERO_PAGE[: self._zeroed - at], at)

    def _put(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            written = system.write_at(self._file, view, self._offset)
            self._offset += written
            view = view[written:]

    def _open(self, segment: int) -> None:
        if self._file >= 0:
            # (The receipt of its last batch: the next batch, in this one, will say the same.)
            os.close(self._file)
            self._is_settled = True
        self._file = os.open(self._path(segment), os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o644)
        self._offset = 0
        self._segment = segment
        self._space = self._zeroed = 0
        self._take_space(0)
        if self._fsync:
            system.sync_file(self._file)
            system.sync_directory(self._directory)
        self._durable = (segment, 0)

    def _delete(self, segment: int) -> None:
        path = self._path(segment)
        # The space is freed when the last one closes it. That can take long; batches need not wait for it.
        file = os.open(path, os.O_RDONLY)
        path.unlink()
        if self._fsync:
            system.sync_directory(self._directory)
        self._removing.discard(segment)
        threading.Thread(target=os.close, args=(file,), name="raft-log-removal").start()


def segment_files(directory: Path) -> list[Path]:
    """Return the files of a log's segments, oldest first."""
    return system.list_files(directory, _SUFFIX)


def refuse_newer_segments(directory: Path) -> None:
    """Check the segments' format before the node opens anything, since opening may change files.

    Raises:
        NewerRelease: A segment has a format that this release does not know.
    """
    for path in segment_files(directory):
        with (
            path.open("rb") as file,
            contextlib.suppress(Corruption),
        ):  # (found again by who reads it)
            parse_segment_header(
                file.read(SEGMENT_HEADER.size), int(path.name.removesuffix(_SUFFIX))
            )


def _nothing() -> None:
    """Do nothing; the work of a job that only notifies the loop."""


def _do(work: Callable[[], None]) -> None:
    """Run a file operation, and end the process if it fails."""
    try:
        work()
    except (
        Exception
    ):  # includes our own bugs: the thread would die, and everything would wait for it
        log.critical("the raft log cannot be written", exc_info=True)
        os._exit(DISK_ERROR_EXIT_STATUS)
