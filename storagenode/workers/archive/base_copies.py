"""Base copies: all items of a partition at one position of its feed, read from a snapshot beside the traffic.

A restore reads a base copy and the changes since. So a new copy is due when these changes are as large as the
partition, a day old, or may include an erasure's deletions. A partition without changes is never copied again.

A copy goes on from a new snapshot when its own expires. If the partition has changed by then, the rest becomes a
*piece* of its own: a `Base` with a narrower range and a later position. Readers combine pieces as they combine
partitions. So a copy ends under any load.

Two leaders can copy at the same position, and so under the same name. A piece must never replace the objects of
such a whole copy. Two rules keep its name to one leader:

- The work of the first snapshot is not kept as a piece, because an earlier leader may have had that position.
- Nothing that is peculiar to a piece is written before a later entry is applied, which all later leaders have.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, closing, suppress
from dataclasses import dataclass
from typing import Final, TypeAlias

from msgspec.structs import replace

from datamodel.items.key_encoding import ITEMS_PART, part_of
from datamodel.items.stored_items import open_record, record_size
from proto.wire.archive_messages import Archived
from runtime.archive.formats import Base, BaseName, Part, PartEntry, part_digest
from runtime.jobs.scheduler import Scheduler
from storagenode.engines.bulk_reads import PacedReads, slices
from storagenode.engines.engine import DATA, Snapshot, SnapshotExpired, data_range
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
POLL_S: Final = 0.1

_Item: TypeAlias = tuple[bytes, bytes, int]
"""Keyspace key, body, and size by DynamoDB's rule."""


def is_due(archived: Archived, size_bytes: int, erased_us: int) -> bool:
    """Whether a partition of this size needs a base copy. `erased_us` is the time of its table's last erasure.

    The copy after an erasure waits until the deletions are archived, so that it needs no segment from before.
    """
    return (
        not archived.base_us
        or archived.changed_bytes >= max(size_bytes, CHANGED_BYTES_MIN)
        or (archived.changed_bytes > 0 and archived.closed_us - archived.base_us >= AGE_US_MAX)
        or (archived.changed_bytes > 0 and archived.base_us <= erased_us < archived.closed_us)
    )


@dataclass(slots=True, eq=False)
class _Copy:
    """A copy that is under way, or waits for its turn. `done_bytes` are those of its parts in the store."""

    replica: Replica
    folder: str
    goes_on: Callable[[], bool]
    done_bytes: int = 0

    def piece(self, start: bytes, previous: str = "") -> tuple[BaseName, Base]:
        """Begin a piece from `start` to the partition's end, at the partition's present state."""
        replica = self.replica
        name = BaseName(replica.timestamp or 1, replica.group_id, replica.feed_position)
        return name, Base(start, replica.end, [], name.key(self.folder), previous)


class BaseCopies:
    """Makes the copies of a node."""

    def __init__(
        self,
        snapshot: Callable[[], Snapshot],
        uploads: Uploads,
        now: Callable[[], float],
        rate_bytes: int,
        jobs: Scheduler,
    ) -> None:
        """Create a node's maker of base copies.

        Args:
            snapshot: Returns all that the node has applied.
            uploads: Writes to the store.
            now: Monotonic seconds.
            rate_bytes: Per second, of all copies together; 0: no limit.
            jobs: Grants the steps of reading.
        """
        self._snapshot = snapshot
        self._uploads = uploads
        self._now = now
        self._bucket = TokenBucket(rate_bytes, PART_BYTES)
        self._turns = asyncio.Semaphore(COPIES_MAX)
        self._reads = PacedReads(jobs)
        self._copies: list[_Copy] = []

    def progress(self) -> dict[int, tuple[int, int]]:
        """Return, by group, the bytes that each copy has written and about those that it has in all."""
        return {
            each.replica.group_id: (each.done_bytes, max(each.done_bytes, each.replica.size_bytes))
            for each in self._copies
        }

    async def copy(
        self, replica: Replica, folder: str, goes_on: Callable[[], bool], *, is_first: bool
    ) -> BaseName | None:
        """Copy a partition that is led here, and return the name of the last piece; None if `goes_on` ended that.

        The first copy shows the state at the call, because recovery offers no time before it. Later ones
        hold no snapshot while they wait their turn.

        Raises:
            EngineFailure, Corruption: The items cannot be read.
        """
        copy = _Copy(replica, folder, goes_on)
        async with AsyncExitStack() as stack:
            self._copies.append(copy)
            stack.callback(self._copies.remove, copy)
            if not is_first:
                await stack.enter_async_context(self._turns)
            if not goes_on():
                return None
            snapshot = stack.enter_context(closing(self._snapshot()))
            name, base = copy.piece(replica.start)
            if is_first:
                await stack.enter_async_context(self._turns)
            return await self._copy_pieces(copy, snapshot, name, base)

    async def _copy_pieces(
        self, copy: _Copy, snapshot: Snapshot, name: BaseName, base: Base
    ) -> BaseName | None:
        """Copy from `snapshot`, and from a new one after each expiry. Returns as `copy`."""
        replica, first = copy.replica, name
        while True:
            with suppress(SnapshotExpired):
                with closing(snapshot):
                    is_whole = await self._copy_parts(copy, snapshot, name, base)
                return name if is_whole and await self._finish(copy, base) else None
            has_changed = (replica.feed_position, replica.end) != (name.position, base.end)
            start, previous = base.start, base.previous
            if has_changed and name == first:
                copy.done_bytes = 0
            elif has_changed and base.parts:
                start, previous = _behind(base), base.key
                # Probe: a base copy goes on in another piece.
                if not await self._finish(copy, replace(base, end=start)):
                    return None
            if not copy.goes_on():
                return None
            if start >= replica.end:  # a split has taken the rest
                return BaseName.of(previous)
            snapshot = self._snapshot()
            if has_changed:
                name, base = copy.piece(start, previous)

    async def _finish(self, copy: _Copy, base: Base) -> bool:
        """Write a piece's list of parts, which shows it to readers; returns whether it is written."""
        return await self._uploads.insist("base", copy.folder, base.key, base, copy.goes_on)

    async def _copy_parts(
        self, copy: _Copy, snapshot: Snapshot, name: BaseName, base: Base
    ) -> bool:
        """Write the parts that `base` lacks, and enter them there; returns whether all are written."""
        folder, goes_on = copy.folder, copy.goes_on
        start, end = data_range(_behind(base), base.end)
        # The second rule for names. The archive's next round makes an entry, if no write does.
        while base.previous and copy.replica.timestamp <= name.time_us and goes_on():  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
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
            copy.done_bytes += size_bytes
            start = DATA + _behind(base)
        return True

    async def _read_part(self, snapshot: Snapshot, start: bytes, end: bytes) -> list[_Item]:
        """The first items of an engine range, without entries of local indexes."""
        return [
            item async for some in self._reads.run(_part(snapshot, start, end)) for item in some
        ]


def _behind(base: Base) -> bytes:
    """Return the first key after those in the parts so far."""
    return base.parts[-1].last + b"\0" if base.parts else base.start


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
