"""A loop with real sockets and threads, whose deadlines a busy machine cannot use up."""

import asyncio
import os
import selectors
import time

from tests.support.own_time import is_another_thread_busy

TURN_S = 10e-6
"""What a turn of the loop counts as. Without it, a task that polls with `sleep(0)` would stop time for ever."""
LOOK_S = 0.05


class _Waiting(selectors.DefaultSelector):
    waited_s = 1000.0  # not 0, which may stand for "never"

    def select(self, timeout=None):
        self.waited_s += TURN_S
        if not timeout:
            return super().select(timeout)
        timeout, cpu_s = min(timeout, LOOK_S), time.process_time()
        events = super().select(timeout)
        is_idle = not (events or is_another_thread_busy(os.getpid()))
        # A thread may have ended its work since the wait has.
        if is_idle and not (events := super().select(0)):
            self.waited_s += timeout
        else:
            self.waited_s += min(time.process_time() - cpu_s, timeout)
        return events


def new_loop():
    """Return a loop whose time counts its turns and its waits, each wait only up to the next timer.

    A wait for a busy thread counts as that thread's CPU time. So a slow or paused process uses up no deadline.
    """
    selector = _Waiting()
    loop = asyncio.SelectorEventLoop(selector)
    loop.time = lambda: selector.waited_s
    return loop


def without_stalls(coroutine):
    """Run a coroutine on such a loop. In `tests/unit`, `asyncio.run` does the same."""
    with asyncio.Runner(loop_factory=new_loop) as runner:
        return runner.run(coroutine)
