"""A replica of a partition: what it does with log entries, and where it sends requests for it.

The state machine of the group. `apply` gathers an entry's mutations, the same on every replica; the node's
`ApplyRound` writes those of all groups at once. Requests go to the two halves beside this one: `reading.Reads`
and, while it leads, a `leadership.Leadership`. Everything runs in callbacks on the node's loop; no method waits.
"""

import logging
from collections.abc import Callable
from functools import partial

from datamodel.items.stored_items import NewerRecord, pack_record
from proto.wire.feed_messages import FeedBatch, StreamShard, TableRules
from proto.wire.link import Link
from proto.wire.messages import Get, GetEach, Query, Stats, Write
from proto.wire.transaction_messages import GetTogether
from raft.group import (
    Configuration,
    Group,
    GroupId,
    LogIndex,
    Member,
    ReplicaId,
    Role,
    Term,
)
from storagenode.engines.engine import APPLIED, DATA, Mutation, group_key
from storagenode.feed.feed_state import FeedChange, changed, stand_of, take_batches
from storagenode.feed.readers import RECORDS_KEPT
from storagenode.replicas.batch_pacing import BatchPacing
from storagenode.replicas.capture import Capture as Capture
from storagenode.replicas.context import ReplicaContext
from storagenode.replicas.feed_mutations import lowest, noted_expiries, recorded_changes, trimmed
from storagenode.replicas.feed_requests import FeedRequests
from storagenode.replicas.leading.feed import NO_BATCH, ExpiryPage, FeedMaker
from storagenode.replicas.leading.leadership import Leadership, Shared
from storagenode.replicas.leading.split import LeaderSplit
from storagenode.replicas.leading.transactions import LeaderTransactions
from storagenode.replicas.leading.writing import EarlyWrites
from storagenode.replicas.log_entries import (
    AppliedState,
    Entry,
    NewerFormat,
    ReplicaState,
    Split,
    decode_entry,
    encode_applied,
    version_for,
)
from storagenode.replicas.reads.reading import Reads
from storagenode.replicas.reads.transactional_reads import DELETIONS, deletion_part
from storagenode.replicas.request_memory import RequestMemory
from storagenode.replicas.splits import (
    PendingChild,
    Redirects,
    lower_and_upper,
    members_of,
    outside,
    still_fed,
)
from storagenode.replicas.stats import Sender, stats_reply
from storagenode.replicas.status import ReplicaStatus
from storagenode.replicas.tombstone_tally import TombstoneTally
from storagenode.replicas.versions import forgetting_mutations, versioned_mutations, written_after
from storagenode.transactions.transaction_state import Transactions

log = logging.getLogger(__name__)

CATCH_UP_BYTES = 64 << 10
"""Bytes of the log that are applied in one go: a few milliseconds, unless one entry is larger."""

_NEVER = float("inf")


class Replica:
    """One replica of one partition group: the group's `StateMachine`, and the answerer of requests for it.

    Attributes:
        group_id: Which group.
        replica_id: Which of its replicas.
        status: Role, leader, fault.
        leadership: The writing half, just while `status.is_leading`.
        shared: What its next leadership has in common with others; set by the log of a shared group.
        memory: Outcomes of recent requests.
        records_all: Whether the feed records every change, whole: the catalog's.
        table_id: The table that the items belong to.
        start: First keyspace key of the partition.
        end: First keyspace key after it.
        epoch: The epoch of the partition's description, as last reported to this replica.
        item_count: Items in the partition.
        size_bytes: Their size by DynamoDB's rule.
        index_sizes: Count and bytes of the entries of each local index in turn.
        is_estimated: Whether these three may be wrong until a recount.
        is_copy, written_us: See `ReplicaState`.
        feed: State of the change feed.
        feed_position: Position of its newest record.
        expiry_floor: No note of expiry has a smaller engine key. The expirer raises it behind what it has deleted.
        timestamp: Highest hybrid logical timestamp applied, microseconds.
        sources: What an index's partition remembers of the partitions of its table, by group.
        pacing: Spaces out the batches of those sources.
        transactions: Intents and decisions of transactions; `deciding` is the leader's view of them.
        deletions: When a key was last deleted, for each of 256 buckets of keys. Transactional reads compare it.
        tally: Counts the tombstones that it keeps for other regions.
        past_splits: Parts of the range that went to other partitions.
        pending_children: The split-off parts that are still to begin on this node.
        senders: The senders of its changes to other regions, by region, as long as it leads.
        repair_waits: Why its repairs from other regions cannot go on, by region.
        redirects: Redirects requests for a split-off part.
        configuration: Members of the group.
        applied_index: Last log entry applied.
        applied_term: Its term.
        engine_held: What an earlier life had applied, as the engine found at the start says. Below that index
            the engine is ahead of what is applied (all of it committed, and applied again): it shows no state.
        dirty_since: Environment's time of the first apply after the last checkpoint; infinite if none.
    """

    def __init__(
        self,
        context: ReplicaContext,
        group_id: GroupId,
        replica_id: ReplicaId,
        state: ReplicaState,
        configuration: Configuration,
        index: LogIndex,
        term: Term,
    ) -> None:
        """Create, standing at (`index`, `term`) with `state`; `attach` follows."""
        self.group_id = group_id
        self.replica_id = replica_id
        self.status = ReplicaStatus(context.environment.now())
        self.dirty_since = _NEVER
        self.engine_held = AppliedState(0, 0)
        environment, engine = context.environment, context.engine
        self.leadership: Leadership | None = None
        self.shared: Shared | None = None
        self._early: EarlyWrites | None = None
        self._waiting: list[Callable[[], None]] = []
        self._context, self._environment, self._engine = context, environment, engine
        self._round = context.round
        self._snapshot_wanted = context.snapshot_wanted
        self._on_fault = context.on_fault
        self._on_scrub = context.on_scrub
        self._consumers = context.consumers
        self._on_checkpoint = context.on_checkpoint
        self._note_change = partial(context.changes.note, group_id)
        self.pending_children: list[PendingChild] = []
        self.senders: dict[str, Sender] = {}
        self.repair_waits: dict[str, str] = {}
        self.redirects = Redirects(group_id, environment, context.is_led)
        self._applied_key = group_key(APPLIED, group_id)
        self._gathering = False  # joined this turn's round
        self.pacing = BatchPacing(environment, self._take_write)
        self._reads = Reads(self.status, context, self)
        self.confirm_leadership = self._reads.confirm
        self._feed_requests = FeedRequests(self.status, context, self._reads.confirm, self)
        self.feed_holds = self._feed_requests.holds
        self.on_feed = self._feed_requests.read
        self.on_describe_feed = self._feed_requests.describe
        self._load(state, configuration, index, term)

    def _load(
        self, state: ReplicaState, configuration: Configuration, index: LogIndex, term: Term
    ) -> None:
        self._version = state.version
        self.table_id = state.table_id
        self.start = state.start
        self.end = state.end
        self.epoch = state.epoch
        self.item_count = state.item_count
        self.size_bytes = state.size_bytes
        self.index_sizes = state.index_sizes
        self.is_estimated, self.is_copy = state.is_estimated, state.is_copy
        self.feed, self.status.fence = state.feed, state.feed.fence
        self.expiry_floor = b""
        self.sources: dict[int, FeedBatch] = {batch.source: batch for batch in state.sources}
        self._notes: dict[int, FeedBatch] = {}
        self.transactions = Transactions(state.transactions)
        self.deletions: list[int] = [state.timestamp or 1] * DELETIONS  # (0 would be `CHANGING`)
        self.tally = TombstoneTally()
        self.past_splits = state.past_splits
        self.redirects.load(state.past_splits)
        self.feed_position = state.feed_position
        self.flushed_feed_position = state.feed_position
        self._woke_with = (state.feed_position, state.feed)
        self.timestamp, self.written_us = state.timestamp, state.written_us
        self.memory = RequestMemory(state.requests, int(self._environment.now() * 1_000_000))
        self.records_all = state.feed_enabled
        self.configuration = configuration
        self.applied_index, self.applied_term = index, term
        self.status.position = index

    def attach(self, group: Group) -> None:
        """Attach the group that drives this state machine."""
        self.status.attach(group)
        self._note_change()

    # --- what others want to know ---

    @property
    def role(self) -> Role:
        """The raft role, or FAILED for a replica out of service."""
        return self.status.role if self.status.fault is None else Role.FAILED

    @property
    def queued_writes(self) -> int:
        """Writes waiting to be proposed."""
        if self.leadership is not None:
            return len(self.leadership.writes.queue) + len(self.leadership.held.writes)
        return 0 if self._early is None else len(self._early.waiting)

    @property
    def proposed_entries(self) -> int:
        """Log entries proposed and without outcome."""
        return 0 if self.leadership is None else len(self.leadership.proposals)

    @property
    def remembered_requests(self) -> int:
        """Size of the request memory."""
        return len(self.memory)

    def capture(self) -> Capture:
        """The state at the applied index. The engine holds exactly this once the round is flushed."""
        state = ReplicaState(
            self._version,
            self.table_id,
            self.start,
            self.end,
            self.epoch,
            self.records_all,
            self.item_count,
            self.size_bytes,
            self.feed_position,
            self.timestamp,
            self.memory.content(),
            self.index_sizes,
            self.feed,
            list(self.sources.values()),
            self.transactions.state(),
            self.past_splits,
            self.is_estimated,
            self.is_copy,
            self.written_us,
        )
        return Capture(self.applied_index, self.applied_term, self.configuration, state)

    # --- StateMachine ---

    def apply(self, index: LogIndex, term: Term, payload: bytes | None) -> None:
        """Gather what the committed entry does.

        Raises:
            UnknownFormat: It cannot be read: the replica must end, or wait (`NewerFormat`).
        """
        if not self.status.is_installing:  # else `catch_up` takes it from the log
            self._take(index, term, payload)

    def _take(self, index: LogIndex, term: Term, payload: bytes | None) -> None:
        if index <= self.applied_index:
            return  # a snapshot that was installed meanwhile holds it
        assert index == self.applied_index + 1, "an entry is missing"
        entry = None
        if payload is not None:  # first: what cannot be read must not count as applied
            if self.leadership is not None:
                entry = self.leadership.take_applied(payload)
            if entry is None:
                entry = decode_entry(payload)
        if not self._gathering:
            self._gathering = True
            self._round.join(self)
            if self.dirty_since == _NEVER:
                self.dirty_since = self._environment.now()
        self.applied_index = index
        self.applied_term = term
        if payload is not None and entry is not None:
            self._round.applied_bytes += len(payload)
            self._round.applied_entries += 1
            self._perform(entry, index)
            is_scrub = entry.scrub or entry.scrub_piece is not None
            if is_scrub and index > self.engine_held.index and self.status.has_state:
                self._round.flush()
                self._on_scrub(self, index, entry.scrub_piece)

    def _perform(self, entry: Entry, index: LogIndex) -> None:
        timestamp = entry.timestamp
        assert timestamp >= self.timestamp, "an entry is older than the one before"
        start, end = self.start, self.end
        now = int(self._environment.now() * 1_000_000)
        append = self._round.mutations.append
        remember = self.memory.remember
        if entry.feed is not None:
            self._change_feed(entry.feed)
        if entry.transactions is not None:
            self._round.mutations += self.transactions.change(entry.transactions, index, timestamp)
        recorded = 0
        is_global = self.feed.is_global
        for outcome in entry.outcomes:
            has_versions = is_global or outcome.versions  # the copy of a replica is not global yet
            for key, body, size in outcome.mutations:
                assert start <= key < end, "an entry writes outside the partition"
                if body is None:
                    append((DATA + key, None))
                    self.deletions[deletion_part(key)] = timestamp
                elif not has_versions:
                    append((DATA + key, pack_record(body, size, timestamp, index)))
            if has_versions:
                self._version = max(self._version, entry.version)
                self._round.mutations += versioned_mutations(outcome, entry, index, self.tally)
            recorded += len(outcome.images) + len(outcome.changes)
            if outcome.expiries:
                notes = noted_expiries(self.group_id, self.feed.expiry_generation, outcome)
                self._round.mutations += notes
                self.expiry_floor = lowest(notes, self.expiry_floor)
            if outcome.request_id:
                remember(outcome.request_id, timestamp, outcome.results, now)
        self.memory.expire(now)
        self.item_count = entry.item_count
        self.size_bytes = entry.size_bytes
        self.index_sizes = entry.index_sizes
        self.is_estimated = entry.is_estimated
        assert entry.feed_position == self.feed_position + recorded, "feed records are missing"
        self.feed_position = entry.feed_position
        self.timestamp, self.written_us = timestamp, written_after(entry, self.written_us)
        if recorded:
            kept = RECORDS_KEPT if self.records_all else 0
            self.feed, records = recorded_changes(self.group_id, self.feed, entry, recorded, kept)
            self._round.mutations += records
        if entry.wants_checkpoint:
            self._on_checkpoint(self)
        if entry.split is not None:
            self._divide(entry.split, index, timestamp // 1000)

    def _divide(self, split: Split, index: LogIndex, now_ms: int) -> None:
        """Hand the upper part of the range to another partition."""
        transactions = self.transactions.divide(split.child.start)
        lower, upper = lower_and_upper(
            self.capture().state, split, transactions, self.group_id, index, now_ms
        )
        self.end, self.epoch = lower.end, lower.epoch
        self.feed, self.past_splits = lower.feed, lower.past_splits
        self.redirects.begin(split.child)
        # A read that is still waiting may have asked for something that others change from now on.
        self._reads.refuse_waiting()
        self._reads.refuse_behind(split.child)
        if self.status.has_state:
            members = members_of(split.child)
            campaigns = self.status.is_leading
            self.pending_children.append(
                PendingChild(GroupId(split.child.group), members, upper, index, campaigns)
            )
            self._on_checkpoint(self)

    def _change_feed(self, change: FeedChange) -> None:
        # A replica that has read a checkpoint has the version of these rules already, so all keep it.
        self._version = version_for(self.feed.rules, self._version)
        before, self.feed = self.feed, changed(self.feed, change)
        self.status.fence = self.feed.fence
        if change.rules is not None:
            self.past_splits = still_fed(self.past_splits, self.feed)
        take_batches(self.sources, change.sources)
        if not self.feed.is_emptied:  # a deletion would bring its key back to the disk
            self._round.mutations += forgetting_mutations(change.forgotten, self.tally)
        if self.feed.trimmed > before.trimmed:
            self._round.mutations += trimmed(self.group_id, before.trimmed, self.feed.trimmed)

    def configure(self, index: LogIndex, term: Term, configuration: Configuration) -> None:
        """Record the group's new members."""
        if not self.status.is_installing:
            self._take_configuration(index, term, configuration)

    def _take_configuration(
        self, index: LogIndex, term: Term, configuration: Configuration
    ) -> None:
        if index > self.applied_index:
            self._take(index, term, None)
            self.configuration = configuration

    def role_changed(self, role: Role, term: Term, leader: Member | None) -> None:
        """Record a new role or leader; end the leadership, if any, and redirect waiting requests."""
        status = self.status
        status.role = role
        status.note_leader(leader, self._environment.now())
        self._note_change()
        if role is Role.FAILED and status.fault is None:
            status.fault = "raft gave the replica up"
        if role is not Role.LEADER or (
            self.leadership is not None and self.leadership.term != term
        ):
            self.end_leadership()

    def leader_ready(self, term: Term) -> None:
        """Lead: all that earlier leaders committed is applied, so evaluation may begin."""
        status = self.status
        status.leader_seen = True
        if not status.is_sound:
            status.group.transfer_leadership()
            return
        if self.leadership is not None:
            self.end_leadership()
        if status.is_stopping:
            return
        self.leadership = Leadership(self, self._context, term, self.shared, self._reads.confirm)
        status.is_leading = True
        self._note_change()
        early, self._early = self._early, None
        for link, request, arrived in early.waiting if early is not None else ():
            self._take_write(link, request, arrived)
        self._reads.lead()
        if self.feed.rules is not None:
            self._consumers.changed(self)

    def end_leadership(self) -> None:
        """Discard the leadership, if there is one, and answer all requests that wait for one."""
        leadership, self.leadership = self.leadership, None
        early, self._early = self._early, None
        self.status.is_leading = False
        self._note_change()
        self._call_waiting()
        if leadership is not None:
            leadership.end()
            self.feed_holds.clear()
        for link, request, _ in early.waiting if early is not None else ():
            link.send(self.status.refusal(request.id))
        self._reads.refuse_waiting()

    def on_writable(self) -> None:
        """Resume proposing, now that the group accepts a proposal again."""
        if self._waiting:
            self._call_waiting()
        if self.leadership is not None:
            self.leadership.on_writable()

    def _call_waiting(self) -> None:
        waiting, self._waiting = self._waiting, []
        for call in waiting:
            call()

    def snapshot_wanted(self, source: Member, index: LogIndex, term: Term) -> None:
        """Request a snapshot, because our log cannot be completed from the leader's."""
        if not self.status.is_outdated:
            self._snapshot_wanted(self, source, index)

    # --- ApplyRound's side ---

    def applied_mark(self) -> Mutation:
        """Return the engine's record of the applied state. It never goes back while entries are replayed."""
        if self.applied_index < self.engine_held.index:
            return self._applied_key, encode_applied(self.engine_held)
        applied = AppliedState(self.applied_index, self.applied_term)
        return self._applied_key, encode_applied(applied)

    def flushed(self) -> None:
        """Record that the engine has everything that was applied."""
        self._gathering = False
        self._note_change()
        self.status.position = self.applied_index
        self._reads.moved_on()
        self.flushed_feed_position = self.feed_position
        position, feed = self._woke_with
        if position != self.feed_position or (feed is not self.feed and feed != self.feed):
            self._woke_with = (self.feed_position, self.feed)
            self._feed_requests.wake()
            if self.status.is_leading and self.feed.rules is not None:
                self._consumers.changed(self)

    # --- checkpoints and snapshots ---

    @property
    def splitting(self) -> LeaderSplit:
        """The leader's view of the range, for splitting it. Available only while the replica leads."""
        assert self.leadership is not None
        return self.leadership.splitting

    @property
    def deciding(self) -> LeaderTransactions:
        """The leader's view of transactions. Only while it leads."""
        assert self.leadership is not None
        return self.leadership.transactions

    def take_pending_children(self, index: LogIndex) -> list[PendingChild]:
        """The partitions that may begin here once this replica has a checkpoint at `index`."""
        due = [pending for pending in self.pending_children if pending.index <= index]
        self.pending_children = [
            pending for pending in self.pending_children if pending.index > index
        ]
        return due

    def clean(self) -> None:
        """Record that a checkpoint is being taken of what `capture` returns now."""
        self.dirty_since = _NEVER

    def begin_install(self) -> None:
        """Stop serving and applying, because the engine's state of this group is about to be replaced."""
        self._round.flush()
        self.status.is_installing = True
        self.pending_children.clear()  # what they would begin with is not known to be whole
        self.end_leadership()
        self._reads.refuse_behind()

    def stand_on(self, capture: Capture) -> None:
        """Adopt the state of `capture`, which the engine holds now; `catch_up` follows."""
        assert self.status.is_installing
        self.status.is_blank = self.status.is_overwritten = False
        self.status.copies += 1
        self.status.fault = None
        self.engine_held = AppliedState(0, 0)
        self._load(capture.state, capture.configuration, capture.index, capture.term)
        self._reads.begin_state()

    def catch_up(self) -> bool:
        """Apply some of the entries that were committed since `begin_install`; return True when none is left.

        The replica then resumes, and serves if it has a new state. A stopping one applies nothing and returns True.
        """
        status = self.status
        if status.is_stopping:
            return True
        entries = status.group.applied_after(self.applied_index, CATCH_UP_BYTES)
        try:
            for index, term, content in entries:
                if isinstance(content, Configuration):
                    self._take_configuration(index, term, content)
                else:
                    self._take(index, term, content)
        except NewerFormat as error:
            self.outdated(str(error))
            return True  # it stays installing for good: all that Raft delivers from now on follows that entry
        self._round.flush()
        if entries:
            return False
        status.is_installing = False
        self._note_change()
        if status.is_sound:
            self._feed_requests.wake()
            if status.group.is_leader:  # elected meanwhile, and nobody was there to take over
                self.leader_ready(status.group.term)
        return True

    # --- end of service ---

    def outdated(self, reason: str) -> None:
        """Stop at the next log entry, which needs a newer release. It stays in the log until that runs here."""
        self.fail(NewerRecord("log", "entries of this release", reason))

    def fail(self, reason: str | Exception) -> None:
        """Take the replica out of service: its data is damaged, or a newer release's. Its vote still counts."""
        status = self.status
        if status.end_service(self.group_id, reason):
            self.pending_children.clear()
            self.end_leadership()
            self._reads.refuse_behind()
            if status.role is Role.LEADER:
                status.group.transfer_leadership()
            self._on_fault(self)

    def when_writable(self, call: Callable[[], None]) -> None:
        """Call `call` once when the group accepts a proposal again, or when this replica leads no more.

        It is for a caller whose proposal was refused although this replica leads, and comes before writes have
        their turn.
        """
        self._waiting.append(call)

    def ask_scrub(self) -> None:
        """As leader, let all replicas make a digest at the same log position."""
        if self.leadership is not None:
            self.leadership.scrub.ask()

    # --- the feed ---

    @property
    def keeps_feed(self) -> bool:
        """Whether changes are recorded."""
        if self.records_all:
            return True
        rules = self.feed.rules
        return rules is not None and self._consumers.images(rules) is not None

    @property
    def oldest_feed_position(self) -> int:
        """Position of the oldest feed record that is kept, or of the next one if none is."""
        if self.records_all:
            return max(1, self.flushed_feed_position - RECORDS_KEPT + 1)
        return self.feed.trimmed + 1

    def shard(self, label: str, first: int) -> StreamShard | None:
        """A shard of a stream; as it was before what is applied and not in the engine yet."""
        return self.feed.shard(label, first)

    def has_sources(self, sources: list[tuple[int, int]]) -> bool:
        """Whether this partition of an index has the changes of its sources up to these positions."""
        return all(stand_of(self.sources, self._notes, each) >= upto for each, upto in sources)

    def stands_at(self, source: int) -> FeedBatch:
        """What this partition of an index remembers of a source. The engine holds just that."""
        self._round.flush()  # normally empty
        return self.sources.get(source, NO_BATCH)

    def note_source(self, batch: FeedBatch) -> None:
        """Record a source's report that it has nothing for this partition of an index up to `batch.upto`."""
        self._notes[batch.source] = batch
        self._reads.moved_on()

    def configure_rules(self, rules: TableRules, done: Callable[[bool], None]) -> None:
        """As leader, adopt these rules if they are newer; `done` receives whether they, or newer ones, commit."""
        if self.leadership is not None:
            self.leadership.feed.configure(rules, done)
        else:
            done(False)

    def change_feed(self, make: FeedMaker, done: Callable[[bool], None] | None = None) -> None:
        """As leader, log the feed change that `make` computes; `done` receives whether it is committed."""
        if self.leadership is not None:
            self.leadership.feed.change(make, done)
        elif done is not None:
            done(False)

    def note_indexed(self, position: int) -> None:
        """Record, as leader, that all global indexes durably have the changes up to `position`."""
        if self.leadership is not None:
            self.leadership.feed.indexed = position

    @property
    def indexed(self) -> int:
        """Position up to which all global indexes have the changes, as far as this leader knows."""
        return self.feed.trimmed if self.leadership is None else self.leadership.feed.indexed

    def prepare_expiries(self, page: ExpiryPage) -> None:
        """As leader, record the expiry times of this page's items, which predate time to live."""
        if self.leadership is not None:
            self.leadership.feed.prepare_expiries(page)

    def stop(self) -> None:
        """Take no new requests: the process or the replica is about to go."""
        self.status.is_stopping = True
        self.end_leadership()
        self._reads.refuse_behind()
        self._feed_requests.end()

    # --- requests ---

    def on_get(self, link: Link, request: Get) -> None:
        """Answer with the record, now or when leadership is confirmed."""
        if self.start <= request.key < self.end:
            self._reads.read(link, request, self.start, self.end)
        else:
            self.redirects.send(link, request.id, request.key)

    def on_get_together(self, link: Link, request: GetTogether) -> None:
        """Answer with items as they are at one moment; as leader."""
        for key in request.keys:
            if not self.start <= key < self.end:
                self.redirects.send(link, request.id, key)
                return
        self._reads.read_together(link, request, partial(self.on_get_together, link, request))

    def on_query(self, link: Link, request: Query | GetEach) -> None:
        """Answer with a page or items. The whole range must be here, or a short page would look like its end."""
        start, end = self.start, self.end
        if start <= request.start < end and start < request.end <= end:
            self._reads.read(link, request, self.start, self.end)
        else:
            outside = request.start if request.start >= end else max(request.start, end)
            self.redirects.send(link, request.id, outside)

    def on_write(self, link: Link, request: Write) -> None:
        """Queue a write for the leadership to answer, or redirect it."""
        if request.batch is None or self.leadership is None or not self.pacing.holds(link, request):
            self._take_write(link, request, self._environment.now())

    def _take_write(self, link: Link, request: Write, arrived: float) -> None:
        leadership, status = self.leadership, self.status
        key = outside(request, self.start, self.end)
        if leadership is not None:
            if key is None:
                leadership.writes.take(link, request, arrived)
            else:
                leadership.unlogged.answer_outside(link, request, key)
        elif key is None and status.role is Role.LEADER and status.serves:
            self._early = self._early or EarlyWrites()
            self._early.take(link, request, arrived)
        else:
            link.send(status.refusal(request.id))

    def knows(self, request_id: bytes) -> bool:
        """Whether a write was done already, may have been, or is under way."""
        if self.leadership is not None and request_id in self.leadership.writes.by_request_id:
            return True
        memory = self.memory
        return memory.get(request_id) is not None or bool(memory.may_have_forgotten(request_id))

    def on_stats(self, link: Link, request: Stats) -> None:
        """Answer with the partition's counters."""
        if self.status.is_leading:
            self._round.flush()
            link.send(stats_reply(request.id, self, self._engine))
        else:
            link.send(self.status.refusal(request.id))
