"""The held log's files on a real disk, and the thread that works on them.

They have a thread of their own, so that no batch of the node's log waits behind them.
"""

import contextlib
import os
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from raft.held_format import SUFFIX
from runtime import durable, system


class FileHeldStorage:
    """`group.HeldStorage` in a directory, which it may share with the log's segments.

    Args:
        directory: It must exist.
        call_on_loop: Runs a function on the loop from another thread.
        fsync: As for `files.FileLogStorage`.
    """

    def __init__(
        self,
        directory: Path,
        call_on_loop: Callable[[Callable[[], None]], object],
        *,
        fsync: bool = True,
    ) -> None:
        self._directory = directory
        self._call_on_loop = call_on_loop
        self._fsync = fsync
        self._thread = ThreadPoolExecutor(1, "raft-held-log")

    def sizes(self) -> Mapping[str, int]:
        """See `HeldStorage`."""
        with os.scandir(self._directory) as found:
            return {each.name: each.stat().st_size for each in found if SUFFIX in each.name}

    def run(self, work: Callable[[], None], then: Callable[[], None]) -> None:
        """See `HeldStorage`."""

        def job() -> None:
            work()
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._call_on_loop(then)

        self._thread.submit(job)

    def write(self, name: str, parts: Iterable[bytes]) -> int:
        """See `HeldStorage`."""
        # A sync of the node's log can have to wait for one of these, so the parts keep each short.
        path = self._directory / name
        durable.write_file(path, parts, draft=f"{name}.new", fsync=self._fsync)
        return path.stat().st_size

    def read(self, name: str, offset: int, size: int) -> bytes:
        """See `HeldStorage`."""
        with (self._directory / name).open("rb") as file:
            if offset < 0:
                offset = max(file.seek(0, os.SEEK_END) + offset, 0)
            file.seek(offset)
            return file.read(size)

    def remove(self, names: Iterable[str]) -> None:
        """See `HeldStorage`."""
        for name in names:
            (self._directory / name).unlink(missing_ok=True)
        if self._fsync:
            system.sync_directory(self._directory)

    def close(self) -> None:
        """See `HeldStorage`."""
        self._thread.shutdown(cancel_futures=True)
