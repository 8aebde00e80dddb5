"""The guard between the wire and the consensus core. Each rule closes one way in which the core is unsafe.

The numbers up to 11 are those of docs/sources/raft-on-pysyncobj.md, section 3:

 1. Only known message types reach the core, and only by being rebuilt here; nothing is forwarded or unpickled.
    What no replica of ours can have built (a term that elections cannot have reached, terms that fall along a
    log) is dropped.
 2. An ack names the term and the sequence it answers; acks of another term, from strangers, or for entries that
    we do not have are not counted. A higher term makes a leader step down.
 3. The sender of a message of an older term is sent our term, and may adopt it without a vote being cast.
 4. An append is trimmed to what is new before the core sees it, so that it truncates only at a true conflict.
 5. A commit index is clamped to what the same message verified, and moves nothing if it verified nothing.
 6. Gap and conflict are answered here: with our end, or with the end of what is committed.
 7. One reset per round trip, within (match, end + 1], followed by an immediate re-send.
 8. A success never moves the next index back.
 9. Voters are counted, not votes, and only members.
10. A replica that is bound by a follower lease, leads with a fresh quorum, or has just started supports no
    candidate, unless the leader itself requested the election.
11. Only the leader of exactly this term may request one.
12. A follower whose later ack claims less than an earlier one has lost those entries: it no longer counts for
    them, and they are sent again.
13. Leases go on during a sync. A follower grants them to the leader that it already follows, with an ack that
    claims no entry, once their term is durable. A leader takes only the echoed time and sequence from acks.

The guard is pure in (state, message, time of the turn): no socket, no clock. Messages to send gather in `early`
and `others`; `take_sendable` decides when they may leave. Any exception ends the replica.
"""

from collections.abc import Callable
from typing import Any

from raft.compaction import Compaction
from raft.consensus import Moment
from raft.elections import NEVER
from raft.group import BLANK_INDEX, LogIndex, Settings, Term
from raft.journal import GroupJournal, ReplicaFailure
from raft.leading import Leading
from raft.pacing import PROMPT_S, ROUND_S
from raft.snapshots import is_useful
from raft.timing import RaftTiming, follower_lease_s
from raft.wire import (
    ACK_RECEIVED,
    ACK_RESET,
    ACK_SUCCESS,
    INDEX,
    Ack,
    Append,
    CommitRequest,
    Entry,
    Message,
    PreVoteAnswer,
    PreVoteRequest,
    SnapshotNotice,
    StaleTerm,
    TimeoutNow,
    VoteGrant,
    VoteRequest,
)

# A term this far ahead of ours is nonsense: elections at a rate of one per millisecond take longer than 30 years.
# (Adopting it could bring the group near the end of what the log's format can hold.)
TERM_STEP_MAX = 1 << 40
# A blank replica knows no generation yet, so it takes any term below this one.
FIRST_TERM_MAX = 1 << 60
# With more than this in memory, a follower reports as applied only what its checkpoint covers. So it is sent no
# further held entries while its owner takes no checkpoint, as during a repair.
JOURNAL_BYTES_MAX = 256 << 20


class Guard(Leading):
    """One replica's guard. It adds what a follower does to `Voting` and `Leading`, and dispatches the messages."""

    __slots__ = (
        "_answering",
        "_applies_at",
        "_prompt_until",
        "is_apply_deferred",
        "leader_commit_index",
        "on_snapshot_notice",
    )

    def __init__(
        self,
        group: int,
        replica_id: int,
        journal: GroupJournal,
        moment: Moment,
        settings: Settings,
        timing: RaftTiming,
        quiet_until: float,
        compaction: Compaction,
    ) -> None:
        super().__init__(group, replica_id, journal, moment, settings, timing, quiet_until)
        self.compaction = compaction
        self.leader_commit_index = 0
        self.lease_off_term = -1
        self.sequence = 0
        self.early = []
        self.needs_push = False
        self.wants_notice = False
        self.dropped = 0
        self.on_snapshot_notice: Callable[[int, LogIndex, Term], None] = _ignore_notice
        self.is_bulk_blocked = _never_blocked
        self.is_paced = False
        # On a follower, whether committed entries wait without a request for a tick. See `_apply_soon`.
        self.is_apply_deferred = False
        self._applies_at = self._prompt_until = NEVER
        # The sequence, send time and follower lease that the next ack echoes.
        self._answering: tuple[int, float, int] = (0, 0.0, 0)

    # sending, for the core (it calls `send`) and for ourselves

    def send(self, node: int, message: dict[str, Any]) -> bool:
        """Turn the core's message into ours and queue it."""
        kind = message["type"]
        target = int(node)
        core = self.core
        if kind == "next_node_idx":
            ack = ACK_SUCCESS if message["success"] else ACK_RECEIVED
            if message["reset"]:
                ack = ACK_RESET
            self.acknowledge(target, message["next_node_idx"], ack)
        elif kind == "request_vote":
            term = message["term"]
            self.others.append(
                VoteRequest(
                    self.group,
                    self.replica_id,
                    target,
                    term,
                    message["last_log_index"],
                    message["last_log_term"],
                    self.elections.flagged_term == term,
                )
            )
        elif kind == "response_vote":
            self.others.append(VoteGrant(self.group, self.replica_id, target, message["term"]))
        elif kind == "timeout_now":
            self.lease_off_term = core.term
            self.leadership.lease_until = NEVER
            self.others.append(TimeoutNow(self.group, self.replica_id, target, message["term"]))
        else:
            raise ReplicaFailure(f"the core sends {kind}")
        return True

    def acknowledge(self, target: int, next_index: int, kind: int) -> None:
        """Queue an ack of the message being answered."""
        sequence, sent_at, follower_lease_ms = self._answering
        if sequence:
            journal = self.journal
            is_full = journal.log_bytes > JOURNAL_BYTES_MAX
            (self.early if kind == ACK_RECEIVED else self.others).append(
                Ack(
                    self.group,
                    self.replica_id,
                    target,
                    self.core.term,
                    sequence,
                    sent_at,
                    next_index,
                    kind,
                    follower_lease_ms,
                    journal.checkpoint.index if is_full else self.core.applied_index,
                )
            )

    def take_sendable(self) -> list[Message]:
        """Dequeue the messages that may be sent now: all if the log is durable, else at most the `early` ones.

        A replica whose disk hangs falls silent, so that the others do without it.
        """
        journal, moment = self.journal, self.moment
        sendable: list[Message] = []
        if journal.is_durable:
            sendable = [*self.early, *self.others]
            self.early, self.others = [], []
        elif self.early and moment.now < moment.disk_hangs_at and journal.is_term_durable:
            if self.settings.send_before_sync and journal.is_configuration_durable:
                sendable, self.early = [*self.early], []
            else:
                sendable = [m for m in self.early if not _speaks_of_log(m)]
                self.early = [m for m in self.early if _speaks_of_log(m)]
        return sendable

    def drop_outbox(self) -> None:
        """Discard the queued messages. Any message may be lost, and acks of removed entries must be."""
        self.early.clear()
        self.others.clear()

    # receiving

    def receive(self, message: Message) -> None:
        """Act on a message addressed to this replica."""
        if message.term > self.core.term + TERM_STEP_MAX and not (
            self.journal.checkpoint.index == BLANK_INDEX and message.term < FIRST_TERM_MAX
        ):
            self.dropped += 1
            return
        _HANDLERS[type(message)](self, message)

    def _deliver_bare(self, source: int, term: int, commit: int) -> None:
        self.core.deliver(source, {"type": "append_entries", "term": term, "commit_index": commit})

    def _handle_leader(
        self, m: Append | SnapshotNotice, follower_lease_ms: int, election_timeout_s: float
    ) -> bool:
        """Record a leader's message and grant the follower lease it requests; False if its term is over."""
        core, source, term = self.core, m.source, m.term
        current = core.term
        if term < current:
            # Probe: a deposed leader is told the newer term.
            self._tell_term(source)
            return False
        if term == current and core.is_leader:
            raise ReplicaFailure(f"two leaders in term {term}")
        settings = self.settings
        if source in self.up:
            election_timeout_s = min(
                max(election_timeout_s, self.timing.election_timeout_s),
                settings.election_timeout_max_s,
            )
        else:
            election_timeout_s = (
                0.0  # a dead process's last message may be read after its link closed
            )
        self.elections.handle_leader(
            self.moment.now, follower_lease_s(follower_lease_ms, settings), election_timeout_s
        )
        self._answering = (m.sequence, m.sent_at, follower_lease_ms)
        return True

    def grant_lease(self, m: Append) -> bool:
        """Answer an append with nothing but a follower lease (rule 13). False if it is not from our leader.

        This touches neither core nor log. The lease binds from now on, so also against vote requests that came
        earlier and still wait for the sync. A restart forgets it, like any other, and the quiet time covers that:
        the ack leaves only when the term is durable, and with it the replica, which is then not created anew.
        """
        if not self.follows(m):
            return False
        self._handle_leader(m, m.follower_lease_ms, m.election_timeout_ms / 1000)
        self.acknowledge(m.source, 0, ACK_RECEIVED)
        return True

    def follows(self, m: Append) -> bool:
        """Whether the sender is the known leader of our term, so that we have voted in no later one."""
        return m.term == self.core.term and m.source == self.core.leader

    def _on_append(self, m: Append) -> None:
        source = m.source
        if not self._handle_leader(m, m.follower_lease_ms, m.election_timeout_ms / 1000):
            return
        compaction = self.compaction
        compaction.common_index = m.common_index
        if compaction.chain.files:
            compaction.release()
        if m.commit > self.leader_commit_index:
            self.leader_commit_index = m.commit
        previous, previous_term, entries = m.previous_index, m.previous_term, m.entries
        if not previous:
            self._deliver_bare(source, m.term, self.commit_unverified(m))
            self.acknowledge(source, 0, ACK_RECEIVED)
            return
        if not self.is_sound(m):
            self.dropped += 1
            return
        verified = previous + len(entries)
        journal = self.journal
        first, last = journal.first_index, journal.last_index
        if previous < first:
            # Below our base everything is committed, hence equal.
            # Probe: an append begins below what the follower has compacted.
            entries = [entry for entry in entries if entry[INDEX] > first]
            previous, previous_term = first, journal.term_at(first)
            verified = max(verified, first)
        if previous > last or journal.term_at(previous) != previous_term:
            self._refuse(m, previous, last)
            return
        fresh = self.without_known(entries, last)
        commit = self.clamped(m.commit, verified)
        if not fresh:
            self._deliver_bare(source, m.term, commit)
            self.acknowledge(source, verified + 1, ACK_SUCCESS)
        else:
            start = fresh[0][INDEX]
            if start <= last:
                # Probe: a new leader overwrites a follower's uncommitted entries.
                self.check_conflict(start)
            self.core.deliver(
                source,
                {
                    "type": "append_entries",
                    "term": m.term,
                    "commit_index": commit,
                    "entries": fresh,
                    "prevLogIdx": start - 1,
                    "prevLogTerm": journal.term_at(start - 1),
                },
            )
        if self.core.commit_index > self.core.applied_index:
            self._apply_soon(expects_more=bool(fresh) and commit < verified)

    def _apply_soon(self, *, expects_more: bool) -> None:
        """Request the tick that applies a follower's committed entries, unless they can wait for the next append.

        A tick and a write to the engine cost more than the entry in them. So while entries keep coming, a follower
        applies them once in `ROUND_S`. After new entries that are not committed yet, it expects more: at
        least the notice of their commit. Should nothing come, the replica's timer does (`ticks_at`).
        """
        now = self.moment.now
        if expects_more and self._prompt_until <= now < self._applies_at:
            self.is_apply_deferred = True
        else:
            self._applies_at = now + ROUND_S
            self.needs_tick = True

    def ticks_at(self) -> float:
        """When a replica that does not lead needs its next tick. With deferred entries, that is overdue."""
        return NEVER if self.is_apply_deferred else self.stands_at()

    def is_sound(self, message: Append) -> bool:
        """Whether a correct leader can have built this append: no gap, no empty command, no falling terms."""
        expected, before = message.previous_index, message.previous_term
        for command, index, term in message.entries:
            expected += 1
            if index != expected or not before <= term <= message.term or not command:
                return False
            before = term
        return True

    def check_conflict(self, index: int) -> None:
        """Check that a conflict with the leader at `index` does not touch a committed entry (rule 4)."""
        if index <= self.core.commit_index:
            raise ReplicaFailure(f"the leader conflicts at {index}, which is committed")

    def commit_unverified(self, message: Append) -> int:
        """The commit index that a message which verified nothing may set: none (rule 5)."""
        return 0

    def clamped(self, commit: int, verified: int) -> int:
        """The commit index that a message which verified the log up to `verified` may set (rule 5)."""
        return commit if commit < verified else verified

    def without_known(self, entries: list[Entry], last: int) -> list[Entry]:
        """Return `entries` without the leading ones that the log already has with the same term (rule 4)."""
        journal = self.journal
        known = 0
        for _, index, term in entries:
            if index > last or journal.term_at(index) != term:
                break
            known += 1
        return entries[known:] if known else entries

    def _refuse(self, m: Append, previous: int, last: int) -> None:
        if previous <= last:
            # Probe: an append is refused because the entry before it has another term.
            self.check_conflict(previous)
        self._deliver_bare(m.source, m.term, 0)
        self.acknowledge(m.source, self.resume_at(previous, last), ACK_RESET)

    def resume_at(self, previous: int, last: int) -> int:
        """Return where a leader resumes: after a gap, or (one round trip) after the commit index (rule 6)."""
        return last + 1 if previous > last else self.core.commit_index + 1

    def ask_commit(self, index: int) -> None:
        """Apply what is committed, and ask the leader, if it is reachable, to report at once when `index` is."""
        self._prompt_until = self.moment.now + PROMPT_S
        self.needs_tick |= self.is_apply_deferred
        core = self.core
        leader = core.leader
        if leader is not None and leader != self.replica_id and leader in self.up:
            self.others.append(
                CommitRequest(self.group, self.replica_id, int(leader), core.term, index)
            )

    # snapshots

    def _on_snapshot_notice(self, m: SnapshotNotice) -> None:
        # A notice carries no timeouts. It follows an append, whose election timeout stays in force.
        if not self._handle_leader(m, 0, self.elections.election_timeout_s):
            return
        self._deliver_bare(m.source, m.term, 0)
        core = self.core
        if self.has_committed_entry(m.index, m.index_term):
            # Probe: a follower is offered a snapshot that it no longer needs.
            self.acknowledge(m.source, m.index + 1, ACK_SUCCESS)
            return
        self.acknowledge(m.source, 0, ACK_RECEIVED)
        if is_useful(m.index, core.commit_index, core.applied_index):
            self.on_snapshot_notice(m.source, LogIndex(m.index), Term(m.index_term))

    def has_committed_entry(self, index: int, term: int) -> bool:
        """Whether this log has an entry that the leader has committed, and so all before it.

        After a conflict the leader goes back to our commit index, which may lie below what it has kept for us.
        """
        journal = self.journal
        return index <= self.core.commit_index or (
            index <= journal.last_index and journal.term_at(index) == term
        )

    def snapshot_installed(self, index: int) -> None:
        """Report to the leader, if one is known, that the log now begins at a snapshot at `index`."""
        leader = self.core.leader
        self.drop_outbox()
        if leader is not None and leader != self.replica_id:
            self.acknowledge(int(leader), index + 1, ACK_SUCCESS)


def _speaks_of_log(message: Append | Ack) -> bool:
    """Whether an early message has entries or a commit index for its receiver, and not just a lease."""
    return type(message) is Append and message.previous_index > 0


def _ignore_notice(source: int, index: LogIndex, term: Term) -> None:
    """Ignore a snapshot notice; the default until the replica is wired up."""


def _never_blocked(target: int, entries: list[Entry]) -> bool:
    """Never block entries; the default until the replica is wired up."""
    return False


_HANDLERS: dict[type, Callable[[Guard, Any], None]] = {
    Append: Guard._on_append,
    Ack: Guard._on_ack,
    VoteRequest: Guard._on_vote_request,
    VoteGrant: Guard._on_vote_grant,
    PreVoteRequest: Guard._on_pre_vote_request,
    PreVoteAnswer: Guard._on_pre_vote_answer,
    TimeoutNow: Guard._on_timeout_now,
    StaleTerm: Guard._on_stale_term,
    SnapshotNotice: Guard._on_snapshot_notice,
    CommitRequest: Guard._on_commit_request,
}
