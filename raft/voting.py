"""Votes and candidacies: rules 3, 9, 10 and 11 of `guard.py`, and the gate to an election.

This module handles the messages. `elections.py` holds the state, and explains how follower leases make leader
leases safe.
"""

from raft.consensus import ConsensusCore, Moment
from raft.elections import NEVER, Elections
from raft.group import Configuration, Settings
from raft.journal import GroupJournal
from raft.leases import Leadership
from raft.membership import counted_twice, voters_of
from raft.timing import RaftTiming
from raft.wire import (
    Message,
    PreVoteAnswer,
    PreVoteRequest,
    StaleTerm,
    TimeoutNow,
    VoteGrant,
    VoteRequest,
)

# Retry interval of a new group's founder while it campaigns: the other replicas are being created just now.
EAGER_PAUSE_S = 0.01
EAGER_FOR_S = 2.0
# Any other candidate retries after this share of its node's election timeout: a voter's own may end a moment later.
# The pause doubles with each failed round, up to about the length of an election.
FIRST_PAUSE_SHARE = 1 / 8
DOUBLINGS_MAX = 8


class Voting:
    """The part of a guard that deals with elections, and the state that all parts share."""

    __slots__ = (
        "configuration",
        "core",
        "counted_voters",
        "elections",
        "group",
        "is_voter",
        "journal",
        "leadership",
        "moment",
        "needs_tick",
        "other_voters",
        "others",
        "replica_id",
        "settings",
        "timing",
        "up",
        "voter_count",
    )

    core: ConsensusCore

    def __init__(
        self,
        group: int,
        replica_id: int,
        journal: GroupJournal,
        moment: Moment,
        settings: Settings,
        timing: RaftTiming,
        quiet_until: float,
    ) -> None:
        self.group = group
        self.replica_id = replica_id
        self.journal = journal
        self.moment = moment
        self.settings = settings
        self.timing = timing
        self.up: set[int] = set()  # replicas whose node has a link to ours
        self.elections = Elections(quiet_until)
        self.leadership = Leadership(-1)
        self.others: list[Message] = []  # what may leave only when everything is durable
        self.needs_tick = False
        self.set_configuration(journal.checkpoint.configuration)

    def set_configuration(self, configuration: Configuration) -> None:
        """Set the configuration that this replica has applied."""
        self.configuration = configuration
        voters = voters_of(configuration)
        self.voter_count = len(voters)
        self.is_voter = self.replica_id in voters
        self.other_voters = frozenset(int(v) for v in voters if v != self.replica_id)
        # The other voters, each as often as it counts towards a majority.
        self.counted_voters = (*self.other_voters, *counted_twice(configuration, self.replica_id))
        self.leadership.lease_until = NEVER
        self.leadership.pacing.end_round()

    def _tell_term(self, target: int) -> None:
        self.others.append(StaleTerm(self.group, self.replica_id, target, self.core.term))

    def _adopt_term(self, source: int, term: int) -> None:
        """Take a higher term without voting: the core steps down on a vote request it can never grant."""
        if term > self.core.term:
            self.core.deliver(
                source,
                {"type": "request_vote", "term": term, "last_log_index": -1, "last_log_term": -1},
            )

    def reach_term(self, term: int) -> None:
        """Adopt the term of a committed entry, so that earlier leaders, who may contradict it, are ignored.

        A snapshot may come from a term that no message has reported.
        """
        self._adopt_term(self.replica_id, term)

    def leader_is_alive(self) -> bool:
        """Whether rule 10 forbids supporting a candidate right now."""
        now = self.moment.now
        if self.is_quiet(now):
            return True
        if self.core.is_leader:
            followed_at = self.leadership.quorum_time(self.counted_voters, now)
            return now < followed_at + self.settings.election_min_s
        return now - self.elections.leader_contact_at < self.elections.follower_lease_s

    def expects_leader(self) -> bool:
        """Whether an election is forbidden, or seems needless: we lead, or the leader may be merely late."""
        return self.leader_is_alive() or self.core.is_leader or self.is_within_election_timeout()

    def is_within_election_timeout(self) -> bool:
        """Whether the leader's silence is still taken for a delay."""
        return (
            self.moment.now - self.elections.leader_contact_at < self.elections.election_timeout_s
        )

    def expire_election_timeout(self, peer: int) -> None:
        """End the election timeout if `peer`, which is gone or does not lead, was our leader.

        The follower lease must still run out.
        """
        if peer == self.core.leader:
            self.elections.election_timeout_s = 0.0

    def extend_election_timeout(self, by_s: float) -> None:
        """Extend the election timeout by `by_s`, unless it was ended early."""
        elections = self.elections
        if elections.election_timeout_s:
            elections.election_timeout_s = min(
                elections.election_timeout_s + by_s, self.settings.election_timeout_max_s
            )

    def meet(self, peer: int) -> None:
        """Handle a new link to a replica: a candidate that lacked a majority may have one now."""
        self.up.add(peer)
        self.elections.rounds_in_vain = 0
        self.elections.ask_soon(self._first_pause_s)

    @property
    def _first_pause_s(self) -> float:
        # A new round voids the answers to the last one, so these must have had time to come.
        return self.timing.election_timeout_s * FIRST_PAUSE_SHARE + self.settings.round_trip_s

    @property
    def _election_s(self) -> float:
        """How long an election may take on this node."""
        return max(self.settings.election_min_s, self.timing.election_timeout_s)

    def timeout_s(self) -> float:
        """Return the time until the core's election deadline.

        The core calls this when it receives a leader's message, votes, or stands for election.
        """
        elections, settings = self.elections, self.settings
        if elections.leader_contact_at == self.moment.now:
            return elections.follower_lease_s
        spread = settings.election_max_s / settings.election_min_s - 1
        return self._election_s * (1 + spread * self.moment.random.random())

    def stands_at(self) -> float:
        """When a replica that does not lead needs its next tick, unless a message arrives first."""
        due, elections = self.core.due_at, self.elections
        if not self.is_voter:
            return max(due, self.moment.now + self.settings.election_min_s)
        if self.is_asked_to_stand:
            return due
        # The core's deadline stays expired during our election timeout, and while pre-votes are requested.
        return max(
            due, elections.leader_contact_at + elections.election_timeout_s, elections.next_round_at
        )

    @property
    def is_asked_to_stand(self) -> bool:
        """Whether the leader of this term waits for us to take over."""
        return self.elections.transfer_term == self.core.term

    def is_quiet(self, now: float) -> bool:
        """Whether this replica started so recently that a follower lease from before may still bind it.

        That includes learners and replicas that know of no other voter: a membership change that is not known here
        may have made the lease count.
        """
        return now < self.elections.quiet_until

    def _on_vote_request(self, m: VoteRequest) -> None:
        if m.term < self.core.term:
            self._tell_term(m.source)
            return
        if not m.is_transfer and self.leader_is_alive():
            # Probe: a vote is withheld because a lease may still depend on this replica.
            return
        self.core.deliver(
            m.source,
            {
                "type": "request_vote",
                "term": m.term,
                "last_log_index": m.last_index,
                "last_log_term": m.last_term,
            },
        )

    def _on_vote_grant(self, m: VoteGrant) -> None:
        if m.term == self.core.term and self.counts_vote(m):
            vote = {"type": "response_vote", "term": m.term}
            self.core.deliver(m.source, vote)
            if self.counted_voters.count(m.source) > 1:
                self.core.deliver(m.source, vote)

    def counts_vote(self, m: VoteGrant) -> bool:
        """Whether this is the first grant of a member in this term (rule 9)."""
        return m.source in self.other_voters and self.elections.count_vote(m.term, m.source)

    def _on_pre_vote_request(self, m: PreVoteRequest) -> None:
        journal = self.journal
        theirs, ours = (m.last_term, m.last_index), (journal.last_term, journal.last_index)
        granted = False
        if m.term > self.core.term:
            self.expire_election_timeout(m.source)
            if not self.expects_leader():
                granted = theirs >= ours
                if not granted:
                    # Probe: a pre-vote is refused to a candidate with an older log.
                    self.elections.ask_soon(self._first_pause_s)  # it would vote for us
                elif theirs > ours or m.source < self.replica_id:
                    self.give_way()
        self.others.append(
            PreVoteAnswer(self.group, self.replica_id, m.source, self.core.term, m.round, granted)
        )

    def give_way(self) -> None:
        """Let a better candidate go first. Followers time out together, and would otherwise split the vote."""
        elections = self.elections
        elections.end_round()
        elections.next_round_at = max(
            elections.next_round_at, self.moment.now + 2 * self._first_pause_s
        )

    def _on_pre_vote_answer(self, m: PreVoteAnswer) -> None:
        term = self.core.term
        if m.term > term:
            if not self.leader_is_alive():
                self._adopt_term(m.source, m.term)
        elif m.is_granted and m.source in self.other_voters:
            self.elections.count_pre_vote(term, m.round, m.source)
            self.needs_tick = True

    def preferred_successor(self) -> int | None:
        """Return a voter that has all committed entries, if that spares one which is passed over."""
        passed_over, core = self.moment.passed_over, self.core
        avoided = {m.replica_id for m in self.configuration.members if m.node_id in passed_over}
        others = (self.other_voters & self.up) - avoided if avoided else ()
        level = [voter for voter in others if core.match_index.get(voter, 0) >= core.commit_index]
        return min(level, default=None)

    def _on_timeout_now(self, m: TimeoutNow) -> None:
        if self.is_from_leader(m) and self.is_voter:
            self.elections.transfer_term = m.term
            self.core.deliver(m.source, {"type": "timeout_now", "term": m.term})
            self.needs_tick = True

    def is_from_leader(self, m: TimeoutNow) -> bool:
        """Whether the message comes from the leader of exactly this term (rule 11)."""
        return m.term == self.core.term and self.core.leader == m.source

    def _on_stale_term(self, m: StaleTerm) -> None:
        if self.core.is_leader or not self.leader_is_alive():
            self._adopt_term(m.source, m.term)

    def may_campaign(self) -> bool:
        """The gate that the core passes when its election deadline is over: a transfer, or a pre-vote majority.

        Never for learners and strangers, nor while something committed (a membership change, perhaps) is not
        yet applied.
        """
        core, elections = self.core, self.elections
        if not self.is_voter or not self.has_applied_all():
            return False
        term = core.term
        if self.is_asked_to_stand:
            # Probe: a replica stands for election because its leader has asked it to.
            elections.transfer_term = -1
            elections.flagged_term = term + 1
            return True
        if not self.other_voters:
            return True
        if self.holds_own_follower_lease() or self.is_within_election_timeout():
            return False
        now = self.moment.now
        if elections.has_pre_votes(term, now, self._election_s, self.counted_voters):
            elections.end_round()
            self.moment.elections += elections.leader_contact_at > NEVER
            return True
        if now >= elections.next_round_at:
            if now < elections.eager_until:
                pause = EAGER_PAUSE_S + self.settings.round_trip_s
            else:
                doubled = self._first_pause_s * 2 ** min(elections.rounds_in_vain, DOUBLINGS_MAX)
                pause = min(doubled, self._election_s * (0.5 + self.moment.random.random()))
            number = elections.begin_round(term, now, pause)
            last_index, last_term = self.journal.last_index, self.journal.last_term
            for voter in sorted(self.other_voters):
                self.others.append(
                    PreVoteRequest(
                        self.group, self.replica_id, voter, term + 1, number, last_index, last_term
                    )
                )
        return False

    def holds_own_follower_lease(self) -> bool:
        """Whether rule 10 forbids this replica's own candidacy, since voting for itself also supports a candidate.

        The core's deadline alone is not enough: after a failed transfer to this replica, the next leader's messages
        do not postpone it.
        """
        return self.leader_is_alive()

    def has_applied_all(self) -> bool:
        """Whether nothing committed waits to be applied."""
        return self.core.commit_index <= self.core.applied_index
