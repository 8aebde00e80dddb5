"""Rewrites a disk's old data under its newest keys, while the node serves.

Each node converts its own copy, without a log entry, because the plain records stay the same. A conversion is of
one table, after it has got a new table key, or of the whole disk, after a new node key. It is due while the key
file's `converted` differs from the newest key (`key_file.py`), and has these steps:

    renew    for the whole disk only: replace the Raft log's segments and the held log's files
    rewrite  read each record in small steps, and write it again if it is under an older key or none
    purge    have the engine drop the overwritten values from its files
    record   set `converted` in the key file, which the node's next report tells the admin

Invariants:

- A conversion never overwrites a value that was written after it read the old one.
- It is recorded only when the old values have left the files too, and that is durable.
- A table's conversion is not recorded if it had to skip a record because the table was locked.

No progress is stored. A conversion that a crash interrupts begins again, and finds less to write.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from datamodel.errors import Corruption
from datamodel.items.key_encoding import table_range
from datamodel.items.stored_items import LockedRecord
from storagenode.encryption.cipher import ENCRYPTED_KINDS
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.engine import (
    Cursor,
    Mutation,
    Permit,
    Range,
    data_range,
    feed_range,
)

log = logging.getLogger(__name__)

STEP_RECORDS: Final = 500
STEP_BYTES: Final = 1 << 20
"""One step reads up to either limit. Its results are written on the event loop in one batch, so the limits bound
how long requests wait for it."""
SHORT_STEP_RECORDS: Final = 125
SHORT_STEP_BYTES: Final = 128 << 10
"""The same limits while jobs give way to clients."""

_EVERYTHING: Final = tuple((bytes([kind]), bytes([kind + 1])) for kind in ENCRYPTED_KINDS)


@dataclass(slots=True)
class _Step:
    """The values that a step has to write, the key at which to go on (empty at the end), and the bytes read."""

    values: list[Mutation] = field(default_factory=list)
    behind: bytes = b""
    size: int = 0
    has_met_lock: bool = False


class Conversion:
    """The background work of encryption on one node.

    Attributes:
        progress: The message for operators about the conversion under way; empty if there is none.
        wake: To be set when the keys have changed.
    """

    def __init__(
        self,
        keys: DiskKeys,
        engine: EncryptingEngine,
        groups_of: Callable[[int], list[int]],
        renew_files: Callable[[], Awaitable[None]],
    ) -> None:
        """Create; `run` does the work.

        Args:
            keys: The disk's keys.
            engine: Its engine.
            groups_of: Returns the groups of a table's replicas on this node.
            renew_files: Returns once the Raft log and the held log hold nothing from before the call.
        """
        self.progress = ""
        self.wake = asyncio.Event()
        self._keys, self._engine = keys, engine
        self._groups_of, self._renew_files = groups_of, renew_files

    async def run(self) -> None:
        """Convert a table or the whole disk whenever its newest key has changed, until cancelled."""
        keys = self._keys
        while True:
            self.wake.clear()
            for table_id in keys.unconverted_tables():
                await self._convert_table(table_id)
            # The generation is read before the work. If a rotation comes meanwhile, another conversion follows.
            if keys.file.converted != (generation := keys.file.generation):
                self.progress = "rewrites its log"
                await self._renew_files()
                await self._convert(_EVERYTHING, "its data", self._show)
                assert generation <= keys.file.generation, (
                    "a disk never returns to an older node key"
                )
                await keys.note_converted(generation)
                log.info(
                    "all data on this disk is encrypted with its newest node key",
                    extra={"generation": generation},
                )
            self.progress = ""
            await self.wake.wait()

    async def _convert_table(self, table_id: int) -> None:
        """Convert a table's data and change feeds. Without all its secrets, leave that until the next wake-up."""
        if table_id not in self._keys.readable_tables():
            return
        public, groups = self._keys.file.tables[table_id].keys[-1].public, self._groups_of(table_id)
        items, is_whole = _items_of(table_id), True
        if groups or self._engine.approximate_size_bytes(*items):
            ranges = [items, *map(feed_range, groups)]
            is_whole = await self._convert(ranges, f"table {table_id}", self._show)
        if is_whole:
            await self._keys.note_table_converted(table_id, public)

    async def _show(self, progress: str) -> None:
        self.progress = progress

    async def wrap_table_values(self, permit: Permit) -> None:
        """Have all items under table keys wrapped (`cipher.py`), also those of locked tables."""
        for table_id in list(self._keys.file.tables):
            items = _items_of(table_id)
            if self._groups_of(table_id) or self._engine.approximate_size_bytes(*items):
                await self._convert([items], f"table {table_id}", permit)

    async def _convert(self, ranges: Sequence[Range], what: str, permit: Permit) -> bool:
        """Rewrite the records in these ranges, which `what` names, and purge their old values.

        Returns False if it has met a locked record.
        """
        engine = self._engine
        # Wait for any bulk write under way, since it may have been encrypted with the previous key.
        async with engine.budget.bulk_turn:
            # A power cut may keep a converted value, and must not lose the batch that first wrote it.
            await engine.drain()
            await asyncio.to_thread(engine.make_durable)
        total, done = sum(engine.approximate_size_bytes(*each) for each in ranges), 0
        is_whole = True
        for start, end in ranges:
            at = start
            while at < end:
                await permit(f"encrypts {what}: {min(100 * done // (total + 1), 99)} %")
                step = await self._step(at, end)
                at, done = step.behind or end, done + step.size
                is_whole &= not step.has_met_lock
        await permit(f"removes old copies of {what}")
        for each in ranges:
            await engine.purge(*each)
        await asyncio.to_thread(engine.make_durable)
        return is_whole

    async def _step(self, start: bytes, end: bytes) -> _Step:
        """Convert the first records of a range."""
        engine, jobs = self._engine, self._engine.budget.jobs
        # While `bulk_turn` is held, no range is being deleted or installed from a snapshot.
        async with jobs.step(), engine.budget.bulk_turn:
            await engine.budget.wait()
            records_max = jobs.step_size(SHORT_STEP_RECORDS, STEP_RECORDS)
            bytes_max = jobs.step_size(SHORT_STEP_BYTES, STEP_BYTES)
            # Replicas go on writing while the thread reads. What they write has the new key already, and must not
            # be replaced by the older value that was read.
            with engine.watching() as written:
                step = await asyncio.to_thread(
                    self._read, engine.stored.walk(start, end), records_max, bytes_max
                )
            await engine.stored.write_bulk([each for each in step.values if each[0] not in written])
        assert not step.behind or step.behind > start, "every step advances, so a conversion ends"
        return step

    def _read(self, cursor: Cursor[bytes | None], records_max: int, bytes_max: int) -> _Step:
        """Read and re-encrypt one step's records, in a thread."""
        step, cipher = _Step(), self._engine.cipher
        with closing(cursor):
            for count, (key, value) in enumerate(cursor, 1):
                try:
                    new = value and cipher.convert(key, value)
                except LockedRecord:
                    step.has_met_lock, new = True, value and cipher.convert_locked(key, value)
                except Corruption:
                    new = None  # its next reader, or a scrub, has the replica repaired
                if new:
                    step.values.append((key, new))
                step.size += len(key) + len(value or b"")
                if value is None or count >= records_max or step.size >= bytes_max:
                    step.behind = key + b"\0"
                    break
        return step


def _items_of(table_id: int) -> Range:
    return data_range(table_range(table_id)[0], table_range(table_id + 1)[0])
