"""Moves all keys to another generation: from where they are readable, or from under an older node key.

One stored bound divides the keys (`layout.Layout`). Each step moves some records and the bound in one batch, so a
crash loses nothing. Values stay as they are, and so do those in blob files.

    converting   `old` differs from `new`    the places that the records have left are compacted now and then
    cleaning     `has_old_files`             all that lies under an older generation is deleted and purged
    converted    neither

Only a converted store begins the next conversion.
"""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from typing import Final

from storagenode.engines.engine import DATA, EngineDamage, Mutation, NodeCipher, Permit, WriteStep
from storagenode.engines.hidden import directories, purges
from storagenode.engines.hidden.batches import Batch
from storagenode.engines.hidden.directories import Generation
from storagenode.engines.hidden.formats import FILTER, LAYOUT, PAGES, RECORDS
from storagenode.engines.hidden.heads import ZONE_SIZE, head_size_of
from storagenode.engines.hidden.layout import Layout
from storagenode.engines.hidden.store import HiddenStore
from storagenode.engines.hidden.views import State
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.range_cache import behind

STEP_RECORDS: Final = 500
STEP_BYTES: Final = 1 << 20
"""One step moves up to either limit. Other writes wait in memory meanwhile."""
SHORT_STEP_RECORDS: Final = 100
"""The first limit while jobs give way to clients."""
FREED_BYTES: Final = 64 << 20
"""When so much has been moved, its old place is compacted. A conversion needs about as much free space."""


def is_converted(store: HiddenStore, number: int) -> bool:
    """Whether all keys lie under the node key with this number."""
    new, old, _, _ = store.state.layout
    return new is old and new is not None and new.number == number


def conversion_step(store: HiddenStore, number: int, batch: Batch) -> Iterator[WriteStep]:
    """Fill a batch, for `HiddenStore.rearrange`, with the next step towards the node key with this number.

    A conversion to another key that is under way is finished first.
    """
    layout = before = batch.layout
    records: list[Mutation] = []
    bounds: list[bytes | None] = []
    records_max = min(store.budget.jobs.step_size(SHORT_STEP_RECORDS, STEP_RECORDS), STEP_RECORDS)

    def read() -> None:
        nonlocal layout
        if layout.new is layout.old:
            layout = layout._replace(new=store.generation(number))
        bounds.append(_read_next(store, layout.bound, records, records_max))

    if is_converted(store, number):
        return
    yield read
    (bound,) = bounds
    if bound is None:
        batch.layout = Layout(layout.new, layout.new, b"", has_old_files=True)
    else:
        batch.layout = Layout(layout.new, layout.old, bound, has_old_files=True)
    yield from batch.add([(key, None) for key, _ in records], before)
    yield from batch.add(records, Layout(layout.new, layout.new))


def _read_next(
    store: HiddenStore, start: bytes, records: list[Mutation], records_max: int
) -> bytes | None:
    """Append the next records that must move. Returns the key behind them, or None at the end. Blocks."""
    heads, size = store.state.heads, 0
    unbegun: dict[bytes, int] = {}  # the size that its first key is about to give a keyspace
    for kind in heads.kinds:
        with closing(store.walk(max(start, bytes([kind])), bytes([kind + 1]))) as cursor:
            for key, value in cursor:
                if value is not None:
                    records.append((key, value))
                    size += len(value)
                    if (head_size := heads.size_of(key)) is None:
                        head_size = unbegun.setdefault(key[:ZONE_SIZE], head_size_of(key))
                    if not head_size:
                        # Its keyspace stays as it is. This one record makes the store note that.
                        return behind(key[:ZONE_SIZE]) if len(key) >= ZONE_SIZE else key + b"\0"
                if value is None or len(records) >= records_max or size >= STEP_BYTES:
                    return key + b"\0"
    return None


class ConvertingStore(HiddenStore):
    """The hidden store of a node's disk, which converts itself while it serves."""

    def __init__(
        self,
        level: LevelEngine,
        cipher: NodeCipher,
        now: Callable[[], float] = time.perf_counter,
        *,
        cache_bytes: int = directories.CACHE_BYTES,
    ) -> None:
        """Open a store under the node keys of a cipher. The rest is as for `HiddenStore`."""
        super().__init__(level, lambda: cipher.node_keys, now, cache_bytes=cache_bytes)
        self._cipher, self._cleaning = cipher, asyncio.Lock()
        if self.state.layout.old is None and not cipher.allows_plain_keys:
            level.close()
            raise EngineDamage(
                "the engine is older than the file `keys`: it does not hide its keys"
            )

    async def hide_keys(self, permit: Permit | None) -> None:
        """Convert to the newest node key, after any conversion that is under way (see `Engine.hide_keys`)."""
        number = len(self._cipher.node_keys) - 1
        while not is_converted(self, number) or self.state.layout.has_old_files:
            if not self._is_cleaning:
                await self._move_records(number, permit)
            elif permit is None:
                await self.rearrange(_end_cleaning)
            else:
                await permit("removes its old keys from its files")
                await self._clean()
        await asyncio.to_thread(self.make_durable)

    @property
    def _is_cleaning(self) -> bool:
        layout = self.state.layout
        return layout.new is layout.old and layout.has_old_files

    async def _move_records(self, number: int, permit: Permit | None) -> None:
        """Move all records that lie under the old generation, and give back the space of their old places."""
        old = self.state.layout.old
        freed, moved_bytes, percent = old.records if old else DATA, 0, 0
        written: list[Mutation] = []

        def fill(batch: Batch) -> Iterator[WriteStep]:
            nonlocal written
            written = batch.mutations
            return conversion_step(self, number, batch)

        while not self._is_cleaning:
            if permit is not None:
                await permit(f"hides its keys: {percent} %")
            async with self.budget.jobs.step():
                await self.rearrange(fill)
            moved_bytes += sum([len(key) + len(value) for key, value in written if value])
            if moved_bytes >= FREED_BYTES and self.state.layout.bound:
                reached, percent = await asyncio.to_thread(self._reached)
                # A bound in a keyspace that is not hidden has no place among the buckets.
                if old is None or reached.startswith(old.records):
                    await self.level.compact(freed, reached)
                    freed, moved_bytes = reached, 0

    def _reached(self) -> tuple[bytes, int]:
        """Return the old place of the layout's bound, and the percentage of the store that lies below. Blocks."""
        bound, end = self.state.layout.bound, behind(self.state.heads.kinds[-1:])
        with closing(self.snapshot()) as snapshot:
            place = snapshot.place(bound)
        done, left = (self.approximate_size_bytes(*each) for each in ((DATA, bound), (bound, end)))
        return place, 100 * done // (done + left + 1)

    async def _clean(self) -> None:
        """If all records have moved, return once no file has anything from before."""
        async with self._cleaning:
            new, level = self.state.layout.new, self.level
            if new is None or not self._is_cleaning:
                return
            for prefix in (FILTER, PAGES, RECORDS) if new.number else ():
                older = prefix, prefix + new.number.to_bytes(2)
                await level.delete_range(*older, STEP_RECORDS)
                await level.purge(*older, keys=True)
            if self._cipher.allows_plain_keys:
                for kind in self.state.heads.kinds:
                    await level.purge(bytes([kind]), bytes([kind + 1]), keys=True)
            await level.purge(LAYOUT, behind(LAYOUT))  # its former bounds were keys
            await self.rearrange(_end_cleaning)

    async def purge(self, start: bytes, end: bytes, *, keys: bool = False) -> None:
        """Rewrite the tables in which a range lies, or lay before a conversion that has not ended."""
        new, old, _, _ = self.state.layout
        # What is dead now lies under these generations, also if a conversion begins meanwhile.
        for generation in dict.fromkeys((old, new)):
            state = partial(self._state_under, generation)
            for fill in purges.sweep_steps(state, start, end) if keys else ():
                async with self.budget.jobs.step():
                    await self.rearrange(fill)
            for each in purges.stored_ranges(state(), start, end):
                await self.level.purge(*each, keys=keys)
        if keys and self.state.layout.bound:
            await self.rearrange(partial(self._renew_bound, start, end))
            await self.level.purge(LAYOUT, behind(LAYOUT))
        await self._clean()

    def _state_under(self, generation: Generation | None) -> State:
        """Return the state as if all keys lay under one generation; under none, once that is over."""
        state = self.state
        own = generation if generation in state.layout[:2] else None
        return state._replace(layout=Layout(own, own))

    def _renew_bound(self, start: bytes, end: bytes, batch: Batch) -> Iterator[WriteStep]:
        """Fill a batch that moves a bound in a range up to the next live key, since it may quote a deleted one."""

        def read() -> None:
            with closing(self.iterate(batch.layout.bound, end)) as cursor:
                batch.layout = batch.layout._replace(bound=next(cursor, (end,))[0])

        if start < batch.layout.bound < end:
            yield read


def _end_cleaning(batch: Batch) -> Iterator[WriteStep]:
    batch.layout = batch.layout._replace(has_old_files=False)
    yield None
