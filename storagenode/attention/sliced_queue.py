"""Spreads many small pieces of one kind of work over the turns of the loop, a time slice in each."""

from collections.abc import Callable, Sized

from raft.group import Environment
from runtime.time_slice import SLICE_S


class SlicedQueue:
    """Counts the time of work that is done at once, and resumes the work that had to wait in later turns.

    To learn of a new turn costs a callback. So light turns add up until they have taken half of the slice, and
    every turn has at least the other half.
    """

    def __init__(
        self, environment: Environment, length_s: float, waiting: Sized, resume: Callable[[], None]
    ) -> None:
        """Create; `resume` removes one piece of work from `waiting`, and does it."""
        self._environment = environment
        self._length_s = length_s
        self._waiting = waiting
        self._resume = resume
        self._spent_s = 0.0
        self._is_scheduled = False

    def left_s(self) -> float:
        """Return the time that new work may take in this turn. It gets none while older work waits."""
        return 0.0 if self._waiting else self._length_s - self._spent_s

    def charge(self, spent_s: float) -> None:
        """Record the time of new work. Call it also when work was only added to those that wait."""
        self._spent_s += spent_s
        if (self._waiting or self._spent_s > self._length_s / 2) and not self._is_scheduled:
            self._is_scheduled = True
            self._environment.call_soon(self._turn)

    def _turn(self) -> None:
        now = self._environment.now
        began, spent_s = now(), 0.0
        try:
            while self._waiting and spent_s <= self._length_s:
                self._resume()
                spent_s = now() - began
        finally:
            self._is_scheduled, self._spent_s = False, 0.0
            self.charge(spent_s)


class SlicedCalls:
    """Calls functions within a `SlicedQueue`, in their order."""

    def __init__(self, environment: Environment) -> None:
        self._now = environment.now
        self._waiting: dict[Callable[[], None], None] = {}
        self._slice = SlicedQueue(environment, SLICE_S, self._waiting, self._resume)

    def call(self, function: Callable[[], None]) -> None:
        """Call a function now, or in a later turn. One that waits already keeps its place, and is called once."""
        began = self._now()
        if self._slice.left_s() > 0:
            function()
        else:
            self._waiting[function] = None
        self._slice.charge(self._now() - began)

    def _resume(self) -> None:
        function = next(iter(self._waiting))
        del self._waiting[function]
        function()
