"""A leader's evidence that it still leads: acks by time and by sequence, the lease, ReadIndex (pure).

Followers echo the leader's own send time, so no two clocks are ever compared; only their *rates* must agree
within the margin. With the send time they echo their follower lease: how long they will elect nobody else. The
leader's lease ends before the follower leases of a majority do.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable

from raft.elections import NEVER
from raft.group import Settings
from raft.pacing import Pacing
from raft.progress import Progress
from raft.timing import follower_lease_s

_INFINITE = 1 << 62


class Leadership:
    """Evidence gathered in one term of leading. A new object for each term.

    Attributes:
        progress: The record of each follower by its replica id, made at first use. Look up members only.
        is_commit_asked: Whether any of them has an `asked_commit`. It spares each turn a search.
        answered_sent_at: The latest `ack_sent_at` among them.
        rest_s: The `RaftTiming.rest_s` for the election timeout last sent to all followers.
    """

    __slots__ = (
        "answered_sent_at",
        "is_commit_asked",
        "lease_until",
        "pacing",
        "progress",
        "reads",
        "rest_s",
        "term",
    )

    def __init__(self, term: int) -> None:
        self.term = term
        self.pacing = Pacing()
        self.progress: defaultdict[int, Progress] = defaultdict(Progress)
        self.is_commit_asked = False
        self.answered_sent_at = NEVER
        self.rest_s = 0.0
        self.lease_until = NEVER
        self.reads: list[tuple[int, int, Callable[[bool], None]]] = []

    def end_catch_ups(self) -> None:
        """Free the blocks that were read for followers, because this leadership is over."""
        for progress in self.progress.values():
            progress.catch_up = None

    def quorum_time(self, other_voters: Iterable[int], now: float) -> float:
        """The latest moment at which a majority of voters is known to have followed us."""
        times = [self.progress[voter].ack_sent_at for voter in other_voters]
        times.append(now)
        times.sort(reverse=True)
        return times[len(times) // 2]

    def lease_end(self, other_voters: Iterable[int], now: float, settings: Settings) -> float:
        """Return until when, by our clock, the follower leases echoed by a majority of voters certainly hold."""
        share = 1 - settings.clock_drift_margin
        ends = [
            each.ack_sent_at + share * follower_lease_s(each.ack_follower_lease_ms, settings)
            for each in map(self.progress.__getitem__, other_voters)
        ]
        ends.append(now + share * settings.election_min_s)
        ends.sort(reverse=True)
        return ends[len(ends) // 2]

    def quorum_sequence(self, other_voters: Iterable[int]) -> int:
        """The highest sequence that a majority of voters has answered."""
        sequences = [self.progress[voter].ack_sequence for voter in other_voters]
        sequences.append(_INFINITE)
        sequences.sort(reverse=True)
        return sequences[len(sequences) // 2]

    def take_ready_reads(self, quorum_sequence: int, applied: int) -> list[Callable[[bool], None]]:
        """Reads whose round a majority answered and whose index is applied, removed from the queue."""
        ready = [
            callback
            for sequence, index, callback in self.reads
            if sequence <= quorum_sequence and index <= applied
        ]
        if ready:
            self.reads = [
                (sequence, index, callback)
                for sequence, index, callback in self.reads
                if sequence > quorum_sequence or index > applied
            ]
        return ready
