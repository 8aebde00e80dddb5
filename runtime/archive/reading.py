"""Reads the items of a plan in the order of keys: base copies, with the changes up to the moment laid over them.

A base copy that is later than the moment also gets the old items of the changes in between laid over it.

Memory does not grow with the table. Every object is checked against its checksum and against what the plan says of
it.
"""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final, NamedTuple, TypeAlias, TypeVar

from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto.wire.archive_messages import Watermark
from runtime.archive.attribute_changes import AttributeChanges
from runtime.archive.chains import Chain, Slice
from runtime.archive.dating import Dated, Dating, dated
from runtime.archive.formats import (
    ArchivedItem,
    Change,
    Damaged,
    NewerArchive,
    PartEntry,
    Piece,
    Plan,
)
from runtime.archive.listing import read_base, read_part, read_segment
from runtime.archive.losses import lost_base, lost_changes, lost_part
from runtime.archive.overlay import Changed, Overlay
from runtime.archive.ranges import KeyRanges
from runtime.objects.store import NoSuchObject, ObjectStore

SEGMENTS_AT_ONCE: Final = 8
"""Maximum number of segments fetched concurrently. Most are small, and a store takes milliseconds for each."""

Throttle: TypeAlias = Callable[[int, int], Awaitable[None]]
"""A callback that takes the objects and bytes of items just read, and returns when reading may continue."""

_Items: TypeAlias = Sequence[tuple[bytes, bytes, int]]
_Change = TypeVar("_Change", Change, Dated)


class ByStamps(NamedTuple):
    """Asks for a period of stamps, which ends at `until_us`. See `Dating` for `present`.

    With an `attribute`, its changes are counted too.
    """

    until_us: int
    present: Watermark | None
    attribute: str = ""


class Difference(NamedTuple):
    """An item that was written in a period.

    Attributes:
        key: The item's key, as in `ArchivedItem`.
        old: Its body before the period; None if it was not there.
        new: Its body at the end; None if it was deleted.
        time_us: The time of its last write.
        unproven: None if `old` is what the table held. Else a region that may know, or an empty name.
        any_body: If it is `unproven`, some body that it has had; None if this region has only seen its deletion.
        attribute: What the period's writes, without `old`, have of `ByStamps.attribute`.
    """

    key: bytes
    old: bytes | None
    new: bytes | None
    time_us: int
    unproven: str | None = None
    any_body: bytes | None = None
    attribute: AttributeChanges | None = None


class PlanReader:
    """Reads one plan. Iterating raises `StoreError` when the store fails, and `NewerArchive`."""

    def __init__(
        self,
        store: ObjectStore,
        plan: Plan,
        on_loss: Callable[[str], None],
        throttle: Throttle | None = None,
        ranges: KeyRanges | None = None,
    ) -> None:
        """Create a reader of all items, or of those in `ranges`.

        `on_loss` is called for each missing or damaged object, and may raise to stop.
        """
        self._ranges = ranges
        self._store = store
        self._plan = plan
        self._on_loss = on_loss
        self._throttle = throttle

    async def items(self, after: bytes = b"") -> AsyncIterator[list[ArchivedItem]]:
        """The items whose keys are above `after`, a few megabytes at a time."""
        async for base, changed in self._pages(after, 0, None):
            if changed:
                items = await asyncio.to_thread(_laid_over, base, changed)
            else:
                items = _laid_over(base, changed)
            if items:
                yield items

    async def differences(
        self, since_us: int, after: bytes = b"", by_stamps: ByStamps | None = None
    ) -> AsyncIterator[list[Difference]]:
        """The items that were written after `since_us`, but not those that came and went again.

        The plan's base copies must be no later than `since_us`. Of a partition without such writes nothing is read.
        Of the others, the segments since the base copy are read, and the parts that hold a written item.

        Changes count from their arrival, or `by_stamps`. Then the plan's moment must have all that was written in
        the period, and an item that is `unproven` is yielded even if it is absent at both ends.
        """
        async for base, changed in self._pages(after, since_us, by_stamps):
            bodies = {key: body for key, body, _ in base}
            found = []
            for row in changed:
                old = row.old if row.has_old else bodies.get(row.key)
                key = row.key[KEYSPACE_SIZE:]
                if row.complete_us is not None:
                    body = row.new or old or row.gone or bodies.get(row.key)
                    found.append(Difference(key, old, row.new, row.time_us, row.region, body))
                elif old is not None or row.new is not None:
                    found.append(
                        Difference(key, old, row.new, row.time_us, attribute=row.attribute)
                    )
            if found:
                yield found

    async def check_undo(self) -> None:
        """Read the changes that the plan undoes. Only their segments show whether they have the old items."""
        for piece in self._plan.pieces:
            await self._pass_undo(piece, b"", lambda _: None)

    async def _pages(
        self, after: bytes, since_us: int, by_stamps: ByStamps | None
    ) -> AsyncIterator[tuple[_Items, list[Changed]]]:
        """Yield key ranges in order, each with its items in the base copy and its changes."""
        for piece in self._plan.pieces:
            at = piece.start[:KEYSPACE_SIZE] + after
            if at >= piece.end:
                continue
            overlay = None
            if piece.runs and by_stamps is not None:
                overlay = await self._dated_overlay(piece, at, since_us, by_stamps)
            elif piece.runs:
                overlay = await self._overlay(piece, at, since_us)
            if since_us and (overlay is None or overlay.is_empty):
                continue
            for part in (*await self._parts(piece), None):
                last = piece.end if part is None else part.last
                base: _Items | None = None
                while at < last:
                    changed: list[Changed] = []
                    upto = last
                    if overlay is not None:
                        changed, upto = await asyncio.to_thread(overlay.page, at, last)
                    if not since_us or not all(row.has_old for row in changed):
                        if base is None:
                            base = () if part is None else await self._part(piece, part)
                        yield base[_above(base, at) : _above(base, upto)], changed
                    elif changed:
                        yield (), changed
                    at = upto

    async def _overlay(self, piece: Piece, after: bytes, since_us: int) -> Overlay:
        overlay = Overlay(since_us)
        await self._pass_changes(piece, after, since_us, self._plan.at_us, overlay.add, self._slice)
        if since_us and not overlay.is_empty:
            await self._pass_changes(piece, after, 0, since_us, overlay.add_earlier, self._slice)
        await self._pass_undo(piece, after, overlay.add_undone)
        return overlay

    async def _dated_overlay(
        self, piece: Piece, after: bytes, since_us: int, by_stamps: ByStamps
    ) -> Overlay:
        until_us, present, name = by_stamps
        overlay, dating = Overlay(since_us), Dating(since_us, until_us, present)
        read = partial(self._dated_slice, dating.learn)

        def add(changes: list[Dated]) -> None:
            written, suspects = dating.in_period(changes)
            overlay.add(written)
            overlay.add_suspects(suspects)
            if name:
                overlay.add_attributes(
                    (
                        each.key,
                        AttributeChanges.of(name, each.body, is_foreign=each.region is not None),
                    )
                    for each in changes
                    if since_us < each.stamp_us <= until_us
                )

        def add_earlier(changes: list[Dated]) -> None:
            overlay.add_earlier(dating.earlier(changes))

        await self._pass_changes(piece, after, since_us, self._plan.at_us, add, read)
        if not overlay.is_empty:
            await asyncio.to_thread(overlay.drop_suspects, dating.needed_us)
            await self._pass_changes(piece, after, 0, dating.late_us, add_earlier, read)
        return overlay

    async def _pass_undo(
        self, piece: Piece, after: bytes, take: Callable[[list[Change]], None]
    ) -> None:
        """Call `take` in a thread with the base copy's changes after the moment, each with the body before it."""
        at_us = self._plan.at_us
        if base := piece.later_base(at_us):
            read = partial(self._undo_of, base.position)
            await self._pass_changes(piece, after, at_us, base.time_us, take, read, is_undo=True)

    async def _undo_of(self, base_position: int, of: Slice) -> list[Change]:
        segment = await read_segment(self._store, of.key, of.name)
        undone: list[Change] = []
        for place in range(of.after - segment.after, min(of.upto, base_position) - segment.after):
            key, _, time_us = segment.changes[place]
            if time_us > self._plan.at_us:
                if place not in segment.undo:
                    raise Damaged(f"{of.key} lacks the old items")
                undone.append((key, segment.undo[place], time_us))
        return undone

    async def _pass_changes(
        self,
        piece: Piece,
        after: bytes,
        since_us: int,
        at_us: int,
        take: Callable[[list[_Change]], None],
        read: Callable[[Slice], Awaitable[list[_Change]]],
        *,
        is_undo: bool = False,
    ) -> None:
        """Call `take` in a thread with the changes up to `at_us`, of the segments that reach past `since_us`."""
        start, end, ranges = max(piece.start, after + b"\0"), piece.end, self._ranges

        def add(changes: list[_Change]) -> None:
            changes = [c for c in changes if c[2] <= at_us and start <= c[0] < end]
            take(changes if ranges is None else [c for c in changes if c[0] in ranges])

        slices: list[Slice] = []
        for run in piece.runs:
            chain = Chain(run, piece.start, end, at_us, self._on_loss)
            async for each in chain.slices(self._store):
                if each.name.last_us > since_us:
                    slices.append(each)
                if len(slices) == SEGMENTS_AT_ONCE:
                    await asyncio.to_thread(add, await self._read(piece, slices, read, is_undo))
                    slices = []
        if slices:
            await asyncio.to_thread(add, await self._read(piece, slices, read, is_undo))

    async def changes(self, piece: Piece, slices: list[Slice]) -> list[Dated]:
        """Return all changes in some slices of a piece, in their order."""
        return await self._read(piece, slices, partial(self._dated_slice, lambda _: None), False)

    async def _read(
        self,
        piece: Piece,
        slices: list[Slice],
        read: Callable[[Slice], Awaitable[list[_Change]]],
        is_undo: bool,
    ) -> list[_Change]:
        found = await asyncio.gather(*map(read, slices), return_exceptions=True)
        changes: list[_Change] = []
        for (key, name, _, _), each in zip(slices, found, strict=True):
            if isinstance(each, BaseException):
                times = (
                    name.first_us,
                    name.last_us if is_undo else min(name.last_us, self._plan.at_us),
                )
                self._on_loss(lost_changes(piece.start, piece.end, *times, _reason(key, each)))
            else:
                changes += each
        if self._throttle is not None:
            await self._throttle(len(slices), sum(len(c[0]) + len(c[1] or b"") for c in changes))
        return changes

    async def _slice(self, of: Slice) -> list[Change]:
        segment = await read_segment(self._store, of.key, of.name)
        return segment.changes[of.after - segment.after : of.upto - segment.after]

    async def _dated_slice(
        self, learn: Callable[[Iterable[Watermark]], None], of: Slice
    ) -> list[Dated]:
        segment = await read_segment(self._store, of.key, of.name)
        changes = await asyncio.to_thread(dated, segment)
        learn(each for _, each in segment.watermarks)
        return changes[of.after - segment.after : of.upto - segment.after]

    async def _parts(self, piece: Piece) -> list[PartEntry]:
        try:
            base = await read_base(self._store, piece.base)
        except (NoSuchObject, Damaged) as error:
            self._on_loss(lost_base(piece.start, piece.end, _reason(piece.base, error)))
            return []
        parts = [part for part in base.parts if part.last >= piece.start and part.first < piece.end]
        if (ranges := self._ranges) is not None:
            return [part for part in parts if ranges.overlaps(part.first, part.last + b"\0")]
        return parts

    async def _part(self, piece: Piece, entry: PartEntry) -> _Items:
        try:
            items = (await read_part(self._store, entry)).items
        except (NoSuchObject, Damaged) as error:
            self._on_loss(lost_part(entry, _reason(entry.key, error)))
            return ()
        if self._throttle is not None:
            await self._throttle(1, entry.size_bytes)
        if (ranges := self._ranges) is not None:
            items = await asyncio.to_thread(lambda: [each for each in items if each[0] in ranges])
        if piece.start <= entry.first and entry.last < piece.end:
            return items
        return [item for item in items if piece.start <= item[0] < piece.end]


def _reason(key: str, error: BaseException) -> str:
    """Return why an object is lost. Re-raise an error that does not mean a loss."""
    if isinstance(error, NoSuchObject):
        return f"{key} is missing"
    if isinstance(error, Damaged) and not isinstance(error, NewerArchive):
        return str(error)
    raise error


def _above(items: _Items, key: bytes) -> int:
    return bisect_right(items, key, key=lambda item: item[0])


def _laid_over(base: _Items, changed: Sequence[Changed]) -> list[ArchivedItem]:
    if changed:
        keys = {row.key for row in changed}
        written = [
            (row.key, row.new, item_size(decode_item(row.new)))
            for row in changed
            if row.new is not None
        ]
        base = sorted([*(item for item in base if item[0] not in keys), *written])
    return [ArchivedItem(key[KEYSPACE_SIZE:], body, size) for key, body, size in base]
