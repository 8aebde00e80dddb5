"""Reads a partition's items and tombstones as one sequence in key order, a short page at a time.

It is pure, except that it reads the engine. Both sides of a repair read with it, and so does a comparison.
"""

import struct
from collections.abc import Iterable, Iterator
from contextlib import closing
from hashlib import blake2b
from heapq import merge
from typing import Final, NamedTuple

from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, part_of, part_start
from datamodel.items.stored_items import open_record, record_region, record_timestamp
from proto.wire.region_messages import Entry
from storagenode.engines.engine import DATA, TOMBSTONES, Cursor, View, data_range, tombstone_range
from storagenode.replicas.versions import tombstone_version

PAGE_ENTRIES: Final = 500
PAGE_BYTES: Final = 512 << 10
"""A page ends with the entry that reaches either limit. It takes a few milliseconds."""
DIGEST_SIZE: Final = 8

_PAUSE, _ITEM, _DELETION = range(3)  # in their order under one key
_pack_head: Final = struct.Struct(">HQH").pack


class Page(NamedTuple):
    """The entries at the beginning of a range, the first key that was not looked at, and the bytes read."""

    entries: list[Entry]
    upto: bytes
    size_bytes: int


def read_page(view: View, start: bytes, end: bytes, region: int, entries_max: int) -> Page:
    """Read the beginning of a range of keyspace keys. `upto` is above `start`, even if there is no entry.

    Args:
        view: The store.
        start: The first key.
        end: The first key after the range.
        region: The number of this region, which stored records have as 0.
        entries_max: A limit below `PAGE_ENTRIES`.

    Raises:
        EngineFailure, Corruption: It cannot be read.
    """
    entries: list[Entry] = []
    entries_max = max(min(entries_max, PAGE_ENTRIES), 1)
    size, previous = 0, b""
    with (
        closing(view.walk(*data_range(start, end))) as items,
        closing(view.walk(*tombstone_range(start, end))) as tombstones,
    ):
        for key, kind, record in merge(_items(items), _tombstones(tombstones)):
            if key == previous:
                continue  # the item was written again, perhaps by the log entry that had deleted it
            if kind == _PAUSE or len(entries) >= entries_max or size >= PAGE_BYTES:
                return Page(entries, key, size)
            if kind == _ITEM:
                version = record_timestamp(record), record_region(record) or region
                entries.append((key, version, open_record(record)))
            else:
                timestamp, number = tombstone_version(record)
                entries.append((key, (timestamp, number or region), None))
            size += len(key) + len(record)
            previous = key
    return Page(entries, end, size)


def _items(cursor: Cursor[bytes | None]) -> Iterator[tuple[bytes, int, bytes]]:
    for found, record in cursor:
        key = found[len(DATA) :]
        if record is None:
            yield key + b"\0", _PAUSE, b""
        elif part_of(key) == ITEMS_PART:
            yield key, _ITEM, record
        else:  # each region keeps its own local indexes
            cursor.skip_to(part_start(found, ITEMS_PART, len(DATA)))


def _tombstones(cursor: Cursor[bytes | None]) -> Iterator[tuple[bytes, int, bytes]]:
    for found, record in cursor:
        key = found[len(TOMBSTONES) :]
        yield (key + b"\0", _PAUSE, b"") if record is None else (key, _DELETION, record)


def digest_of(entries: Iterable[Entry], deletions_after_us: int) -> bytes:
    """Digest keys and versions. Deletions up to a time are left out, because one side may have forgotten them."""
    parts = [
        _pack_head(len(key), timestamp, region) + key[KEYSPACE_SIZE:]
        for key, (timestamp, region), body in entries
        if body is not None or timestamp > deletions_after_us
    ]
    return blake2b(b"".join(parts), digest_size=DIGEST_SIZE).digest()
