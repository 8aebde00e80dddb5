"""CPU time in turns, and the ratio of two systems' turns with its standard error."""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.bench.frame import children_cpu_seconds

ALL, ROUTER, NODE = "all", "router", "busiest node"
"""What a figure counts: all processes, or the event loop of the router or of the busiest storage node."""
Reading = dict[str, float]
"""Seconds of CPU so far: `ALL`, and for a cluster `ROUTER` and each storage node's loop under its name."""

QUIET_CORES = 0.1
QUIET_S = 0.05
SETTLING_S_MAX = 120


def of_this_process() -> Reading:
    return {ALL: time.process_time() + children_cpu_seconds()}


def settle(read: Callable[[], Reading]) -> None:
    """Return once a system has done the work that was left over, such as compactions."""
    deadline, last = time.monotonic() + SETTLING_S_MAX, read()[ALL]
    while time.monotonic() < deadline:
        time.sleep(QUIET_S)
        before, last = last, read()[ALL]
        if last - before < QUIET_CORES * QUIET_S:
            return
    raise AssertionError(f"still busy {SETTLING_S_MAX} s after the last request")


class Turn(NamedTuple):
    """The items of one turn, and the CPU seconds that they took."""

    items: int
    used: Reading

    def microseconds(self, counted: str) -> float:
        if counted == NODE:
            seconds = max(each for name, each in self.used.items() if name not in (ALL, ROUTER))
        else:
            seconds = self.used[counted]
        return seconds / self.items * 1e6


class Meter:
    """Records the turns of one system in one row."""

    def __init__(self, read: Callable[[], Reading]) -> None:
        self._read = read
        self._open: tuple[int, Reading] | None = None
        self.turns: list[Turn] = []

    def begin(self, items: int) -> None:
        """Begin a turn, which lasts until the next one or `end`. So it includes work that is done later."""
        self.end()
        self._open = items, self._read()

    def end(self) -> None:
        if self._open is not None:
            (items, before), self._open = self._open, None
            used = {name: each - before[name] for name, each in self._read().items()}
            self.turns.append(Turn(items, used))

    @contextmanager
    def turn(self, items: int) -> Iterator[None]:
        self.begin(items)
        yield
        self.end()

    def settle(self) -> None:
        settle(self._read)


def ratio_of(ours: list[float], theirs: list[float]) -> tuple[float, float]:
    """Return the ratio of the sums of paired turns, and its standard error. That of one pair is NaN."""
    ratio, count = sum(ours) / sum(theirs), len(ours)
    if count == 1:
        return ratio, math.nan
    squares = sum((a - ratio * b) ** 2 for a, b in zip(ours, theirs, strict=True))
    return ratio, math.sqrt(squares * count / (count - 1)) / sum(theirs)
