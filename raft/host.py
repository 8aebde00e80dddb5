"""All groups of one node on one loop: the turn.

    inputs (batches from peers, proposals, due timers) -> guards and cores -> records of ALL groups
       -> one write and fsync in the storage's thread -> messages, outcomes, then the next turn of those groups

What was proven in the simulator, and must stay so:

- Nothing that implies durability leaves before the fsync of the turn that made it. (A leader's appends of a
  term that is already durable may: they claim nothing about the leader's disk; `Settings.send_before_sync`.)
- A group with an fsync in flight takes no input: messages queue up, proposals are refused until it is over.
- A core ticks (elects, commits, applies) only while all its records are durable: that is what makes it true
  that a leader may count itself.
- At most one batch is in flight; the records of other groups form the next one meanwhile.

Nothing polls. A replica stands in a timer bucket of 50 ms; due times of all groups fall on the same instants,
so their heartbeats share one batch per peer, and an idle group costs nothing in between. How late
that timer is tells `timing.RaftTiming` how starved the process is.
"""

import heapq
import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from raft.commit_notices import CommitNotices
from raft.consensus import Moment
from raft.elections import NEVER
from raft.group import (
    BLANK_INDEX,
    BLANK_TERM,
    GENERATION_SHIFT,
    SENTINEL_INDEX,
    SENTINEL_TERM,
    ApplySink,
    Configuration,
    Environment,
    Group,
    GroupId,
    LogCipher,
    LogIndex,
    LogStorage,
    NodeId,
    RecoveredGroup,
    ReplicaId,
    Settings,
    StateMachine,
    Term,
    Timer,
    Transport,
)
from raft.journal import GroupJournal
from raft.membership import check_configuration
from raft.node_log import Corruption, NodeLog
from raft.pysyncobj_group import WORLD, check_source, core_settings, set_timing
from raft.replica import INBOX_MAX, Replica
from raft.timing import STALL_S, RaftTiming
from raft.voting import EAGER_PAUSE_S
from raft.wire import BadBatch, Entry, Message, decode_batch, encode_batch

log = logging.getLogger(__name__)

TIMER_BUCKET_S = 0.05
_NOT_DUE = float("inf")
# Maximum bytes of entries sent to one peer in one turn, exceeded by at most one message. The rest follows later.
BULK_BYTES_PER_TURN = 8 << 20


class MultiRaftHost:
    """The implementation of `group.Host`. All calls are made on one loop.

    Attributes:
        is_paced: Whether followers in this group may get entries in batches (`pacing.py`). Asked when it starts.
        on_other_generation: Called when a node sends a message for a group generation that no replica here is in.
    """

    def __init__(
        self,
        node_id: NodeId,
        environment: Environment,
        transport: Transport,
        storage: LogStorage,
        sink: ApplySink,
        settings: Settings,
        on_fatal: Callable[[GroupId, BaseException], None],
        cipher: LogCipher | None = None,
    ) -> None:
        check_source()
        self.node_id = node_id
        self.settings = settings
        self.now = environment.now
        self.on_other_generation: Callable[[GroupId, int, NodeId], None] = (
            lambda group, generation, node: None
        )
        self.is_paced: Callable[[GroupId], bool] = lambda group: True
        self.moment = Moment(environment.random)
        self._environment = environment
        self._transport = transport
        self._sink = sink
        self._on_fatal = on_fatal
        # The bucket's rounding up is part of the heartbeat's period.
        self._bucket_s = min(TIMER_BUCKET_S, settings.heartbeat_s / 4)
        self.timing = RaftTiming(settings, self.now())
        self._forget_follower_leases(
            self.now() if settings.alone_since is None else settings.alone_since
        )
        self._write_began = NEVER
        self.core_settings = core_settings(settings, settings.heartbeat_s - self._bucket_s)
        self.log = NodeLog(storage, settings.log_segment_bytes, self._batch_is_durable, cipher)
        self._replicas: dict[int, Replica] = {}
        self._up: set[NodeId] = set()
        self._sending_at: dict[NodeId, float] = {}
        self._is_started = False
        self._is_stopped = False
        # The turn. `_active`: replicas with something to do; `_applied`: those that await the flush.
        self._active: dict[Replica, None] = {}
        self._applied: dict[Replica, None] = {}
        self._held: dict[Replica, None] = {}  # have entries to apply when the sink takes some again
        self._put_off: set[Replica] = set()  # were active during their fsync
        self._is_turn_scheduled = False
        self._is_in_turn = False
        self._blocked_writers: dict[Replica, None] = {}
        self._outgoing: dict[NodeId, list[Message]] = {}
        self._bulk_bytes: dict[NodeId, int] = {}
        # Timers.
        self._buckets: dict[int, list[Replica]] = {}
        self._bucket_order: list[int] = []
        self._timer: Timer | None = None
        self._timer_bucket = 0
        self._timer_due = _NOT_DUE  # until its lateness is noted
        self._awake_at = NEVER  # when a timer last showed that the process runs
        self.notices = CommitNotices(environment, settings.commit_notice_s, self._send_notices)
        self._adapt(self.now())

    # life

    def _forget_follower_leases(self, made_until: float) -> None:
        """Keep replicas opened from now on quiet until any follower lease granted by `made_until` has expired."""
        self._quiet_until = made_until + self.settings.election_min_s

    def recover(self) -> list[RecoveredGroup]:
        """Read the log. Raises `node_log.Corruption` if it is damaged where it was durable."""
        self.log.recover()
        return [_recovered(journal) for _, journal in sorted(self.log.journals.items())]

    def open_group(
        self,
        group_id: GroupId,
        machine: StateMachine,
        on_writable: Callable[[], None],
        committed: tuple[LogIndex, Term] | None = None,
    ) -> Group:
        """Start a recovered group; `machine` stands at its checkpoint.

        Raises:
            Corruption: The log has lost the entry that `committed` names.
        """
        self.enter()
        journal = self.log.journals[group_id]
        if committed is not None and not journal.learn_commit(*committed):
            raise Corruption(
                f"group {group_id}: entry {committed} was applied and is not in the log"
            )
        replica = self._add(journal, machine, on_writable, self._quiet_until)
        replica.guard.needs_tick = True  # what was known to be committed is applied at once
        self.activate(replica)
        return replica

    def create_group(
        self,
        group_id: GroupId,
        replica_id: ReplicaId,
        configuration: Configuration,
        machine: StateMachine,
        on_writable: Callable[[], None],
        state: bytes,
        campaign: bool = False,
    ) -> Group:
        """Create this node's replica at the sentinel. With the ids of an existing one: returns that."""
        existing = self._existing(group_id, replica_id)
        if existing is not None:
            return existing
        check_configuration(configuration)
        self.enter()
        self.log.create(group_id, replica_id, configuration, SENTINEL_INDEX, SENTINEL_TERM, state)
        return self.begin_group(group_id, machine, on_writable, campaign)

    def keep_state(
        self,
        group_id: GroupId,
        replica_id: ReplicaId,
        configuration: Configuration,
        index: LogIndex,
        term: Term,
        state: bytes,
    ) -> None:
        """Replace all that the log has of a group by this checkpoint; a living replica ends."""
        self._close(group_id)
        self.log.create(group_id, replica_id, configuration, index, term, state)
        self._schedule_turn()

    def rest_group(self, group_id: GroupId) -> RecoveredGroup:
        """End a replica and keep its log from the checkpoint on."""
        self._forget_follower_leases(self.now())
        self._close(group_id)
        journal = self.log.journals[group_id]
        # Earlier entries were kept only for lagging followers, and the group may rest for ever.
        journal.drop_before(journal.checkpoint.index)
        return _recovered(journal)

    def begin_group(
        self,
        group_id: GroupId,
        machine: StateMachine,
        on_writable: Callable[[], None],
        campaign: bool = False,
    ) -> Group:
        """Start a group that has had no replica here in its generation, and so has granted no follower lease."""
        self.enter()
        replica = self._add(self.log.journals[group_id], machine, on_writable, NEVER)
        if campaign:
            replica.campaign()
            self._environment.call_later(EAGER_PAUSE_S, partial(self._urge, replica))
        self.activate(replica)
        return replica

    def _urge(self, replica: Replica) -> None:
        """Let the founder of a new group retry its campaign: the other replicas are being created just now."""
        self.enter()
        if not self._is_stopped and replica.is_eager():
            replica.guard.needs_tick = True
            self.activate(replica)
            self._environment.call_later(EAGER_PAUSE_S, partial(self._urge, replica))

    def join_group(
        self,
        group_id: GroupId,
        replica_id: ReplicaId,
        machine: StateMachine,
        on_writable: Callable[[], None],
        state: bytes,
    ) -> Group:
        """Create a blank replica, which can only begin with a snapshot. Idempotent like `create_group`."""
        existing = self._existing(group_id, replica_id)
        if existing is not None:
            return existing
        self.enter()
        journal = self.log.create(
            group_id, replica_id, Configuration(()), BLANK_INDEX, BLANK_TERM, state
        )
        replica = self._add(journal, machine, on_writable, NEVER)
        self.activate(replica)
        return replica

    def _existing(self, group_id: GroupId, replica_id: ReplicaId) -> Replica | None:
        existing = self._replicas.get(group_id)
        if existing is not None:
            if existing.replica_id != replica_id:
                raise ValueError(f"group {group_id} exists here as replica {existing.replica_id}")
            return existing
        if group_id in self.log.journals:
            raise ValueError(f"group {group_id} is in the log: open it")
        return None

    def _add(
        self,
        journal: GroupJournal,
        machine: StateMachine,
        on_writable: Callable[[], None],
        quiet_until: float,
    ) -> Replica:
        replica = Replica(self, journal, machine, on_writable, quiet_until)
        replica.guard.is_paced = self.is_paced(replica.group_id)
        self._replicas[journal.group] = replica
        self._set_timer(replica)
        return replica

    def remove_group(self, group_id: GroupId) -> None:
        """Forget the group, durably with the next batch."""
        self._close(group_id)
        if group_id in self.log.journals:
            self.log.remove(group_id)
            self._schedule_turn()

    def _close(self, group_id: GroupId) -> None:
        replica = self._replicas.pop(group_id, None)
        if replica is not None:
            self._drop(replica)
            replica.close()

    def _drop(self, replica: Replica) -> None:
        self._active.pop(replica, None)
        self._applied.pop(replica, None)
        self._held.pop(replica, None)
        self._put_off.discard(replica)
        self._blocked_writers.pop(replica, None)
        self.notices.discard(replica)

    def start(self) -> None:
        """Start the timers."""
        self._is_started = True
        self.enter()
        self._awake_at = self.moment.now
        self._arm_timer()
        self._schedule_turn()

    def stop(self) -> None:
        """Stop running turns. A write in flight still reaches the disk, but its callbacks are not called."""
        self._is_stopped = True
        self.notices.stop()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def groups(self) -> Sequence[Group]:
        """Return all running groups."""
        return [replica for replica in self._replicas.values() if not replica.is_failed]

    def when_durable(self, function: Callable[[], None]) -> None:
        """Call once everything handed to the log so far is durable."""
        if self.log.when_durable(function):
            self._schedule_turn()
        else:
            self._environment.call_soon(function)

    @property
    def has_room_for_held_log(self) -> bool:
        """Whether the node's log may grow to retain entries for a replica that is receiving a snapshot."""
        return self.log.segment_count <= self.settings.log_held_segments

    # peers

    def peer_up(self, node: NodeId) -> None:
        """Record that a link to `node` is usable."""
        self._set_peer(node, is_up=True)

    def peer_down(self, node: NodeId) -> None:
        """Record that the link to `node` is down."""
        self._set_peer(node, is_up=False)

    def _set_peer(self, node: NodeId, *, is_up: bool) -> None:
        if is_up:
            self._up.add(node)
        else:
            self._up.discard(node)
            self._sending_at.pop(node, None)
        self.enter()
        for replica in self._replicas.values():
            replica.link_changed(node, is_up=is_up)
            self._set_timer(replica)

    def peer_is_sending(self, node: NodeId) -> None:
        """Record that part of a long message from `node` has arrived; its heartbeats are queued after the rest."""
        self._sending_at[node] = self.now()

    def is_up(self, node: NodeId) -> bool:
        """Whether a link to that node is usable."""
        return node in self._up

    def is_bulk_blocked(self, node: NodeId, entries: list[Entry]) -> bool:
        """Whether entries for that node must wait: its link is full, or it had its share of this turn."""
        sent = self._bulk_bytes.get(node, 0)
        if sent > BULK_BYTES_PER_TURN or self._transport.is_congested(node):
            return True
        for command, _, _ in entries:
            sent += len(command)
        self._bulk_bytes[node] = sent
        return False

    def receive(self, node: NodeId, payload: bytes) -> None:
        """Process one batch from a peer's host."""
        if self._is_stopped:
            return
        try:
            messages = decode_batch(payload)
        except BadBatch as error:
            log.warning("raft batch refused", extra={"peer": node, "reason": str(error)})
            return
        # Read the time after the batch arrived: a follower lease must not start before its request.
        self.enter()
        replicas = self._replicas
        for message in messages:
            replica = replicas.get(message.group)
            generation = message.term >> GENERATION_SHIFT
            if replica is None or not replica.is_in_generation(generation):
                self.on_other_generation(GroupId(message.group), generation, node)
                continue
            if replica.replica_id != message.target or replica.is_failed:
                continue
            if replica.is_in_flight:
                if len(replica.inbox) < INBOX_MAX:
                    replica.inbox.append((node, message))
                continue
            self._step(replica, node, message)
        if self._active:
            self._schedule_turn()

    def _step(self, replica: Replica, node: NodeId, message: Message) -> None:
        try:
            replica.receive(node, message)
        except Exception as error:  # noqa: BLE001 - the root of a replica: it alone ends
            self._fail(replica, error)
            return
        self._active[replica] = None

    # the turn

    def enter(self) -> None:
        """Read the clock into the `Moment` that cores, guards and this host share."""
        self.moment.now = now = self.now()
        WORLD.moment = self.moment
        if now > self._timer_due + STALL_S:
            # This comes before any timeout is checked, because a message may arrive before the timer fires.
            self._wake(now)

    def _wake(self, now: float) -> None:
        """Record how late the due timer is, and discount a stall of this process."""
        late_s, self._timer_due = max(0.0, now - self._timer_due), _NOT_DUE
        self.timing.note_lateness(late_s)
        self._adapt(now)
        if late_s > STALL_S:
            # When the stall began is not known, and what peers said since may wait unread.
            for replica in self._replicas.values():
                replica.excuse_silence(now - self._awake_at)
        self._awake_at = now

    def _adapt(self, now: float) -> None:
        timing = self.timing
        timing.adapt(now, len(self._replicas))
        step_down_s = max(self.settings.election_max_s, 2 * timing.election_timeout_s)
        set_timing(self.core_settings, timing.beat_s - self._bucket_s, step_down_s)

    @property
    def is_writing(self) -> bool:
        """Whether a batch is in flight, so that what is proposed now could not be written before it ends."""
        return self.log.in_flight

    def activate(self, replica: Replica) -> None:
        """Schedule a replica for the coming turn (or the present one)."""
        self._active[replica] = None
        if not self._is_turn_scheduled and not self._is_in_turn:
            self._schedule_turn()

    def _schedule_turn(self) -> None:
        if not self._is_turn_scheduled and self._is_started and not self._is_stopped:
            self._is_turn_scheduled = True
            self._environment.call_soon(self._scheduled_turn)

    def _scheduled_turn(self) -> None:
        self._is_turn_scheduled = False
        if not self._is_stopped and not self._is_in_turn:
            self.enter()
            self._turn()

    def _turn(self) -> None:
        self._is_in_turn = True
        try:
            active, self._active = self._active, {}
            self._each(active, Replica.advance)
            if self._applied:
                self._flush_machines()
            self._each(active, Replica.report)
            if self._blocked_writers and not self.log.in_flight:
                self._call_writers()
            # Callbacks may have brought more to do, here or in other groups: it goes with this turn.
            if self._active:
                active.update(self._active)
                self._active = {}
            self._each(active, Replica.finish)
            self._write(active)
        finally:
            self._is_in_turn = False
        if self._active:
            self._schedule_turn()

    def _each(self, replicas: dict[Replica, None], step: Callable[[Replica], None]) -> None:
        for replica in replicas:
            if replica.is_failed:
                continue
            if replica.is_in_flight:
                self._put_off.add(replica)
                continue
            try:
                step(replica)
            except Exception as error:  # noqa: BLE001 - the root of a replica: it alone ends
                self._fail(replica, error)

    def may_apply(self, replica: Replica) -> bool:
        """Whether this replica's state machine can take entries; if not, the replica is woken when it can."""
        if self._sink.may_apply(replica.group, replica.is_leader):
            return True
        self._held[replica] = None
        return False

    def go_on(self) -> None:
        """Resume applying entries."""
        held, self._held = self._held, {}
        if held and not self._is_stopped:
            self.enter()
            for replica in held:
                replica.guard.needs_tick = True
                self.activate(replica)

    def note_applied(self, replica: Replica) -> None:
        """Record that this replica's state machine has writes that await the flush."""
        self._applied[replica] = None

    def _flush_machines(self) -> None:
        applied, self._applied = self._applied, {}
        try:
            self._sink.flush()
        except Exception as error:  # noqa: BLE001 - what was gathered is lost: none of them can go on
            for replica in applied:
                self._fail(replica, error)

    def call_when_writable(self, replica: Replica) -> None:
        """Call the owner of a leader that refused a proposal as soon as it accepts proposals again."""
        self._blocked_writers[replica] = None

    def _call_writers(self) -> None:
        blocked, self._blocked_writers = self._blocked_writers, {}
        for replica in blocked:
            # (Asking puts it back among the blocked ones if it still does not accept.)
            if replica.is_failed or not replica.accepts_proposals:
                continue
            replica.wants_write = False
            try:
                replica.on_writable()
            except Exception as error:  # noqa: BLE001 - the root of a replica: it alone ends
                self._fail(replica, error)

    def _write(self, active: dict[Replica, None]) -> None:
        """Send what may leave, and then start the fsync if there is something to write."""
        for replica in active:
            if not replica.is_failed:
                guard = replica.guard
                if guard.appends or guard.others:
                    replica.route(self._enqueue)
                self._set_timer(replica)
                if guard.needs_tick and replica.journal.is_durable:
                    self._active[replica] = None  # it was drawn into this turn after the ticks
        if self._outgoing:
            self._send()
        node_log = self.log
        if node_log.wants_sync and not node_log.in_flight:
            self._write_began = self.moment.now
            for journal in node_log.sync():
                writer = self._replicas.get(journal.group)
                if writer is not None and writer.journal is journal:
                    writer.is_in_flight = True

    def _enqueue(self, node: NodeId, message: Message) -> None:
        self._outgoing.setdefault(node, []).append(message)

    def _send(self) -> None:
        outgoing, self._outgoing = self._outgoing, {}
        self._bulk_bytes.clear()
        for node, messages in outgoing.items():
            if node in self._up:
                self._transport.send(node, encode_batch(messages))

    def _batch_is_durable(self, journals: list[GroupJournal]) -> None:
        """Finish an fsync: send the messages that waited for it, take the input that queued up, and go on."""
        if self._is_stopped:
            return
        self.enter()
        for journal in journals:
            replica = self._replicas.get(journal.group)
            if replica is None or replica.journal is not journal:
                continue
            replica.is_in_flight = False
            if replica.is_failed:
                continue
            if replica.synced() or replica in self._put_off:
                self._active[replica] = None
            replica.route(self._enqueue)
            inbox, replica.inbox = replica.inbox, []
            for node, message in inbox:
                if not replica.is_failed:
                    self._step(replica, node, message)
        self._put_off.clear()
        if self._blocked_writers or (self._active and not self._outgoing):
            self._turn()  # acks share their frames with the next appends
            return
        # A client waits for the acks, whereas nobody waits for a follower to apply.
        self._send()
        if self._active or self.log.wants_sync:
            self._schedule_turn()

    def _fail(self, replica: Replica, error: Exception) -> None:
        if replica.is_failed:
            return
        log.error(
            "replica failed",
            extra={"group": replica.group, "replica": replica.replica_id},
            exc_info=error,
        )
        self._drop(replica)
        try:
            replica.fail()
        except Exception:
            log.exception("cannot stop a failed replica", extra={"group": replica.group})
        self._on_fatal(GroupId(replica.group), error)

    # timers

    def _bucket_of(self, when: float) -> int:
        # A timer may fire a rounding error early; it must find its own bucket due, and none past it.
        return int(when / self._bucket_s + 1e-6)

    def _set_timer(self, replica: Replica) -> None:
        """Put a replica into the timer bucket of its due time, unless it is in an earlier one."""
        bucket = self._bucket_of(max(replica.due_at(), self.moment.now)) + 1
        if bucket >= replica.bucket:
            return
        replica.bucket = bucket
        standing = self._buckets.get(bucket)
        if standing is None:
            self._buckets[bucket] = [replica]
            heapq.heappush(self._bucket_order, bucket)
            self._arm_timer()
        else:
            standing.append(replica)

    def _arm_timer(self) -> None:
        if not self._is_started or self._is_stopped or not self._bucket_order:
            return
        first = self._bucket_order[0]
        if self._timer is not None:
            if self._timer_bucket <= first:
                return
            self._timer.cancel()
        self._timer_bucket = first
        delay = max(0.0, first * self._bucket_s - self.moment.now)
        self._timer_due = self.moment.now + delay
        self._timer = self._environment.call_later(delay, self._timer_fired)

    def _timer_fired(self) -> None:
        self._timer = None
        if self._is_stopped:
            return
        self.enter()
        now = self.moment.now
        if self._timer_due != _NOT_DUE:
            self._wake(now)
        current = self._bucket_of(now)
        while self._bucket_order and self._bucket_order[0] <= current:
            bucket = heapq.heappop(self._bucket_order)
            for replica in self._buckets.pop(bucket):
                if replica.bucket != bucket or replica.is_failed:
                    continue
                replica.bucket = float("inf")
                if self._sending_at:
                    self._wait_for_rest(replica)
                if replica.due_at() < now:
                    if replica.is_in_flight and self._is_disk_alive():
                        replica.show_life()
                    replica.guard.needs_tick = True
                    self.activate(replica)
                else:
                    self._set_timer(replica)
        self._arm_timer()

    def _is_disk_alive(self) -> bool:
        """Whether the fsync in flight is merely slow. A leader whose disk hangs stops its heartbeats."""
        return self.moment.now - self._write_began < self.settings.election_min_s

    def _wait_for_rest(self, replica: Replica) -> None:
        """Restart a follower's election timeout from the last partial message that its leader's node has sent."""
        leader, elections = replica.leader, replica.guard.elections
        sent_at = NEVER if leader is None else self._sending_at.get(leader.node_id, NEVER)
        lacking_s = (
            sent_at
            + self.timing.election_timeout_s
            - elections.leader_contact_at
            - elections.election_timeout_s
        )
        if sent_at > elections.leader_contact_at and lacking_s > 0:
            replica.guard.extend_election_timeout(lacking_s)

    def _send_notices(self, leaders: Iterable[Replica]) -> None:
        if self._is_stopped:
            return
        self.enter()
        for replica in leaders:
            if not replica.is_failed:
                replica.guard.send_notices()
                self.activate(replica)


def _recovered(journal: GroupJournal) -> RecoveredGroup:
    checkpoint = journal.checkpoint
    return RecoveredGroup(
        GroupId(journal.group),
        journal.replica_id,
        checkpoint.configuration,
        checkpoint.index,
        checkpoint.term,
        checkpoint.state,
    )
