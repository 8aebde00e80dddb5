"""Blob files on a simulated disk: an append is durable when it returns; a crash can leave any bytes behind."""

import errno
import os
import random
from collections.abc import Callable

from storagenode.engines import engine as interface
from storagenode.engines.blobs import collector, engine, formats, large_ranges, mover, write_buffer
from storagenode.engines.blobs.formats import REFERENCE, is_reference
from tests.simulation.campaigns.effects import took_effect

# Bounds made small, so that seconds of simulated life reach them: each is (module, name, value).
SMALL = (
    *((module, "BLOB_BYTES_MIN", 24) for module in (formats, large_ranges, mover)),
    *((module, "STEP_KEYS_MAX", 5) for module in (collector, mover)),
    (interface, "STEP_MUTATIONS", 8),
    (engine, "POLL_S", 0.2),
    (engine, "REMOVAL_POLL_S", 0.3),
    (engine, "NO_SPACE_REST_S", 0.3),
    (engine, "DRAIN_BYTES", 600),
    (engine, "HEAVY_BYTES", 90),
    (engine, "HEAVY_POLLS", 3),
    (write_buffer, "PAUSE_DELETIONS", 2),
    (mover, "DIRECT_BYTES_MIN", 60),
    (mover, "DIRECT_FILES_MAX", 2),
    (mover, "FILE_BYTES", 2_000),
    (mover, "CHUNK_VALUES_MAX", 3),
    (mover, "PIECE_VALUES", 3),
    (collector, "QUIET_S", 0.5),
    (collector, "SAMPLES", 12),
)


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class BlobFiles:
    """`blobs.directory.Directory` in memory. It outlives processes.

    Attributes:
        fails_sync: Whether the sync of the next append fails. Its bytes are readable until the next crash.
    """

    def __init__(self, is_full: Callable[[], bool]) -> None:
        self.files: dict[int, bytes] = {}
        self.fails_sync = False
        self._unsynced: dict[int, range] = {}
        self._is_full = is_full
        self._is_torn = False
        self._last_number = 0
        self._removed: dict[int, bytes] = {}
        self._prefetched: set[tuple[int, int]] = set()

    def sizes(self) -> dict[int, int]:
        if self._is_torn:
            self._is_torn = False
            took_effect("an engine found a blob file with a torn end")
        return {number: len(data) for number, data in self.files.items()}

    def read(self, number: int, offset: int, length: int) -> bytes:
        if number not in self.files:
            raise _error(errno.ENOENT)
        return self.files[number][offset : offset + length]

    def read_cached(self, number: int, offset: int, length: int) -> bytes | None:
        """A third of the values are not cached. Half of those arrive once they were prefetched."""
        if offset % 3 == 0:
            if offset % 2 or (number, offset) not in self._prefetched:
                took_effect("a blob was not cached")
                return None
            self._prefetched.remove((number, offset))
        return self.read(number, offset, length)

    def prefetch(self, number: int, offset: int, length: int) -> None:
        self.read(number, offset, length)
        self._prefetched.add((number, offset))

    def is_open(self, number: int) -> bool:
        return bool(number % 5)

    def append(self, number: int, offset: int, data: bytes) -> None:
        before = self.files.get(number, b"")
        assert len(before) == offset, f"file {number} has {len(before)} bytes, not {offset}"
        self._removed.pop(number, None)
        if not offset:
            self._unsynced.pop(number, None)
        self._last_number = max(self._last_number, number)
        if self._is_full():
            self.files[number] = before + data[: len(data) // 2]
            took_effect("an append to a blob file met a full disk")
            raise _error(errno.ENOSPC)
        self.files[number] = before + data
        if self.fails_sync:
            self.fails_sync, self._unsynced[number] = False, range(offset, offset + len(data))
            took_effect("the sync of a blob file failed")
            raise _error(errno.EIO)

    def remove(self, number: int) -> None:
        if number in self.files:
            self._removed[number] = self.files.pop(number)

    def sync_removals(self) -> None:
        self._removed = {}

    def free_bytes(self) -> int:
        return 1 << 40

    def close(self) -> None:
        pass

    def crash(self, rng: random.Random) -> None:
        """The machine is gone: a removal may be undone, and an append may have been under way."""
        if back := {n: data for n, data in self._removed.items() if rng.random() < 0.3}:
            took_effect("a crash brought a removed blob file back")
            self.files |= back
        self._removed = {}
        for number in sorted(self._unsynced.keys() & self.files.keys()):
            lost, data = self._unsynced[number], self.files[number]
            self.files[number] = data[: lost.start] + bytes(len(lost)) + data[lost.stop :]
        self._unsynced = {}
        if self.files:
            # The engine gives no new file the number of a dropped one, to which references may be left.
            number = rng.choice([*self.files, max(self._last_number, *self.files) + 1])
            self.files[number] = self.files.get(number, b"") + rng.randbytes(rng.randrange(60))
            self._is_torn = True

    def value(self, stored: bytes) -> bytes | None:
        """The value that a store holds or refers to; None if its file is gone."""
        if not is_reference(stored):
            return stored
        _, number, offset, length, _ = REFERENCE.unpack(stored)
        return self.read(number, offset, length) if number in self.files else None
