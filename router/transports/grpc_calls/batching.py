"""Lets single calls that queue for a busy router begin in one turn of its loop.

grpcio accepts one call per turn, however many are waiting. Each request would therefore reach its storage node in a
frame of its own, and be answered in another, whereas HTTP's requests share their frames under load.

grpcio does not tell whether calls queue, so the router finds out by trying. A batch has paid off if it became full
and the router was busy meanwhile. It earns a credit. Any other has only added latency, and costs several. When the
credits are used up, calls begin at once again, and the next trial comes many calls later.
"""

import asyncio
from collections.abc import Callable
from typing import Final

BATCH_CALLS: Final = 8
WAIT_S_MAX: Final = 0.014
"""A batch begins when it is full, or this old. Its calls may come only once the batch before is answered."""
BUSY_SHARE: Final = 0.5
"""The share of a core from which the router counts as busy."""
FAILURE_CREDITS: Final = 5
"""A wait in vain takes about as long as so many full batches save."""
CREDITS_MAX: Final = 4 * FAILURE_CREDITS
TRIAL_INTERVAL_CALLS: Final = 500
"""How many calls must overlap with others until the next trial. So a lone client never waits."""
QUIET_S: Final = 0.03
QUIET_LOOKS: Final = 3
"""No call queues once so many looks, `QUIET_S` apart, have found no new one. A single look may span one turn."""


class CallBatches:
    """The single calls of one server. Each runs inside `async with`, which waits for its batch to begin."""

    def __init__(self, cpu_time: Callable[[], float]) -> None:
        """Create it on the loop. `cpu_time` returns the seconds that this process has computed."""
        self._loop, self._cpu_time = asyncio.get_running_loop(), cpu_time
        self._running = self._arrived = 0
        self._waiting: list[asyncio.Future[None]] = []
        self._opened_at = self._opened_at_cpu = 0.0
        self._credits = 0
        self._calls_until_trial = TRIAL_INTERVAL_CALLS

    @property
    def running(self) -> int:
        """The calls that have begun and not ended."""
        return self._running

    async def wait_until_quiet(self, timeout_s: float) -> None:
        """Return when grpcio seems to have handed over all calls that queue, or after `timeout_s`."""
        until, quiet_looks = self._loop.time() + timeout_s, 0
        while quiet_looks < QUIET_LOOKS and self._loop.time() < until:
            arrived = self._arrived
            await asyncio.sleep(QUIET_S)
            quiet_looks = quiet_looks + 1 if self._arrived == arrived else 0

    async def __aenter__(self) -> None:
        self._arrived += 1
        if self._credits or not self._calls_until_trial:
            await self._join()
        elif self._running:
            self._calls_until_trial -= 1
        self._running += 1

    async def __aexit__(self, *_: object) -> None:
        self._running -= 1

    def _join(self) -> asyncio.Future[None]:
        batch = self._waiting
        batch.append(self._loop.create_future())
        if len(batch) == 1:
            self._opened_at, self._opened_at_cpu = self._loop.time(), self._cpu_time()
            self._loop.call_later(WAIT_S_MAX, self._expire, batch)
        elif len(batch) >= BATCH_CALLS:
            busy_s = self._cpu_time() - self._opened_at_cpu
            self._begin(has_paid_off=busy_s >= BUSY_SHARE * (self._loop.time() - self._opened_at))
        return batch[-1]

    def _expire(self, batch: list[asyncio.Future[None]]) -> None:
        if batch is self._waiting:
            self._begin(has_paid_off=False)

    def _begin(self, *, has_paid_off: bool) -> None:
        batch, self._waiting = self._waiting, []
        change = 1 if has_paid_off else -FAILURE_CREDITS
        self._credits = min(max(self._credits + change, 0), CREDITS_MAX)
        self._calls_until_trial = TRIAL_INTERVAL_CALLS
        # Not at once, or the call that has filled the batch would begin a turn before the others.
        self._loop.call_soon(_wake, batch)


def _wake(batch: list[asyncio.Future[None]]) -> None:
    for call in batch:
        if not call.cancelled():
            call.set_result(None)
