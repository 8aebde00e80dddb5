"""What a leader knows of one follower in one term (pure).

The follower's next index, match index and time of its last answer stay in the core, which commits and steps down by
them (`consensus.ConsensusCore`).

A follower is in one of three states, by where the entry at its next index lies:

    given up          in the held files          in the journal, or not written yet
    --- SNAPSHOT ---|------- CATCH_UP -------|------------- REPLICATE ------------->
                base_index              first_index

The state is not stored, because the log moves too. A success moves a follower to the right, and so does each append
that is sent, before its ack. A reset moves it to the left, and so does a cut of the journal or of the held log.

No state serves to find the end of a follower's log. A new leader takes it to be the end of its own, and a follower
that disagrees says in one reset where to go on (rules 6 and 7 of `guard.py`).
"""

from dataclasses import dataclass
from enum import Enum, auto

from raft.catch_up import CatchUp
from raft.elections import NEVER


class State(Enum):
    """What a follower may be sent. In each state it may also get a heartbeat, which verifies no entry."""

    REPLICATE = auto()
    """All entries that it lacks, without waiting for acks, and the commit index. Only a full link or pacing
    (`pacing.py`) holds entries back."""
    CATCH_UP = auto()
    """One block of the held log at a time, within a window (`catch_up.py`). While no block can be sent, an empty
    append behind the last one finds out whether that was lost."""
    SNAPSHOT = auto()
    """No entries. Now and then a notice tells it to fetch a snapshot (`snapshots.py`), until it reports that it has
    the log up to the notice's index."""


def state_of(previous: int, first_index: int, base_index: int) -> State:
    """Return the state of a follower that needs the entries after `previous`."""
    if previous >= first_index:
        return State.REPLICATE
    return State.CATCH_UP if previous >= base_index else State.SNAPSHOT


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
    """The follower lease in the very ack that `ack_sent_at` is from; 0 before the first."""
    told_commit: int = 0
    """The highest commit index sent to it in an append that lets it act on that index."""
    asked_commit: int | None = None
    """The index whose commit it wants to hear of at once, until that is answered; within the leader's log."""
    prompt_until: float = NEVER
    """Until when none of its entries are deferred, because a read has waited there (`pacing.py`)."""
    snapshot_notice_at: float = NEVER
    """When it was last sent a notice in `State.SNAPSHOT`."""
    catch_up: CatchUp | None = None
    """The flow control of `State.CATCH_UP`."""

    def record_ack(self, sequence: int, sent_at: float, follower_lease_ms: int, now: float) -> None:
        """Record an ack of this term."""
        if sequence > self.ack_sequence:
            self.ack_sequence = sequence
        # A send time that we cannot have stamped yet proves nothing.
        if self.ack_sent_at < sent_at <= now:
            self.ack_sent_at, self.ack_follower_lease_ms = sent_at, follower_lease_ms
