"""Holds the writes of the way back until the watch of the old side has looked, and has found no stray write.

A writer asks for a look, and the watch opens the gate as of the moment at which it began one. A watch that has a
suspect, waits for a side or has failed opens nothing, so its silence is enough to stop the writes.

The tables of one command have one application, so a write waits for the watches of all of them.
"""

import math
import threading
from collections.abc import Callable

from cli.base.failures import Stopped
from cli.client.endpoints import Timing
from cli.copying.following.lease import GUARD_PAUSE_S
from cli.copying.following.options import Intervals


class Gate:
    """The gate of one table. Any thread may use it. Times are those of `now`.

    Attributes:
        wake: Is set when a look is asked for.
    """

    def __init__(
        self, timing: Timing, intervals: Intervals, stop: threading.Event, gates: list["Gate"]
    ) -> None:
        """Create it closed, and add it to `gates`, which are those of the command."""
        self.wake = threading.Event()
        self._timing, self._intervals, self._stop = timing, intervals, stop
        self._lock = threading.Lock()
        self._offset = self._asked_from = self._looked_at = -math.inf
        self._gates = gates
        gates.append(self)

    def now(self) -> float:
        """Return a time that never goes back and, unlike the monotonic one, goes on while the machine sleeps."""
        with self._lock:
            monotonic = self._timing.monotonic_s()
            self._offset = max(self._offset, self._timing.now_s() - monotonic)
            return monotonic + self._offset

    @property
    def is_asked(self) -> bool:
        """Whether a write waits for a new look."""
        return self._asked_from > self._looked_at

    def open(self, looked_at: float) -> None:
        """Note that the old table had no stray write at this time."""
        self._looked_at = looked_at

    def remove(self) -> None:
        """Let the other tables go on without this one, which is not followed back."""
        self._looked_at = math.inf

    def wait(self, age_s: float, guard: Callable[[], None]) -> None:
        """Return when each watch has made a look that began no more than `age_s` before this call.

        `guard` may block, and is called before each test. Raises what it raises, or `Stopped`.
        """
        needs = [(each, each.now() - age_s) for each in self._gates]
        while True:
            guard()
            # A look goes stale while this thread waits for the others, or is paused.
            are_open = [
                each._ask(max(need, each.now() - self._intervals.ready_lag_s))
                for each, need in needs
            ]
            if all(are_open) and not self._stop.is_set():
                return
            if self._timing.wait(self._stop, GUARD_PAUSE_S):
                raise Stopped

    def _ask(self, since: float) -> bool:
        """Return whether a look has begun at this time or later, and ask for one if not."""
        with self._lock:
            if self._looked_at >= since:
                return True
            self._asked_from = max(self._asked_from, since)
        self.wake.set()
        return False
