"""Tells when the writes that one table has shown must have arrived in the other."""

from collections.abc import Callable
from typing import Final, Protocol

from cli.client.endpoints import Timing
from cli.client.replicator_state import Phase, Row
from cli.copying.following.options import Intervals

DEFAULT_LAG_S: Final = 5.0
"""The lag if neither a flag nor a replicator tells it. It is what a replicator may have and still be ready."""
REPLICATOR_WAIT_S: Final = 120.0
"""How long a replicator may take to catch up with a look. One that needs longer is not fit to be compared."""
READ_STATE_S: Final = 0.25
"""The time between two reads of the replicator's state, which it stores once a second at most."""


class Behind(Exception):
    """The replicator has not caught up in time."""


class Lag(Protocol):
    """One wait after the other."""

    def begin(self) -> None:
        """Begin to wait for the writes that were made until now."""

    def has_passed(self, *, is_decisive: bool) -> bool:
        """Return whether they have arrived. Raises `Behind`, `CommandFailed` or `Stopped`.

        With `is_decisive`, a key will be called different for it, so a replicator's estimate is not enough.
        """


class FixedLag:
    """A lag of so many seconds."""

    def __init__(self, seconds: float, timing: Timing) -> None:
        self._seconds = seconds
        self._now = timing.monotonic_s
        self._until = 0.0

    def begin(self) -> None:
        """Begin to wait."""
        self._until = self._now() + self._seconds

    def has_passed(self, *, is_decisive: bool) -> bool:
        """Return whether the seconds are over."""
        return self._now() >= self._until


class ReplicatorsLag:
    """The lag of a replicator, by the state that it stores.

    The replicator may run on another machine, so its times are compared only with each other. The first state that
    it stores after `begin` has a time that is not before the look. The lag has passed when the replicator is
    current up to a second after that time, which a change may need to reach the stream. That is an estimate,
    because AWS can hide a change behind empty pages. So a decisive wait goes on until the replicator has confirmed
    the time.

    If the replicator has stopped, no write is on its way, and `DEFAULT_LAG_S` applies.

    Attributes:
        has_stopped: Whether a wait has found that no replicator is running.
    """

    def __init__(self, read: Callable[[], Row | None], timing: Timing) -> None:
        """Create it; `read` returns the replicator's row."""
        self.has_stopped = False
        self._read = read
        self._now = timing.monotonic_s
        self._otherwise = FixedLag(DEFAULT_LAG_S, timing)
        self._beat = -1
        self._beat_seen_at = self._read_at = 0.0
        self._first_beat = -1
        self._goal: float | None = None
        self._deadline = self._current_at = 0.0
        self._is_behind = False

    def begin(self) -> None:
        """Begin to wait. A replicator that is still behind an earlier look gets no further time."""
        self._otherwise.begin()
        row = self._running()
        if self._is_behind and row is not None and not self._has_reached_goal(row):
            return
        self._first_beat, self._goal, self._is_behind = self._beat, None, False
        self._deadline = self._now() + REPLICATOR_WAIT_S

    def has_passed(self, *, is_decisive: bool) -> bool:
        """Return whether the replicator has applied what was written before `begin`."""
        if self._is_behind:
            raise Behind
        if self._now() < self._read_at + READ_STATE_S:
            return False
        row = self._running()
        if row is None:
            self.has_stopped = True
            return self._otherwise.has_passed(is_decisive=is_decisive)
        if self._goal is None and row.beat != self._first_beat:
            self._goal = row.stored_at + Intervals().settle_s
        if self._goal is not None and self._has_reached_goal(row):
            progress = row.state.progress
            if (
                not is_decisive
                or progress.confirmed_at is None
                or progress.confirmed_at >= self._goal
            ):
                return True
            if progress.current_at > self._current_at:  # it keeps up, however long its runs are
                self._current_at, self._deadline = (
                    progress.current_at,
                    self._now() + REPLICATOR_WAIT_S,
                )
        self._is_behind = self._now() >= self._deadline
        return False

    def _has_reached_goal(self, row: Row) -> bool:
        return self._goal is not None and row.state.progress.current_at >= self._goal

    def _running(self) -> Row | None:
        """Return the row, unless its replicator has stopped or has been silent for the length of its lease."""
        row = self._read()
        self._read_at = self._now()
        if row is None or not row.holder or row.state.progress.phase is Phase.ENDED:
            return None
        if row.beat != self._beat:
            self._beat, self._beat_seen_at = row.beat, self._read_at
        return row if self._read_at < self._beat_seen_at + row.lease_s else None
