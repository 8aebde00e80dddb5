"""Grants the steps of a process's jobs: at once while nobody else needs the process, and otherwise in turns.

Turns go in the order of asking, one at a time, and a rest follows each. So a client's request meets one short
step at most. No turn is ever refused, and none lasts longer than `pacing.TURN_S_MAX`: every job ends under any
load, and one that hangs or waits for another holds up nobody.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from runtime.cluster.environment import IDLE, Environment, Timer
from runtime.jobs import pacing
from runtime.jobs.pacing import Pacing, own_rest_s, shared_rest_s


class Turn:
    """Leave for one step.

    Attributes:
        steps: The work of how many steps it holds. A job raises this for work that it cannot divide.
    """

    __slots__ = ("_on_end", "steps")

    def __init__(self, on_end: "Callable[[Turn], None] | None" = None) -> None:
        self.steps = 1.0
        self._on_end = on_end

    def end(self) -> None:
        """Say that the step is done. It does no harm to say so twice, late, or never."""
        on_end, self._on_end = self._on_end, None
        if on_end is not None:
            on_end(self)


class Scheduler:
    """The turns of all jobs of one process."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._pacing = Pacing()
        self._waiting: deque[Callable[[Turn], object]] = deque()
        self._is_taken = False  # by a turn, or the rest after it
        self._since = 0.0  # when the turn began, or when the rest should end
        self._timeout: Timer = IDLE

    def give_way(self) -> None:
        """Have jobs give way for the next `pacing.GIVE_WAY_S`."""
        self._pacing.give_way(self._environment.now())

    @property
    def gives_way(self) -> bool:
        """Whether jobs take turns now."""
        return self._pacing.gives_way(self._environment.now())

    def step_size(self, short: int, full: int) -> int:
        """Return the size for a step now: from `short`, which takes about a millisecond, up to `full`."""
        return self._pacing.step_size(short, full, self._environment.now())

    def ask(self, begin: Callable[[Turn], object]) -> None:
        """Call `begin` when a step may be made, which can be at once."""
        if not self.gives_way:
            begin(Turn())
        elif self._is_taken:
            self._waiting.append(begin)
        else:
            self._grant(begin)

    async def turn(self) -> Turn:
        """Return when a step may be made."""
        granted: asyncio.Future[Turn] = asyncio.get_running_loop().create_future()
        self.ask(lambda turn: turn.end() if granted.cancelled() else granted.set_result(turn))
        return await granted

    @asynccontextmanager
    async def step(self, *, comes_first: bool = False) -> AsyncIterator[None]:
        """Run the body as one step. One that `comes_first` waits for nothing, and the others give way to it."""
        if comes_first:
            self.give_way()
            yield
            return
        turn, began = await self.turn(), self._environment.now()
        try:
            yield
        finally:
            turn.end()
        if self.gives_way and (rest_s := own_rest_s(self._environment.now() - began)):
            await asyncio.sleep(rest_s)

    def _grant(self, begin: Callable[[Turn], object]) -> None:
        turn = Turn(self._rest)
        self._is_taken, self._since = True, self._environment.now()
        self._timeout = self._environment.call_later(pacing.TURN_S_MAX, turn.end)
        begin(turn)

    def _rest(self, turn: Turn) -> None:
        self._timeout.cancel()
        now = self._environment.now()
        rest_s = shared_rest_s(now - self._since, turn.steps)
        self._since = now + rest_s
        self._environment.call_later(rest_s, self._go_on)

    def _go_on(self) -> None:
        self._pacing.note_lateness(self._environment.now() - self._since)
        self._is_taken = False
        if self._waiting:
            self._grant(self._waiting.popleft())


class _Unpaced(Scheduler):
    """Stands in where there are no clients, such as for an engine that a tool has opened."""

    def __init__(self) -> None:
        super().__init__(_Timeless())

    def give_way(self) -> None:
        """Do nothing."""


class _Timeless:
    def now(self) -> float:
        return 0.0

    def call_soon(self, function: Callable[[], None]) -> object:
        raise AssertionError("nothing waits")

    def call_later(self, delay_s: float, function: Callable[[], None]) -> Timer:
        raise AssertionError("nothing waits")


UNPACED: Final[Scheduler] = _Unpaced()
