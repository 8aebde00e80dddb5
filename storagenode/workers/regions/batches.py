"""Builds a partition's next batch for another region from its change feed.

It is pure, except that it reads the engine. Changes that came from other regions are not forwarded: each region
sends its own writes to all others.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from datamodel.errors import Corruption
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto.replication_pb2 import ItemVersion
from proto.wire.feed_messages import CAUSE_ERASURE, CAUSE_EXPIRY, CAUSE_REGION, FeedRecord
from proto.wire.region_messages import SentTo, Version
from storagenode.engines.engine import TOMBSTONES, View, feed_key
from storagenode.feed.records import decode_feed_record
from storagenode.replicas.versions import RETRACTED, tombstone_version

RECORDS_MAX: Final = 500
BYTES_MAX: Final = 512 << 10


@dataclass(slots=True)
class RegionBatch:
    """Versions for a region: of each item the newest.

    Attributes:
        position: Up to where in the feed it goes.
        passed: Time stamp up to which every version is in it, or was sent before.
        size_bytes: About how large it is.
        oldest: Time stamp of the oldest change in it; 0 if it has none.
        has_gap: Whether the region has refused one of its items, or it lacks an expiry whose key a split has given
            to another partition. A withheld or retracted version needs a repair too.
        erased: The keys of those items of which an erasure has taken a version.
    """

    position: int
    passed: int
    size_bytes: int = 0
    oldest: int = 0
    has_gap: bool = False
    erased: set[bytes] = field(default_factory=set)
    _found: dict[bytes, tuple[Version, bytes | None]] = field(default_factory=dict)

    def __len__(self) -> int:
        return len(self._found)

    def take(self, key: bytes, version: Version, body: bytes | None) -> None:
        """Add an item's version, unless the batch has a newer one; a `body` of None is a deletion.

        Of writes with the same version, which come from one log entry, the last one counts.
        """
        known = self._found.get(key)
        if known is None or known[0] <= version:
            self._found[key] = version, body
            self.size_bytes += len(key) + 32 + len(body or b"")

    def versions(self) -> Iterator[ItemVersion]:
        """Yield the batch's versions for the message."""
        for key, ((timestamp, region), body) in self._found.items():
            yield ItemVersion(
                key=key[KEYSPACE_SIZE:],
                body=body or b"",
                timestamp=timestamp,
                region=region,
                is_deleted=body is None,
                replaces_erased=key in self.erased,
            )


@dataclass(frozen=True, slots=True)
class Source:
    """A partition whose changes are sent.

    Attributes:
        group: Its group.
        start: First keyspace key.
        end: First keyspace key after it.
        region: Number of this region.
        position: Where its feed ends, in the engine.
    """

    group: int
    start: bytes
    end: bytes
    region: int
    position: int


def next_batch(view: View, source: Source, sent: SentTo, bytes_max: int = BYTES_MAX) -> RegionBatch:
    """Return the changes that follow what was sent. It ends with the log entry that reaches `bytes_max`.

    Raises:
        EngineFailure, Corruption: The feed cannot be read.
    """
    batch = RegionBatch(sent.position, sent.passed)
    first, timestamp = batch.position, 0
    cursor = view.iterate(
        feed_key(source.group, first + 1), feed_key(source.group, source.position + 1)
    )
    try:
        for _, data in cursor:
            record = decode_feed_record(data)
            if record.position != batch.position + 1:
                raise Corruption(
                    "change feed", f"record {batch.position + 1}", f"record {record.position}"
                )
            is_full = batch.position - first >= RECORDS_MAX or batch.size_bytes >= bytes_max
            if is_full and record.timestamp != timestamp:
                # Never end between records of one log entry. An item may be among them twice with the same version,
                # and the receiver would reject the second as not newer.
                break
            batch.position, timestamp = record.position, record.timestamp
            # (Others of the same log entry, and time, may follow.)
            batch.passed = max(batch.passed, record.timestamp - 1)
            if record.cause != CAUSE_REGION:
                batch.oldest = batch.oldest or record.timestamp
                if record.is_erased or record.cause == CAUSE_ERASURE:
                    batch.erased.add(record.key)
                if record.cause in (CAUSE_EXPIRY, CAUSE_ERASURE):
                    _take_expiry(view, source, batch, record)
                else:
                    batch.take(record.key, (record.timestamp, source.region), record.new)
    finally:
        cursor.close()
    return batch


def first_piece(versions: list[ItemVersion], bytes_max: int) -> tuple[list[ItemVersion], int]:
    """Return the first versions up to the one that reaches `bytes_max`, and about how large they are."""
    size_bytes = 0
    for count, each in enumerate(versions, 1):
        size_bytes += each.ByteSize()
        if size_bytes >= bytes_max:
            return versions[:count], size_bytes
    return versions, size_bytes


def _take_expiry(view: View, source: Source, batch: RegionBatch, record: FeedRecord) -> None:
    """Add an expiry or an erasure with the version of its tombstone. The feed has only its real time."""
    if not source.start <= record.key < source.end:
        batch.has_gap = True
        return
    tombstone = view.get(TOMBSTONES + record.key)
    if tombstone is None:
        return  # it was forgotten because no region has the item any more
    timestamp, region = tombstone_version(tombstone)
    batch.has_gap |= record.cause == CAUSE_ERASURE and region == RETRACTED
    # A later deletion that has replaced it is sent in its turn. After an erasure that is too late: the write before
    # it would make the other region's stream show the erased item.
    if timestamp <= record.timestamp or record.key in batch.erased:
        batch.take(record.key, (timestamp, region or source.region), None)
