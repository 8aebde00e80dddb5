"""Flow control for a follower that is sent entries from the held log (pure).

A follower stores entries faster than it applies them, and keeps them in memory until then. So the leader stays at
most `WINDOW_BLOCKS` ahead of what the follower has applied. Until the follower has taken a first block, the leader
only guesses where its log ends, and sends no second one.
"""

from collections import deque

from raft.elections import NEVER
from raft.held_format import Block

WINDOW_BLOCKS = 8


class CatchUp:
    """The blocks on their way to one follower. A reset of the follower's next index begins a new one.

    Attributes:
        index: The last entry that was sent, or that the follower is taken to have.
        term: That entry's term, once a block was sent.
        is_reading: Whether the entries after `index` are being read.
        block: Those entries, once they are read.
        verified_at: When the follower was last sent an append that it must check against its log.
    """

    __slots__ = ("_ends", "_window", "block", "index", "is_reading", "term", "verified_at")

    def __init__(self, index: int) -> None:
        self.index = index
        self.term: int | None = None
        self.is_reading = False
        self.block: Block | None = None
        self.verified_at = NEVER
        self._ends: deque[int] = (
            deque()
        )  # the last index of each block that is sent and not applied
        self._window = 1

    @property
    def wants_block(self) -> bool:
        """Whether to read the next block."""
        return len(self._ends) < self._window and self.block is None and not self.is_reading

    def note_sent(self, block: Block, now: float) -> None:
        """Record that the block that was read is on its way."""
        _, self.index, self.term = block.entries[-1]
        self._ends.append(self.index)
        self.block, self.verified_at = None, now

    def note_ack(self, match_index: int, applied_index: int) -> None:
        """Record how far the follower has stored and applied the log."""
        ends = self._ends
        if ends and ends[0] <= match_index:
            self._window = WINDOW_BLOCKS
        while ends and ends[0] <= min(match_index, applied_index):
            ends.popleft()
