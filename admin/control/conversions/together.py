"""Lets the conversions that are under way together share one fence.

A transaction needs all its tables in one cluster, and nothing says which tables share transactions. So all tables
that a region converts in one direction wait for one another, three times:

    until all are ready    Each goes on serving clients and copying their changes, however long that takes.
    before the fence       Each ends the round that it is in, so that no client waits for that.
    before the decision    All are drained. If one has failed instead, all lift their fences.

This is only in the acting admin's memory, and safety does not depend on it: each job decides for itself.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from admin.control.jobs import NotYet, Waits

TOGETHER_MAX: Final = 24
"""Tables that share a fence. Further ones begin their copies after it. Each keeps one of the job runner's
`RUNNING_MAX` slots, and both directions together must leave some to the jobs that send rules to partitions."""


class SharedFence:
    """One attempt of several conversions to pause their tables and to commit."""

    def __init__(self, count: int) -> None:
        """Create the fence of this many conversions."""
        self._count = count
        self._arrivals: Counter[str] = Counter()
        self._left_by = ""
        self._changed = asyncio.Event()

    async def barrier(self, name: str) -> None:
        """Return when all have reached the barrier of this name. Raises `NotYet` if one never will."""
        self._arrivals[name] += 1
        self._changed.set()
        while self._arrivals[name] < self._count:
            if self._left_by:
                raise NotYet(f"it shares its pause with {self._left_by}, which could not go on")
            self._changed.clear()
            await self._changed.wait()

    def leave(self, table: str) -> None:
        """Note that a table's conversion will reach no further barrier."""
        self._left_by = self._left_by or table
        self._changed.set()


class Together:
    """The conversions of one direction, by the names of their tables.

    Attributes:
        fences: The fence of each conversion that is to begin one, or has begun it.
    """

    def __init__(self, under_way: Callable[[], Iterable[str]]) -> None:
        """Create; `under_way` returns the tables that are to be converted and have not decided to commit."""
        self.fences: dict[str, SharedFence] = {}
        self._under_way = under_way
        self._is_ready: dict[str, bool] = {}

    @contextmanager
    def joined(self, table: str) -> Iterator[None]:
        """Run a block as one of them. Raises `Waits` while there are `TOGETHER_MAX`."""
        if len(self._is_ready) >= TOGETHER_MAX or table in self._is_ready:
            raise Waits("other tables are being converted")
        self._is_ready[table] = False
        try:
            yield
        finally:
            del self._is_ready[table]
            if fence := self.fences.pop(table, None):
                fence.leave(table)

    def has_others(self, table: str) -> bool:
        """Return whether another table would share this one's fence."""
        return any(name != table for name in self._under_way())

    def why_wait(self, table: str, own_reason: str) -> str:
        """Note what a conversion itself waits for, and return what its fence does; empty once it is in `fences`."""
        if table in self.fences:
            return ""
        self._is_ready[table] = not own_reason
        if own_reason:
            return own_reason
        others = self._under_way() if len(self._is_ready) < TOGETHER_MAX else ()
        if late := [name for name in (*self._is_ready, *others) if not self._is_ready.get(name)]:
            # Probe: a conversion that is ready waits for another table's.
            return f"it will share its pause with {min(late)}, which is not ready yet"
        self.fences = dict.fromkeys(self._is_ready, SharedFence(len(self._is_ready)))
        self._is_ready = dict.fromkeys(self._is_ready, False)
        return ""
