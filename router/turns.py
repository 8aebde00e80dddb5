"""Long work on the loop's thread, in turns with everything else that the loop has to do.

Work is a generator that yields after each step of a millisecond or two. The loop polls its sockets and timers
between two steps, so others wait for one step at most, however many pieces of work there are. A thread would not do
that: the loop would have to win the interpreter's lock back at each of its events, and the other thread gives it up
every 5 ms, or when a call into C is over.
"""

import asyncio
from collections.abc import Callable, Generator
from heapq import heappop, heappush
from itertools import count
from typing import Any, Final, TypeVar

_Result = TypeVar("_Result")

HALF_CLOSED_S: Final = 1.0
"""For this long, work goes on for a client that seems to have left. It may only have ended its sending."""


class Late(Exception):
    """The work was not done in time, its client has left, or the router stops."""


class Turns:
    """Runs work in steps, the smallest piece first, so that under overload most pieces still finish in time."""

    def __init__(self, now: Callable[[], float]) -> None:
        """Create an empty queue of work.

        Args:
            now: Monotonic seconds, the clock of deadlines.
        """
        self._now = now
        self._is_stopping = False
        self._number = count()
        self._waiting: list[
            tuple[int, int, float, Generator[None, None, Any], asyncio.Future[Any]]
        ] = []

    def refuse_waiting(self) -> None:
        """End all work with `Late` at its next step, also that which is still to come."""
        self._is_stopping = True

    async def run(
        self,
        work: Generator[None, None, _Result],
        size: int,
        deadline: float,
        has_left: Callable[[], bool] = lambda: False,
    ) -> _Result:
        """Do the work; returns, or raises, what it does.

        Args:
            work: Yields after each step.
            size: How much it is, in any unit that all work here has.
            deadline: When nobody waits for it any more.
            has_left: Tells whether its client has gone.

        Raises:
            Late: It was not done by then, was not begun in half of that time, or its client has left.
        """
        work = self._while_useful(work, self._now(), deadline, has_left)
        loop = asyncio.get_running_loop()
        done: asyncio.Future[_Result] = loop.create_future()
        heappush(self._waiting, (size, next(self._number), deadline, work, done))
        if len(self._waiting) == 1:
            loop.call_soon(self._step, loop)
        del work
        try:
            return await done
        finally:
            del done  # an exception of it leads back here: all that the work had would stay until a collection

    def _while_useful(
        self,
        work: Generator[None, None, _Result],
        arrived: float,
        deadline: float,
        has_left: Callable[[], bool],
    ) -> Generator[None, None, _Result]:
        # In a long queue each piece would otherwise begin just before its deadline, and none would finish.
        if self._now() > (arrived + deadline) / 2:
            raise Late
        while self._now() <= arrived + HALF_CLOSED_S or not has_left():
            try:
                next(work)
            except StopIteration as end:
                result: _Result = end.value
                return result
            yield
        raise Late

    def _step(self, loop: asyncio.AbstractEventLoop) -> None:
        _, _, deadline, work, done = self._waiting[0]
        try:
            if done.cancelled() or self._is_stopping or self._now() > deadline:
                raise Late
            next(work)
        except StopIteration as end:
            done.set_result(end.value)
        except Exception as error:  # noqa: BLE001 - passed on to the waiting caller
            if not done.cancelled():
                done.set_exception(error)
        else:
            loop.call_soon(self._step, loop)
            return
        finally:
            del work, done  # for the same reason as in `run`
        heappop(self._waiting)
        if self._waiting:
            loop.call_soon(self._step, loop)
