"""Keeps items on disk between the passes over them, in groups, with bounded memory.

The file has no name, so it is gone however the process ends. It is a row of compressed chunks, each with items of
one group and the place of that group's chunk before it.
"""

import struct
import tempfile
import zlib
from collections import Counter
from collections.abc import Hashable, Iterator
from pathlib import Path
from typing import Final, Generic, TypeVar

import msgspec

from datamodel.items.items import Item

BUFFER_BYTES_MAX: Final = 2 << 20
"""The JSON that waits in memory for all groups together. As objects it takes about twenty times as much."""
CHUNK_ITEMS_MAX: Final = 2000
"""A chunk becomes rows at once, and each row has a place in every column, however small its item is."""
_HEAD: Final = struct.Struct("<qI")
"""The offset of the group's chunk before this one, or -1; and the length of this one."""
_Group = TypeVar("_Group", bound=Hashable)


class Spool(Generic[_Group]):
    """Items that are added once and then read many times. Its methods raise `OSError`.

    Attributes:
        counts: The number of items in each group.
    """

    def __init__(self, folder: Path) -> None:
        self.counts: Counter[_Group] = Counter()
        self._file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115 - `close` closes it
        self._end = 0
        self._last: dict[_Group, int] = {}
        self._waiting: dict[_Group, list[bytes]] = {}
        self._waiting_bytes = 0

    def close(self) -> None:
        """Drop the items."""
        self._file.close()

    def add(self, group: _Group, item: Item) -> None:
        """Add an item to a group."""
        line = msgspec.json.encode(item)
        self.counts[group] += 1
        self._waiting.setdefault(group, []).append(line)
        self._waiting_bytes += len(line)
        if self._waiting_bytes >= BUFFER_BYTES_MAX:
            self._flush()

    def batches(self, group: _Group) -> Iterator[list[Item]]:
        """Yield the items of a group, the latest chunk first."""
        self._flush()
        offset = self._last.get(group, -1)
        while offset >= 0:
            self._file.seek(offset)
            offset, length = _HEAD.unpack(self._file.read(_HEAD.size))
            yield msgspec.json.decode(zlib.decompress(self._file.read(length)))

    def _flush(self) -> None:
        self._file.seek(self._end)
        for group, lines in self._waiting.items():
            for at in range(0, len(lines), CHUNK_ITEMS_MAX):
                chunk = zlib.compress(b"[%b]" % b",".join(lines[at : at + CHUNK_ITEMS_MAX]), 1)
                head = _HEAD.pack(self._last.get(group, -1), len(chunk))
                self._last[group] = self._end
                self._end += self._file.write(head + chunk)
        self._waiting, self._waiting_bytes = {}, 0
