"""Keeps items on disk between the passes over them, with bounded memory.

The files have no names, so they are gone however the process ends. What the disk keeps of them is encrypted under a
key that exists only in this process.
"""

import struct
import tempfile
import threading
from collections import Counter
from collections.abc import Hashable, Iterator
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Any, Final, Generic, TypeVar

import msgspec

from cli.client.spool import TemporaryKey
from datamodel.compression import zstd
from datamodel.items.items import Item

BUFFER_BYTES_MAX: Final = 2 << 20
"""The JSON that waits in memory for all groups together. As objects it takes about twenty times as much."""
CHUNK_ITEMS_MAX: Final = 2000
"""A chunk becomes rows at once, and each row has a place in every column, however small its item is."""
_LINK: Final = struct.Struct("<q")
"""Begins a chunk of items: the place of its group's chunk before it, or -1."""
_LENGTH: Final = struct.Struct("<I")
_decode_whole: Final = msgspec.json.Decoder().decode_lines
_decode_names: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode_lines
_decode_value: Final = msgspec.json.decode
_Group = TypeVar("_Group", bound=Hashable)


class SealedFile:
    """Chunks of bytes in an encrypted temporary file. Threads may share it. Its methods raise `OSError`."""

    def __init__(self, folder: Path | None) -> None:
        """Create it in a folder; with None, where the system keeps temporary files."""
        self._file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115 - `close` closes it
        self._key = TemporaryKey()
        self._lock = threading.Lock()
        self._end = 0

    def close(self) -> None:
        """Drop the chunks."""
        self._file.close()

    def append(self, chunk: bytes) -> int:
        """Store a chunk, and return its place."""
        with self._lock:
            place = self._file.seek(self._end)
            sealed = self._key.encrypt(chunk, b"%d" % place)
            self._end += self._file.write(_LENGTH.pack(len(sealed)) + sealed)
        return place

    def read(self, place: int) -> bytes:
        """Return the chunk at a place."""
        with self._lock:
            self._file.seek(place)
            sealed = self._file.read(*_LENGTH.unpack(self._file.read(_LENGTH.size)))
        return self._key.decrypt(sealed, b"%d" % place)


def _pieces(lines: bytes, size: int) -> Iterator[bytes]:
    """Cut lines into pieces, each of which ends with the line that brings it to a size."""
    start = 0
    while start < len(lines):
        end = lines.find(b"\n", start + size - 1) + 1 or len(lines)
        yield lines[start:end]
        start = end


def _decoded(lines: bytes, only: AbstractSet[str] | None) -> list[Item]:
    if only is None:
        return _decode_whole(lines)
    items: list[dict[str, Any]] = _decode_names(lines)
    if not only:
        return items
    return [{name: _decode_value(it[name]) for name in it.keys() & only} for it in items]


class Spool(Generic[_Group]):
    """Items that are added once and then read many times. Its methods raise `OSError`.

    Attributes:
        counts: The number of items in each group.
    """

    def __init__(self, folder: Path | None) -> None:
        self.counts: Counter[_Group] = Counter()
        self._file = SealedFile(folder)
        self._last: dict[_Group, int] = {}
        self._waiting: dict[_Group, list[bytes]] = {}
        self._waiting_bytes = 0

    def close(self) -> None:
        """Drop the items."""
        self._file.close()

    def add(self, group: _Group, line: bytes) -> None:
        """Add the JSON of an item, which is one line, to a group."""
        self.counts[group] += 1
        self._waiting.setdefault(group, []).append(line)
        self._waiting_bytes += len(line)
        if self._waiting_bytes >= BUFFER_BYTES_MAX:
            self._flush()

    def batches(
        self, group: _Group, only: AbstractSet[str] | None = None, batch_bytes: int | None = None
    ) -> Iterator[list[Item]]:
        """Yield the items of a group, the latest chunk first: a chunk at a time, or about `batch_bytes` of JSON.

        With names in `only`, other attributes are left out. With none in it, all are there but stay JSON.
        """
        self._flush()
        place = self._last.get(group, -1)
        while place >= 0:
            chunk = self._file.read(place)
            (place,) = _LINK.unpack_from(chunk)
            lines = zstd.decompress(chunk[_LINK.size :])
            for piece in _pieces(lines, batch_bytes or len(lines)):
                yield _decoded(piece, only)

    def _flush(self) -> None:
        for group, lines in self._waiting.items():
            for at in range(0, len(lines), CHUNK_ITEMS_MAX):
                items = zstd.compress(b"\n".join(lines[at : at + CHUNK_ITEMS_MAX]), 1)
                link = _LINK.pack(self._last.get(group, -1))
                self._last[group] = self._file.append(link + items)
        self._waiting, self._waiting_bytes = {}, 0
