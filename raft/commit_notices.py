"""Times the commit notices of all leaders of a node, with one timer.

A follower learns of a commit from its leader's next append. A notice is needed only if none follows within
`Settings.commit_notice_s`. It wakes each follower, so writes that follow each other closely must not cause any.

Deferred entries (`pacing.py`) leave with the notice. So they wait no longer than that once writes have ended, or
once the follower that gets entries at once has stopped answering.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Generic, TypeVar

from raft.group import Environment, Timer

Leader = TypeVar("Leader")


class CommitNotices(Generic[Leader]):
    """The leaders that have a commit to tell of.

    Attributes:
        due: When the notice of each leader is due, the earliest first.
    """

    def __init__(
        self, environment: Environment, delay_s: float, send: Callable[[Iterable[Leader]], None]
    ) -> None:
        """Create. Once one notice is due, `send` gets all leaders, so that their notices share a batch."""
        self.due: dict[Leader, float] = {}
        self._environment, self._delay_s, self._send = environment, delay_s, send
        self._timer: Timer | None = None

    def add(self, leader: Leader, now: float) -> None:
        """Have a leader's notice sent after the delay, unless one is due earlier."""
        due_at = self.due.setdefault(leader, now + self._delay_s)
        if self._timer is None:
            self._arm(due_at, self._delay_s)

    def postpone(self, leader: Leader, now: float) -> None:
        """Have a leader's notice sent after the delay, and not earlier. A timer that is set stays as it is."""
        self.due.pop(leader, None)
        self.add(leader, now)

    def discard(self, leader: Leader) -> None:
        """Send no notice for a leader. Cancelling a timer costs far less than being woken by it."""
        self.due.pop(leader, None)
        if not self.due:
            self.stop()

    def stop(self) -> None:
        """Cancel the timer."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _arm(self, due_at: float, delay_s: float) -> None:
        self._timer = self._environment.call_later(delay_s, partial(self._fired, due_at))

    def _fired(self, armed_for: float) -> None:
        self._timer = None
        first, now = next(iter(self.due.values())), self._environment.now()
        # A timer may fire a little early, and must not be set again for that rest.
        if first > max(armed_for, now):
            self._arm(first, first - now)
        else:
            leaders, self.due = self.due, {}
            self._send(leaders)
