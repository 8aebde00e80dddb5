"""Determines which objects of a window make up a moment, and which of them are missing.

For each partition of the newest progress: the newest base copy from before the moment, its own or an ancestor's,
then the changes from that copy's position on, through each feed of its lineage.

A first base copy that had to begin again is later than the window's first moments. For those, the plan has the
oldest copy and all changes since the window began. The reader undoes those between the moment and the copy.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from runtime.archive.chains import Chain
from runtime.archive.formats import (
    Base,
    BaseName,
    Covered,
    Damaged,
    NewerArchive,
    Piece,
    Plan,
    Progress,
    Run,
    changes_prefix,
)
from runtime.archive.listing import missing_parts, read_base
from runtime.archive.losses import lost_base, lost_changes, lost_part
from runtime.archive.ranges import KeyRanges
from runtime.objects.store import NoSuchObject, ObjectStore


class Chosen(NamedTuple):
    """The base copy of a partition, and the feeds that follow it: each one's group and last position.

    `missing` has the keys of the parts that the store lacks.
    """

    name: BaseName
    base: Base
    feeds: list[tuple[int, int]]
    missing: list[str]


class WindowReader:
    """Reads names and manifests of one window. Every call raises `StoreError` when the store fails."""

    def __init__(
        self, store: ObjectStore, folder: str, progress: Progress, ranges: KeyRanges | None = None
    ) -> None:
        """Create it for a window that has come as far as `progress`.

        With `ranges`, plans have only the partitions that hold some of those keys.
        """
        self._ranges = ranges
        self._store = store
        self._folder = folder
        self._progress = progress
        self._by_group: Mapping[int, Covered] = {each.group: each for each in progress.partitions}
        self._bases: dict[int, list[BaseName]] | None = None

    async def plan(self, at_us: int, base_us: int = 0) -> Plan:
        """Plan a moment. With `base_us`, base copies are no later than that, so all changes since then are in it.

        Raises:
            NewerArchive: A newer release has written here.
        """
        pieces: list[Piece] = []
        losses: list[str] = []
        item_count = size_bytes = 0
        for partition in self._progress.partitions:
            start, end = partition.start, partition.end
            if self._ranges is not None and not self._ranges.overlaps(start, end):
                continue
            chosen = await self.choose_base(partition, base_us or at_us)
            since = chosen and (chosen.name.position, chosen.name.time_us)
            archived = partition.archived
            if (
                not chosen
                and not base_us
                and 0 < archived.begun_us <= at_us < self._progress.earliest_us
            ):
                # Probe: a moment is read from a later base copy.
                chosen = await self._oldest_base(partition)
                since = archived.begun_position, archived.begun_us
            if not chosen or not since:
                losses.append(lost_base(start, end, "no base copy from before the moment is whole"))
                continue
            until_us = max(at_us, chosen.name.time_us)
            runs = await self._runs(partition, chosen.feeds, since, until_us, losses)
            pieces.append(Piece(start, end, chosen.name.key(self._folder), runs))
            for part in chosen.base.parts:
                if part.key in chosen.missing and part.last >= start and part.first < end:
                    losses.append(lost_part(part, f"{part.key} is missing"))
                if start <= part.first < end:
                    item_count += part.item_count
                    size_bytes += part.size_bytes
        return Plan(at_us, pieces, losses, item_count, size_bytes)

    async def _runs(
        self,
        partition: Covered,
        feeds: list[tuple[int, int]],
        since: tuple[int, int],
        at_us: int,
        losses: list[str],
    ) -> list[Run]:
        """Return the runs from a position and its time up to a moment, and add what is missing to `losses`."""
        runs = []
        after, since_us = since
        for group, last in feeds:
            source = self._by_group[group].archived
            run = Run(
                changes_prefix(self._folder, group), after, min(last, source.position), since_us
            )
            chain = Chain(run, partition.start, partition.end, at_us, losses.append)
            async for _ in chain.slices(self._store):
                pass
            if chain.position > after:
                runs.append(replace(run, upto=chain.position))
            # An ancestor's feed has nothing for this partition after the split.
            is_whole = chain.is_closed or (group != partition.group and chain.position >= last)
            if not is_whole and source.closed_us < at_us:
                first_us = max(source.closed_us, chain.closed_us)
                reason = f"partition {group} has not archived them"
                losses.append(lost_changes(partition.start, partition.end, first_us, at_us, reason))
            after = last
        return runs

    async def choose_base(self, partition: Covered, at_us: int) -> Chosen | None:
        """The newest base copy that serves a partition at a moment; None if none can be read.

        One that lacks parts is chosen only if all do.
        """
        lineage, bases = _lineage(partition), await self.bases()
        candidates = (
            (name, lineage[place:])
            for place in reversed(range(len(lineage)))
            for name in reversed(bases.get(lineage[place][0], ()))
            if name.time_us <= at_us
        )
        return await self._first_whole(partition, candidates)

    async def _oldest_base(self, partition: Covered) -> Chosen | None:
        """The oldest base copy that has a partition's items, with all feeds of its lineage."""
        lineage, bases = _lineage(partition), await self.bases()
        names = sorted(name for group, _ in lineage for name in bases.get(group, ()))
        return await self._first_whole(partition, ((name, lineage) for name in names))

    async def _first_whole(
        self, partition: Covered, candidates: Iterable[tuple[BaseName, list[tuple[int, int]]]]
    ) -> Chosen | None:
        incomplete = None
        for name, feeds in candidates:
            try:
                base = await read_base(self._store, name.key(self._folder))
            except NewerArchive:
                raise
            except (NoSuchObject, Damaged):
                continue  # the next one serves as well, with more changes
            # What an ancestor has copied after the split lacks this range.
            if base.start <= partition.start and partition.end <= base.end:
                chosen = Chosen(name, base, feeds, await missing_parts(self._store, base))
                if not chosen.missing:
                    return chosen
                incomplete = incomplete or chosen
        return incomplete

    async def bases(self) -> Mapping[int, list[BaseName]]:
        """The base copies of each group, the oldest first."""
        if self._bases is None:
            self._bases = {}
            async for listed in self._store.objects(f"{self._folder}/bases/"):
                name = BaseName.of(listed.key)
                if name is not None:
                    self._bases.setdefault(name.group, []).append(name)
        return self._bases


def _lineage(partition: Covered) -> list[tuple[int, int]]:
    """The feeds that have a partition's changes, the oldest first: each one's group and last position."""
    return [*partition.archived.ancestors, (partition.group, partition.archived.position)]
