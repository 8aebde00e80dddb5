"""One replica: guard, core and journal of a group, joined to the owner's state machine. Implements `Group`.

The host drives it through a turn: `receive` for each message, then `advance` (tick, apply, roles), then `report`,
then, when all machines of the turn are flushed, `finish` (reads, sends) and `route` (what may leave does).
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, Protocol

from raft.commit_notices import CommitNotices
from raft.compaction import Compaction
from raft.consensus import Moment
from raft.elections import NEVER
from raft.group import (
    BLANK_INDEX,
    GENERATION_SHIFT,
    Applied,
    Configuration,
    GroupId,
    GroupStatus,
    LogIndex,
    Member,
    NodeId,
    Outcome,
    ReplicaId,
    Role,
    Settings,
    StateMachine,
    Term,
)
from raft.guard import Guard
from raft.held_format import Block
from raft.held_log import HeldLog
from raft.journal import ENTRY_OVERHEAD_BYTES, Checkpoint, GroupJournal
from raft.membership import (
    COMMAND_CONFIGURATION,
    COMMAND_PAYLOAD,
    ConfigurationHistory,
    applied_of,
    encode_configuration,
    why_not,
)
from raft.node_log import NodeLog
from raft.pysyncobj_group import Core
from raft.routes import Routes
from raft.snapshots import is_useful
from raft.timing import RaftTiming
from raft.voting import EAGER_FOR_S
from raft.wire import NO_LIMIT, Entry, Message

# Maximum proposals that wait for their outcome; the replica accepts no more.
PENDING_MAX = 1024
# Maximum messages that wait for their group's fsync; further ones are dropped, as if lost on the way.
INBOX_MAX = 4096

_PAYLOAD_TYPE: Final = bytes([COMMAND_PAYLOAD])
_CONFIGURATION_TYPE: Final = bytes([COMMAND_CONFIGURATION])


def outcome_of(proposed_in: int, term: int) -> Outcome:
    """What became of a proposal at whose index an entry of `term` was applied."""
    return Outcome.COMMITTED if proposed_in == term else Outcome.REJECTED


class ReplicaHost(Protocol):
    """The host as a replica uses it; implemented by `turns.Turns`."""

    settings: Settings
    core_settings: object
    log: NodeLog
    held: HeldLog
    moment: Moment
    notices: CommitNotices["Replica"]
    timing: RaftTiming
    now: Callable[[], float]

    def enter(self) -> None:
        """Read the clock into the `Moment` that cores, guards and the host share."""

    def call_soon(self, function: Callable[[], None]) -> None:
        """Call in a later turn of the loop, unless the host has stopped by then."""

    def is_up(self, node: NodeId) -> bool:
        """Whether a link to that node is usable."""

    def is_bulk_blocked(self, node: NodeId, entries: list[Entry]) -> bool:
        """Whether entries for that node must wait: its link is full, or it had its share of this turn."""

    def activate(self, replica: "Replica") -> None:
        """Schedule a replica for the coming turn (or the present one)."""

    def call_when_writable(self, replica: "Replica") -> None:
        """Call the owner of a leader that refused a proposal as soon as it accepts proposals again."""

    def may_apply(self, replica: "Replica") -> bool:
        """Whether this replica's state machine can take entries; if not, the replica is woken when it can."""

    def note_applied(self, replica: "Replica") -> None:
        """Record that this replica's state machine has writes that await the flush."""


class Replica:
    """One replica of a Raft group. `group.Group` states what its owner may rely on."""

    __slots__ = (
        "_core",
        "_history",
        "_host",
        "_joint_index",
        "_led_term",
        "_new_reads",
        "_pending",
        "_pending_configuration",
        "_ready_term",
        "_seen",
        "_transfer_target",
        "_transferring_until",
        "_wants_transfer",
        "bucket",
        "group",
        "guard",
        "inbox",
        "is_failed",
        "is_in_flight",
        "journal",
        "machine",
        "on_writable",
        "outcomes",
        "replica_id",
        "routes",
        "wants_write",
    )

    def __init__(
        self,
        host: ReplicaHost,
        journal: GroupJournal,
        machine: StateMachine,
        on_writable: Callable[[], None],
        quiet_until: float,
    ) -> None:
        self._host = host
        self.journal = journal
        self.group = journal.group
        self.replica_id = journal.replica_id
        self.machine = machine
        self.on_writable = on_writable
        checkpoint = journal.checkpoint
        self._history = ConfigurationHistory(checkpoint.index, checkpoint.configuration)
        self.guard = guard = Guard(
            self.group,
            self.replica_id,
            journal,
            host.moment,
            host.settings,
            host.timing,
            quiet_until,
            Compaction(host, journal, partial(host.activate, self)),
        )
        # The replica sends through its guard, and the guard calls the replica back.
        guard.on_snapshot_notice = self._on_snapshot_notice
        guard.is_bulk_blocked = self._is_bulk_blocked
        self._core = Core(
            guard,
            journal,
            host.core_settings,
            self._apply,
            partial(host.may_apply, self),
            self._on_elected,
            machine.outdated,
        )
        if quiet_until != NEVER:
            self._core.campaign(quiet_until)
        self.routes = Routes(guard, self._core)
        self.routes.learn(checkpoint.configuration.members, host.is_up)
        self.inbox: list[tuple[NodeId, Message]] = []
        self.is_in_flight = False
        self.is_failed = False
        self.wants_write = False
        self.bucket: float = float("inf")  # the earliest timer bucket that this replica stands in
        self.outcomes: list[tuple[Callable[[Outcome, LogIndex], None], Outcome, LogIndex]] = []
        self._pending: dict[int, tuple[int, Callable[[Outcome, LogIndex], None]]] = {}
        self._pending_configuration = 0
        self._joint_index = 0  # of this leader's entry that begins or ends a joint configuration
        self._new_reads: list[Callable[[bool], None]] = []
        self._led_term = -1  # the term of the leadership last reported to the state machine
        self._ready_term = -1  # the term in which `leader_ready` was last reported
        self._transferring_until = NEVER
        self._wants_transfer = False  # asked for, and not sent yet
        self._transfer_target: ReplicaId | None = None
        self._seen: object = None  # the view and the right to vote that were last reported

    # Group: what the owner sees

    @property
    def group_id(self) -> GroupId:
        """The group's number."""
        return GroupId(self.group)

    @property
    def is_leader(self) -> bool:
        """Whether this replica leads and has applied an entry of this term (hint only)."""
        core = self._core
        return core.is_leader and self._ready_term == core.term and not self.is_failed

    @property
    def leader(self) -> Member | None:
        """The leader that this replica knows of (hint only)."""
        leader = self._core.leader
        return None if leader is None or self.is_failed else self.routes.member(leader)

    @property
    def term(self) -> Term:
        """Current term."""
        return Term(self._core.term)

    @property
    def payload_bytes_max(self) -> int:
        """The largest payload. A larger one might not fit into a frame."""
        return self._host.settings.payload_bytes_max

    @property
    def accepts_proposals(self) -> bool:
        """Whether this is a ready leader with no write in flight. After a False, `on_writable` will be called."""
        core = self._core
        if core.is_leader and self._ready_term == core.term and not self.is_failed:
            if (
                not self._host.log.in_flight
                and len(self._pending) < PENDING_MAX
                and self._joint_index <= core.applied_index
                and self._transferring_until < self._host.now()
            ):
                return True
            self._host.call_when_writable(self)
        self.wants_write = True
        return False

    def propose(self, payload: bytes, on_outcome: Callable[[Outcome, LogIndex], None]) -> bool:
        """Append to the log; the callback comes exactly once, when the entry is applied or lost."""
        if len(payload) > self.payload_bytes_max:
            raise ValueError(f"payload of {len(payload)} bytes, limit {self.payload_bytes_max}")
        return self._propose(_PAYLOAD_TYPE + payload, on_outcome) is not None

    def _propose(
        self, command: bytes, on_outcome: Callable[[Outcome, LogIndex], None]
    ) -> int | None:
        if not self.accepts_proposals:
            return None
        self._host.enter()
        index = self._core.propose(command)
        self._pending[index] = (self._core.term, on_outcome)
        self.guard.needs_push = True
        self._host.activate(self)
        return index

    def change_configuration(
        self, configuration: Configuration, on_outcome: Callable[[Outcome, LogIndex], None]
    ) -> bool:
        """Propose new members; in force once applied. One change at a time, one voter per change.

        False: we do not lead, do not accept, or a change is under way. ValueError: it may not follow the
        present configuration (`membership.why_not`).
        """
        reason = why_not(self._history.current, configuration, self.replica_id)
        if reason is not None:
            raise ValueError(reason)
        if not self.may_change_configuration():
            return False
        command = _CONFIGURATION_TYPE + encode_configuration(configuration)
        index = self._propose(command, on_outcome)
        if index is None:
            return False
        self._pending_configuration = index
        if configuration.joint or self._history.current.joint:
            # Nothing follows this entry until it is applied, so whoever has a longer log knows of its commit.
            # Otherwise the incoming voter could refuse its vote to all others, and not know that it may stand.
            self._joint_index = index
        self.guard.leadership.pacing.end_round()
        return True

    def may_change_configuration(self) -> bool:
        """Whether no change is under way; on election all of the log counts as one."""
        return self.guard.is_readable and self._pending_configuration <= self._core.applied_index

    def ask_writable(self) -> None:
        """Have the owner called in the first turn that takes a proposal."""
        self._host.call_when_writable(self)
        self._host.activate(self)

    def learn_commit(self, index: LogIndex, term: Term) -> bool:
        """Mark an entry as committed, which the owner knows from elsewhere. False if the log lacks it."""
        if self.is_failed or not self.journal.learn_commit(index, term):
            return False
        self._core.learn_commit()
        self.guard.needs_tick = True
        self._host.activate(self)
        return True

    def is_in_generation(self, generation: int) -> bool:
        """Whether messages of that generation are for this replica. A blank one adopts the first it receives."""
        checkpoint = self.journal.checkpoint
        return generation == checkpoint.term >> GENERATION_SHIFT or checkpoint.index == BLANK_INDEX

    def lease_is_valid(self) -> bool:
        """Whether a strong read of applied state may be answered right now."""
        core, leadership = self._core, self.guard.leadership
        if not core.is_leader or self.is_failed:
            return False
        now = self._host.now()
        if (
            now < leadership.lease_until
            and leadership.term == core.term
            and core.commit_index <= core.applied_index
        ):
            return True
        return self.guard.renew_lease(now)

    def read_barrier(self, on_ready: Callable[[bool], None]) -> None:
        """ReadIndex; all barriers of one turn share one round."""
        if self.is_failed or not self.guard.is_readable:
            on_ready(False)
            return
        self._new_reads.append(on_ready)
        self._host.activate(self)

    def ask_commit(self, index: LogIndex) -> None:
        """Ask the leader to report at once when `index` is committed."""
        if not self.is_failed and not self._core.is_leader:
            self.guard.ask_commit(index)
            self._host.activate(self)

    def transfer_leadership(self, to: ReplicaId | None = None) -> bool:
        """Transfer leadership as soon as a follower has the whole log. Proposals are refused for up to
        `election_max_s`, so that it can catch up. Once the request is sent, lease reads are off for the term.
        """
        guard = self.guard
        if not self.is_leader or not guard.other_voters & guard.up:
            return False
        self._host.enter()
        self._wants_transfer = True
        self._transfer_target = to
        self._transferring_until = guard.moment.now + self._host.settings.election_max_s
        self._host.activate(self)
        return True

    def _try_transfer(self) -> None:
        """Send the transfer request if the follower has caught up; tried every turn until it is sent."""
        if not self._core.is_leader or self.guard.moment.now >= self._transferring_until:
            self._wants_transfer = False
            return
        self.guard.send_deferred()
        if self.journal.is_durable and self._core.transfer(self._transfer_target):
            self._wants_transfer = False

    def checkpoint(self, index: LogIndex, term: Term, state: bytes) -> None:
        """Record that the owner's state is durable up to `index`, so that the log can be compacted."""
        journal = self.journal
        if self.is_failed or index < journal.checkpoint.index:
            return
        assert index <= self._core.applied_index, "checkpoint past what was applied"
        assert journal.term_at(index) == term, "checkpoint of another history"
        if self._core.is_leader:
            self.guard.find_common_index()
        self.guard.compaction.checkpoint(Checkpoint(index, term, self._history.at(index), state))
        self._history.forget_before(index)

    @property
    def checkpoint_index(self) -> LogIndex:
        """Index of the last checkpoint."""
        return self.journal.checkpoint.index

    def applied_after(self, index: LogIndex, bytes_max: int) -> list[Applied]:
        """Return the applied entries after `index`, up to about `bytes_max`."""
        if index < self.checkpoint_index:
            raise ValueError(f"{index} is below the checkpoint at {self.checkpoint_index}")
        return self._applied_in_memory(index, bytes_max)

    def _applied_in_memory(self, index: LogIndex, bytes_max: int) -> list[Applied]:
        found = []
        size = 0
        for at in range(index + 1, self._core.applied_index + 1):
            command, _, term = self.journal.entry_at(at)
            found.append(applied_of(at, term, command))
            size += len(command) + ENTRY_OVERHEAD_BYTES
            if size >= bytes_max:
                break
        return found

    def hold_log(self, index: LogIndex | None) -> None:
        """Keep the entries after `index` for `read_applied`; None: no longer."""
        self.guard.compaction.owner_index = NO_LIMIT if index is None else index

    def drop_slack(self) -> int:
        """Drop the checkpointed entries that nobody needs; return the index up to which all are gone."""
        if self.is_failed:
            return 0
        if self._core.is_leader:
            self.guard.find_common_index()
        return self.guard.compaction.drop_slack()

    def require_log(self, index: LogIndex | None) -> None:
        """Keep the entries after `index` whatever room there is; None: no longer."""
        self.guard.compaction.chain.required_index = NO_LIMIT if index is None else index

    def read_applied(
        self, index: LogIndex, on_read: Callable[[list[Applied] | None], None]
    ) -> None:
        """Read about a block of the applied entries after `index`; None if they are gone."""

        def convert(block: Block | None) -> None:
            entries = () if block is None or self.is_failed else block.entries
            on_read([applied_of(at, term, command) for command, at, term in entries] or None)

        compaction = self.guard.compaction
        if self.is_failed or index < compaction.chain.base_index:
            self._host.call_soon(partial(on_read, None))
        elif index < self.journal.first_index:
            compaction.read(index, convert)
        else:
            found = self._applied_in_memory(index, self._host.settings.log_block_bytes)
            self._host.call_soon(partial(on_read, found))

    def wants_snapshot(self, index: LogIndex) -> bool:
        """Whether a snapshot at `index` would move this replica forward."""
        core = self._core
        return (
            not self.is_failed
            and not core.is_leader
            and is_useful(index, core.commit_index, core.applied_index)
        )

    def install_snapshot(
        self, index: LogIndex, term: Term, configuration: Configuration, state: bytes
    ) -> bool:
        """Restart the log at a snapshot that the owner's engine has already installed durably."""
        if not self.wants_snapshot(index):
            return False
        self._host.enter()
        self.guard.reach_term(term)
        self._host.held.clear(self.guard.compaction.chain)
        self.journal.reset(Checkpoint(index, term, configuration, state))
        self._history = ConfigurationHistory(index, configuration)
        self._core.stand_on_snapshot()
        self._core.configure(configuration)
        self._fail_pending()
        self.guard.snapshot_installed(index)
        self.routes.learn(configuration.members, self._host.is_up)
        self._host.activate(self)
        return True

    def status(self) -> GroupStatus:
        """Return this replica's view of the group, for status pages and metrics."""
        core, journal = self._core, self.journal
        match: Mapping[ReplicaId, LogIndex] = {}
        if core.is_leader:
            peers = sorted(core.match_index.items())
            match = {ReplicaId(int(peer)): LogIndex(index) for peer, index in peers}
        return GroupStatus(
            group=self.group_id,
            replica_id=self.replica_id,
            role=self._role(),
            term=self.term,
            leader=self.leader,
            commit_index=LogIndex(core.commit_index),
            applied_index=LogIndex(core.applied_index),
            first_index=LogIndex(journal.first_index),
            last_index=LogIndex(journal.last_index),
            configuration=self._history.current,
            match_index=match,
            log_bytes=journal.log_bytes,
            last_term=Term(journal.last_term),
            held_index=LogIndex(self.guard.compaction.chain.base_index),
            held_bytes=self.guard.compaction.chain.size_bytes,
            leader_commit_index=self.guard.leader_commit_index,
        )

    def _role(self) -> Role:
        core = self._core
        if self.is_failed:
            return Role.FAILED
        if core.is_leader:
            return Role.LEADER
        if not self.guard.is_voter:
            return Role.LEARNER
        return Role.CANDIDATE if core.is_candidate else Role.FOLLOWER

    # the turn, for the host

    def receive(self, node: NodeId, message: Message) -> None:
        """Process one message. Must not be called while an fsync of this group is in flight."""
        source = message.source
        if self.routes.get(source) != node and not self.routes.accept(source, node):
            return
        self.guard.receive(message)

    def synced(self) -> bool:
        """Handle the end of this group's fsync, and return whether it `needs_turn`."""
        if not self.guard.other_voters:
            self.guard.needs_tick = True  # its own disk is a majority
        return self.needs_turn()

    def needs_turn(self) -> bool:
        """Whether there is more to do than to send the queued messages."""
        guard, leadership = self.guard, self.guard.leadership
        if guard.needs_tick or guard.needs_push or guard.wants_notice or self._wants_transfer:
            return True
        if leadership.reads or leadership.is_commit_asked or self.outcomes:
            return True
        return not self.journal.is_durable or (self._core.view, guard.is_voter) != self._seen

    def advance(self) -> None:
        """Tick the core if that is requested and possible, and report changes to the state machine."""
        guard, core = self.guard, self._core
        if guard.needs_tick and self.journal.is_durable:
            self._tick()
        seen = (core.view, guard.is_voter)
        if seen != self._seen:
            self._seen = seen
            self._role_changed()
        if (
            self._ready_term != core.term
            and core.is_leader
            and core.applied_index >= (core.own_term_index or 0)
            and guard.is_readable
        ):
            self._ready_term = core.term
            self.machine.leader_ready(Term(core.term))
            if self.wants_write:
                self._host.call_when_writable(self)

    def _tick(self) -> None:
        guard, core = self.guard, self._core
        guard.needs_tick = guard.is_apply_deferred = False
        commit, applied = core.commit_index, core.applied_index
        core.tick()
        if core.is_leader:
            if not guard.leadership.pacing.deferred:
                guard.wants_notice |= core.commit_index > commit
            elif core.commit_index > commit:
                self._host.notices.postpone(self, guard.moment.now)
        elif core.applied_index > applied and guard.is_asked_to_stand:
            guard.needs_tick = True  # it could not stand before it had applied that

    def _role_changed(self) -> None:
        core = self._core
        if self._led_term >= 0 and not (core.is_leader and core.term == self._led_term):
            self._led_term = -1
            self.guard.leadership.end_catch_ups()
            self._fail_pending()
        if core.is_leader:
            self._led_term = core.term
        self.machine.role_changed(self._role(), Term(core.term), self.leader)

    def _fail_pending(self) -> None:
        """Fail the pending proposals and reads after leadership is lost."""
        pending, self._pending = self._pending, {}
        self.outcomes.extend(
            (callback, Outcome.UNKNOWN, LogIndex(index)) for index, (_, callback) in pending.items()
        )
        leadership = self.guard.leadership
        reads, leadership.reads = [callback for _, _, callback in leadership.reads], []
        fresh, self._new_reads = self._new_reads, []
        for callback in (*reads, *fresh):
            callback(False)

    def _on_elected(self) -> None:
        self._pending_configuration = self.journal.last_index
        self._joint_index = 0

    def _apply(self, index: int, term: int, command: bytes) -> None:
        at, in_term, content = applied_of(index, term, command)
        if isinstance(content, Configuration):
            self._history.apply(index, content)
            self.routes.learn(content.members, self._host.is_up)
            self._core.configure(content)
            self.machine.configure(at, in_term, content)
        else:
            self.machine.apply(at, in_term, content)
        self._host.note_applied(self)
        pending = self._pending.pop(index, None)
        if pending is not None:
            proposed_term, on_outcome = pending
            self.outcomes.append((on_outcome, outcome_of(proposed_term, term), at))

    def report(self) -> None:
        """Report outcomes to proposers, once any committed configuration entry is durably known."""
        if self.outcomes and (self.journal.is_configuration_durable or self.is_failed):
            outcomes, self.outcomes = self.outcomes, []
            for callback, outcome, index in outcomes:
                callback(outcome, index)

    def finish(self) -> None:
        """Send what the turn asks for (into the guard's queues) and answer reads."""
        guard, core = self.guard, self._core
        if self._new_reads or guard.leadership.reads:
            self.serve_reads()
        if guard.needs_push:
            guard.needs_push = False
            if core.is_leader:
                self._push()
        if self._wants_transfer:
            self._try_transfer()
        if guard.leadership.is_commit_asked:
            guard.answer_commit_requests()
        if guard.wants_notice:
            guard.wants_notice = False
            if core.is_leader and guard.has_untold_commit:
                self._host.notices.add(self, guard.moment.now)

    def serve_reads(self) -> None:
        """Begin a ReadIndex round for the new reads, and answer the confirmed ones. This needs no disk."""
        guard = self.guard
        if self._new_reads:
            reads, self._new_reads = self._new_reads, []
            if guard.is_readable:
                guard.begin_reads(reads)
            else:
                for callback in reads:
                    callback(False)
        for callback in guard.ready_reads():
            callback(True)

    def _push(self) -> None:
        """Send new entries, and time the notice that carries whatever a follower was not sent."""
        guard, notices = self.guard, self._host.notices
        guard.push()
        if not guard.leadership.pacing.deferred:
            if self in notices.due and not guard.has_untold_commit:
                notices.discard(self)
        elif len(self._pending) > 1:
            notices.add(self, guard.moment.now)  # an earlier entry may wait for a stalled follower
        else:
            notices.postpone(self, guard.moment.now)

    def route(self, send: Callable[[NodeId, Message], None]) -> None:
        """Pass on the messages that may be sent now."""
        for message in self.guard.take_sendable():
            if (node := self.routes.get(message.target)) is not None:
                send(node, message)

    def due_at(self) -> float:
        """When this replica wants a tick if nothing happens before."""
        return self.guard.beats_at() if self._core.is_leader else self.guard.ticks_at()

    def excuse_silence(self, lost_s: float) -> None:
        """Discount a stall of this process of `lost_s` from the timeouts."""
        self._core.excuse_silence(lost_s)

    def show_life(self) -> None:
        """Send bare heartbeats for a leader that cannot tick because it waits for its disk."""
        if self._core.is_leader:
            self.guard.show_life()
            self._core.beat()

    def campaign(self) -> None:
        """Stand for election as soon as everything is durable."""
        self.guard.elections.eager_until = self.guard.moment.now + EAGER_FOR_S
        self._core.campaign()
        self.guard.needs_tick = True

    def is_eager(self) -> bool:
        """Whether it campaigns for a new group that has no leader yet: that waits for no timer bucket."""
        is_over = self.guard.elections.eager_until <= self.guard.moment.now
        return not (is_over or self.is_failed or self._core.leader is not None)

    # for the guard

    def _is_bulk_blocked(self, target: int, entries: list[Entry]) -> bool:
        node = self.routes.get(target)
        return node is None or self._host.is_bulk_blocked(node, entries)

    def _on_snapshot_notice(self, source: int, index: LogIndex, term: Term) -> None:
        member = self.routes.member(source)
        if member is not None:
            self.machine.snapshot_wanted(member, index, term)

    # the end

    def fail(self) -> None:
        """Stop this replica until the process restarts, because the core or the state machine raised."""
        self.is_failed = self.guard.compaction.is_stopped = True
        self.guard.drop_outbox()
        self.inbox.clear()
        self._fail_pending()
        self._led_term = -1
        self.machine.role_changed(Role.FAILED, self.term, None)
        self.report()

    def close(self) -> None:
        """Shut the replica down, because the group is removed from this node."""
        self.is_failed = self.guard.compaction.is_stopped = True
        self.guard.drop_outbox()
        self.inbox.clear()
        self._fail_pending()
        self.report()
