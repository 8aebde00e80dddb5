"""An external merge sort over a temporary file that has no name, and is encrypted under a key of its own.

The caller gathers records in memory until they make a run, which is written in small blocks. To merge, the blocks
of all runs are read in the order of their first keys: whatever lies below the next block's first key is then
complete. So memory holds one run, or one block of each run. Calls block, and come one at a time from any thread;
only the pages of several ranges may be read at once.
"""

import secrets
import tempfile
import threading
import weakref
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import zip_longest
from operator import attrgetter
from typing import IO, Final, Generic, NamedTuple, Protocol, TypeVar

import msgspec

from runtime.access.secret_cipher import (
    KEY_SIZE,
    SALT_SIZE,
    DecryptionError,
    decrypt_salted,
    encrypt_salted,
)

BLOCK_BYTES: Final = 64 << 10
PAGE_BYTES: Final = 4 << 20
"""Bytes of blocks that are read for one page of the result."""
RECORD_OVERHEAD_BYTES: Final = 150
"""About what a record takes in memory beside its key and body. All sizes here include it."""

key_of: Final = attrgetter("key")


class _Keyed(Protocol):
    @property
    def key(self) -> bytes: ...


T = TypeVar("T", bound=_Keyed)


def between(records: list[T], start: bytes, end: bytes | None) -> list[T]:
    """Return those of some sorted records whose keys are from `start` and below `end`, if there is an end."""
    stop = None if end is None else bisect_left(records, end, key=key_of)
    return records[bisect_left(records, start, key=key_of) : stop]


class _Block(NamedTuple):
    first: bytes
    run: int
    offset: int
    length: int
    size_bytes: int


class SortedRuns(Generic[T]):
    """Runs of records, from the oldest to the newest. The file goes with the object.

    Attributes:
        index_bytes: The memory that the list of blocks takes.
    """

    def __init__(
        self,
        kind: type[list[T]],
        size_of: Callable[[T], int],
        combine: Callable[[Iterable[T]], list[T]],
    ) -> None:
        """Create it without a file. `combine` gets records by age, and returns one for each key, in key order."""
        self.index_bytes = 0
        self._decode = msgspec.msgpack.Decoder(kind).decode
        self._size_of = size_of
        self._combine = combine
        self._file: IO[bytes] | None = None
        self._blocks: list[_Block] = []
        self._runs = 0
        self._reading = threading.Lock()
        self._key = secrets.token_bytes(KEY_SIZE)  # it decides nothing

    def add(self, records: Iterable[T]) -> None:
        """Write a run. Raises `OSError`, and then has none of its records."""
        if self._file is None:
            # Without a buffer: one that a full disk does not take would fail every later read.
            self._file = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
            # The caller cannot close it: when it is cancelled, a thread may still be in a call.
            weakref.finalize(self, self._file.close)
        blocks, file = [], self._file
        offset = file.tell()
        for some, size_bytes in self._cut(self._combine(records)):
            plain = msgspec.msgpack.encode(some)
            data = encrypt_salted(self._key, secrets.token_bytes(SALT_SIZE), plain, b"%d" % offset)
            if file.write(data) < len(data):
                raise OSError(f"the disk of {tempfile.gettempdir()} is full")
            blocks.append(_Block(some[0].key, self._runs, offset, len(data), size_bytes))
            offset += len(data)
        self._blocks += blocks
        self.index_bytes += sum(len(block.first) + 2 * RECORD_OVERHEAD_BYTES for block in blocks)
        self._runs += 1

    def pages(
        self, newest: Iterable[T], start: bytes = b"", end: bytes | None = None
    ) -> Iterator[list[T]]:
        """Merge the runs with one that never left memory, and yield the records a few megabytes at a time.

        Of the runs in the file, only the keys from `start` and below `end` count.

        Raises:
            OSError: The file cannot be read, or differs from what was written.
        """
        # The records that were read and not given yet, by run.
        held: list[list[T]] = [*([] for _ in range(self._runs)), self._combine(newest)]
        del newest
        size = 0
        for block in sorted(self._blocks_in(start, end)):
            if size >= PAGE_BYTES:
                size = 0
                if page := self._take_below(held, block.first):
                    yield page
            held[block.run] += between(self._read(block), start, end)
            size += block.size_bytes
        if page := self._combine(record for run in held for record in run):
            yield page

    def _blocks_in(self, start: bytes, end: bytes | None) -> Iterator[_Block]:
        for block, following in zip_longest(self._blocks, self._blocks[1:]):
            is_before = following and following.run == block.run and following.first <= start
            if not is_before and (end is None or block.first < end):
                yield block

    def _read(self, block: _Block) -> list[T]:
        assert self._file is not None
        with self._reading:
            self._file.seek(block.offset)
            data = self._file.read(block.length)
        try:
            return self._decode(decrypt_salted(self._key, data, b"%d" % block.offset))
        except DecryptionError:
            raise OSError(f"a temporary file in {tempfile.gettempdir()} is damaged") from None

    def _cut(self, records: list[T]) -> Iterator[tuple[list[T], int]]:
        """Yield blocks with their sizes. Only a block of one record passes `BLOCK_BYTES`."""
        first = total = 0
        for at, size in enumerate(map(self._size_of, records)):
            if total and total + size > BLOCK_BYTES:
                yield records[first:at], total
                first, total = at, 0
            total += size
        yield records[first:], total

    def _take_below(self, runs: list[list[T]], bound: bytes) -> list[T]:
        taken: list[T] = []
        for run in runs:
            count = bisect_left(run, bound, key=key_of)
            taken += run[:count]
            del run[:count]
        return self._combine(taken)
