"""Base copies: all items of a partition at one position of its feed, read from a snapshot beside the traffic.

A restore reads a base copy and the changes since. So a new copy is due when these changes are as large as the
partition, or a day old. A partition without changes is never copied again.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, closing
from typing import Final, TypeAlias

from datamodel.items.key_encoding import ITEMS_PART, part_of
from datamodel.items.stored_items import open_record, record_size
from proto.wire.archive_messages import Archived
from runtime.archive.formats import Base, BaseName, Part, PartEntry, part_digest
from storagenode.engines.bulk_reads import PacedReads, slices
from storagenode.engines.engine import DATA, Snapshot, data_range
from storagenode.replicas.replica import Replica
from storagenode.snapshots.token_bucket import TokenBucket
from storagenode.workers.archive.uploads import Uploads

PART_BYTES: Final = 2 << 20
SLICE_RECORDS: Final = 250
SLICE_BYTES: Final = 256 << 10
"""Records and bytes read in one step: about a millisecond."""
COPIES_MAX: Final = 2
"""Maximum copies that a node makes at a time; others wait their turn."""
CHANGED_BYTES_MIN: Final = 16 << 20
AGE_US_MAX: Final = 86_400_000_000

_Item: TypeAlias = tuple[bytes, bytes, int]
"""Keyspace key, body, and size by DynamoDB's rule."""


def is_due(archived: Archived, size_bytes: int) -> bool:
    """Whether a partition of this size needs a base copy."""
    return (
        not archived.base_us
        or archived.changed_bytes >= max(size_bytes, CHANGED_BYTES_MIN)
        or (archived.changed_bytes > 0 and archived.closed_us - archived.base_us >= AGE_US_MAX)
    )


class BaseCopies:
    """Makes the copies of a node."""

    def __init__(
        self,
        snapshot: Callable[[], Snapshot],
        uploads: Uploads,
        now: Callable[[], float],
        rate_bytes: int,
    ) -> None:
        """Create a node's maker of base copies.

        Args:
            snapshot: Returns all that the node has applied.
            uploads: Writes to the store.
            now: Monotonic seconds.
            rate_bytes: Per second, of all copies together; 0: no limit.
        """
        self._snapshot = snapshot
        self._uploads = uploads
        self._now = now
        self._bucket = TokenBucket(rate_bytes, PART_BYTES)
        self._turns = asyncio.Semaphore(COPIES_MAX)
        self._reads = PacedReads()

    async def copy(
        self, replica: Replica, folder: str, goes_on: Callable[[], bool], *, is_first: bool
    ) -> BaseName | None:
        """Copy a partition that is led here; None if `goes_on` ended that.

        The first copy shows the state at the call, because recovery offers no time before it. Later ones
        hold no snapshot while they wait their turn.

        Raises:
            EngineFailure, Corruption: The items cannot be read.
        """
        async with AsyncExitStack() as stack:
            if not is_first:
                await stack.enter_async_context(self._turns)
            if not goes_on():
                return None
            snapshot = stack.enter_context(closing(self._snapshot()))
            name = BaseName(replica.timestamp or 1, replica.group_id, replica.feed_position)
            base = Base(replica.start, replica.end, [], name.key(folder))
            if is_first:
                await stack.enter_async_context(self._turns)
            is_whole = await self._copy_parts(snapshot, folder, name, base, goes_on)
            if is_whole and await self._uploads.insist("base", folder, base.key, base, goes_on):
                return name
            return None

    async def _copy_parts(
        self,
        snapshot: Snapshot,
        folder: str,
        name: BaseName,
        base: Base,
        goes_on: Callable[[], bool],
    ) -> bool:
        """Write the parts and enter them into `base`; returns whether all are written."""
        start, end = data_range(base.start, base.end)
        while items := await self._read_part(snapshot, start, end):
            size_bytes = sum(size for _, _, size in items)
            await asyncio.sleep(self._bucket.take(size_bytes, self._now()))
            key = f"{name.parts_prefix(folder)}{len(base.parts):06d}"
            part = Part(items)
            if not await self._uploads.insist("base", folder, key, part, goes_on):
                return False
            digest = await asyncio.to_thread(part_digest, part)
            base.parts.append(
                PartEntry(key, items[0][0], items[-1][0], len(items), size_bytes, digest)
            )
            start = DATA + items[-1][0] + b"\0"
        return True

    async def _read_part(self, snapshot: Snapshot, start: bytes, end: bytes) -> list[_Item]:
        """The first items of an engine range, without entries of local indexes."""
        return [
            item async for some in self._reads.run(_part(snapshot, start, end)) for item in some
        ]


def _part(snapshot: Snapshot, start: bytes, end: bytes) -> Iterator[list[_Item]]:
    """Yield the items of one part, a slice at a time."""
    size = 0
    for records, _ in slices(snapshot, [(start, end)], SLICE_RECORDS, SLICE_BYTES):
        items = []
        for key, record in records:
            if size < PART_BYTES and part_of(key, len(DATA)) == ITEMS_PART:
                items.append((key[len(DATA) :], open_record(record), record_size(record)))
                size += len(key) + len(record)
        yield items
        if size >= PART_BYTES:
            return
