"""The storage node's shell around its replicas: which groups live here, and where the others are.

A node owns the replicas and knows the engine and the raft host. It opens and closes replicas (durably),
recovers them at start, hands each request to its replica, fetches snapshots for those that need one. It has no
clock and opens no socket; `composition.py` gives it links.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import closing

import msgspec

from datamodel.items.key_encoding import KEYSPACE_SIZE
from datamodel.limits import ITEM_COLLECTION_SIZE_BYTES_MAX
from proto.wire.messages import Catalog, Hello
from proto.wire.places import ReplicaAddress
from raft.group import (
    BLANK_INDEX,
    BLANK_TERM,
    SENTINEL_INDEX,
    SENTINEL_TERM,
    Configuration,
    Environment,
    GroupId,
    Host,
    LogIndex,
    Member,
    RecoveredGroup,
    ReplicaId,
    Term,
)
from storagenode.attention.changes import Changes
from storagenode.data_directory import Peer
from storagenode.encryption.cipher import PLAIN, DiskCipher
from storagenode.engines.cold_reads.threads import ReadThreads
from storagenode.engines.cold_reads.waits import DiskWaits
from storagenode.engines.engine import (
    APPLIED,
    CLOSED,
    REMOVING,
    Engine,
    EngineFailure,
    data_range,
    group_key,
    group_of_key,
)
from storagenode.feed.consumers import Consumers
from storagenode.groups import restarts
from storagenode.groups.generations import FIRST_SHARED_GROUP
from storagenode.groups.groups import Groups
from storagenode.network.peers import Peers
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.context import BACKLOG_RECORDS_MAX, ReplicaContext
from storagenode.replicas.job_writes import JobWrites
from storagenode.replicas.log_entries import (
    ReplicaState,
    decode_applied,
    decode_state,
)
from storagenode.replicas.reads.lagging import LaggingView
from storagenode.replicas.reads.outlets import Outlets
from storagenode.replicas.reads.scans import ScanRunner
from storagenode.replicas.reads.vectors.searches import VectorSearches
from storagenode.replicas.reads.vectors.sharing import VectorSharing
from storagenode.replicas.replica import Replica
from storagenode.replicas.state_ranges import all_ranges
from storagenode.snapshots import snapshots
from storagenode.snapshots.copies import Copies
from storagenode.snapshots.installing import InstallationContext, without_notes
from storagenode.snapshots.snapshot_receiving import SnapshotReceiver
from storagenode.snapshots.spare_ranges import SpareRanges, range_notes

log = logging.getLogger(__name__)

CATALOG_GROUP = GroupId(0)
NOBODY = Configuration(())


class ReplicaRefused(Exception):
    """A replica cannot be opened as asked; asking again will not help."""


class Node:
    """All replicas of one storage node.

    Attributes:
        replicas: The open replicas, by group.
        groups: Their logs, and the Raft groups that they share.
        copies: The snapshots that they receive.
        spare_ranges: What those have left for the children of splits.
        catalog: Where the catalog is, as reported to this node while it holds no replica of it.
        catalog_position: The position in group 0's log that `catalog` is from.
        failures: Logs and counts the requests that meet a bug.
        deleting: Closed replicas whose data is being deleted, for metrics.
        on_fault: Called when a replica went out of service (`healing.Healer` repairs it).
        on_scrub: Called when a replica reaches an entry that requests a digest (`scrubbing.Scrubber` makes it).
        consumers: The consumers of the changes of the partitions that are led here.
        on_checkpoint: Called when a replica needs a checkpoint now: it was, or is about to be, split.
        close_listeners: Each is called when a replica is closed for good, and counts no more.
        on_engine_failure: Called when the engine failed while a snapshot was installed, or old data deleted.
        scans: Unfinished pages.
        disk_waits: Reads that wait for the disk.
        write_turns: Keeps one table's writes from holding up those of others.
        jobs: Has long work give way to clients.
        job_writes: Where the writes of jobs wait for its turns.
        changes: Which replicas have changed; periodic work visits no others.
        environment: Clock and scheduling.
        now: Monotonic clock.
    """

    def __init__(
        self,
        own: Callable[[], Hello],
        environment: Environment,
        engine: Engine,
        apply_round: ApplyRound,
        host: Host,
        peers: Peers,
        wall_micros: Callable[[], int],
        migrate: Callable[[Mapping[GroupId, RecoveredGroup]], None],
        receiver: SnapshotReceiver,
        spawn: Callable[[Awaitable[None]], object],
        collection_size_max: int = ITEM_COLLECTION_SIZE_BYTES_MAX,
        lagging: LaggingView | None = None,
        backlog_max: int = BACKLOG_RECORDS_MAX,
        cpu_seconds: Callable[[], float] = lambda: 0.0,
        read_threads: ReadThreads | None = None,
        cipher: DiskCipher = PLAIN,
        *,
        vector_bytes_max: int,
        on_engine_failure: Callable[[EngineFailure], None],
    ) -> None:
        """Create; `recover` follows.

        Args:
            own: How this node presents itself.
            environment: Clock and scheduling.
            engine: The store.
            apply_round: The host's sink.
            host: The Raft host.
            peers: The other nodes.
            wall_micros: Wall clock, microseconds.
            migrate: Gets the log's living replicas at the start, and brings the engine into today's form.
            receiver: Fetches snapshots.
            spawn: Runs a background task; its exceptions end the process.
            collection_size_max: Bytes that an item collection may have in a table with local indexes.
            lagging: What eventual reads see instead of the engine, if anything.
            backlog_max: Feed records that an index may be behind before writes to its table are refused.
            cpu_seconds: Returns for how long the node has been busy (`BusyTime`).
            read_threads: Where reads wait for the disk; None for an engine in memory.
            cipher: The node's keys.
            vector_bytes_max: The memory that vector searches may keep.
            on_engine_failure: See the attribute.
        """
        self.cipher = cipher
        self.replicas: dict[GroupId, Replica] = {}
        self.catalog: tuple[ReplicaAddress, ...] = ()
        self.catalog_position = 0
        self.deleting = 0
        self.on_fault: Callable[[Replica], None] = lambda replica: None
        self.on_scrub: Callable[..., None] = lambda replica, index, piece: None
        self.consumers: Consumers[Replica] = Consumers()
        self.on_checkpoint: Callable[[Replica], None] = lambda replica: None
        self.close_listeners: list[Callable[[Replica], None]] = []
        self.on_engine_failure = on_engine_failure
        self._own = own
        self.environment = environment
        self.now = environment.now
        self._engine = engine
        self._round = apply_round
        self._host = host
        self._peers = peers
        self._spawn = spawn
        self._migrate = migrate
        self.jobs = engine.budget.jobs
        self.job_writes = JobWrites(self.jobs, environment.now)
        self.scans = ScanRunner(environment)
        self.disk_waits = DiskWaits(read_threads)
        self.groups = Groups(
            lambda: own().node_id,
            environment,
            engine,
            apply_round,
            host,
            peers,
            self.may_transfer,
            cpu_seconds,
        )
        groups = self.groups
        self.spare_ranges = SpareRanges(engine, self._holders, self.remove_data, spawn)
        self.copies = Copies(
            InstallationContext(
                engine,
                environment.now,
                lambda group: groups.logs[group].snapshot_floor,
                self._is_free,
                groups.review,
                self.durable,
                self.spare_ranges,
            ),
            receiver,
            environment,
            source=lambda group: groups.catching_up.source(groups.logs[group]),
            find_peer=peers.find,
            is_being_deleted=self.is_being_deleted,
            spawn=spawn,
            on_engine_failure=on_engine_failure,
        )
        self.changes = Changes()
        searches = VectorSearches(engine, apply_round, environment.now, spawn, vector_bytes_max)
        self.vectors = VectorSharing(searches, self.replicas, peers, environment)
        self._context = ReplicaContext(
            environment,
            engine,
            apply_round,
            self.scans,
            Outlets(environment),
            self.vectors,
            wall_micros,
            self.copies.want,
            collection_size_max,
            lagging,
            self._fault,
            lambda replica, index, piece: self.on_scrub(replica, index, piece),
            self.consumers,
            backlog_max,
            lambda replica: self.on_checkpoint(replica),
            self._is_led,
            self.changes,
            self.disk_waits,
            cluster_version=lambda: peers.gate.version,
        )
        self.write_turns = self._context.write_turns
        self.failures = self._context.failures

    # --- life ---

    def recover(self) -> None:
        """Open the replicas that the log has. What a crash has interrupted goes on in the background.

        Raises:
            EngineFailure, UnknownFormat, raft.node_log.Corruption: What is on disk cannot be used; the
                node must not start.
        """
        notes = restarts.left_notes(self._engine)
        in_log = [restarts.finished(notes, self._host, found) for found in self._host.recover()]
        if notes:
            self._spawn(restarts.forget(self._engine, notes, self.durable))
        recovered = [found for found in in_log if found.group_id < FIRST_SHARED_GROUP]
        self.groups.recover_shared(f for f in in_log if f.group_id >= FIRST_SHARED_GROUP)
        living = {f.group_id: f for f in recovered if not self.was_closed(f.group_id, f.replica_id)}
        self._migrate(living)
        self.copies.recover(living)
        self.spare_ranges.recover()
        for found in recovered:
            if found.group_id in living:
                self._recover_replica(found)
            else:
                self._host.remove_group(found.group_id)
        self.groups.wake_all()
        self._round.flush()
        for group, start, end in self._removals():
            self._spawn(self._delete_data(group, start, end))

    def _recover_replica(self, found: RecoveredGroup) -> None:
        replica = Replica(
            self._context,
            found.group_id,
            found.replica_id,
            decode_state(found.checkpoint_state),
            found.configuration,
            found.checkpoint_index,
            found.checkpoint_term,
        )
        mark = self._engine.get(group_key(APPLIED, found.group_id))
        if mark is not None:
            replica.engine_held = decode_applied(mark)
        held = replica.engine_held
        stands_at = max(held.index, SENTINEL_INDEX)
        replica.status.is_blank = found.checkpoint_index < SENTINEL_INDEX
        self.copies.restore(replica)
        if stands_at < found.checkpoint_index and not replica.status.is_overwritten:
            # The log was compacted up to a checkpoint that the engine does not hold: data is missing.
            replica.fail(f"engine stands at {stands_at}, checkpoint at {found.checkpoint_index}")
        # Known at once, not when a majority is there again: until all of it is applied this replica has no state
        # to show, not even to the one that needs a snapshot to become part of that majority.
        committed = None
        if held.index and not replica.status.is_overwritten:
            committed = LogIndex(held.index), Term(held.term)
        self.groups.open(replica, committed)
        self.replicas[found.group_id] = replica

    def _fault(self, replica: Replica) -> None:
        self.groups.review(replica.group_id)
        self.on_fault(replica)

    def stop(self) -> None:
        """Take no more requests. Raft goes on until the host is stopped."""
        self.groups.stop()
        for replica in self.replicas.values():
            replica.stop()

    # --- opening and closing replicas ---

    def open_replica(
        self,
        group_id: GroupId,
        replica_id: ReplicaId,
        configuration: Configuration,
        state: ReplicaState,
        *,
        campaign: bool,
        expected_bytes: int = 0,
    ) -> None:
        """Create this node's replica of a new group; durable once `host.when_durable` calls. Idempotent.

        `expected_bytes` is about what a job is going to put into it.

        Raises:
            ReplicaRefused: Closed here before, open with another id or range, or others have some of its range
            here.
        """
        replica = self.replicas.get(group_id)
        if replica is not None:
            same = (replica.replica_id, replica.start, replica.table_id)
            # (Its end is lower once it was split.)
            if same != (replica_id, state.start, state.table_id) or replica.end > state.end:
                raise ReplicaRefused(f"group {group_id} is open with another replica id or range")
            return
        if self._engine.get(group_key(CLOSED, group_id)) is not None:
            raise ReplicaRefused(f"the replica of group {group_id} was closed for good")
        self._check_free(group_id, state)
        replica = Replica(
            self._context,
            group_id,
            replica_id,
            state,
            configuration,
            SENTINEL_INDEX,
            SENTINEL_TERM,
        )
        self.groups.create(replica, state, campaign=campaign)
        self.replicas[group_id] = replica
        self._engine.expect(*data_range(state.start, state.end), expected_bytes)
        of_group = {"group": group_id, "table_id": state.table_id, "replica": replica_id}
        log.info("replica opened", extra=of_group)

    async def clear_range(self, group_id: GroupId, state: ReplicaState) -> None:
        """Return once the range of a replica that is about to be opened is durably empty, with no deletion noted.

        The note of a closed replica's deletion is removed without a sync, so a crash of the machine may bring it
        back, and a new replica of the same keys would lose its items to the repeated deletion. A disk may also
        have old items without a note.

        Raises:
            ReplicaRefused: Others have some of the range, or have left keys there, whose deletion has now begun.
        """
        if group_id in self.replicas:
            return
        self._check_free(group_id, state)
        for each in all_ranges(self._engine, group_id, state.start, state.end):
            with closing(self._engine.sizes(*each)) as keys:
                is_empty = all(size is None for _, size in keys)
            if not is_empty:
                self.remove_data(group_id, state.start, state.end)
                raise ReplicaRefused(f"old keys in the range of group {group_id} are being deleted")
        await self._engine.write_durably([])

    def join_replica(self, group_id: GroupId, replica_id: ReplicaId, state: ReplicaState) -> None:
        """Create a blank replica of a group that exists elsewhere; durable once `host.when_durable` calls. It
        serves nothing before it got a snapshot. Idempotent.

        Raises:
            ReplicaRefused: This id was closed here before, another one is open, or others have some of its range
                here or have left it.
        """
        replica = self.replicas.get(group_id)
        if replica is not None:
            if replica.replica_id != replica_id:
                raise ReplicaRefused(f"group {group_id} is open as replica {replica.replica_id}")
            return
        if self.was_closed(group_id, replica_id):
            raise ReplicaRefused(f"replica {replica_id} of group {group_id} was closed for good")
        self._check_free(group_id, state)
        replica = Replica(
            self._context, group_id, replica_id, state, NOBODY, BLANK_INDEX, BLANK_TERM
        )
        replica.status.is_blank = True
        self.groups.create(replica, state, campaign=False)
        self.replicas[group_id] = replica
        of_group = {"group": group_id, "table_id": state.table_id, "replica": replica_id}
        log.info("blank replica opened", extra=of_group)

    def remove_foreign_children(self, parent: Replica, index: LogIndex) -> bool:
        """Begin to delete what splits up to `index` have given to other nodes. Returns whether there was any.

        The parent has come here since those splits. Only its log knows of that data, until its checkpoint.
        """
        node_id = self._own().node_id
        foreign = [
            pending
            for pending in parent.pending_children
            if pending.index <= index
            and all(member.node_id != node_id for member in pending.configuration.members)
        ]
        for pending in foreign:
            parent.pending_children.remove(pending)
            self.remove_data(pending.group, pending.state.start, pending.state.end)
        return bool(foreign)

    def open_children(self, parent: Replica, index: LogIndex) -> None:
        """Create the replicas that were split off `parent`, in the turn that logs its checkpoint at `index`.

        Both go into one batch of the log, so neither is ever durable without the other.
        """
        node_id = self._own().node_id
        for pending in parent.take_pending_children(index):
            for member in pending.configuration.members:
                if member.node_id == node_id:
                    is_new = pending.group not in self.replicas
                    try:
                        self.open_replica(
                            pending.group,
                            member.replica_id,
                            pending.configuration,
                            pending.state,
                            campaign=pending.campaigns,
                        )
                        if is_new and parent.status.leader_seen:
                            # Its items are as current as the parent's, so eventual reads need no election.
                            self.replicas[pending.group].status.leader_seen = True
                    except ReplicaRefused:
                        log.exception(
                            "cannot open the replica of a partition that a split has created",
                            extra={"group": pending.group},
                        )

    def distrust_intents(self) -> None:
        """Decide no transaction that was prepared before now. Its coordinator then prepares it anew."""
        self._context.recovered_us = self._context.wall_micros()

    def is_open(self, replica: Replica) -> bool:
        """Whether the replica is this node's, and is not being closed."""
        is_ours = self.replicas.get(replica.group_id) is replica
        return is_ours and not self.was_closed(replica.group_id, replica.replica_id)

    def reopen_replica(self, replica: Replica, begin_log: Callable[[], RecoveredGroup]) -> None:
        """Replace a stopped replica by one on the same data, and on the log that `begin_log` gives its group."""
        self._remove(replica)
        self.groups.close(replica.group_id)
        self._recover_replica(begin_log())

    def remove_data(self, group: GroupId, start: bytes, end: bytes) -> None:
        """Delete a range that no replica has here. A restart goes on with that, once any of its keys is gone."""

        async def delete() -> None:
            await self._engine.write_durably([])
            await self._delete_data(group, start, end)

        note = msgspec.msgpack.encode((start, end))
        self._engine.write_behind([(group_key(REMOVING, group), note)])
        self._spawn(delete())

    def _is_led(self, group: int) -> bool:
        replica = self.replicas.get(GroupId(group))
        return replica is not None and replica.status.leader is not None

    def _check_free(self, group_id: GroupId, state: ReplicaState) -> None:
        """Raise `ReplicaRefused` if any engine key of a new replica's range is in use."""
        for group, _, _ in self._holders(state.start, state.end):
            raise ReplicaRefused(f"group {group} has, or had, keys of group {group_id} here")

    def _holders(self, start: bytes, end: bytes) -> list[tuple[GroupId, bytes, bytes]]:
        """Return the groups that use keys of a keyspace range, with their own ranges.

        A replica also holds keys while its split is pending, and while its data is being deleted.
        """
        taken = [
            (group, replica.start, replica.end)
            for group, replica in self.replicas.items()
            if start < replica.end and replica.start < end
        ]
        taken += self._removals()
        taken += [
            (pending.group, pending.state.start, pending.state.end)
            for replica in self.replicas.values()
            for pending in replica.pending_children
        ]
        return [each for each in taken if each[1] < end and start < each[2]]

    def _removals(self) -> list[tuple[GroupId, bytes, bytes]]:
        """Closed replicas whose data is still to be deleted."""
        found = []
        for key, value in range_notes(self._engine, REMOVING):
            start, end = msgspec.msgpack.decode(value, type=tuple[bytes, bytes])
            found.append((GroupId(group_of_key(key)), start, end))
        return found

    def closed_groups(self) -> list[int]:
        """Return the groups of which a replica was closed here."""
        found = self._engine.iterate(group_key(CLOSED, 0), CLOSED + b"\xff" * 9)
        return [group_of_key(key) for key, _ in found]

    def was_closed(self, group_id: GroupId, replica_id: ReplicaId) -> bool:
        """Whether this replica, or a later one of the group, was closed here: ids are given in order."""
        closed = self._engine.get(group_key(CLOSED, group_id))
        return closed is not None and replica_id <= msgspec.msgpack.decode(closed, type=int)

    async def close_replica(self, group_id: GroupId, replica_id: ReplicaId | None = None) -> None:
        """Forget the replica (if it has that id) and its data, for good; returns when that is durable.
        Idempotent.
        """
        replica = self.replicas.get(group_id)
        if replica is None or replica_id not in (None, replica.replica_id):
            return
        # Raft goes on until the engine's notes are durable. Nothing is applied meanwhile: a split would hand keys
        # that the notes name to another replica.
        replica.begin_install()
        replica.stop()
        start, end = replica.start, replica.end
        if replica.feed.is_emptied:
            # Its bounds are plain keys, which a compaction would log. Its erasure deletes its items.
            start = end = start[:KEYSPACE_SIZE]
        await self._engine.write_durably(
            [
                (group_key(CLOSED, group_id), msgspec.msgpack.encode(replica.replica_id)),
                (group_key(REMOVING, group_id), msgspec.msgpack.encode((start, end))),
                (group_key(APPLIED, group_id), None),
                *without_notes(group_id),
            ]
        )

        def delete_data() -> None:
            self._spawn(self._delete_data(group_id, start, end))

        if self.replicas.get(group_id) is replica:  # else a second call was quicker
            self._forget(replica)
            self._host.when_durable(delete_data)  # also if the caller is cancelled
        await self.durable()

    def _remove(self, replica: Replica) -> None:
        del self.replicas[replica.group_id]
        # Its stop was noted, but a periodic job that has run since then still found it open.
        self.changes.note(replica.group_id)
        for listener in self.close_listeners:
            listener(replica)

    def _forget(self, replica: Replica) -> None:
        group_id = replica.group_id
        self._remove(replica)
        if group_id == CATALOG_GROUP:
            members = replica.configuration.members
            others = [m for m in members if m.replica_id != replica.replica_id]
            self.catalog = tuple(self.addresses(m for m in others if not m.is_learner))
            self.catalog_position = replica.applied_index
        self.groups.close(group_id)
        log.info("replica closed", extra={"group": group_id, "table_id": replica.table_id})

    async def durable(self) -> None:
        """Return once everything handed to the log so far is durable."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._host.when_durable(lambda: None if future.done() else future.set_result(None))
        await future

    async def _delete_data(self, group: GroupId, start: bytes, end: bytes) -> None:
        """Delete a closed replica's data. Until that is done, `_check_free` keeps other replicas off its range."""
        self.deleting += 1
        async with self._engine.budget.bulk_turn:
            pass  # a step of the replica's copy may be under way; it begins no other
        for each in all_ranges(self._engine, group, start, end):
            await self._engine.delete_range(*each, snapshots.DELETE_BATCH_KEYS)
        # A power cut may keep any of the batches that are not synced. If it kept the end of the note and lost a
        # deletion, those records would stay on this disk for good.
        await self._engine.write_durably([])
        self.deleting -= 1
        self._engine.write_behind([(group_key(REMOVING, group), None)])

    # --- snapshots ---

    def may_transfer(self, group: GroupId) -> bool:
        """Whether no snapshot of this group is being received or installed: one at a time."""
        return self.copies.may_transfer(group)

    def _is_free(self, start: bytes, end: bytes) -> bool:
        return not self._holders(start, end)

    def is_being_deleted(self, start: bytes, end: bytes) -> bool:
        """Whether the deletion of a closed replica's data is under way in a keyspace range."""
        return any(first < end and start < behind for _, first, behind in self._removals())

    # --- where groups are ---

    def catalog_answer(self, request_id: int) -> Catalog:
        """Return the answer to a request for the catalog's location."""
        own = self._own()
        replica = self.replicas.get(CATALOG_GROUP)
        if replica is None or replica.status.is_blank:
            return Catalog(
                request_id, own.cluster_id, list(self.catalog), None, self.catalog_position
            )
        leader = replica.status.leader
        voters = [member for member in replica.configuration.members if not member.is_learner]
        return Catalog(
            request_id,
            own.cluster_id,
            self.addresses(voters),
            None if leader is None else leader.node_id,
            replica.applied_index,
        )

    def handle_catalog(self, catalog: Catalog) -> None:
        """Record another node's report of the catalog's location; the newest report wins."""
        if catalog.replicas and catalog.position >= self.catalog_position:
            self.catalog = tuple(catalog.replicas)
            self.catalog_position = catalog.position

    def addresses(self, members: Sequence[Member] | Iterable[Member]) -> list[ReplicaAddress]:
        """Where the replicas of a group are, as far as this node knows."""
        own = self._own()
        found = []
        for member in members:
            peer: Hello | Peer | None = (
                own if member.node_id == own.node_id else self._peers.find(member.node_id)
            )
            if peer is not None:
                found.append(
                    ReplicaAddress(member.replica_id, member.node_id, peer.address, peer.az)
                )
        return found
