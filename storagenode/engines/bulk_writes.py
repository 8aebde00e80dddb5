"""Large changes of the engine, made in steps that hold up no request: deleting a range, installing a snapshot."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import Final, Protocol, TypeAlias

from storagenode.engines.engine import Cursor, Mutation
from storagenode.engines.write_budget import WriteBudget

STEP_BYTES: Final = 512 << 10
"""A step of deletion ends when it has read this much."""
SHORT_STEP_KEYS: Final = 250
"""The most keys that a step deletes while jobs give way to clients."""

Step: TypeAlias = Callable[[], list[Mutation]]
"""Reads from the disk, perhaps in another thread, and returns what is to be written. Steps of one iterator run in
order, each before the next is drawn."""


class BulkTarget(Protocol):
    """The part of an engine that bulk writes use."""

    budget: WriteBudget

    async def write_bulk(self, mutations: Sequence[Mutation]) -> None:
        """Perform the mutations (see `Engine.write_bulk`)."""

    def sizes(self, start: bytes, end: bytes) -> Cursor[int | None]:
        """Walk over keys and the lengths of their values (see `View.sizes`)."""


async def write_paced(
    engine: BulkTarget, steps: Iterable[Step], *, comes_first: bool = False
) -> None:
    """Run steps off the event loop.

    All such work of a node is serialised: one step at a time, when the scheduler and the write budget allow. Work
    that `comes_first` restores a replica, and gives way to nobody.
    """
    left, budget = iter(steps), engine.budget
    while True:
        async with budget.jobs.step(comes_first=comes_first), budget.bulk_turn:
            await budget.wait()
            step = next(left, None)  # only now: its cursor holds the engine's files
            if step is None:
                return
            if mutations := await asyncio.to_thread(step):
                await engine.write_bulk(mutations)


def deletion_steps(engine: BulkTarget, start: bytes, end: bytes, step_keys: int) -> Iterator[Step]:
    """Yield steps that delete the keys of [start, end), at most `step_keys` each.

    Each step begins where the last one ended, so keys written meanwhile into the finished part stay.
    """

    def read(cursor: Cursor[int | None], keys_max: int) -> list[Mutation]:
        nonlocal start
        deletions: list[Mutation] = []
        size = 0
        with closing(cursor):
            for key, length in cursor:
                if length is not None:
                    deletions.append((key, None))
                    size += length
                if length is None or len(deletions) >= keys_max or size >= STEP_BYTES:
                    start = key + b"\0"
                    return deletions
        start = end
        return deletions

    while start < end:
        keys_max = engine.budget.jobs.step_size(SHORT_STEP_KEYS, step_keys)
        yield partial(read, engine.sizes(start, end), keys_max)
