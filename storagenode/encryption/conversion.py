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
        self._has_met_lock = False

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
                await self._convert(_EVERYTHING, "its data")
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
        items = data_range(table_range(table_id)[0], table_range(table_id + 1)[0])
        self._has_met_lock = False
        if groups or self._engine.approximate_size_bytes(*items):
            await self._convert([items, *map(feed_range, groups)], f"table {table_id}")
        if not self._has_met_lock:
            await self._keys.note_table_converted(table_id, public)

    async def _convert(self, ranges: Sequence[Range], what: str) -> None:
        """Rewrite the records in these ranges, and purge their old values. `what` names them in `progress`."""
        engine = self._engine
        # Wait for any bulk write under way, since it may have been encrypted with the previous key.
        async with engine.budget.bulk_turn:
            # A power cut may keep a converted value, and must not lose the batch that first wrote it.
            await engine.drain()
            await asyncio.to_thread(engine.make_durable)
        total, done = sum(engine.approximate_size_bytes(*each) for each in ranges), 0
        for start, end in ranges:
            at = start
            while at < end:
                self.progress = f"encrypts {what}: {min(100 * done // (total + 1), 99)} %"
                at, size = await self._step(at, end)
                done += size
        self.progress = f"removes old copies of {what}"
        for each in ranges:
            await engine.purge(*each)
        await asyncio.to_thread(engine.make_durable)

    async def _step(self, start: bytes, end: bytes) -> tuple[bytes, int]:
        """Convert the first records of a range. Returns where to go on, and the bytes that were read."""
        engine, jobs = self._engine, self._engine.budget.jobs
        # While `bulk_turn` is held, no range is being deleted or installed from a snapshot.
        async with jobs.step(), engine.budget.bulk_turn:
            await engine.budget.wait()
            records_max = jobs.step_size(SHORT_STEP_RECORDS, STEP_RECORDS)
            bytes_max = jobs.step_size(SHORT_STEP_BYTES, STEP_BYTES)
            # Replicas go on writing while the thread reads. What they write has the new key already, and must not
            # be replaced by the older value that was read.
            with engine.watching() as written:
                converted, behind, size = await asyncio.to_thread(
                    self._read, engine.stored.walk(start, end), records_max, bytes_max
                )
            await engine.stored.write_bulk([each for each in converted if each[0] not in written])
        assert not behind or behind > start, "every step advances, so a conversion ends"
        return behind or end, size

    def _read(
        self, cursor: Cursor[bytes | None], records_max: int, bytes_max: int
    ) -> tuple[list[Mutation], bytes, int]:
        """Read and re-encrypt one step's records, in a thread.

        Returns:
            The values to write, the key at which to go on (empty at the end), and the bytes that were read.
        """
        converted: list[Mutation] = []
        size = 0
        with closing(cursor):
            for count, (key, value) in enumerate(cursor, 1):
                try:
                    if value and (new := self._engine.cipher.convert(key, value)):
                        converted.append((key, new))
                except LockedRecord:
                    self._has_met_lock = True
                except Corruption:
                    pass  # its next reader, or a scrub, has the replica repaired
                size += len(key) + len(value or b"")
                if value is None or count >= records_max or size >= bytes_max:
                    return converted, key + b"\0", size
        return converted, b"", size
