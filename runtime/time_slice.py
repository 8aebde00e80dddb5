"""The one rule by which long work shares an event loop with requests: it stops when its time is over.

A count of items, entries or replicas cannot do that, since one of them may cost as much as a thousand others.
Only the moment of a pause may depend on the clock, and never a result that a client sees.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable
from typing import Final
from weakref import WeakValueDictionary

SLICE_S: Final = 0.001
"""How long one kind of work may compute in a turn of the loop. The piece that is under way then is finished."""
ENTRY_SLICES: Final = 3
"""The slices for evaluating one log entry. Each entry costs every replica a sync, so short ones waste capacity."""
SLICE_S_MAX: Final = 0.05
"""The longest slice of work that a slow disk or a busy loop keeps waiting (`TimeSlice.renew`)."""


class TimeSlice:
    """The time that a piece of long work has until it must let the loop go on. It begins when it is made."""

    __slots__ = ("_ends_at", "_now", "_slices", "_waited_s")

    def __init__(self, now: Callable[[], float], slices: int = 1) -> None:
        """Begin a slice. It and its renewals are as long as `slices` usual ones; `now` gives monotonic seconds."""
        self._now = now
        self._slices = slices
        self._ends_at = now() + slices * SLICE_S
        self._waited_s = 0.0

    def is_over(self) -> bool:
        """Whether the work must stop for this turn. Ask after a piece of it, so that each slice does one."""
        return self._now() >= self._ends_at

    def renew(self, waiting_since: float) -> None:
        """Begin the next slice, for work that has been ready since some time.

        Work that gets few slices a second would starve on short ones. So a slice lasts half as long as the work
        has waited for it. The shorter of the last two waits counts: a single stall causes no long turn.
        """
        now = self._now()
        before_s, self._waited_s = self._waited_s, now - max(waiting_since, self._ends_at)
        earned_s = min(before_s / 2, self._waited_s / 2, SLICE_S_MAX)
        self._ends_at = now + max(self._slices * SLICE_S, earned_s)

    async def give_way(self) -> None:
        """Go on at once while there is time left, and otherwise in the next slice."""
        if self.is_over():
            await self.next_slice()

    async def next_slice(self) -> None:
        """Let the loop go on, and begin a new slice in a later turn."""
        self.renew(await own_turn(self._now))

    def give_way_in_thread(self) -> None:
        """In a thread: sleep for one slice if this one is over, so that the loop gets the interpreter's lock.

        A thread that drops the lock for each short call takes it back before the loop has woken up.
        """
        if self._now() >= self._ends_at:
            time.sleep(SLICE_S)
            self._ends_at = self._now() + SLICE_S


def own_turn(now: Callable[[], float]) -> asyncio.Future[float]:
    """Return a future for a later turn of the running loop. Its result is the time at which it was resolved.

    Slices that each end in time would still add up. So all long work of a loop waits in one queue, and each turn
    resumes the oldest.
    """
    loop = asyncio.get_running_loop()
    queue = _queues.get(id(loop))
    if queue is None:
        queue = _queues[id(loop)] = _Queue(loop)
    return queue.join(now)


class _Queue:
    """The work of one loop that waits for a turn, in the order of its arrival."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._waiting: deque[tuple[asyncio.Future[float], Callable[[], float]]] = deque()

    def join(self, now: Callable[[], float]) -> asyncio.Future[float]:
        if not self._waiting:
            self._loop.call_soon(self._resume_one)
        resumed = self._loop.create_future()
        self._waiting.append((resumed, now))
        return resumed

    def _resume_one(self) -> None:
        resumed, now = self._waiting.popleft()
        if not resumed.cancelled():
            resumed.set_result(now())
        if self._waiting:
            self._loop.call_soon(self._resume_one)


_queues: Final[WeakValueDictionary[int, _Queue]] = WeakValueDictionary()
"""By the loop's `id`. Only a loop and its tasks keep its queue alive, so a loop that ends leaves nothing."""
