"""A Raft group that replicates many partitions: its state machine on one node.

Partitions on the same three nodes use one log, one leader and one lease. Each keeps its own indexes, items,
checkpoints and snapshots. The group's state is only the *manifest*: how far each partition's log reaches.

**The log.** An entry has three lists, which `apply` takes in this order:

    arrivals     partitions whose own group has ended with a closing entry that names this group
    shares       entries of the partitions' logs, each with the next index of its partition
    departures   partitions that leave, or are closed; that takes one last index of each

Every member makes the same manifest from them, whichever partitions it has. A partition that cannot take its share,
because it is behind or damaged, holds up no other. The shares that it has missed are its *tail*: they stay in the
log (`tails.py`), and it applies them once it has a state that they continue (`replay.py`).

**A member that is behind.** If the leader's log no longer reaches it, it installs another member's manifest as its
snapshot, sees which partitions it *lacks*, and fetches those one by one (`catching_up.py`). It counts in majorities
at once. So an entry can be committed that only one disk is able to turn into items.

**The rule** that makes this safe: nobody gives up the log up to an entry until two of the three members are *whole*
up to there, which means that each can rebuild all partitions from its own disk. Then any two disks hold every
acknowledged write. Outside of Raft, members send each other their *standing*: how far they are whole, which
partitions wait to arrive, and whether they want a manifest. Each member has three places in the log:

       given up, or held for     required: on disk, and     in Raft's journal
       tails and other members   never given up
    ---------------------------|--------------------------|-------------------|
                             _base                      _kept               index

    _base   the newest checkpoint up to which a majority is whole; only its manifest is sent to others
    _kept   Raft's checkpoint. It is the base too, unless the log outgrew `MEMORY_BYTES` while no majority was whole
    index   the last entry that was applied

A checkpoint is captured together with those of the partitions (`capture`), offered when theirs are made
(`checkpoint`), and waits in `retention.py` until the standings let it become the base (`_cut`). If the required log
fills its part of the disk first, the leader takes no more writes.

**Being whole.** A member stops being whole when it finds a lack (`suspect`). It is whole again when none is left,
and the checkpoints that ended the lack are durable (`look`, `_confirm`). It must wait for that, because others cut
their logs on its word.

docs/understand/groups.md has the life of a partition across groups, and `generations.py` how terms record it.
"""

import logging
from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass
from itertools import islice
from typing import Final

from proto.wire.group_messages import Arrival, ManifestAt, Standing
from raft.group import (
    Configuration,
    Environment,
    GroupId,
    Host,
    LogIndex,
    Member,
    NodeId,
    RaftGroup,
    ReplicaId,
    Role,
    Term,
)
from storagenode.engines.engine import APPLIED, Mutation, group_key
from storagenode.groups import formats
from storagenode.groups.formats import Place, Position
from storagenode.groups.generations import departed_term, generation_of, shared_group_id, term_in
from storagenode.groups.manifest import Manifest
from storagenode.groups.partition_log import PartitionLog
from storagenode.groups.replay import Replay
from storagenode.groups.retention import Candidate, Retention, is_majority_whole
from storagenode.groups.shares import Shares
from storagenode.groups.tails import Tails
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.log_entries import AppliedState, encode_applied

log = logging.getLogger(__name__)

MEMORY_BYTES: Final = 64 << 20
"""Size from which a log that cannot be cut, because no majority is whole, moves from memory to the disk."""
LOG_BYTES_SMALL: Final = 8 << 20
ARRIVALS_TOLD_MAX: Final = 256
CLOSING_S: Final = 3.0
"""How long a partition that was closed here stays in the group: the other nodes are closing it just now."""


def members_of(nodes: tuple[str, ...]) -> Configuration:
    """The members of a shared group of these nodes, ascending."""
    return Configuration(tuple(Member(ReplicaId(n), NodeId(i)) for n, i in enumerate(nodes, 1)))


def _candidate(index: int, term: int, manifest: Manifest) -> Candidate:
    return Candidate(LogIndex(index), Term(term), manifest.encoded(), manifest.indexes())


@dataclass(frozen=True, slots=True)
class SharedGroupContext:
    """What the shared groups of a node have in common.

    Attributes:
        node_id: This node's id.
        host: The Raft host.
        round: Gathers the mutations of applied entries.
        logs: The logs of all partitions on this node.
        now: Monotonic clock.
        unsettle: Called when a partition may be behind, or need a checkpoint.
        look_soon: Called when there is something to report to the other members.
        environment: Timers.
        may_transfer: Says that no snapshot of a partition is under way.
    """

    node_id: Callable[[], str]
    host: Host
    round: ApplyRound
    logs: Mapping[int, PartitionLog]
    now: Callable[[], float]
    unsettle: Callable[[PartitionLog], None]
    look_soon: Callable[[], None]
    environment: Environment
    may_transfer: Callable[[GroupId], bool]


class SharedGroup:
    """One member of a shared group.

    Attributes:
        raft: The Raft replica; set by whoever opens the group, who then calls `hold_log` and `stand`.
        group_id: The group's number in Raft.
        nodes: Node ids of the members, ascending.
        slot: Which of their shared groups this is.
        role: The role that Raft last reported.
        leader: The leader that Raft last reported.
        shares: The next entry, while this node leads and is ready.
        partitions: The partitions that are in the group and have their replica here.
        standings: The latest status of each other member.
        index: Last entry applied.
        tails: Where the shares lie that partitions have still to apply.
        replay: Applies them.
    """

    raft: RaftGroup

    def __init__(
        self, context: SharedGroupContext, index: LogIndex, term: Term, state: bytes
    ) -> None:
        """Create, on a checkpoint.

        Raises:
            UnknownFormat: The checkpoint cannot be read.
        """
        decoded = formats.decode_checkpoint(state)
        self.nodes, self.slot = decoded.nodes, decoded.slot
        self.group_id: GroupId = shared_group_id(self.nodes, self.slot)
        self.role = Role.FOLLOWER
        self.leader: Member | None = None
        self.shares: Shares | None = None
        self.partitions: dict[int, PartitionLog] = {}
        self.standings: dict[str, Standing] = {}
        self.index, self._term = index, term
        self._context = context
        self._position = self.nodes.index(context.node_id())
        self._manifest = Manifest(decoded)
        # Raft's checkpoint, and the newest one up to which a majority is whole (see `retention`).
        self._kept = self._base = _candidate(index, term, self._manifest)
        if decoded.base is not None:
            at, in_term, manifest = decoded.base
            self._base = _candidate(at, in_term, Manifest(formats.decode_manifest(manifest)))
        self._required: LogIndex | None = None
        self.tails = Tails((self._base, self._kept), decoded.tails)
        self.replay = Replay(self, context.environment, context.round)
        self._retention = Retention()
        self._waiting: dict[int, PartitionLog] = {}  # own log ended, not admitted yet
        self._suspects: dict[PartitionLog, None] = {}  # all that this member may lack
        self._closed: dict[int, float] = {}  # in the group without a replica here, since when
        self._whole = 0
        self._is_whole = False
        self._is_confirming = False
        self._wants_manifest = False
        self._is_gathering = False
        self._mark_key = group_key(APPLIED, self.group_id)
        self.engine_held = AppliedState(0, 0)

    def stand(self) -> None:
        """Pass each partition on this node its state according to the manifest."""
        self.partitions, self._closed = {}, {}
        for place in list(self._manifest.places.values()):
            self._introduce(place)

    def _log_of(self, place: Place) -> PartitionLog | None:
        """Return the log of the replica that `place` names, and not that of a later replica of the partition."""
        found = self._context.logs.get(place.arrival.partition)
        if found is None or found.replica.replica_id != place.arrival.replica_ids[self._position]:
            return None
        return found

    def _introduce(self, place: Place) -> None:
        arrival, found = place.arrival, self._log_of(place)
        partition, generation = arrival.partition, generation_of(arrival.term)
        self.partitions.pop(partition, None)
        self._closed.pop(partition, None)
        if found is None:
            if not place.has_left:
                self._closed[partition] = self._context.now()
            return
        if found.generation <= generation:
            self._waiting.pop(partition, None)
        found.learn_closing_entry(arrival.index, arrival.term)
        found.take(LogIndex(arrival.index), Term(arrival.term), None)
        if place.has_left:
            found.take(LogIndex(place.index), departed_term(generation), None)
            found.learn(generation_of(departed_term(generation)), place.index)
        else:
            self.partitions[partition] = found
            found.learn(generation, place.index, self)
        self.suspect(found)

    # --- StateMachine ---

    def apply(self, index: LogIndex, term: Term, payload: bytes | None) -> None:
        """See `StateMachine`.

        Raises:
            UnknownFormat: The entry cannot be read.
        """
        assert index > self.index, "an entry is applied twice"
        entry = None if payload is None else formats.decode_entry(payload)
        self.index, self._term = index, term
        if not self._is_gathering:
            self._is_gathering = True
            self._context.round.join(self)
        if entry is None:
            return
        for arrival in entry.arrivals:
            arrived = self._manifest.arrive(arrival)
            if arrived is not None:
                self._introduce(arrived)
        places, partitions = self._manifest.places, self.partitions
        for partition, at, share in entry.shares:
            place = places[partition]
            assert at == place.index + 1, "a share is out of turn"
            assert not place.has_left, "a share follows its partition's departure"
            place.index = at
            found = partitions.get(partition)
            in_term = term_in(generation_of(place.arrival.term), term)
            if found is None or not found.take(LogIndex(at), in_term, share):
                # A checkpoint must come all the same.
                self._context.round.applied_bytes += len(share)
                if found is not None and found.replica.applied_index < at:
                    self.tails.miss(partition, Position(at - 1, index - 1))
                    self.suspect(found)
        for partition, is_closed in entry.departures:
            self._depart(partition, is_closed)

    def _depart(self, partition: int, is_closed: bool) -> None:
        if self.shares is not None:
            self.shares.departing.pop(partition, None)
        place = self._manifest.depart(partition, is_closed=is_closed)
        if place is None:
            return
        found = self.partitions.get(partition)
        if found is not None:
            found.campaigns = self.shares is not None
        self._introduce(place)
        self._context.look_soon()

    def configure(self, index: LogIndex, term: Term, configuration: Configuration) -> None:
        """Never called: the members of a shared group do not change."""
        raise AssertionError(
            f"members of a shared group change at {index}, {term}: {configuration}"
        )

    def role_changed(self, role: Role, term: Term, leader: Member | None) -> None:
        """See `StateMachine`."""
        shares = self.shares
        self.role, self.leader = role, leader
        if role is not Role.LEADER or term != self._term:
            self.shares = None
        self._announce()
        if shares is not None and self.shares is None:
            shares.end()

    def leader_ready(self, term: Term) -> None:
        """See `StateMachine`."""
        del term
        self.shares = Shares(self.raft, self._context.environment)
        self._announce()
        self._admit()

    def _announce(self) -> None:
        for each in (*self.partitions.values(), *self._waiting.values()):
            each.announce()

    def outdated(self, reason: str) -> None:
        """See `StateMachine`."""
        for each in list(self.partitions.values()):
            each.replica.outdated(reason)

    def snapshot_wanted(self, source: Member, index: LogIndex, term: Term) -> None:
        """See `StateMachine`."""
        del source, index, term
        self._wants_manifest = True
        self._context.look_soon()

    def on_writable(self) -> None:
        """Propose what is waiting, now that Raft accepts a proposal."""
        if self.shares is not None:
            self.shares.on_writable()

    # --- ApplyRound's side ---

    def applied_mark(self) -> Mutation:
        """Return the mutation that records the last applied entry in the engine. That index never decreases."""
        mark = AppliedState(self.index, self._term)
        return self._mark_key, encode_applied(
            mark if mark.index >= self.engine_held.index else self.engine_held
        )

    def flushed(self) -> None:
        """Record that the engine has everything that was applied."""
        self._is_gathering = False

    # --- for partitions (`partition_log.Home`) ---

    def has(self, each: PartitionLog) -> bool:
        """Whether the group has admitted the partition for its current generation."""
        if self.partitions.get(each.group_id) is not each:
            return False
        return generation_of(self._manifest.places[each.group_id].arrival.term) == each.generation

    def ask_commit(self) -> None:
        """Ask the leader to report its commit index at once."""
        self.raft.ask_commit(LogIndex(self.index + 1))

    def hand_over(self, node_id: str | None) -> bool:
        """Ask that node to lead the group; without one, a node that lacks no partition, or else any."""
        if node_id is None:
            lagging = [node for node, said in self.standings.items() if not said.is_whole]
            whole = [node for node, said in self.standings.items() if said.is_whole]
            node_id = whole[0] if whole and lagging else None
        to = None if node_id is None else ReplicaId(self.nodes.index(node_id) + 1)
        return self.raft.transfer_leadership(to)

    def lags(self) -> dict[str, int | None]:
        """Return, as leader, each other node's lag in entries; None for one that lacks partitions."""
        status = self.raft.status()
        found: dict[str, int | None] = {}
        for replica_id, match in status.match_index.items():
            node = self.nodes[replica_id - 1]
            said = self.standings.get(node)
            is_whole = said is None or said.is_whole
            found[node] = max(status.commit_index - match, 0) if is_whole else None
        return found

    def expect(self, each: PartitionLog) -> None:
        """Expect a partition whose closing entry names this group."""
        if not self.has(each):
            self._waiting[each.group_id] = each
            self._admit_one(self._arrival(each))
            self._context.look_soon()

    def release(self, each: PartitionLog) -> None:
        """Release a partition that is in a later generation, or closed."""
        self._waiting.pop(each.group_id, None)

    def forget(self, each: PartitionLog) -> None:
        """Forget a partition whose replica here is closed."""
        self._suspects.pop(each, None)
        if self.partitions.pop(each.group_id, None) is not None:
            self._closed[each.group_id] = self._context.now()

    def _arrival(self, each: PartitionLog) -> Arrival:
        replica = each.replica
        ids = {str(member.node_id): member.replica_id for member in replica.configuration.members}
        replica_ids = tuple(ids[node] for node in self.nodes)
        return Arrival(each.group_id, replica.applied_index, replica.applied_term, replica_ids)

    def _own_arrivals(self) -> list[Arrival]:
        level = (each for each in self._waiting.values() if not each.is_behind)
        return [self._arrival(each) for each in islice(level, ARRIVALS_TOLD_MAX)]

    def _admit(self) -> None:
        for arrival in self._own_arrivals():
            self._admit_one(arrival)

    def _admit_one(self, arrival: Arrival) -> None:
        if self.shares is not None and self._manifest.takes(arrival):
            self.shares.admit(arrival)

    # --- what this member lacks ---

    def suspect(self, each: PartitionLog) -> None:
        """Check whether this member lacks the partition; if so, the member is not whole until it has it."""
        if self._lacks(each):
            self._suspects[each] = None
            self._is_whole = self._is_confirming = False
            self._context.unsettle(each)

    def _lacks(self, each: PartitionLog) -> bool:
        """Whether this disk's checkpoints and log may not rebuild the partition up to the group's index."""
        place = self._manifest.places.get(each.group_id)
        if place is None or self._log_of(place) is not each:
            return False
        if place.has_left and each.checkpoint_index >= place.index:
            return False
        replica = each.replica
        if not replica.status.is_sound or replica.applied_index < place.index:
            return True
        return each.checkpoint_index < self._kept.indexes.get(each.group_id, 0)

    def uncovered(self) -> list[PartitionLog]:
        """Return the partitions that are up to date, and lack only a checkpoint."""
        return [each for each in self._suspects if each.is_level]

    @property
    def is_unfit(self) -> bool:
        """Whether this member leads although some partitions cannot serve here, and another member has all."""
        return (
            self.shares is not None
            and any(self.has(each) and not each.is_level for each in self._suspects)
            and any(said.is_whole for said in self.standings.values())
        )

    def look(self) -> None:
        """Poll: find missing partitions, compact the log, admit new partitions, and remove closed ones."""
        self._introduce_reopened()
        self._suspects = {each: None for each in self._suspects if self._lacks(each)}
        if not (self._suspects or self._is_whole or self._is_confirming):
            # The checkpoint that ended a lack may still be on its way to the disk.
            self._is_confirming = True
            self._context.host.when_durable(self._confirm)
        if self._is_whole:
            assert not self._suspects, "a member that lacks a partition is whole"
            self._whole = self.index
        self._cut()
        if self.tails.held:
            self.tails.release(self.tails.held.keys() - {each.group_id for each in self._suspects})
            self.hold_log()
        shares = self.shares
        if shares is None:
            return
        self._admit()
        closed_before = self._context.now() - CLOSING_S
        for partition, since in self._closed.items():
            if since < closed_before:
                shares.dismiss(partition, is_closed=True)
        is_full = self._awaits_majority and self._context.host.is_held_log_full
        was_held, shares.is_held = shares.is_held, is_full
        if was_held and not shares.is_held:
            shares.ask_turn()

    def _introduce_reopened(self) -> None:
        """Tell a replica that was opened after its partition's arrival that its own group has ended.

        An admin opens such a replica on a disk that was restored from a copy which is older than the partition.
        """
        for partition in self._closed.keys() & self._context.logs.keys():
            place = self._manifest.places.get(partition)
            if place is not None and self._log_of(place) is not None:
                self._introduce(place)

    def _confirm(self) -> None:
        if self._is_confirming:
            self._is_confirming, self._is_whole = False, True
            self._context.look_soon()

    @property
    def log_bytes(self) -> int:
        """The bytes of the group's log that are in memory."""
        return self.raft.status().log_bytes

    @property
    def is_used(self) -> bool:
        """Whether the group has partitions, expects some, or this member lacks some that have left."""
        return bool(self._manifest.count or self._waiting or self._suspects)

    @property
    def may_sleep(self) -> bool:
        """Whether nobody needs the held log, which a sleeping group drops, and the rest is small."""
        status = self.raft.status()
        if self._awaits_majority or status.log_bytes > LOG_BYTES_SMALL:
            return False
        # An absent member needs it for the partitions that have left, until its replicas are replaced.
        left = filter(None, map(self._log_of, self._manifest.places.values()))
        return not (status.held_bytes and any(map(self._is_on_nodes_of, left)))

    def _is_on_nodes_of(self, each: PartitionLog) -> bool:
        """Whether the partition has a replica on each node of this group."""
        return set(self.nodes) <= {member.node_id for member in each.replica.configuration.members}

    def may_deliver(self, each: PartitionLog) -> bool:
        """Whether the partition is in this group, or may arrive with entries that are not applied here yet."""
        if self.partitions.get(each.group_id) is each:
            return True
        ahead = [self.engine_held.index, *(said.applied for said in self.standings.values())]
        return self.index < max(ahead) and self._is_on_nodes_of(each)

    @property
    def is_open(self) -> bool:
        """Whether the group has a leader and all members have it."""
        return self.leader is not None and len(self.standings) == len(self.nodes) - 1

    def has_lost_majority(self, given_up: Set[str]) -> bool:
        """Whether the two other members are among these disks."""
        return len(given_up & set(self.nodes)) == len(self.nodes) - 1

    @property
    def lacking(self) -> int:
        """The number of partitions that this member lacks."""
        return len(self._suspects)

    # --- tails ---

    def tail_floor(self, each: PartitionLog) -> int:
        """Return the partition's index after which the log here has all its shares."""
        if each.group_id not in self._manifest.places:
            return 0
        self.tails.lose(self.raft.status().held_index)
        return self.tails.floor(each.group_id)

    def replay_start(self, each: PartitionLog) -> int | None:
        """See `replay.Source`."""
        place, applied = self._manifest.places.get(each.group_id), each.replica.applied_index
        if place is None or self._log_of(place) is not each or not each.can_apply:
            return None
        last_share = place.index - 1 if place.has_left else place.index
        if not place.arrival.index <= applied < last_share:
            return None
        return self.tails.start(each.group_id, applied)

    def _keeps_tail(self, each: PartitionLog) -> bool:
        """Whether a partition needs the log so far. One whose fetch has yet to begin gets a newer snapshot."""
        replica = each.replica
        return (
            each.group_id in self.tails.held
            or not (replica.status.is_sound and self._context.may_transfer(each.group_id))
            or replica.applied_index >= self.tails.floor(each.group_id)
        )

    def hold_log(self) -> None:
        """Tell Raft what this node needs of the log before the checkpoint. Raft forgets it with the replica."""
        index = self.tails.held_index
        self.raft.hold_log(None if index is None else LogIndex(index))
        if self._required is None and self._awaits_majority:
            self._require_from_base()

    def _require_from_base(self) -> None:
        self._required = self._base.index if self._awaits_majority else None
        self.raft.require_log(self._required)

    # --- checkpoints ---

    @property
    def _awaits_majority(self) -> bool:
        """Whether acknowledged writes may rest on entries before Raft's checkpoint."""
        return self._base.index < self._kept.index

    def capture(self) -> Candidate | None:
        """Capture the state, to become a checkpoint once the partitions have theirs; None if that gains nothing."""
        if self.index == self._kept.index:
            return self._kept if self.log_bytes > LOG_BYTES_SMALL else None
        return _candidate(self.index, self._term, self._manifest)

    def checkpoint(self, candidate: Candidate) -> None:
        """Offer the captured state as a checkpoint, once the partitions have made theirs as far as they could."""
        uncovered = self._uncovered_at(candidate)
        # One that is only late with its checkpoint was reported as whole. Others may have relied on that.
        late = [each for each in uncovered if each.is_level and each not in self._suspects]
        for each in late:
            # It may never apply anything again, and then it would hold the log for ever.
            each.replica.dirty_since = min(each.replica.dirty_since, self._context.now())
        if candidate.index >= self._kept.index and not late:
            self._retention.offer(candidate, is_covered=not uncovered)
            self._cut()
            # One checkpoint alone waits only for the next report of the others.
            if len(self._retention) > 1 and self.log_bytes > MEMORY_BYTES:
                self._keep(self._base, candidate)

    def _uncovered_at(self, candidate: Candidate) -> list[PartitionLog]:
        found = []
        for partition, index in candidate.indexes.items():
            each = self._context.logs.get(partition)
            if each is not None and each.checkpoint_index < index:
                place = self._manifest.places.get(partition)
                if place is not None and self._log_of(place) is each:
                    found.append(each)
        return found

    def _cut(self) -> None:
        """Advance the base, if a majority has become whole up to a newer checkpoint."""
        kept, claims = self._kept, [said.whole for said in self.standings.values()]
        base = self._retention.take(claims)
        if base is not None and base.index >= kept.index:
            self._keep(base, base)
        elif self._awaits_majority:
            if is_majority_whole(kept.index, claims, is_covered=self._is_whole):
                self._keep(kept, kept)
            elif base is not None and base.index > self._base.index:
                self._keep(base, kept)

    def _keep(self, base: Candidate, kept: Candidate) -> None:
        """Give Raft the checkpoint `kept`, and hold the log from `base` on and for the partitions' tails."""
        assert max(base.index, kept.index) <= self.index, "a checkpoint is ahead of what is applied"
        uncovered = self._uncovered_at(kept)
        self.tails.lose(self.raft.status().held_index)
        holders = filter(self._keeps_tail, uncovered)
        self.tails.move_to((base, kept), {each.group_id: each.checkpoint_index for each in holders})
        self._base, self._kept = base, kept
        self.hold_log()
        earlier = (base.index, base.term, base.manifest) if self._awaits_majority else None
        state = formats.encode_checkpoint(kept.manifest, self.tails.held, earlier)
        self.raft.checkpoint(kept.index, kept.term, state)
        for each in uncovered:
            self.suspect(each)

        def require_less() -> None:
            if self._base is base:
                self._require_from_base()

        if self._required is not None:
            # Until then a crash brings the former base back.
            self._context.host.when_durable(require_less)

    # --- the other members ---

    def standing(self, busy: float, *, is_wanted: bool) -> Standing:
        """Return this member's status; `is_wanted`: a partition here is about to move to this group."""
        wants_manifest, self._wants_manifest = self._wants_manifest, False
        return Standing(
            self.nodes,
            self.slot,
            self.index,
            self._whole,
            self._is_whole,
            self.is_used or is_wanted,
            busy,
            wants_manifest,
            self._own_arrivals(),
        )

    def handle(self, node_id: str, standing: Standing) -> ManifestAt | None:
        """Record another member's status; return the answer, if it wants one."""
        self.standings[node_id] = standing
        for arrival in standing.arrivals:
            self._admit_one(arrival)
        self._cut()
        base = self._base
        if not standing.wants_manifest or base.index <= standing.applied:
            return None
        return ManifestAt(self.nodes, self.slot, base.index, base.term, base.manifest)

    def install(self, sent: ManifestAt) -> None:
        """Install another member's checkpoint, if that is ahead of the log here.

        Raises:
            UnknownFormat: It cannot be read. Nothing has changed.
        """
        index, term = LogIndex(sent.index), Term(sent.term)
        manifest = Manifest(formats.decode_manifest(sent.manifest))
        kept = _candidate(index, term, manifest)
        if not self.raft.install_snapshot(index, term, members_of(self.nodes), kept.manifest):
            return
        self.index, self._term, self._manifest = index, term, manifest
        self._kept = self._base = kept
        self.tails = Tails((kept,), {})
        self.hold_log()
        self._require_from_base()
        self._retention.clear()
        self._is_whole = self._is_confirming = False
        self.stand()
        extra = {"group": self.group_id, "index": index, "partitions": len(self._suspects)}
        log.info("manifest installed: the partitions that have changed are fetched", extra=extra)
