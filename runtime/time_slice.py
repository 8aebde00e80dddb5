"""The one rule by which long work shares an event loop with requests: it stops when its time is over.

A count of items, entries or replicas cannot do that, since one of them may cost as much as a thousand others.
Only the moment of a pause may depend on the clock, and never a result that a client sees.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final
from weakref import WeakValueDictionary

SLICE_S: Final = 0.001
"""How long one kind of work may compute in a turn of the loop. The piece that is under way then is finished."""


class TimeSlice:
    """The time that a piece of long work has until it must let the loop go on. It begins when it is made."""

    __slots__ = ("_ends_at", "_now")

    def __init__(self, now: Callable[[], float]) -> None:
        """Begin a slice; `now` gives monotonic seconds."""
        self._now = now
        self._ends_at = now() + SLICE_S

    def is_over(self) -> bool:
        """Whether the work must stop for this turn. Ask after a piece of it, so that each slice does one."""
        return self._now() >= self._ends_at

    async def give_way(self) -> None:
        """Go on at once while there is time left, and otherwise in the next slice."""
        if self.is_over():
            await self.next_slice()

    async def next_slice(self) -> None:
        """Let the loop go on, and begin a new slice in a later turn.

        Slices that each end in time would still add up. So all tasks of a loop wait in one queue, and each turn
        resumes one of them.
        """
        loop = asyncio.get_running_loop()
        queue = _queues.get(id(loop))
        if queue is None:
            queue = _queues[id(loop)] = _Queue(loop)
        await queue.join()
        self._ends_at = self._now() + SLICE_S


class _Queue:
    """The tasks of one loop that wait for a slice, in the order of their arrival."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._waiting: deque[asyncio.Future[None]] = deque()

    def join(self) -> asyncio.Future[None]:
        if not self._waiting:
            self._loop.call_soon(self._resume_one)
        self._waiting.append(resumed := self._loop.create_future())
        return resumed

    def _resume_one(self) -> None:
        resumed = self._waiting.popleft()
        if not resumed.cancelled():
            resumed.set_result(None)
        if self._waiting:
            self._loop.call_soon(self._resume_one)


_queues: Final[WeakValueDictionary[int, _Queue]] = WeakValueDictionary()
"""By the loop's `id`. Only a loop and its tasks keep its queue alive, so a loop that ends leaves nothing."""
