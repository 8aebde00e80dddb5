"""The turn: how all groups of one node share one loop, one write and one fsync.

    inputs (batches from peers, proposals, due timers) -> guards and cores -> records of ALL groups
       -> one write and fsync in the storage's thread -> messages, outcomes, then the next turn of those groups

What was proven in the simulator, and must stay so:

- Nothing that implies durability leaves before the fsync of the turn that made it. (In a term that is already
  durable, appends and acks that grant only a lease may: they claim nothing about their sender's disk.)
- The core and the log of a group with an fsync in flight take no input: messages queue up, and proposals are
  refused until it is over. Only leases and ReadIndex go on (rule 13 of `guard.py`), so that reads wait for no disk.
  They miss no commit, because only the leader's tick commits: an entry that just the followers have is not one.
- A core ticks (elects, commits, applies) only while all its records are durable: that is what makes it true
  that a leader may count itself.
- At most one batch is in flight; the records of other groups form the next one meanwhile.

Nothing polls. A heartbeat or an ack that changes nothing takes no turn, and an idle group costs nothing between
its heartbeats (`timers.py`). How late their timer is tells `timing.RaftTiming` how starved the process is.
"""

import logging
from collections.abc import Callable, Iterable
from math import inf

from raft.commit_notices import CommitNotices
from raft.consensus import Moment
from raft.elections import NEVER
from raft.group import (
    GENERATION_SHIFT,
    ApplySink,
    Environment,
    GroupId,
    LogCipher,
    LogStorage,
    NodeId,
    Settings,
    Transport,
)
from raft.held_log import HeldLog
from raft.journal import GroupJournal
from raft.node_log import NodeLog
from raft.pysyncobj_group import WORLD, check_source, core_settings, set_timing
from raft.replica import INBOX_MAX, Replica
from raft.timers import ReplicaTimers
from raft.timing import STALL_S, RaftTiming
from raft.wire import Ack, Append, BadBatch, Entry, Message, decode_batch, encode_batch
from runtime.time_slice import ENTRY_SLICES, TimeSlice

log = logging.getLogger(__name__)

TIMER_BUCKET_S = 0.05
# Maximum bytes of entries sent to one peer in one turn, exceeded by at most one message. The rest follows later.
BULK_BYTES_PER_TURN = 8 << 20
# Once a sync has lasted this long, an append whose ack waits for it is also answered at once, with just a lease.
SLOW_SYNC_S = 0.02


class Turns:
    """The part of a host that runs its replicas, and the state that `host.MultiRaftHost` shares with it.

    Attributes:
        held: The entries that have left memory, and that some replica still needs.
        is_paced: Whether followers in this group may get entries in batches (`pacing.py`). Asked when it starts.
        is_urgent: Whether this group proposes even in a turn whose time slice others have used up.
        on_other_generation: Called when a node sends a message for a group generation that no replica here is in.
        on_reported: Called in a turn that has applied entries, between their outcomes and the sink's flush.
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
        held: HeldLog | None = None,
    ) -> None:
        check_source()
        self.node_id = node_id
        self.settings = settings
        self.now = environment.now
        self.on_other_generation: Callable[[GroupId, int, NodeId], None] = (
            lambda group, generation, node: None
        )
        self.is_paced: Callable[[GroupId], bool] = lambda group: True
        self.is_urgent: Callable[[GroupId], bool] = lambda group: False
        self.on_reported: Callable[[], None] = lambda: None
        self.moment = Moment(environment.random)
        self._environment = environment
        self._transport = transport
        self._sink = sink
        self._on_fatal = on_fatal
        # The bucket's rounding up is part of the heartbeat's period.
        bucket_s = min(TIMER_BUCKET_S, settings.heartbeat_s / 4)
        self._timers = ReplicaTimers(environment, self.moment, bucket_s, self._timer_fired)
        self.timing = RaftTiming(settings, self.now())
        self._forget_follower_leases(
            self.now() if settings.alone_since is None else settings.alone_since
        )
        self._write_began = NEVER
        self.core_settings = core_settings(settings, settings.heartbeat_s - bucket_s)
        self.log = NodeLog(storage, settings.log_segment_bytes, self._batch_is_durable, cipher)
        self.held = held or HeldLog()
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
        self._woken: list[Replica] = []  # by their timers, for the coming turn
        self._is_turn_scheduled = False
        self._is_in_turn = False
        self._blocked_writers: dict[Replica, None] = {}
        self._proposing = TimeSlice(environment.now, ENTRY_SLICES)
        self._outgoing: dict[NodeId, list[Message]] = {}
        self._bulk_bytes: dict[NodeId, int] = {}
        self._awake_at = NEVER  # when a timer last showed that the process runs
        self.notices = CommitNotices(environment, settings.commit_notice_s, self._send_notices)
        self._adapt(self.now())

    def _forget_follower_leases(self, made_until: float) -> None:
        """Keep replicas opened from now on quiet until any follower lease granted by `made_until` has expired."""
        self._quiet_until = made_until + self.settings.election_min_s

    def start(self) -> None:
        """Start the timers."""
        self._is_started = True
        self.enter()
        self._awake_at = self.moment.now
        self._timers.start()
        self._schedule_turn()

    def stop(self) -> None:
        """Stop running turns. A write in flight still reaches the disk, but its callbacks are not called."""
        self._is_stopped = True
        self.held.stop()
        self.notices.stop()
        self._timers.stop()

    def when_durable(self, function: Callable[[], None]) -> None:
        """Call once everything handed to the log so far is durable."""
        if self.log.when_durable(function):
            self._schedule_turn()
        else:
            self._environment.call_soon(function)

    def call_soon(self, function: Callable[[], None]) -> None:
        """Call in a later turn of the loop, unless the host has stopped by then."""
        self._environment.call_soon(lambda: None if self._is_stopped else function())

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
            replica.routes.link_changed(node, is_up=is_up)
            self._timers.file(replica)
        self._timers.arm()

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
        is_slow = self.log.in_flight and self.moment.now >= self._write_began + SLOW_SYNC_S
        for message in messages:
            replica = replicas.get(message.group)
            generation = message.term >> GENERATION_SHIFT
            if replica is None or not replica.is_in_generation(generation):
                self.on_other_generation(GroupId(message.group), generation, node)
                continue
            if replica.replica_id != message.target or replica.is_failed:
                continue
            if replica.is_in_flight or (is_slow and not replica.journal.is_durable):
                self._receive_during_sync(replica, node, message, is_slow=is_slow)
            else:
                self._step(replica, node, message)
        if self._active:
            self._schedule_turn()
        else:
            self._send()

    def _receive_during_sync(
        self, replica: Replica, node: NodeId, message: Message, *, is_slow: bool
    ) -> None:
        """Handle a message for a replica that waits for this sync or the next. Only leases do not wait."""
        guard = replica.guard
        try:
            if replica.routes.get(message.source) != node:
                pass  # `Replica.receive` decides about strangers
            elif type(message) is Ack:
                if guard.take_lease(message) and guard.leadership.reads:
                    self._active[replica] = None
            elif type(message) is Append:
                is_bare = not message.previous_index
                if (is_bare or is_slow) and self._is_disk_alive() and guard.grant_lease(message):
                    replica.route(self._enqueue)
                    if is_bare:
                        return
        except Exception as error:  # noqa: BLE001 - the root of a replica: it alone ends
            self._fail(replica, error)
            return
        if not replica.is_in_flight:
            self._step(replica, node, message)
        elif len(replica.inbox) < INBOX_MAX:
            replica.inbox.append((node, message))

    def _step(self, replica: Replica, node: NodeId, message: Message) -> None:
        try:
            replica.receive(node, message)
        except Exception as error:  # noqa: BLE001 - the root of a replica: it alone ends
            self._fail(replica, error)
            return
        if replica in self._active or replica.needs_turn():
            self._active[replica] = None
        else:
            replica.route(self._enqueue)
            self._timers.file(replica)

    # the turn

    def enter(self) -> None:
        """Read the clock into the `Moment` that cores, guards and this host share."""
        self.moment.now = now = self.now()
        WORLD.moment = self.moment
        if now > self._timers.due_at + STALL_S:
            # This comes before any timeout is checked, because a message may arrive before the timer fires.
            self._wake(now)

    def _wake(self, now: float) -> None:
        """Record how late the due timer is, and discount a stall of this process."""
        late_s = self._timers.take_lateness()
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
        set_timing(self.core_settings, timing.beat_s - self._timers.bucket_s, step_down_s)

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
            self._each(active, Replica.report)
            if self._applied:
                self.on_reported()
                self._flush_machines()
            if self._blocked_writers and not self.log.in_flight:
                self._call_writers()
            # Callbacks may have brought more to do, here or in other groups: it goes with this turn.
            if self._active:
                active.update(self._active)
                self._active = {}
            self._each(active, Replica.finish)
            if self._put_off:
                self._serve_reads_during_sync(active)
            if self._woken:
                self._send_missed_heartbeats()
            self._write(active)
        finally:
            self._is_in_turn = False
        if self._active:
            self._schedule_turn()

    def _serve_reads_during_sync(self, active: dict[Replica, None]) -> None:
        """Let ReadIndex go on in the groups whose fsync is in flight, unless it hangs."""
        for replica in active:
            if replica.is_in_flight and not replica.is_failed and self._is_disk_alive():
                try:
                    replica.serve_reads()
                except Exception as error:  # noqa: BLE001 - the root of a replica: it alone ends
                    self._fail(replica, error)

    def _send_missed_heartbeats(self) -> None:
        """Queue the heartbeats of leaders that their timers have woken, but that could not tick in this turn.

        A record such as a checkpoint's was not durable yet. On a busy node, its sync and the next timer take so
        many turns of the loop that the followers would stand for election.
        """
        woken, self._woken = self._woken, []
        if not self._is_disk_alive():
            return
        for replica in woken:
            is_waiting = not (replica.is_failed or replica.journal.is_durable)
            if is_waiting and replica.due_at() < self.moment.now:
                replica.show_life()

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
        """Let the waiting leaders propose. Those for which there is no time left are first in a later turn."""
        blocked, self._blocked_writers = self._blocked_writers, {}
        if len(blocked) > 1:
            self._proposing.renew(self._write_began)
        left: dict[Replica, None] = {}
        for place, replica in enumerate(blocked):
            if place and self._proposing.is_over() and not self.is_urgent(replica.group_id):
                left[replica] = None
                continue
            # (Asking puts it back among the blocked ones if it still does not accept.)
            if replica.is_failed or not replica.accepts_proposals:
                continue
            replica.wants_write = False
            try:
                replica.on_writable()
            except Exception as error:  # noqa: BLE001 - the root of a replica: it alone ends
                self._fail(replica, error)
        if left:
            self._blocked_writers = left | self._blocked_writers
            self._schedule_turn()

    def _write(self, active: dict[Replica, None]) -> None:
        """Send what may leave, and then start the fsync if there is something to write."""
        for replica in active:
            if not replica.is_failed:
                guard = replica.guard
                if guard.early or guard.others:
                    replica.route(self._enqueue)
                self._timers.file(replica)
                if guard.needs_tick and replica.journal.is_durable:
                    self._active[replica] = None  # it was drawn into this turn after the ticks
        self._send()
        node_log = self.log
        if node_log.wants_sync and not node_log.in_flight:
            self._write_began = self.moment.now
            self.moment.disk_hangs_at = self.moment.now + self.settings.election_min_s
            for journal in node_log.sync():
                writer = self._replicas.get(journal.group)
                if writer is not None and writer.journal is journal:
                    writer.is_in_flight = True

    def _enqueue(self, node: NodeId, message: Message) -> None:
        self._outgoing.setdefault(node, []).append(message)

    def _send(self) -> None:
        """Send each peer its batch, and set the timer for what is due next."""
        if self._outgoing:
            outgoing, self._outgoing = self._outgoing, {}
            self._bulk_bytes.clear()
            for node, messages in outgoing.items():
                if node in self._up:
                    self._transport.send(node, encode_batch(messages))
        self._timers.arm()

    def _batch_is_durable(self, journals: list[GroupJournal]) -> None:
        """Finish an fsync: send the messages that waited for it, take the input that queued up, and go on."""
        if self._is_stopped:
            return
        self.enter()
        self.moment.disk_hangs_at = inf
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

    def _drop(self, replica: Replica) -> None:
        self._active.pop(replica, None)
        self._applied.pop(replica, None)
        self._held.pop(replica, None)
        self._put_off.discard(replica)
        self._blocked_writers.pop(replica, None)
        self.notices.discard(replica)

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

    def _timer_fired(self) -> None:
        self.enter()
        now, timers = self.moment.now, self._timers
        if timers.due_at < inf:
            self._wake(now)
        for replica in timers.take_due():
            if self._sending_at:
                self._wait_for_rest(replica)
            if replica.due_at() < now:
                if replica.is_in_flight and self._is_disk_alive():
                    replica.show_life()
                replica.guard.needs_tick = True
                self._woken.append(replica)
                self.activate(replica)
            else:
                timers.file(replica)
        timers.arm()

    def _is_disk_alive(self) -> bool:
        """Whether an fsync in flight is at most slow. Replicas that wait for one that hangs keep no leases up."""
        return self.moment.now < self.moment.disk_hangs_at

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
