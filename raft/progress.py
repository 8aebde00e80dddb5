"""What a leader knows of one follower in one term (pure).

The follower's next index, match index and time of its last answer stay in the core, which commits and steps down by
them (`consensus.ConsensusCore`).
"""

from dataclasses import dataclass

from raft.catch_up import CatchUp
from raft.elections import NEVER


@dataclass(slots=True, eq=False)
class Progress:
    """A leader's record of one voter or learner. A new one stands for a follower that has not answered yet.

    Times are on the leader's clock, and sequences are those of its messages. Apart from `ack_follower_lease_ms` and
    `asked_commit`, no number ever falls, so a late or repeated ack takes nothing back.
    """

    ack_sequence: int = 0
    """The latest message that it has answered. ReadIndex rests on this."""
    success_sequence: int = 0
    """The latest message that it has answered with success; at most `ack_sequence`."""
    reset_sequence: int = 0
    """The last message sent before its latest accepted reset. Resets that answer no later one are ignored."""
    ack_sent_at: float = NEVER
    """The latest send time that it has echoed; never in the future. The lease rests on this."""
    ack_follower_lease_ms: int = 0
    """The follower lease in the very ack that `ack_sent_at` is from; 0 from an older release."""
    told_commit: int = 0
    """The highest commit index sent to it in an append that lets it act on that index."""
    asked_commit: int | None = None
    """The index whose commit it wants to hear of at once, until that is answered; within the leader's log."""
    prompt_until: float = NEVER
    """Until when none of its entries are deferred, because a read has waited there (`pacing.py`)."""
    snapshot_notice_at: float = NEVER
    """When it was last told that it needs a snapshot."""
    catch_up: CatchUp | None = None
    """The flow control while it is sent entries from the held log."""

    def record_ack(self, sequence: int, sent_at: float, follower_lease_ms: int, now: float) -> None:
        """Record an ack of this term."""
        if sequence > self.ack_sequence:
            self.ack_sequence = sequence
        # A send time that we cannot have stamped yet proves nothing.
        if self.ack_sent_at < sent_at <= now:
            self.ack_sent_at, self.ack_follower_lease_ms = sent_at, follower_lease_ms
