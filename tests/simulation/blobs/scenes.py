"""Directed lives of an engine, for the moments that random ones seldom reach. The seed still times the threads."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from unittest import mock

from storagenode.engines.blobs.formats import is_reference
from storagenode.engines.engine import BLOB_FILES, Mutation, Range
from tests.simulation.blobs.engine_life import ALL, KEYS, Life

LOWER, UPPER = (ALL[0], KEYS[30]), (KEYS[30], ALL[1])
LARGE, SMALL = 80, 5
"""The sizes of a value that is moved to a blob file, and of one that is not."""


def _refers(mutation: Mutation) -> bool:
    return mutation[1] is not None and is_reference(mutation[1])


def _forgets_a_file(mutation: Mutation) -> bool:
    return mutation[0].startswith(BLOB_FILES) and mutation[1] is None


class Scene(Life):
    """One directed life, a power cut that keeps only its last batch, and the checks of every run's end."""

    def __init__(self, seed: int, script: Callable[["Scene"], Awaitable[None]]) -> None:
        super().__init__(seed)
        self._script = script

    def play(self) -> None:
        self._run(lambda: [self._script(self)])
        del self._disk.batches[:-1]
        self._disk.settle(self._disk.written)
        self._life += 1
        self._run(self._settle)

    # --- the scripts ---

    async def cut_behind_a_move(self) -> None:
        self._fill(ALL, LARGE)
        await self._until_written(_refers)

    async def cut_behind_a_move_of_durable_values(self) -> None:
        self._fill(ALL, LARGE)
        await self._checkpoint()
        await self._until_written(_refers)

    async def cut_behind_a_collection(self) -> None:
        await self._begin_with_files(LOWER, UPPER)
        self._fill((ALL[0], KEYS[25]), SMALL)  # the collector moves the other five values
        await self._checkpoint()
        await self._until_written(_forgets_a_file)

    async def cut_behind_a_deletion(self) -> None:
        await self._begin_with_files(LOWER, UPPER)
        self._begin_deletion(LOWER)
        await self._engine.delete_range(*LOWER, 3)

    async def read_across_two_collections(self) -> None:
        await self._begin_with_files(LOWER, UPPER)
        model = dict(self._model)
        with closing(self._engine.snapshot()) as snapshot:
            for partition in (LOWER, UPPER):
                self._fill(partition, SMALL)
                await self._until(lambda own=partition: not self._engine._files.overlapping(*own))
            await asyncio.sleep(1.0)
            self._check(snapshot, model, None)

    async def delete_half_of_a_file(self) -> None:
        await self._begin_with_files(ALL)
        await self._delete_and_read(LOWER)

    async def delete_what_is_buffered(self) -> None:
        self._engine._begin_buffering()
        self._fill(LOWER, SMALL, is_behind=True)
        await self._delete_and_read(LOWER)

    async def overtake_a_cancelled_drain(self) -> None:
        self._engine._begin_buffering()
        self._fill(LOWER, SMALL, is_behind=True)
        held = []

        async def hold(work: Callable[[], None]) -> None:
            held.append(work)
            await asyncio.Event().wait()

        with mock.patch.object(asyncio, "to_thread", hold), suppress(asyncio.CancelledError):
            drain = asyncio.create_task(self._engine.drain())
            await self._until(lambda: held)
            drain.cancel()
            await drain
        self._fill(LOWER, SMALL, is_behind=True)
        await self._checkpoint()
        held[0]()
        self._check(self._engine, self._model, None)

    # --- their steps ---

    def _fill(self, partition: Range, size: int, *, is_behind: bool = False) -> None:
        start, end = partition
        batch = [(key, b"v" + self.rng.randbytes(size - 1)) for key in KEYS if start <= key < end]
        self._write_next(batch, self._engine.write_behind if is_behind else self._engine.write)

    async def _begin_with_files(self, *partitions: Range) -> None:
        """Make all values durable in blob files, of which each partition has its own."""
        self._partitions = list(partitions)
        self._fill(ALL, LARGE)
        await self._until(lambda: all(is_reference(self._engine._store.get(key)) for key in KEYS))
        await self._checkpoint()

    async def _delete_and_read(self, partition: Range) -> None:
        self._begin_deletion(partition)
        await self._engine.delete_range(*partition, 3)
        self._check(self._engine, self._model, None)

    async def _until_written(self, is_awaited: Callable[[Mutation], bool]) -> None:
        batches = self._disk.batches
        await self._until(lambda: batches and any(map(is_awaited, batches[-1][0])))

    async def _until(self, condition: Callable[[], object]) -> None:
        async with asyncio.timeout(20):
            while not condition():  # noqa: ASYNC110 - the engine has no event for it
                await asyncio.sleep(0)
