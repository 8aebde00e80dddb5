"""Replacements that switch a rule of `rules.py` off, where that needs more than a constant."""

from dataclasses import replace
from math import inf

import msgspec

from raft.consensus import Moment
from raft.elections import NEVER, Elections
from raft.group import Configuration, ReplicaId
from raft.guard import Guard
from raft.journal import Checkpoint, GroupJournal
from raft.leading import Leading
from raft.membership import SENTINEL_COMMAND
from raft.progress import Progress
from raft.pysyncobj_group import Core
from raft.replica import Replica
from raft.routes import Routes
from raft.timing import RaftTiming
from raft.turns import Turns
from raft.voting import Voting
from raft.wire import ACK_RECEIVED, ACK_SUCCESS, Ack, Append, BadBatch, Message, decode_batch
from tests.simulation.patching import Patch, no, nothing, rewritten
from tests.simulation.raft.observed import ObservedJournal


def untyped(payload: bytes) -> list[Message]:
    try:
        return decode_batch(payload)
    except BadBatch:
        return msgspec.msgpack.decode(payload)[1]  # type: ignore[no-any-return]


def cut_anything(journal: GroupJournal, position: int) -> None:
    index = journal[position][1]
    del journal[position:]
    journal._find_ends()
    journal._log.record_truncation(journal.group, index)
    journal._touch()


def keep_any_tail(journal: GroupJournal, checkpoint: Checkpoint) -> None:
    position = checkpoint.index - journal[0][1]
    if 0 <= position < len(journal):
        del journal[:position]
    else:
        journal[:] = [(SENTINEL_COMMAND, checkpoint.index, checkpoint.term)]
    journal.checkpoint = checkpoint
    journal.commit = max(journal.commit, int(checkpoint.index))
    journal._recount()
    journal.write_base()


def commit_past_the_end(core: Core, applied: int) -> None:
    core._SyncObj__raftLastApplied = int(applied)
    core._SyncObj__raftCommitIndex = max(core._journal.commit, int(applied))


def commit_with_next_batch(journal: GroupJournal, commit: int) -> None:
    if commit != journal.commit:
        journal.commit = commit
        journal._log.note_commit(journal)


def ack_as_of_now(
    progress: Progress, sequence: int, _: float, follower_lease_ms: int, now: float
) -> None:
    progress.ack_follower_lease_ms = follower_lease_ms
    progress.ack_sequence = max(sequence, progress.ack_sequence)
    progress.ack_sent_at = now


def from_any_node(known: Routes, source: int, node: str) -> bool:
    known[source] = node  # type: ignore[assignment]
    return True


def everybody(configuration: Configuration) -> tuple[ReplicaId, ...]:
    return tuple(m.replica_id for m in configuration.members)


def end_follower_lease_too(voter: Voting, peer: int) -> None:
    if peer == voter.core.leader:
        voter.elections.leader_contact_at = NEVER
        voter.core.campaign()


def handle_anew(
    elections: Elections, now: float, follower_lease_s: float, election_timeout_s: float
) -> None:
    elections.leader_contact_at = now
    elections.follower_lease_s, elections.election_timeout_s = follower_lease_s, election_timeout_s


def any_length(named_ms: int, _: object) -> float:
    return named_ms / 1000


def any_delay(timing: RaftTiming, delay_s: float) -> None:
    timing._longest_delay_s = max(timing._longest_delay_s, delay_s)


def only_at_the_start(opener: Turns, made_until: float) -> None:
    vars(opener).setdefault("_quiet_until", made_until + opener.settings.election_min_s)


def tick_once(ticker: Replica) -> None:
    TICK(ticker)
    ticker.guard.needs_tick = False


def apply_at_once(follower: Guard, *, expects_more: bool) -> None:
    follower.needs_tick = True


def only_eagerly(core: Core, at: float = NEVER) -> None:
    if at == NEVER:
        core._SyncObj__raftElectionDeadline = at


def grant_to_any_term(follower: Guard, m: Append) -> bool:
    ack = Ack(m.group, m.target, m.source, m.term, m.sequence, m.sent_at, 0, ACK_RECEIVED)
    follower.early.append(ack)
    return True


def grant_with_success(follower: Guard, m: Append) -> bool:
    end = follower.journal.last_index + 1
    ack = Ack(m.group, m.target, m.source, m.term, m.sequence, m.sent_at, end, ACK_SUCCESS)
    follower.early.append(ack)
    return True


LEASE_WHILE_SYNCING = rewritten(
    Replica,
    "lease_is_valid",
    "now < leadership.lease_until",
    "(self.is_in_flight or now < leadership.lease_until)",
)
LEASE_BY_SENDING = rewritten(
    Replica,
    "show_life",
    "self._core.beat()",
    "self._core.beat(); self.guard.leadership.lease_until = self._host.now() + 5.0",
)
ACK_WITHOUT_LEASE = rewritten(
    Guard,
    "grant_lease",
    "self._handle_leader(m, m.follower_lease_ms, m.election_timeout_ms / 1000)",
    "self._answering = (m.sequence, m.sent_at, m.follower_lease_ms)",
)
NEVER_HUNG: Patch = (Moment, "disk_hangs_at", property(lambda _: inf, nothing))
NEVER_IN_FLIGHT = property(no, nothing)
HANDLE_LEADER = Elections.handle_leader
# The election timeout would hide a broken follower lease.
NO_TIMEOUT: Patch = (
    Elections,
    "handle_leader",
    lambda e, now, follower_lease_s, _: HANDLE_LEADER(e, now, follower_lease_s, 0),
)
TICK = Replica._tick
LEADS = property(lambda g: g.core.is_leader)


def _vote_in_memory(journal: ObservedJournal, term: int, voted_for: int | None) -> None:
    journal.term = term
    journal.voted_for = None if voted_for is None else int(voted_for)


def _vote_with_next_batch(journal: GroupJournal, term: int, voted_for: int | None) -> None:
    _vote_in_memory(journal, term, voted_for)
    journal._log.record_term(journal.group, term, journal.voted_for)


VOTE_IN_MEMORY = (ObservedJournal, "setCurrentTerm", _vote_in_memory)
VOTE_WITH_NEXT_BATCH = (GroupJournal, "setCurrentTerm", _vote_with_next_batch)


def _lease_without_margin(guard: Guard, now: float) -> bool:
    before, guard.settings = guard.settings, replace(guard.settings, clock_drift_margin=0.0)
    try:
        return _RENEW_LEASE(guard, now)
    finally:
        guard.settings = before


_RENEW_LEASE = Leading.renew_lease
LEASE_WITHOUT_MARGIN = (Leading, "renew_lease", _lease_without_margin)
