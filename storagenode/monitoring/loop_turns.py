"""Measures the longest turn of the event loop, by how late a frequent timer fires."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

TICK_S: Final = 0.025
"""The timer's interval on a busy loop. A turn can be up to this much longer than is reported."""
IDLE_TICK_S: Final = 0.1
"""The timer's interval on an idle loop, where waking the process every `TICK_S` takes 1 % of a core."""
BUSY_SHARE: Final = 0.1
"""A loop is busy if it has used this share of a core since the last tick."""
WINDOW_S: Final = 60.0
"""How long a turn is reported: longer than the usual intervals of scraping."""


class LongestTurn(Collector):
    """The gauge `quorate_event_loop_longest_turn_seconds`. Time in which the process got no CPU counts too."""

    def __init__(self, now: Callable[[], float], cpu_seconds: Callable[[], float]) -> None:
        self._now = now
        self._cpu_seconds = cpu_seconds
        self._last_tick = (now(), cpu_seconds())
        # (when, seconds) of each turn in the window that no later one exceeds; the longest comes first.
        self._turns: deque[tuple[float, float]] = deque()
        self._due = 0.0

    def start(self) -> None:
        """Measure on the running loop, until that ends."""
        self._schedule(TICK_S)

    def _schedule(self, interval_s: float) -> None:
        self._due = self._now() + interval_s
        asyncio.get_running_loop().call_later(interval_s, self._tick)

    def _tick(self) -> None:
        then, used_then = self._last_tick
        self._last_tick = now, used = self._now(), self._cpu_seconds()
        self.note(now, max(now - self._due, 0.0))
        is_busy = used - used_then >= BUSY_SHARE * (now - then)
        self._schedule(TICK_S if is_busy else IDLE_TICK_S)

    def note(self, now: float, turn_s: float) -> None:
        """Record a turn that ended at `now`."""
        turns = self._turns
        while turns and turns[-1][1] <= turn_s:
            turns.pop()
        turns.append((now, turn_s))
        while turns[0][0] < now - WINDOW_S:
            turns.popleft()

    @property
    def seconds(self) -> float:
        """The longest turn of the last `WINDOW_S`."""
        return self._turns[0][1] if self._turns else 0.0

    def collect(self) -> Iterator[Metric]:
        """Yield the gauge."""
        yield GaugeMetricFamily(
            "quorate_event_loop_longest_turn_seconds",
            "The longest time in the last minute for which the event loop answered nobody.",
            self.seconds,
        )
