"""The lease that keeps a second replicator from a table. It is renewed by each write of the state.

No two clocks are compared. A new replicator watches the row for a whole lease, and takes it only if it has not
changed. The holder writes items for three quarters of a lease after it *sent* its last successful renewal, so it
has stopped before another can begin. Past that time `guard` holds each write back until a renewal succeeds.

A process can still be paused between `guard` and the sending. BatchWriteItem takes no condition that would stop
such a write, so `applying.py` hands its keys to the next holder, which copies them again.

A transaction that checks the lease would close that gap, at twice the units and with conflicts on one item.
"""

import secrets
import threading
from typing import Final

from cli.base.failures import Stopped
from cli.client.endpoints import Timing
from cli.client.replicator_state import Row, State, StateTable
from cli.copying.following.failures import LeaseHeld, LeaseLost
from cli.copying.following.options import Intervals

SHARE_USED: Final = 0.75
"""The part of the lease in which items are sent. The rest is for those that are on their way."""
GUARD_PAUSE_S: Final = 0.02
"""How often a write that is held back looks whether the lease has been renewed."""


def await_free(
    states: StateTable, name: str, timing: Timing, stop: threading.Event, look_s: float
) -> Row | None:
    """Return a table's row once no replicator holds it, which may take a lease. Raises `LeaseHeld` if one lives."""
    first = row = states.read(name)
    began_at = timing.monotonic_s()
    while first is not None and row is not None and row.holder:
        if row.beat != first.beat:
            raise LeaseHeld(f"another follower is running for {name}: stop it first")
        if timing.monotonic_s() - began_at >= row.lease_s:
            break  # `StateTable.take` fails if it has written since the last look
        if timing.wait(stop, look_s):
            raise Stopped
        row = states.read(name)
    return row


class Lease:
    """One replicator's lease on one table. One thread renews it, and any may call `guard`."""

    def __init__(
        self, name: str, timing: Timing, intervals: Intervals, stop: threading.Event
    ) -> None:
        self._name = name
        self._timing = timing
        self._lease_s = intervals.lease_s
        self._stop = stop
        self._holder = secrets.token_hex(8)
        self._beat = 0
        self._renewed_at = (-float("inf"), 0.0)
        self._is_lost = False

    def take(self, states: StateTable, seen: Row | None, state: State, *, is_resumed: bool) -> None:
        """Take the lease on a row that `await_free` has returned. Raises `LeaseHeld` if another was faster."""
        sent_at = self._clocks()
        if not states.take(
            self._name, seen, self._holder, self._lease_s, sent_at[1], state, is_resumed=is_resumed
        ):
            raise LeaseHeld(f"another follower is running for {self._name}: stop it first")
        self._beat, self._renewed_at = seen.beat + 1 if seen else 1, sent_at

    def store(self, states: StateTable, state: State, *, is_last: bool = False) -> None:
        """Store the state and renew the lease, or free it if `is_last`. Raises `LeaseLost`."""
        sent_at = self._clocks()
        self._beat += 1
        if states.store(self._name, self._holder, self._beat, sent_at[1], state, is_last=is_last):
            self._renewed_at = sent_at
        elif not (is_last and self._is_valid()):  # else the answer to an earlier attempt was lost
            self._is_lost = True
            raise self._loss()

    @property
    def is_lost(self) -> bool:
        """Whether the row has turned out to be another's, or to be gone."""
        return self._is_lost

    def age_s(self) -> float:
        """Return the time since the last renewal was sent."""
        monotonic, wall = self._clocks()
        # The monotonic clock stands still while a machine sleeps, and the other one can be set back.
        return max(monotonic - self._renewed_at[0], wall - self._renewed_at[1])

    def guard(self, stop: threading.Event | None = None) -> None:
        """Return when an item may be sent. Raises `LeaseLost`, or `Stopped` at this event or the replicator's."""
        while not self._is_lost:
            if self._is_valid():
                return
            if self._timing.wait(stop or self._stop, GUARD_PAUSE_S) and not self._is_lost:
                raise Stopped
        raise self._loss()

    def _is_valid(self) -> bool:
        return self.age_s() < SHARE_USED * self._lease_s

    def _clocks(self) -> tuple[float, float]:
        return self._timing.monotonic_s(), self._timing.now_s()

    def _loss(self) -> LeaseLost:
        return LeaseLost(
            f"this follower has lost its lease on {self._name}: another took its place while it was paused or cut"
            " off, the clients have fallen back, or its state was removed. Check the target with `quorate compare`"
        )
