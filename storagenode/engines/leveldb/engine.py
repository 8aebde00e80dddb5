"""The store on LevelDB: only this file and some others of its folder call plyvel.

Durability: LevelDB writes its own log without syncing it, which is all that is needed: what was applied is in
the synced raft log until a checkpoint. `make_durable` makes LevelDB write its memory table to a synced file: a
range compaction begins with exactly that, and over a range that holds no key it does nothing else, but wait for a
merge that is under way (`DBImpl::CompactRange`, `TEST_CompactMemTable`; the manifest's sync covers the directory
too).

Damage: blocks are verified whenever they are read, indexes and filters too (`paranoid_checks`), and by
compactions, which would else write damage anew under a good checksum. What was verified stays as it was, because it
was read into memory, never mapped (`unmapped`). Where LevelDB or plyvel tell less than they know, this
module looks itself: an iterator that ran out of entries may have skipped a block that it could not read; a table
that is gone counts as "not found"; a lost `CURRENT` as a new database. A build with assertions aborts on some
damage: see `probe`.

Deletions: some are written as stop keys, which keep the steps of cursors short (`stop_keys`). Queries and Scans
seek past the dead records that earlier ones have met (`range_cache`).

Point reads: LevelDB compacts a table once some hundred `Get`s have looked into it in vain, which rewrites some
170 KB for each of them. In a large store that never ends, so there a point read is an iterator's seek instead.
"""

import asyncio
import os
import threading
import time
import weakref
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, closing, contextmanager, suppress
from functools import partial
from itertools import count, islice, pairwise
from pathlib import Path
from typing import Any, cast

from runtime import system
from runtime.process.leveldb_binding import plyvel
from storagenode.engines.absent_keys import AbsentKeys
from storagenode.engines.engine import (
    Cursor,
    EngineDamage,
    EngineFailure,
    Maintenance,
    Mutation,
    Range,
    WriteStep,
    pieces,
)
from storagenode.engines.leveldb import erasure, log_files, table_listing
from storagenode.engines.leveldb.cursors import (
    AnyCursor,
    RawCursor,
    StopKeyWatch,
    failure,
    open_cursor,
)
from storagenode.engines.leveldb.garbage import collect_garbage
from storagenode.engines.leveldb.opening import open_database
from storagenode.engines.leveldb.removal import SecondNames
from storagenode.engines.leveldb.seeking import SeekingCursor
from storagenode.engines.plain import PlainEngine, PlainView
from storagenode.engines.range_cache import RangeCache, prefix_of
from storagenode.engines.read_ahead import ReadAhead
from storagenode.engines.stop_keys import STOP_VALUE, StopKeys, thinned
from storagenode.engines.table_checksums import TableChecksums, table_size
from storagenode.engines.write_budget import (
    FILES_EASY,
    POLL_S,
    RECORD_BYTES,
    TIMEOUT_S,
    Backlog,
    WriteBudget,
)

WRITE_BUFFER_BYTES = 16 << 20
CACHE_BYTES = 64 << 20  # filled as blocks are read, not reserved
BLOOM_BITS_PER_KEY = 10
OPEN_FILES_MAX = 1000
TABLE_BYTES = 8 << 20
"""Size of a table file. A read from a table that is not kept open opens it, and reads its index and filter, some
12 KB for each MB: so the open tables cover 8 GB and take 100 MB at most. Syncing larger tables delays writes
longer.
"""
SEEKS_FROM_BYTES = 24 << 20
"""Bytes below level 1 from which point reads are seeks. In a smaller store, a `Get`'s compactions cost little."""
SLOW_SEEK_S = 0.0003
GETS_AFTER_SLOW_SEEK = 50
"""A seek of an absent key passes the deleted keys behind it. After one that took this much CPU twice, some reads
are `Get`s."""
COMPACT_BYTES_MIN = 1 << 20
"""A smaller range is not worth the flush with which its compaction begins."""
COMPACT_STEP_BYTES = 128 << 20
"""How much of a range one call of LevelDB compacts. A node that stops waits for that call."""
FLUSH_POLL_S = 0.002
"""Interval at which a checkpoint polls whether it is on disk."""
COMPACTION_START_S = 0.1
"""Time for LevelDB's thread to begin a compaction that is due."""
CHECK_BYTES = 32 << 20
"""Bytes of tables that one call of `check_files` verifies: some tens of milliseconds."""
THINNING_INTERVAL_S = 5.0
"""How often the engine checks whether stop keys are to be thinned out."""
PURGE_POLL_S = 0.1
PURGE_STEP = 2000
"""How many records a purge reads in one step of its search for stop keys."""
TOUCHED_KEYS_MAX = 32
"""How many keys a purge writes again in one batch, while other writers wait."""

_SECOND_NAMES = "names"  # a directory that LevelDB takes no notice of

# No key begins with these bytes (`engine` lists the prefixes).
_LEVEL_0_FILES = b"leveldb.num-files-at-level0"
_NOWHERE = (b"\x00", b"\x00\x00")


class LevelSnapshot(PlainView):
    """A LevelDB snapshot."""

    def __init__(self, snapshot: Any, stop_keys: StopKeyWatch, on_end: Callable[[], None]) -> None:
        self._snapshot = snapshot
        self._end = weakref.finalize(self, on_end)
        self._cursor = partial(open_cursor, snapshot, stop_keys=stop_keys, fill_cache=False)
        self.raw = partial(RawCursor, snapshot, stop_keys, False)

    def get(self, key: bytes) -> bytes | None:
        """The value of a key."""
        try:
            value: bytes | None = self._snapshot.get(key, verify_checksums=True)
        except plyvel().Error as error:
            raise failure(error) from error
        return None if value == STOP_VALUE else value

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> AnyCursor:
        """Iterate over a range of the snapshot. It bypasses the cache, since snapshots are read from end to end."""
        return self._cursor(start, end, reverse=reverse, pauses=False)

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> AnyCursor:
        """Iterate over a range of the snapshot, with pauses (see `View.walk`)."""
        return self._cursor(start, end, reverse=reverse, pauses=True)

    def close(self) -> None:
        """Release the snapshot."""
        self._snapshot.close()
        self._end()


class LevelEngine(PlainEngine):
    """The LevelDB implementation of `engine.Store`."""

    def __init__(
        self,
        directory: Path,
        compression: str | None = None,
        now: Callable[[], float] = time.perf_counter,
        *,
        cache_bytes: int = CACHE_BYTES,
        open_files_max: int = OPEN_FILES_MAX,
    ) -> None:
        """Open, creating it if need be.

        Args:
            directory: Holds nothing else.
            compression: The compression of new data: `snappy`, or None for none. Either is read.
            now: Monotonic seconds, by which cursors pause and tell slow steps.
            cache_bytes: The size of the cache of blocks.
            open_files_max: How many tables stay open, with their indexes and filters in memory.

        Raises:
            EngineFailure: Locked by another process, or damaged.
            MissingBinding: plyvel is not installed.
        """
        self._directory = directory
        self._db = open_database(
            directory,
            write_buffer_size=WRITE_BUFFER_BYTES,
            bloom_filter_bits=BLOOM_BITS_PER_KEY,
            max_file_size=TABLE_BYTES,
            compression=compression,
            lru_cache_size=cache_bytes,
            max_open_files=open_files_max,
        )
        self._seeks = False
        self._gets_left = 0
        self._deletions = self._stop_keys_removed = 0
        self._get = self._db.get
        self._write_batch = self._db.write_batch
        self.budget = WriteBudget()
        self._stop_keys = StopKeys()
        self._stop_key_watch = StopKeyWatch(self._stop_keys.note, now)
        self.raw = partial(RawCursor, self._db, self._stop_key_watch, True)
        self._absent = AbsentKeys(self)
        self._ahead = ReadAhead(self._seek_each)
        self._writing = threading.Lock()  # the loop takes it, so it is never held across a sync
        self._unwritten: list[set[bytes]] = []  # one for each context of `_watching`
        self._range_cache = RangeCache(self._writing.locked)
        self._snapshot_numbers = count()
        self._open_snapshots: set[int] = set()
        self._flushes: list[threading.Thread] = []
        self._beginning_flush = threading.Lock()
        self._syncing, self._erasing = threading.Lock(), asyncio.Lock()
        self._sync_error: OSError | None = None
        self._write_error: Exception | None = None
        self._checksums = TableChecksums(directory, CHECK_BYTES)
        try:
            self._check_sizes(self._tables())
            self._choose_point_reads()
        except EngineFailure:
            self._db.close()
            raise
        self._second_names = SecondNames(directory, directory / _SECOND_NAMES)
        self._second_names.start()

    def get(self, key: bytes) -> bytes | None:
        """The value of a key."""
        absent = self._absent
        if absent.tries > 0 and absent.lacks(key):
            return None
        if (ahead := self._ahead.records) and isinstance(held := ahead.get(key), bytes):
            # Probe: a point read finds its value read ahead.
            return held
        try:
            value: bytes | None = (
                self._seek(key) if self._seeks else self._get(key, verify_checksums=True)
            )
        except plyvel().Error as error:
            raise failure(error) from error
        return None if value == STOP_VALUE else value

    def _seek(self, key: bytes) -> bytes | None:
        if self._gets_left > 0:
            self._gets_left -= 1
            return cast("bytes | None", self._get(key, verify_checksums=True))
        value, is_slow = self._timed_seek(key)
        # Reading blocks from the disk takes CPU too, but only deleted keys are as slow the second time.
        if is_slow and self._timed_seek(key)[1]:
            # Probe: point reads stop seeking after a slow seek.
            self._gets_left = GETS_AFTER_SLOW_SEEK
        return value

    def _timed_seek(self, key: bytes) -> tuple[bytes | None, bool]:
        """Return a key's value, and whether it took long to find that there is none."""
        value: bytes | None = None
        began = time.thread_time()
        iterator = self._db.raw_iterator(verify_checksums=True)
        try:
            iterator.seek(key)
            if iterator.valid() and iterator.key() == key:
                value = iterator.value()
        finally:
            iterator.close()
        return value, (
            value is None or value == STOP_VALUE
        ) and time.thread_time() - began > SLOW_SEEK_S

    def _choose_point_reads(self) -> None:
        self._seeks = table_listing.deep_bytes(self._listing()) >= SEEKS_FROM_BYTES

    def lacks(self, key: bytes) -> bool:
        """Whether the filter of a load knows that the key was never written."""
        return self._absent.lacks(key)

    def read_ahead(self, keys: Sequence[bytes]) -> AbstractAsyncContextManager[None]:
        """Read these keys in a thread, and answer `get` from memory within the context."""
        return self._ahead.holding(keys)

    def _seek_each(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        found = {}
        # What cannot be read is left to `get`, which reports it.
        with (
            suppress(plyvel().Error),
            closing(self._db.raw_iterator(verify_checksums=True, fill_cache=False)) as iterator,
        ):
            for key in sorted(keys):
                iterator.seek(key)
                if iterator.valid() and iterator.key() == key and iterator.value() != STOP_VALUE:
                    found[key] = iterator.value()
        return found

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> AnyCursor:
        """Iterate over a range of the current state."""
        return open_cursor(
            self._db, start, end, self._stop_key_watch, reverse=reverse, pauses=False
        )

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[Any]:
        """Iterate over a range of the current state, with pauses (see `View.walk`)."""
        if (prefix := prefix_of(start, end)) is not None:
            stop_keys, cache = self._stop_key_watch, self._range_cache
            return SeekingCursor(
                self._db, (start, end), stop_keys, cache, prefix=prefix, reverse=reverse
            )
        return open_cursor(self._db, start, end, self._stop_key_watch, reverse=reverse, pauses=True)

    def write(self, mutations: Iterable[Mutation], *, sync: bool = False) -> None:
        """Perform the mutations as one LevelDB write batch."""
        if not isinstance(mutations, list):
            mutations = list(mutations)
        batch = self._write_batch()
        size = self._fill(batch, mutations)
        self._commit(batch, mutations)
        if size:
            self.budget.take(size)
        if sync:
            self.sync_log()

    def write_steps(self, mutations: Sequence[Mutation]) -> Iterator[WriteStep]:
        """Fill one batch on the loop, and leave its write to a thread (see `Store.write_steps`).

        plyvel lets go of the interpreter's lock for each record, so a thread would wait for a busy loop that often.
        """
        batch, size = self._write_batch(), 0
        for piece in pieces(mutations):
            size += self._fill(batch, piece)
            yield None
        yield partial(self._commit, batch, mutations)
        if self._ahead.records:
            self._ahead.note(mutations)  # they may have been read while the thread was writing
        self.budget.take(size)

    def _fill(self, batch: Any, mutations: Sequence[Mutation]) -> int:
        """Add mutations to a batch, and return what they take of the budget."""
        put, delete = batch.put, batch.delete
        size = 0
        for key, value in mutations:
            size += RECORD_BYTES
            if value is not None:
                put(key, value)
                size += len(value)
            elif self._stop_keys.is_stop_key(key):
                put(key, STOP_VALUE)
            else:
                delete(key)
                self._deletions += 1
        return size

    def _commit(self, batch: Any, mutations: Sequence[Mutation]) -> None:
        try:
            with self._writing:
                self._absent.note(mutations)
                if self._ahead.records:
                    self._ahead.note(mutations)
                if self._range_cache.is_active:
                    self._range_cache.note(mutations)
                self._append(batch)
                # Only now: a watch that begins during the write may still read the old values.
                for unwritten in self._unwritten:
                    unwritten.difference_update([key for key, _ in mutations])
        except plyvel().Error as error:
            raise failure(error) from error

    def _append(self, batch: Any) -> None:
        """Write a batch, under `_writing`. LevelDB would go on after one that has failed, and leave a gap."""
        if self._write_error is None:
            try:
                batch.write()
            except plyvel().Error as error:
                self._write_error = error
        if self._write_error is not None:
            raise self._write_error

    @contextmanager
    def _watching(self, keys: Sequence[bytes]) -> Iterator[set[bytes]]:
        """Yield these keys as a set that loses each one when it is written, and all when the context ends."""
        unwritten = set(keys)
        self._unwritten = [*self._unwritten, unwritten]
        try:
            yield unwritten
        finally:
            unwritten.clear()  # the thread of a cancelled task may still come to write them
            self._unwritten = [each for each in self._unwritten if each is not unwritten]

    def _read_stored(self, keys: Sequence[bytes]) -> list[Mutation]:
        """Return each key with its value as LevelDB has it. Blocks."""
        try:
            return [(key, self._get(key, verify_checksums=True, fill_cache=False)) for key in keys]
        except plyvel().Error as error:
            raise failure(error) from error

    def _write_unwritten(self, stored: Sequence[Mutation], unwritten: set[bytes]) -> int:
        """Write what no reader can tell from the present state, to the keys that are still `unwritten`. Blocks."""
        batch = self._write_batch()
        try:
            with self._writing:
                due = {key: value for key, value in stored if key in unwritten}
                for key, value in due.items():
                    if value is None:
                        batch.delete(key)
                    else:
                        batch.put(key, value)
                self._append(batch)
                for each in self._unwritten:
                    each.difference_update(due)
        except plyvel().Error as error:
            raise failure(error) from error
        return len(due)

    def maintenance(self, node: Maintenance) -> list[Coroutine[None, None, None]]:
        """Return the upkeep of stop keys and of the range cache, and the compaction of what was deleted."""
        return [
            self.keep_stop_keys(),
            self._range_cache.keep_sweeping(),
            collect_garbage(self, lambda: self._deletions, self._erasing),
        ]

    async def keep_stop_keys(self) -> None:
        """Thin the stop keys out, for ever."""
        while True:
            await asyncio.sleep(THINNING_INTERVAL_S)
            if self._stop_keys.wants_thinning:
                await self.thin_stop_keys()

    async def thin_stop_keys(self) -> None:
        """Remove the stop keys that cursors can do without."""
        known = self._stop_keys.take()
        # LevelDB reports sizes only for tables, so the records between these stop keys must be flushed first.
        await asyncio.to_thread(self.make_durable)
        runs = thinned(known, self.approximate_size_bytes)
        while run := await asyncio.to_thread(next, runs, None):
            spare, kept = run
            await self._remove_stop_keys(spare)
            if kept is not None:
                self._stop_keys.keep(kept)

    async def _remove_stop_keys(self, keys: Sequence[bytes]) -> None:
        if not keys:
            return
        await self.budget.wait()
        with self._watching(keys) as unwritten:
            found = await asyncio.to_thread(self._read_stored, keys)
            # A key may have been written again.
            deletions = [(key, None) for key, value in found if value == STOP_VALUE]
            removed = await asyncio.to_thread(self._write_unwritten, deletions, unwritten)
        self._deletions += removed
        self._stop_keys_removed += removed
        self.budget.take(removed * RECORD_BYTES)

    def segments(self, start: bytes, end: bytes) -> list[Range]:
        """Divide a range at the first keys of the tables. A key that looks like an escape only shifts a cut."""
        keys = table_listing.first_keys(self._listing())
        return list(pairwise([start, *sorted(key for key in keys if start < key < end), end]))

    def _bounds(self) -> dict[int, tuple[bytes, bytes]]:
        """The first and the last key of each table in use, by its number. Blocks; call it off the loop.

        LevelDB's property is quicker to read than its manifest, but ambiguous: it does not escape backslashes.
        """
        try:
            return log_files.table_bounds(self._directory, {number for number, _ in self._tables()})
        except log_files.OldManifest as error:
            raise EngineFailure(f"{self._directory}: {error}") from error

    async def compact(self, start: bytes, end: bytes) -> None:
        """Compact a range, in steps between which LevelDB catches up with the writers."""
        if self.approximate_size_bytes(start, end) >= COMPACT_BYTES_MIN:
            await self._compact(start, end)

    async def _compact(self, start: bytes, end: bytes) -> None:
        for _, behind in await asyncio.to_thread(self.segments, start, end):
            if behind == end or self.approximate_size_bytes(start, behind) >= COMPACT_STEP_BYTES:
                await asyncio.to_thread(self._compact_step, start, behind)
                start = behind

    def _compact_step(self, start: bytes, end: bytes) -> None:
        self._wait_until(lambda backlog: backlog.files <= FILES_EASY)
        self._begin_flush(start, end)[0].join()

    async def purge(self, start: bytes, end: bytes, *, keys: bool = False) -> None:
        """Rewrite the tables of a range. For `keys`, remove its stop keys too, and what LevelDB has noted of it."""
        removed = self._stop_keys_removed
        is_clean = await self._rewrite(start, end)
        if not keys:
            return
        # Only now: until the deleted records are gone, cursors need the stop keys.
        at = start
        while at < end:
            found, at = await asyncio.to_thread(self._next_stop_keys, at, end)
            await self._remove_stop_keys(found)
        is_clean &= self._stop_keys_removed == removed  # each removal leaves a marker with its key
        while not is_clean:
            is_clean = await self._rewrite(start, end)
        async with self._erasing:
            try:
                await asyncio.to_thread(erasure.erase_keys, self._directory, start, end)
            except (OSError, ValueError, log_files.OldManifest) as error:
                raise EngineFailure(f"{self._directory}: {error}") from error

    def _next_stop_keys(self, start: bytes, end: bytes) -> tuple[list[bytes], bytes]:
        """Return the stop keys among the first records of a range, and where to go on."""
        try:
            with self._db.iterator(start=start, stop=end, fill_cache=False) as records:
                found = [(key, value == STOP_VALUE) for key, value in islice(records, PURGE_STEP)]
        except plyvel().Error as error:
            raise failure(error) from error
        stop_keys = [key for key, is_stop_key in found if is_stop_key]
        return stop_keys, found[-1][0] + b"\0" if found else end

    async def _outlast_snapshots(self) -> bool:
        """Wait until the snapshots that are open now are closed. Returns whether there were any."""
        older = set(self._open_snapshots)
        while older & self._open_snapshots:  # noqa: ASYNC110  # threads close them too
            await asyncio.sleep(PURGE_POLL_S)
        return bool(older)

    async def _rewrite(self, start: bytes, end: bytes) -> bool:
        """Compact a range until none of its present tables is left, on the disk either.

        A table on the last level may hold old values that a snapshot once needed. LevelDB rewrites it only if
        something lies above it, so a key of each table is written again, or deleted again.

        Returns:
            False if a table may have kept the marker of such a deletion, because LevelDB has merged it by itself
            while an older snapshot was open.
        """
        is_clean = True
        await self._outlast_snapshots()
        # This waits for the merges that still keep data for those snapshots.
        await asyncio.to_thread(self._compact_step, *_NOWHERE)
        bounds = await asyncio.to_thread(self._bounds)
        old = {number for number, (first, last) in bounds.items() if first < end and start <= last}
        while old := old & {number for number, _ in self._tables()}:
            keys = sorted(
                {max(key, start) for number in old for key in bounds[number] if key < end}
            )
            for at in range(0, len(keys), TOUCHED_KEYS_MAX):
                await self._touch(keys[at : at + TOUCHED_KEYS_MAX])
            if await self._outlast_snapshots():
                await asyncio.to_thread(self._compact_step, *_NOWHERE)
                is_clean &= old <= {number for number, _ in self._tables()}
            await self._compact(start, end)
        # LevelDB's own merges may have begun a deeper level meanwhile.
        await self._compact(start, end)
        unused = self._unused_files()
        while unused := unused & self._unused_files():
            await asyncio.sleep(PURGE_POLL_S)
            # Only after this does LevelDB delete the files that cursors have kept.
            await asyncio.to_thread(self.make_durable)
        return is_clean

    async def _touch(self, keys: Sequence[bytes]) -> None:
        """Write keys again as they are, unless others write them meanwhile."""
        with self._watching(keys) as unwritten:
            found = await asyncio.to_thread(self._read_stored, keys)
            # A power cut must not keep this batch, and lose one that it repeats.
            await asyncio.to_thread(self.sync_log)
            await asyncio.to_thread(self._write_unwritten, found, unwritten)

    def _unused_files(self) -> set[str]:
        """The names of the logs and tables that LevelDB has done with, but which are still on the disk."""
        files = [
            *self._directory.iterdir(),
            *system.list_matching(self._directory / _SECOND_NAMES, "*"),
        ]
        used = {*self._logs(), *(f"{number:06d}.ldb" for number, _ in self._tables())}
        return {each.name for each in files if each.suffix in (".ldb", ".log")} - used

    def _wait_until(self, is_ready: Callable[[Backlog], bool]) -> None:
        """Wait for LevelDB to catch up, at most `TIMEOUT_S`: after an error it never does."""
        for _ in range(int(TIMEOUT_S / POLL_S)):
            if is_ready(self.backlog()):
                break
            time.sleep(POLL_S)

    def _begin_flush(self, start: bytes, end: bytes) -> tuple[threading.Thread, list[Path]]:
        """Begin to flush, and then to compact a range. Returns the thread that does so, and the logs that it ends.

        A flush that meets an earlier one blocks every writer until that is synced. So they begin one at a time.
        """
        with self._beginning_flush:
            while self.backlog().is_flushing and any(each.is_alive() for each in self._flushes):
                time.sleep(POLL_S)
            self._wait_until(lambda backlog: not backlog.is_flushing)
            logs = self._logs()
            if log_files.has_empty_log(self._directory):
                # Probe: an empty log gets a batch before it ends, so that recovery can tell a loss.
                self._commit(self._write_batch(), ())
            compact = partial(self._db.compact_range, start=start, stop=end)
            flush = threading.Thread(target=compact, name="engine-flush", daemon=True)
            self._flushes = [flush, *(each for each in self._flushes if each.is_alive())]
            flush.start()
            while flush.is_alive() and set(self._logs()).issubset(logs):
                flush.join(FLUSH_POLL_S)
        return flush, [self._directory / name for name in logs]

    def backlog(self) -> Backlog:
        """Return LevelDB's pending flushes and compactions."""
        # LevelDB deletes a memory table's log once it is flushed, so a second log means a flush in progress.
        return Backlog(int(self._db.get_property(_LEVEL_0_FILES)), len(self._logs()) > 1)

    def sync_log(self) -> None:
        """Sync all of LevelDB's own logs from outside. Its synced write covers only the newest, without its name.

        The system reports a failure once, and no later sync writes those pages. So calls take turns, and all fail
        once one has.
        """
        with self._syncing:
            if self._sync_error is None:
                try:
                    self._sync_logs()
                except OSError as error:
                    self._sync_error = error
            if (cause := self._sync_error) is not None:
                raise EngineFailure(f"cannot sync the engine's log: {cause}") from cause

    def _sync_logs(self) -> None:
        # A flush ends an empty log if LevelDB has just begun that by itself. Recovery cuts all behind such a log.
        while log_files.has_empty_log(self._directory, ended=True) and any(
            each.is_alive() for each in self._flushes
        ):
            time.sleep(FLUSH_POLL_S)
        # LevelDB deletes a log only when all that was in it is in synced files, and has synced the directory then.
        names = self._logs()
        for name in names:
            with suppress(FileNotFoundError), (self._directory / name).open("rb") as file:
                system.sync_data(file.fileno())
        if len(names) > 1:
            system.sync_directory(self._directory)

    def make_durable(self) -> None:
        """Flush the memory table to a synced file."""
        flush, logs = self._begin_flush(*_NOWHERE)
        # Its thread ends late, but LevelDB deletes a log as soon as all that was in it is in synced files.
        while any(map(system.exists, logs)):
            flush.join(FLUSH_POLL_S)
            if not flush.is_alive() and any(map(system.exists, logs)):
                # The flush reports no error. After one, LevelDB refuses every later write or, if it could not even
                # begin a new log, has everything in its logs, which this write syncs.
                self.write((), sync=True)
                break

    def finish_compactions(self) -> None:
        """Wait until no compaction is due or under way. Nobody may write meanwhile.

        A manual compaction waits for one that is under way, but goes before one that is only due. So on a busy
        machine the tables can stay as they are although LevelDB has work left.
        """
        before = None
        while (tables := self._tables()) != before or table_listing.has_full_level(self._listing()):
            before = tables
            time.sleep(COMPACTION_START_S)
            self._db.compact_range(start=_NOWHERE[0], stop=_NOWHERE[1])
            self.write(())  # raises if a compaction has failed, after which LevelDB begins no other

    def _logs(self) -> list[str]:
        """Names of LevelDB's own logs."""
        return [name for name in os.listdir(self._directory) if name.endswith(".log")]

    def check_files(self) -> None:
        """Compare the tables in use with the directory, and read some of them again."""
        tables = self._tables()
        self._check_sizes(tables)
        self._choose_point_reads()
        self._checksums.look(number for number, _ in tables)

    def _check_sizes(self, tables: set[tuple[int, int]]) -> None:
        missing = {each for each in tables if table_size(self._directory, each[0]) != each[1]}
        if missing:
            # Look again: a compaction may just have deleted a table that is no longer in use.
            missing &= self._tables()
        if missing:
            number, size = min(missing)
            raise EngineDamage(
                f"{self._directory}: table {number} is missing or not {size} bytes long any more"
            )

    def _tables(self) -> set[tuple[int, int]]:
        """Number and size of each table in use."""
        return table_listing.tables(self._listing())

    def _listing(self) -> bytes:
        return cast("bytes", self._db.get_property(table_listing.PROPERTY))

    def snapshot(self) -> LevelSnapshot:
        """A LevelDB snapshot."""
        self._open_snapshots.add(number := next(self._snapshot_numbers))
        return LevelSnapshot(
            self._db.snapshot(), self._stop_key_watch, partial(self._open_snapshots.discard, number)
        )

    def approximate_size_bytes(self, start: bytes, end: bytes) -> int:
        """Return LevelDB's estimate of a range's size on disk."""
        size: int = self._db.approximate_size(start, end)
        return size

    def close(self) -> None:
        """Close the database."""
        for flush in self._flushes:
            flush.join()
        self._db.close()
        self._second_names.close()
