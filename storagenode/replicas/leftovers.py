"""Deletes records that a living replica has no use for any more, such as those of earlier generations."""

import asyncio
from collections.abc import Iterator
from itertools import chain
from typing import Final
from weakref import WeakKeyDictionary

from runtime.jobs.scheduler import Turn
from storagenode.engines.bulk_writes import Step, deletion_steps
from storagenode.engines.engine import Engine, Range
from storagenode.replicas.replica import Replica

STEPS_PER_ROUND_MAX: Final = 20
"""Maximum steps of deletion for one replica in one round of a periodic job."""


class Leftovers:
    """Remembers for each replica how far its deletion is, so that no round passes over deleted keys again.

    No other replica of the partition need delete at the same time.
    """

    def __init__(self, engine: Engine, step_keys: int) -> None:
        self._engine = engine
        self._step_keys = step_keys
        self._deletions: WeakKeyDictionary[Replica, tuple[list[Range], Iterator[Step]]]
        self._deletions = WeakKeyDictionary()

    async def delete_some(self, replica: Replica, ranges: list[Range]) -> bool:
        """Continue deleting these ranges, or restart if they changed; return whether there may be more."""
        known = self._deletions.get(replica)
        if known is None or known[0] != ranges:
            steps = (deletion_steps(self._engine, *each, self._step_keys) for each in ranges)
            known = self._deletions[replica] = ranges, chain.from_iterable(steps)
        turn = Turn()  # most replicas have nothing to delete, and need no turn to find that out
        for _ in range(STEPS_PER_ROUND_MAX):
            if not replica.status.serves or not self._engine.budget.is_open:
                return True
            step = next(known[1], None)
            if step is None:
                return False
            # On the loop, so that the replica's state cannot change meanwhile.
            if deletions := step():
                self._engine.write_behind(deletions)
                turn.end()
                await asyncio.sleep(0)
                turn = await self._engine.budget.jobs.turn()
        return True
