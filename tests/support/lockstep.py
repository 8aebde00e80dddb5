"""Threads that run one at a time, on a clock that moves only when all of them wait.

A thread runs until it sleeps or blocks. Then the next one that can go on does, and if none can, the clock jumps to
the earliest deadline. So a run takes no real time beside its work, and repeats whatever else the machine does.
"""

import concurrent.futures.thread
import math
import queue
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from random import Random
from types import SimpleNamespace
from unittest import mock

from cli.client.endpoints import Timing

EPOCH_S = 1_800_000_000.0
READING_S = 1e-6
"""Each reading moves the clock by this much, so that of two events one is the earlier."""
TRAVEL_S = 0.001, 0.02
"""The least and the most time that a request, or its answer, is on its way."""
POLL_S = 0.05


@dataclass(eq=False)
class _Seat:
    """A thread's place in the order. It goes on when `is_met` holds, or at the time `until`."""

    is_met: Callable[[], bool] = lambda: True
    until: float = math.inf
    turn: queue.SimpleQueue = field(default_factory=queue.SimpleQueue)


class Lockstep:
    """A clock like `awkward_source.Clock`. In a `with` statement, it also orders the threads of some packages.

    Their modules, and the pools of `concurrent.futures`, get its threads, events and locks in place of those of
    `threading`. The seed decides how long requests travel, and with that which thread comes first.
    """

    def __init__(self, packages: tuple[str, ...], seed: int = 0):
        self._packages, self._random = (*packages, "concurrent.futures."), Random(seed)
        self._now_s = 0.0
        self._test = self._running = _Seat()
        self._waiting: list[_Seat] = []
        self._failures: list[BaseException] = []
        self._patches = ExitStack()
        self.is_over = False

    def __enter__(self):
        kinds = _Thread, _Timer, _Event, _Lock, _Condition
        own = SimpleNamespace(
            **vars(threading) | {kind.__name__[1:]: partial(kind, self) for kind in kinds}
        )
        for name, module in list(sys.modules.items()):
            if name.startswith(self._packages) and vars(module).get("threading") is threading:
                self._patches.enter_context(mock.patch.object(module, "threading", own))
        queues = SimpleNamespace(SimpleQueue=partial(_Queue, self), Empty=queue.Empty)
        self._patches.enter_context(mock.patch.object(concurrent.futures.thread, "queue", queues))
        return self

    def __exit__(self, kind, *_):
        with self._patches:
            try:
                if kind is None:
                    assert self.block(lambda: not self._waiting, 1), "a thread outlives the test"
            finally:
                self.is_over = True
        if self._failures:
            raise self._failures[0]

    def monotonic_s(self) -> float:
        self._now_s += READING_S
        return self._now_s

    def now_s(self) -> float:
        return EPOCH_S + self.monotonic_s()

    def advance(self, seconds: float) -> None:
        """Jump, as for a machine that was suspended: no thread runs meanwhile."""
        self._now_s += seconds

    def sleep(self, seconds: float) -> None:
        """Let the other threads run for so long."""
        self.block(lambda: False, seconds)

    def travel(self) -> None:
        """Take the time of a request's way."""
        self.sleep(self._random.uniform(*TRAVEL_S))

    def wait(self, stop: threading.Event, seconds: float) -> bool:
        """Sleep for seconds of this clock, or until `stop` is set. Returns whether it is."""
        return self.block(stop.is_set, seconds)

    def timing(self) -> Timing:
        """This clock as an `Endpoint` takes it."""
        return Timing(self.now_s, self.monotonic_s, self.wait, self._random.uniform)

    def wait_until(self, condition: Callable[[], object], timeout_s: float, what: str) -> None:
        """As `waiting.wait_until`, on this clock. The condition may send requests."""
        deadline = self._now_s + timeout_s
        while not condition():
            assert self._now_s < deadline, f"not within {timeout_s} s: {what}"
            self.sleep(POLL_S)

    def block(self, is_met: Callable[[], bool], seconds: float | None = None) -> bool:
        """Let others run until `is_met` holds, or for `seconds`, and return whether it holds. It must not block."""
        if is_met():
            return True
        if self.is_over and threading.current_thread() is threading.main_thread():
            raise AssertionError("the threads have been given up")
        seat = self._running
        seat.is_met, seat.until = is_met, math.inf if seconds is None else self._now_s + seconds
        self._waiting.append(seat)
        self._hand_over()
        try:
            seat.turn.get()
        except BaseException:  # pytest's timeout or Ctrl-C, while another thread runs
            self.is_over = True
            raise
        assert seconds is not None or is_met(), "all threads wait for each other"
        return is_met()

    def enrol(self, work: Callable[[], None]) -> Callable[[], None]:
        """Return what a new thread must run, so that it does `work` in its turns."""
        self._waiting.append(seat := _Seat())

        def in_turns():
            seat.turn.get()
            try:
                work()
            except BaseException as error:  # noqa: BLE001 - the test's thread raises it
                self._failures.append(error)
            self._hand_over()

        return in_turns

    def _hand_over(self) -> None:
        if self.is_over:
            return
        seat = next((it for it in self._waiting if it.until <= self._now_s or it.is_met()), None)
        if seat is None:
            seat = min(self._waiting, key=lambda it: it.until)
            if seat.until == math.inf:
                seat = self._test
            else:
                self._now_s = seat.until
        self._waiting.remove(seat)
        self._running = seat
        seat.turn.put(None)


class _Thread(threading.Thread):
    def __init__(self, clock, **options):
        super().__init__(**options | {"daemon": True})  # after a failure, it may wait for ever
        self._clock, self._is_at_work = clock, False

    def start(self):
        def work(run=self.run):
            try:
                run()
            finally:
                self._is_at_work = False

        self._is_at_work, self.run = True, self._clock.enrol(work)
        super().start()

    def is_alive(self):
        return self._is_at_work

    def join(self, timeout=None):
        self._clock.block(lambda: not self._is_at_work or self._clock.is_over, timeout)


class _Timer(_Thread):
    def __init__(self, clock, seconds, function, arguments):
        cancelled = _Event(clock)
        super().__init__(clock, target=lambda: cancelled.wait(seconds) or function(*arguments))
        self.cancel = cancelled.set


class _Event(threading.Event):
    def __init__(self, clock):
        super().__init__()
        self._clock = clock

    def wait(self, timeout=None):
        return self._clock.block(self.is_set, timeout)


class _Lock:
    def __init__(self, clock):
        self._clock, self._is_held = clock, False

    def __enter__(self):
        self._clock.block(lambda: not self._is_held)
        self._is_held = True

    def __exit__(self, *_):
        self._is_held = False


class _Condition:
    """That of a future. It needs no lock: its holder blocks only in `wait`."""

    def __init__(self, clock):
        self._clock, self._notices = clock, 0

    def acquire(self, *_):
        pass

    release = __enter__ = __exit__ = acquire

    def notify_all(self):
        self._notices += 1

    def wait(self, timeout=None):
        notices = self._notices
        return self._clock.block(lambda: self._notices > notices, timeout)


class _Queue:
    """The work of a pool."""

    def __init__(self, clock):
        self._clock, self._items = clock, deque()
        self.put = self._items.append

    def get(self, block=True):
        if block:
            self._clock.block(self._items.__len__)
        return self.get_nowait()

    def get_nowait(self):
        if not self._items:
            raise queue.Empty
        return self._items.popleft()
