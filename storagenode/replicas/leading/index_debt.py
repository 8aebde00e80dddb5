"""Holds the answers to clients' writes while the partition's global indexes fall behind.

A write's index entries are work that comes after its answer. Routers admit by latency, so they would not see that
work, and a burst would leave a backlog for later. So an answer waits until the indexes lack no more of the changes
up to its own than they take in `LAG_S`, and meanwhile keeps its place in its router's window. The write is
committed, so its wait is no different from a slow network.

That allowance follows the indexes' rate, not the table's. A table can be many times faster, and would then borrow
as many times more in each burst.

Nobody waits for an index that stands still or is being filled. The backlog with which it returns is *deferred*: the
table goes on, a little slower than the index.

A fixed backlog at which writes are refused would not do. A large one lets a burst borrow for minutes, and a small
one stops the table at each election of its index. Weighing a write by its indexes' units would not show that an
index on another node falls behind.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from raft.group import Environment

LAG_S: Final = 0.1
"""The time by which indexes may lag. It exceeds what two batches in a row take on sound machines."""
ROUND_TRIPS: Final = 4
"""Those between distant zones that two batches take beyond that."""
LAG_CHANGES: Final = 50
"""The changes by which indexes may lag beyond that time. So a table with little traffic never waits."""
RATE_S: Final = 1.0
"""About the time over which the indexes' rate is averaged."""
SAMPLE_S_MAX: Final = 0.1
"""The most that one sample counts for in that average. The rate is sampled only while indexes lag, and a long time
without that does not show that they have become slow. So a burst begins with the allowance of the last one."""
HOLD_S_MAX: Final = 1.0
REPAID_SHARE: Final = 0.2
"""The share of the indexes' progress that goes to a deferred backlog. The rest makes room for new writes."""
POLL_S: Final = 0.01
"""How often held answers are checked for their time limits. Those that an index frees are sent at once."""


class _Held(NamedTuple):
    position: int
    until: float
    send: Callable[[], None]


class IndexDebt:
    """The answers of one leadership that wait for its indexes. Positions are those of the feed."""

    def __init__(self, environment: Environment, position: int) -> None:
        """Begin at this position. What the indexes lack up to there is deferred."""
        self._environment = environment
        self._ask: Callable[[], int] | None = None
        self._lag_s = LAG_S
        self._confirmed = self._newest = position
        self._asked_at = environment.now()
        self._rate = self._deferred = 0.0
        self._is_polling = False
        self._held: list[_Held] = []

    def follow(self, confirmed: Callable[[], int], round_trip_s: float) -> None:
        """Let answers wait from now on. `confirmed` returns how far all indexes are that are waited for."""
        self._ask = confirmed
        self._lag_s = LAG_S + ROUND_TRIPS * round_trip_s

    def is_owed(self, position: int, indexed: int) -> bool:
        """Return whether the answers of the newest entry must wait.

        That entry has brought the feed to `position`. All indexes durably have the changes up to `indexed`.
        """
        if self._ask is None or position - indexed <= LAG_CHANGES:
            return False
        self._newest = position
        return position > self._granted()

    def hold(self, position: int, deadline: float, send: Callable[[], None]) -> None:
        """Call `send` once the indexes are near `position`, but halfway to `deadline` at the latest."""
        now = self._environment.now()
        self._held.append(_Held(position, now + min((deadline - now) / 2, HOLD_S_MAX), send))
        self._poll_soon()

    def send_due(self) -> None:
        """Send the answers that need not wait any longer. Call it when an index has answered."""
        if not self._held:
            return
        held, self._held = self._held, []
        now, granted = self._environment.now(), self._granted()
        for each in held:
            if each.position <= granted or now >= each.until:
                each.send()
            else:
                self._held.append(each)

    def release(self) -> None:
        """Send all answers that wait."""
        held, self._held = self._held, []
        for each in held:
            each.send()

    def _granted(self) -> float:
        """Take note of the indexes' progress, and return the position up to which writes may be answered."""
        assert self._ask is not None
        confirmed, now = self._ask(), self._environment.now()
        progress, self._confirmed = confirmed - self._confirmed, confirmed
        passed_s, self._asked_at = now - self._asked_at, now
        weight = SAMPLE_S_MAX / max(passed_s, SAMPLE_S_MAX)
        self._rate = (self._rate * RATE_S + weight * max(progress, 0)) / (
            RATE_S + weight * passed_s
        )
        # They only go back when an index is waited for again.
        self._deferred -= progress if progress < 0 else REPAID_SHARE * progress
        self._deferred = max(min(self._deferred, self._newest - confirmed), 0)
        return confirmed + self._deferred + LAG_CHANGES + self._rate * self._lag_s

    def _poll_soon(self) -> None:
        if self._held and not self._is_polling:
            self._is_polling = True
            self._environment.call_later(POLL_S, self._poll)

    def _poll(self) -> None:
        self._is_polling = False
        self.send_due()
        self._poll_soon()
