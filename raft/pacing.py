"""Decides which followers get a leader's new entries at once, and which get them in batches (pure).

A commit needs only a majority, and a message with its sync costs a follower far more than an entry in it. So the
leader works in rounds. The first entry of a round goes to everybody. The voters that acknowledge it first, as many
as a majority needs, get each further entry at once. The other followers get them with the next round's first.

This only delays messages, which Raft allows, so safety does not depend on it.
"""

from collections.abc import Set

from raft.elections import NEVER
from raft.progress import Progress

ROUND_S = 0.02
ROUND_ENTRIES = 16
"""A round ends after this time or so many entries. A follower that lags no more counts as level everywhere."""
QUICK_ACK_S = 0.005
"""If a majority takes longer for a round's first entry, all followers get all its entries at once."""
PROMPT_S = 1.0
"""How long nothing is deferred for a follower after a read has waited there: more are likely to come."""


class Pacing:
    """The present round of one leader.

    Attributes:
        deferred: The followers whose entries wait.
    """

    __slots__ = ("_began_at", "_first_index", "_needed", "_quickest", "deferred")

    def __init__(self) -> None:
        self.deferred: set[int] = set()
        self._began_at = NEVER
        self._first_index = 0
        self._needed = 0
        self._quickest: set[int] = set()

    def may_defer(self, index: int, now: float, voters: int, up: Set[int]) -> bool:
        """Whether some followers may wait for the entries up to `index`. This begins a round if one is due."""
        if now >= self._began_at + ROUND_S or index >= self._first_index + ROUND_ENTRIES:
            self._began_at, self._first_index, self._needed = now, index, voters // 2
            self._quickest.clear()
            return False
        return len(self._quickest) == self._needed and self._quickest <= up

    def is_prompt(self, follower: int, progress: Progress, now: float) -> bool:
        """Whether a follower gets entries at once even while others wait."""
        return follower in self._quickest or now < progress.prompt_until

    def note_ack(self, voter: int, index: int, now: float) -> None:
        """Record that a voter has the log up to `index`."""
        if (
            len(self._quickest) < self._needed
            and index >= self._first_index
            and now < self._began_at + QUICK_ACK_S
        ):
            self._quickest.add(voter)

    def note_read(self, progress: Progress, now: float) -> None:
        """Record that a read waits for a commit on a follower."""
        progress.prompt_until = now + PROMPT_S

    def end_round(self) -> None:
        """Have the next entries go to everybody."""
        self._began_at = NEVER
