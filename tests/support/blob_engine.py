"""An engine on disk whose large values go to blob files at once, for tests without an event loop."""

import asyncio
from collections.abc import Iterable
from pathlib import Path

from storagenode.engines.blobs.directory import FileDirectory
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.engine import Mutation, Range
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.opening import BLOBS


class EagerBlobEngine(BlobEngine):
    """Moves the large values of `ranges` before `write` returns. It keeps only two blob files open."""

    def __init__(self, path: Path, ranges: Iterable[Range] = ()) -> None:
        directory = FileDirectory(path / BLOBS, 2)
        super().__init__(LevelEngine(path), directory, large_bytes=0, queued_bytes_max=1 << 24)
        self._ranges.replace(ranges)

    def write(self, mutations: Iterable[Mutation], *, sync: bool = False) -> None:
        super().write(mutations, sync=sync)
        for large in self._ranges.ranges:
            if large.queue:
                asyncio.run(self._mover.move_queue(large))


class BufferingBlobEngine(EagerBlobEngine):
    """Keeps every other write in its buffer, and drains that with the next one."""

    def write(self, mutations: Iterable[Mutation], *, sync: bool = False) -> None:
        buffer = self._buffer or self._begin_buffering()
        is_due = sync or bool(buffer.values)
        buffer.add(list(mutations))
        if is_due:
            asyncio.run(self.drain())
