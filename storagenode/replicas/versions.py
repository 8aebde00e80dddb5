"""The stored versions of items in a table that has replicas in other regions. Pure.

An item's version is the time stamp and the region in the header of its record. A deletion leaves a *tombstone*
under a key of its own, so that an older version that arrives late cannot bring the item back:

    tombstone = time stamp u64 · region u16 · [stored time u64] · checksum u32

That record stays if the item is written again, and is then the older one. Tables without replicas have none.

A tombstone is forgotten by the time at which this region stored it. For a client's deletion that is its time stamp.
Another region's may arrive late, and an expiry has the version just above the one that expired (`expiry_version`),
so these two have a stored time. Only a log entry of `TIMED_VERSION` writes that form.
"""

import struct
from collections.abc import Collection
from typing import Final, TypeAlias

from zlib_ng.zlib_ng import crc32

from catalog.regions import region_number
from datamodel.errors import Corruption
from datamodel.items.key_encoding import ITEMS_PART, part_of
from datamodel.items.stored_items import pack_record, record_region, record_timestamp
from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.region_messages import NO_VERSION, RegionRule, Version
from storagenode.engines.engine import DATA, TOMBSTONES, Mutation, View
from storagenode.replicas.log_entries import TIMED_VERSION, Entry, WriteOutcome
from storagenode.replicas.tombstone_tally import TombstoneTally

Tombstone: TypeAlias = tuple[bytes, Version]
"""An item's key, and the version of its tombstone as it is stored."""

RETRACTED: Final = 0xFFFF
"""The region's number in the tombstone with which an erasure retracts a version (`leading.erased_versions`)."""

_VERSION = struct.Struct(">QH")
_TIMED = struct.Struct(">QHQ")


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


def tombstone_record(version: Version, stored_us: int = 0) -> bytes:
    """What is stored of an item that was deleted; with a stored time unless that is 0."""
    body = _TIMED.pack(*version, stored_us) if stored_us else _VERSION.pack(*version)
    return body + crc32(body).to_bytes(4, "big")


def tombstone_version(record: bytes) -> Version:
    """Time stamp and region of a tombstone.

    Raises:
        Corruption: The record is damaged.
    """
    body = record[:-4]
    is_whole = len(body) in (_VERSION.size, _TIMED.size)
    if not is_whole or crc32(body) != int.from_bytes(record[-4:], "big"):
        raise Corruption("deletion", "its checksum", record.hex())
    timestamp, region = _VERSION.unpack_from(body)
    return timestamp, region


def tombstone_stored_us(record: bytes) -> int:
    """Return when a tombstone was stored; its time stamp if the record does not say. Raises `Corruption`."""
    timestamp, _ = tombstone_version(record)
    return int.from_bytes(record[_VERSION.size : -4], "big") or timestamp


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
    tombstone = view.get(TOMBSTONES + key)
    if tombstone is not None:
        timestamp, of = tombstone_version(tombstone)
        found = max(found, (timestamp, of or region))
    return found


def versioned_mutations(
    outcome: WriteOutcome, entry: Entry, index: int, tally: TombstoneTally
) -> list[Mutation]:
    """What a write leaves in the engine in a table that has replicas.

    Args:
        outcome: What it does.
        entry: The log entry that has it.
        index: Index of the log entry.
        tally: Counts the tombstones.
    """
    versions = {key: (time, region) for key, time, region in outcome.versions or ()}
    own = entry.timestamp, 0
    mutations: list[Mutation] = []
    for key, body, size in outcome.mutations:
        if body is not None:
            time, region = versions.pop(key, own)
            mutations.append((DATA + key, pack_record(body, size, time, index, region)))
            continue
        mutations.append((DATA + key, None))
        if key not in versions and part_of(key) == ITEMS_PART:
            mutations.append((TOMBSTONES + key, tombstone_record(own)))
            tally.add(key, entry.timestamp)
    # What is left was deleted elsewhere, whether there was something here or not.
    for key, version in versions.items():
        stored_us = entry.timestamp if entry.version >= TIMED_VERSION else 0
        mutations.append((TOMBSTONES + key, tombstone_record(version, stored_us)))
        tally.add(key, stored_us or version[0])
    return mutations


def written_after(entry: Entry, written_us: int | None) -> int:
    """Return `ReplicaState.written_us` after an entry, given its value before."""
    for outcome in entry.outcomes:
        if outcome.mutations and outcome.cause != CAUSE_REGION:
            return entry.timestamp
    return entry.timestamp if written_us is None else written_us


def forgetting_mutations(keys: Collection[bytes], tally: TombstoneTally) -> list[Mutation]:
    """Return what drops the tombstones of these keyspace keys from the engine, and take them off the tally."""
    for key in keys:
        tally.remove(key)
    return [(TOMBSTONES + key, None) for key in keys]
