"""The stored versions of items in a table that has replicas in other regions. Pure.

An item's version is the time stamp and the region in the header of its record. A deletion leaves a record under a
key of its own, so that an older version that arrives late cannot bring the item back:

    deletion = time stamp u64 · region u16 · checksum u32

That record stays if the item is written again, and is then the older one. Tables without replicas have none.

A client's deletion has the time at which it was made. An expiry has the version just above the one that expired
(`expiry_version`), so its time stamp says nothing about when it happened.
"""

import struct
from collections.abc import Collection
from typing import Final, TypeAlias

from zlib_ng.zlib_ng import crc32

from datamodel.catalog.regions import region_number
from datamodel.errors import Corruption
from datamodel.items.key_encoding import ITEMS_PART, part_of
from datamodel.items.stored_items import pack_record, record_region, record_timestamp
from proto.wire.region_messages import RegionRule, Version
from storagenode.engines.engine import DATA, DELETED, Mutation, View
from storagenode.replicas.log_entries import WriteOutcome

NO_VERSION: Final[Version] = (0, 0)
"""A version that is older than every write."""

Deletion: TypeAlias = tuple[bytes, Version]
"""An item's key, and the version of its deletion as it is stored."""

_VERSION = struct.Struct(">QH")


def region_numbers(rule: RegionRule) -> set[int]:
    """Return the numbers of all regions that have a table, this one too."""
    return {rule.region, *map(region_number, rule.peers)}


def expiry_version(expired: Version, regions: Collection[int]) -> Version:
    """Return the version of the deletion that removes an expired version of an item, and no later one.

    It keeps the time stamp, and takes the next number that none of the table's `regions` has. So it equals no
    write's version, and two regions that expire the same version make the same deletion. The next microsecond would
    not do: a partition whose clock is ahead gives that to its next write.
    """
    timestamp, number = expired
    while True:
        timestamp, number = (timestamp, number + 1) if number < 0xFFFF else (timestamp + 1, 1)
        if number not in regions:
            return timestamp, number


def deletion_record(version: Version) -> bytes:
    """What is stored of an item that was deleted."""
    body = _VERSION.pack(*version)
    return body + crc32(body).to_bytes(4, "big")


def deleted_version(record: bytes) -> Version:
    """Time stamp and region of a deletion.

    Raises:
        Corruption: The record is damaged.
    """
    body = record[: _VERSION.size]
    if len(record) != _VERSION.size + 4 or crc32(body) != int.from_bytes(record[-4:], "big"):
        raise Corruption("deletion", "its checksum", record.hex())
    timestamp, region = _VERSION.unpack(body)
    return timestamp, region


def stored_version(view: View, key: bytes, region: int) -> Version:
    """The version of an item, or of its deletion; `NO_VERSION` if nothing is known of it.

    Args:
        view: The engine.
        key: Keyspace key of the item.
        region: Number of this region, which stored records have as 0.

    Raises:
        EngineFailure, Corruption: It cannot be read.
    """
    found = NO_VERSION
    record = view.get(DATA + key)
    if record is not None:
        found = record_timestamp(record), record_region(record) or region
    deletion = view.get(DELETED + key)
    if deletion is not None:
        timestamp, of = deleted_version(deletion)
        found = max(found, (timestamp, of or region))
    return found


def versioned_mutations(outcome: WriteOutcome, timestamp: int, index: int) -> list[Mutation]:
    """What a write leaves in the engine in a table that has replicas.

    Args:
        outcome: What it does.
        timestamp: Time of the log entry.
        index: Index of the log entry.
    """
    versions = {key: (time, region) for key, time, region in outcome.versions or ()}
    own = timestamp, 0
    mutations: list[Mutation] = []
    for key, body, size in outcome.mutations:
        if body is not None:
            time, region = versions.pop(key, own)
            mutations.append((DATA + key, pack_record(body, size, time, index, region)))
            continue
        mutations.append((DATA + key, None))
        if key not in versions and part_of(key) == ITEMS_PART:
            mutations.append((DELETED + key, deletion_record(own)))
    # What is left was deleted elsewhere, whether there was something here or not.
    mutations += [(DELETED + key, deletion_record(version)) for key, version in versions.items()]
    return mutations
