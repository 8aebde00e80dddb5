"""Rereads an engine's table files periodically. They never change, so any different byte is damage.

LevelDB verifies a block when it reads it, but does not reread what it holds in memory (cached blocks, a table's
index and filter). Damage to those would show only at the next start, when other disks may be damaged too.
"""

import time
from collections.abc import Iterable
from pathlib import Path

from zlib_ng.zlib_ng import crc32

from runtime.time_slice import TimeSlice
from storagenode.engines.engine import EngineDamage, EngineFailure

PIECE_BYTES = 1 << 20


class TableChecksums:
    """Checksums of the tables in a directory, by number. A table's first reading sets what later ones must find."""

    def __init__(self, directory: Path, bytes_per_look: int) -> None:
        """Create; each call of `look` reads about `bytes_per_look`."""
        self._directory = directory
        self._bytes_per_look = bytes_per_look
        self._known: dict[int, int] = {}
        self._number = 0  # the table being read
        self._offset = 0
        self._crc = 0

    def look(self, numbers: Iterable[int]) -> None:
        """Continue verifying tables where the last call ended. Blocks; call it off the loop.

        Args:
            numbers: The tables in use now.

        Raises:
            EngineDamage: A table has changed.
            EngineFailure: It cannot be read.
        """
        in_use = sorted(numbers)
        present = set(in_use)
        self._known = {n: crc for n, crc in self._known.items() if n in present}
        left = self._bytes_per_look
        begun: set[int] = set()
        time_slice = TimeSlice(time.thread_time)
        while left > 0 and in_use:
            if self._number not in present or not self._offset:
                self._number = next((n for n in in_use if n > self._number), in_use[0])
                self._offset = self._crc = 0
                if self._number in begun:
                    return  # all of them, in one call
                begun.add(self._number)
            left -= self._read_on(left, time_slice)

    def _read_on(self, limit: int, time_slice: TimeSlice) -> int:
        path = self._directory / f"{self._number:06d}.ldb"
        read = 0
        try:
            with path.open("rb", buffering=0) as file:
                file.seek(self._offset)
                while read < limit:
                    time_slice.give_way_in_thread()
                    data = file.read(PIECE_BYTES)
                    if not data:
                        self._end()
                        return read + PIECE_BYTES // 16  # (many small tables take time too)
                    self._crc = crc32(data, self._crc)
                    self._offset += len(data)
                    read += len(data)
        except FileNotFoundError:
            self._offset = 0  # deleted by a compaction
        except OSError as error:
            raise EngineFailure(f"{path}: {error}") from error
        return read + PIECE_BYTES // 16

    def _end(self) -> None:
        known = self._known.setdefault(self._number, self._crc)
        if known != self._crc:
            raise EngineDamage(f"table {self._number} in {self._directory} is not what it was")
        self._offset = 0


def table_size(directory: Path, number: int) -> int | None:
    """Return the length of a table's file; None if there is none."""
    for suffix in ("ldb", "sst"):
        try:
            return (directory / f"{number:06d}.{suffix}").stat().st_size
        except FileNotFoundError:
            continue
    return None
