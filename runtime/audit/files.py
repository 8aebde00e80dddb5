"""Writes the audit trail to a rotated file or to standard output, off the event loop."""

import os
from collections.abc import Sequence
from contextlib import suppress
from io import FileIO
from itertools import pairwise
from pathlib import Path
from typing import Final

from runtime import durable, system
from runtime.audit.trail import Entry
from runtime.bulkheads.threads import Threads

OLD_FILES_KEPT: Final = 9
_STDOUT: Final = 1
_THREADS: Final = Threads("audit", 4, None)
"""A write has no deadline, since its repeat would double its entries. The trail bounds what waits behind it."""


def generations(path: Path) -> list[Path]:
    """Return the names that a trail's files can have, the oldest first."""
    return [*(Path(f"{path}.{number}") for number in range(OLD_FILES_KEPT, 0, -1)), path]


class TrailFile:
    """A file that the processes of one machine may share. It is opened for each write, so it can be moved away."""

    def __init__(self, path: Path, bytes_max: int) -> None:
        """Create the file, readable by its owner only. Raises `OSError` if it cannot be written."""
        self._path = path
        self._lock_path = Path(f"{path}.lock")
        self._bytes_max = bytes_max
        if path.exists() and not path.is_file():
            raise OSError(f"--audit: {path} is not a regular file")
        durable.make_folder(path.parent)
        _open(path).close()
        _open(self._lock_path).close()

    async def write(self, entries: Sequence[Entry]) -> None:
        """Append all entries durably, or none. Raises `OSError`."""
        await _THREADS.run(lambda: self._append(b"".join(entry.line for entry in entries)))

    def _append(self, lines: bytes) -> None:
        with _open(self._lock_path) as lock:
            system.wait_for_lock(lock.fileno())
            with suppress(FileNotFoundError):
                if self._path.stat().st_size + len(lines) > self._bytes_max:
                    self._rotate()
            with _open(self._path) as file:
                size = file.seek(0, os.SEEK_END)
                file.seek(max(size - 1, 0))
                if file.read(1) not in (b"", b"\n"):
                    lines = b"\n" + lines  # a crash has left half a line
                try:
                    system.write_whole(file.fileno(), lines)
                    system.sync_file(file.fileno())
                    if not size:  # the file may be new
                        system.sync_directory(self._path.parent)
                except OSError:
                    file.truncate(size)
                    raise

    def _rotate(self) -> None:
        for older, newer in pairwise(generations(self._path)):
            with suppress(FileNotFoundError):
                durable.rename(newer, older)


async def write_stdout(entries: Sequence[Entry]) -> None:
    """Print entries. Raises `OSError`."""

    def write() -> None:
        # A pipe keeps only small writes whole, and the log may share this pipe.
        chunk = b""
        for entry in entries:
            if len(chunk) + len(entry.line) > system.PIPE_ATOMIC_BYTES:
                system.write_whole(_STDOUT, chunk)
                chunk = b""
            chunk += entry.line
        system.write_whole(_STDOUT, chunk)

    await _THREADS.run(write)


def _open(path: Path) -> FileIO:
    return FileIO(path, "a+", opener=lambda name, flags: os.open(name, flags, 0o600))
