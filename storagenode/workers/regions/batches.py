"""Builds a partition's next batch for another region: changes from its feed, and pages of existing items.

It is pure, except that it reads the engine. Changes that came from other regions are not forwarded: each region
sends its own writes to all others. The initial copy for a new replica has all items and deletions, whoever wrote
them, because what one region does not have yet comes with another one's copy.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from datamodel.errors import Corruption
from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, part_of, part_start
from datamodel.items.stored_items import open_record, record_region, record_timestamp
from proto.replication_pb2 import ItemVersion
from proto.wire.feed_messages import CAUSE_EXPIRY, CAUSE_REGION, FeedRecord
from proto.wire.region_messages import COPY_DONE, Version
from storagenode.engines.engine import DATA, DELETED, View, data_range, deleted_range, feed_key
from storagenode.feed.records import decode_feed_record
from storagenode.replicas.versions import deleted_version

RECORDS_MAX: Final = 500
BYTES_MAX: Final = 512 << 10
PAGE_ITEMS: Final = 200
COPIED_BYTES_MIN: Final = 1024
"""Minimum bytes that an item counts for in a copy: writing a smaller one there costs as much."""
PASSED_OVER_BYTES: Final = 64
"""Bytes that an item counts for if it is only scanned."""
PAGE_LOOKS: Final = 2000
LOOK_BYTES: Final = 2 << 10
"""A large record counts as one more scanned record for each multiple of this size."""


@dataclass(slots=True)
class RegionBatch:
    """Versions for a region: of each item the newest.

    Attributes:
        position: Up to where in the feed it goes.
        copied: Up to which key of the engine the copy goes.
        passed: Time stamp up to which every version is in it, or was sent before.
        size_bytes: About how large it is.
        oldest: Time stamp of the oldest change in it; 0 if it has none.
        copied_bytes: The bytes that its part of the copy counts for.
    """

    position: int
    copied: bytes
    passed: int
    size_bytes: int = 0
    oldest: int = 0
    copied_bytes: int = 0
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


def next_batch(
    view: View,
    source: Source,
    position: int,
    copied: bytes,
    passed: int,
    *,
    copies: bool = True,
    since: int = 0,
) -> RegionBatch:
    """What comes behind a batch that ended like that.

    Args:
        view: The store.
        source: The partition whose changes are sent.
        position: Up to where in the feed the batch before went.
        copied: Up to where the copy did.
        passed: Its `passed`.
        copies: Whether the copy may go on now.
        since: Time stamp: only items that were written here after it are copied, and all deletions; 0: everything.

    Raises:
        EngineFailure, Corruption: It cannot be read.
    """
    batch = RegionBatch(position, copied, passed)
    _take_changes(view, source, batch)
    if copies and batch.position == source.position and copied != COPY_DONE:
        _take_page(view, source, batch, since)
    return batch


def _take_changes(view: View, source: Source, batch: RegionBatch) -> None:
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
            is_full = batch.position - first >= RECORDS_MAX or batch.size_bytes >= BYTES_MAX
            if is_full and record.timestamp != timestamp:
                # Never end between records of one log entry. An item may be among them twice with the same version,
                # and the receiver would reject the second as not newer.
                return
            batch.position, timestamp = record.position, record.timestamp
            # (Others of the same log entry, and time, may follow.)
            batch.passed = max(batch.passed, record.timestamp - 1)
            if record.cause != CAUSE_REGION:
                batch.oldest = batch.oldest or record.timestamp
                if record.cause == CAUSE_EXPIRY:
                    _take_expiry(view, source, batch, record)
                else:
                    batch.take(record.key, (record.timestamp, source.region), record.new)
    finally:
        cursor.close()


def _take_expiry(view: View, source: Source, batch: RegionBatch, record: FeedRecord) -> None:
    """Add an expiry with the version of its remembered deletion. The feed has only its real time."""
    if not source.start <= record.key < source.end:
        return  # the partition that a split gave the key to copies its deletions
    deletion = view.get(DELETED + record.key)
    if deletion is None:
        return  # it was forgotten because no region has the item any more
    timestamp, region = deleted_version(deletion)
    if (
        timestamp <= record.timestamp
    ):  # else a later deletion has replaced it, and is sent in its turn
        batch.take(record.key, (timestamp, region or source.region), None)


def _take_page(view: View, source: Source, batch: RegionBatch, since: int) -> None:
    """Items behind `copied`, then deletions, in the order of the engine's keys."""
    count = looks = 0
    ranges = (data_range(source.start, source.end), deleted_range(source.start, source.end))
    for start, end in ranges:
        if batch.copied >= end:
            continue
        cursor = view.walk(max(start, batch.copied + b"\0"), end)
        try:
            for found, record in cursor:
                if record is None:
                    batch.copied = found
                    return
                prefix, key = found[:1], found[1:]
                if prefix == DATA and part_of(key) != ITEMS_PART:
                    cursor.skip_to(part_start(found, ITEMS_PART, len(DATA)))
                    continue
                if prefix == DELETED:
                    body = None
                    timestamp, region = deleted_version(record)
                else:
                    body = open_record(record)
                    timestamp, region = record_timestamp(record), record_region(record)
                batch.copied = found
                looks += 1 + len(record) // LOOK_BYTES
                # No deletion is passed over: an expiry's version tells neither when nor where it was made.
                is_sent = timestamp <= since or region not in (0, source.region)
                if since and is_sent and prefix == DATA:
                    batch.copied_bytes += PASSED_OVER_BYTES
                    if looks >= PAGE_LOOKS:
                        return
                    continue
                if prefix == DELETED:
                    # (An item that came later says more; one of the same log entry has the same version.)
                    if view.get(DATA + key) is None:
                        # Probe: a copy to another region carries a deletion.
                        batch.take(key, (timestamp, region or source.region), None)
                else:
                    batch.take(key, (timestamp, region or source.region), body)
                batch.copied_bytes += max(len(found) + len(record), COPIED_BYTES_MIN)
                count += 1
                if count >= PAGE_ITEMS or batch.size_bytes >= BYTES_MAX:
                    return
        finally:
            cursor.close()
    batch.copied = COPY_DONE
