"""The time of a test, for the awkward source and for its clients."""

import threading
import time

from cli.client.endpoints import Timing

_LOOK_S = 0.02
"""Real seconds after which a sleeper notices that the clock has jumped."""


class Clock:
    """Begins at the real time plus `offset_s`, and runs `speed` times as fast.

    At speed 0 it stands still, and a sleeper moves it on. That suits tests with one thread.
    """

    def __init__(self, speed: float = 1.0, offset_s: float = 0.0):
        self.speed = speed
        self._began_at = time.time() + offset_s
        self._began_real_s = time.monotonic()
        self._skipped_s = 0.0

    def monotonic_s(self) -> float:
        return (time.monotonic() - self._began_real_s) * self.speed + self._skipped_s

    def now_s(self) -> float:
        return self._began_at + self.monotonic_s()

    def advance(self, seconds: float) -> None:
        self._skipped_s += seconds

    def wait(self, stop: threading.Event, seconds: float) -> bool:
        """Sleep for seconds of this clock, or until `stop` is set. Returns whether it is."""
        if not self.speed:
            self.advance(max(seconds, 0))
            return stop.is_set()
        until = self.monotonic_s() + seconds
        while (left_s := until - self.monotonic_s()) > 0:
            if stop.wait(min(left_s / self.speed, _LOOK_S)):
                break
        return stop.is_set()

    def travel(self) -> None:
        """Take the time of a request's way, which is none on this clock."""

    def timing(self) -> Timing:
        """This clock as an `Endpoint` takes it."""
        return Timing(self.now_s, self.monotonic_s, self.wait)
