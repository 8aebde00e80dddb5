"""Decides how long a reconciler sleeps between two runs. Every reconciler has one `Schedule`, and no other timer.

After a run, the reconciler first sleeps for the pause that the run has asked for with `pause`, which nothing cuts
short. Then it sleeps until `wake` is called, but no longer than the first of these that applies:

    it has no work               `IDLE_S`
    the last run was postponed   `POSTPONED_S`
    the last run is unfinished   the next of its `retry_s`, if it has any
    the last run named a time    until that time (`run_at`), or its interval if that is shorter
    otherwise                    its interval

A run is unfinished if it raised, if it called `run_again`, or if it could not be made because the admin lacked the
lease or a current catalog. A new schedule counts as unfinished too. So a reconciler with a long interval still runs
soon after a start, and soon after its admin has taken over.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from math import inf
from typing import Final

SETTLE_S: Final = 1.0
"""The default delay between a wake-up and the run. Changes rarely come alone, and one run can handle them all."""
IDLE_S: Final = 86_400.0
"""The longest sleep of a reconciler that has no work. New work wakes it, so any long time would do."""
POSTPONED_S: Final = 1.0
"""The sleep after a run that was not allowed to do anything. Such a run costs nothing, so this can be short."""
PAST_DUE_S: Final = 0.001
"""How long after a named time the run begins, so that rounding cannot make it come just too early."""


class Schedule:
    """The times at which one reconciler runs. The reconciler steers it, and `ReconcileLoop` waits on it."""

    def __init__(
        self,
        interval_s: float | Callable[[], float],
        *,
        retry_s: Sequence[float] = (),
        settle_s: float = SETTLE_S,
        wall_clock: Callable[[], float] | None = None,
    ) -> None:
        """Create the schedule.

        Args:
            interval_s: Seconds from the end of a finished run to the next run. A function is called before each
                sleep.
            retry_s: The sleeps after unfinished runs in a row; the last one repeats. A wake-up or a finished run
                goes back to the first. Without any, the interval applies.
            settle_s: The delay between a wake-up and the run.
            wall_clock: Returns Unix seconds. Only `run_at` needs it.
        """
        self._interval_s, self._retry_s, self._settle_s = interval_s, retry_s, settle_s
        self._wall_clock = wall_clock
        self._wakeup = asyncio.Event()
        self._is_finished = self._is_postponed = False
        self._retries = 0
        self._due_at = inf
        self._pause_s = 0.0

    @property
    def interval_s(self) -> float:
        """Seconds from the end of a finished run to the next run."""
        return self._interval_s() if callable(self._interval_s) else self._interval_s

    def wake(self, *_: object) -> None:
        """Have a run begin soon, also if one is under way. This can be a listener of the catalog."""
        self._wakeup.set()

    def run_again(self) -> None:
        """Mark the present run as unfinished."""
        self._is_finished = False

    def postpone(self) -> None:
        """Mark the present run as not allowed yet, as while deletions are paused."""
        self._is_postponed = True

    def run_at(self, unix_s: float) -> None:
        """Have the next run begin by this time. If that has passed when the present run ends, it is unfinished."""
        assert self._wall_clock is not None, "a schedule that names times needs a wall clock"
        self._due_at = min(self._due_at, unix_s)

    def pause(self, seconds: float) -> None:
        """Allow no run for this long after the present one, which bounds the CPU that expensive runs take."""
        self._pause_s = max(self._pause_s, seconds)

    def begin_run(self) -> None:
        """Drop what the previous run has asked for. The new run counts as finished unless it says otherwise."""
        self._is_finished, self._is_postponed, self._due_at = True, False, inf

    async def sleep(self, *, has_work: bool) -> None:
        """Sleep until the next run is due."""
        pause_s, self._pause_s = self._pause_s, 0.0
        await asyncio.sleep(pause_s)
        with suppress(TimeoutError):
            async with asyncio.timeout(self._next_sleep_s() if has_work else IDLE_S):
                await self._wakeup.wait()
                await asyncio.sleep(self._settle_s)
        if self._wakeup.is_set():
            self._wakeup.clear()
            self._retries = 0

    def _next_sleep_s(self) -> float:
        """Return the seconds to sleep unless woken, and count the retry if it is one."""
        if self._is_postponed:
            return POSTPONED_S
        left_s = inf if self._wall_clock is None else self._due_at - self._wall_clock()
        if self._is_finished and left_s > 0:
            self._retries = 0
            return min(left_s + PAST_DUE_S, self.interval_s)
        if not self._retry_s:
            return self.interval_s
        self._retries = min(self._retries + 1, len(self._retry_s))
        return self._retry_s[self._retries - 1]
