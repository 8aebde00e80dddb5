"""All groups of a storage node: opens them, and polls those that are not settled.

A poll visits the shared groups, the partitions that are alone, and those that are behind. A partition that is in
a shared group and up to date is never visited.
"""

import logging
from collections.abc import Callable, Iterable, Set
from dataclasses import dataclass
from typing import Final

from proto.wire.group_messages import ManifestAt, Standing
from raft.group import (
    SENTINEL_INDEX,
    SENTINEL_TERM,
    Environment,
    GroupId,
    Host,
    LogIndex,
    NodeId,
    RecoveredGroup,
    ReplicaId,
    Term,
    Timer,
)
from storagenode.engines.engine import APPLIED, Engine, group_key
from storagenode.groups import formats
from storagenode.groups.catching_up import CatchingUp
from storagenode.groups.formats import MANIFEST_VERSION, ManifestState
from storagenode.groups.generations import (
    ALONE,
    MEMBERS,
    SLOTS,
    generation_of,
    nodes_of,
    shared_group_id,
    slot_of,
)
from storagenode.groups.grouping import Grouping
from storagenode.groups.own_group import OwnGroup
from storagenode.groups.partition_log import Home, PartitionLog
from storagenode.groups.shared_group import (
    SharedGroup,
    SharedGroupContext,
    members_of,
)
from storagenode.network.peers import Peers
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.log_entries import (
    ReplicaState,
    UnknownFormat,
    decode_applied,
    encode_state,
)
from storagenode.replicas.replica import Replica

log = logging.getLogger(__name__)

POLL_S: Final = 0.25
IDLE_POLL_S: Final = 1.0
"""The time between polls while no partition is unsettled or on its way, and no shared group changes."""
SOON_S: Final = 0.002
RETELL_S: Final = 2.0
"""Interval at which a member repeats its status, which it also sends on every change."""
UNFIT_S: Final = 0.2
"""How long a leader may lack a partition before it transfers leadership."""
UNUSED_S: Final = 60.0
"""How long a shared group may be unused by all members before it sleeps, until one uses it again."""


@dataclass(slots=True)
class _Watch:
    """A shared group's state between polls."""

    used_at: float
    wanted_until: float = 0.0
    told: Standing | None = None
    told_at: float = 0.0
    fit_at: float = 0.0


class Groups:
    """The logs of a node's partitions, and its shared groups.

    Attributes:
        host: The Raft host.
        logs: By partition.
        shared: The shared groups that are awake, by number.
        catching_up: Fetches what partitions lack.
        grouping: Decides which group a partition is in.
    """

    def __init__(
        self,
        node_id: Callable[[], str],
        environment: Environment,
        engine: Engine,
        apply_round: ApplyRound,
        host: Host,
        peers: Peers,
        may_transfer: Callable[[GroupId], bool],
        cpu_seconds: Callable[[], float],
    ) -> None:
        """Create; `may_transfer` says that no snapshot of a partition is under way. `start` follows."""
        self.host = host
        self.logs: dict[int, PartitionLog] = {}
        self.shared: dict[GroupId, SharedGroup] = {}
        self.catching_up = CatchingUp(node_id, environment.now, may_transfer, self._awaits_group)
        self.grouping = Grouping(
            environment.now,
            self.shared,
            self._want,
            self._can_share,
            cpu_seconds,
        )
        self._node_id = node_id
        self._environment = environment
        self._engine = engine
        self._round = apply_round
        self._peers = peers
        self._context = SharedGroupContext(
            node_id,
            host,
            apply_round,
            self.logs,
            environment.now,
            self.unsettle,
            self.look_soon,
            environment,
            may_transfer,
        )
        self._watches: dict[GroupId, _Watch] = {}
        self._asleep: dict[GroupId, RecoveredGroup] = {}
        self._timer: Timer | None = None
        self._due_at = 0.0
        self._is_running = False
        self._is_recovering = False

    # --- life ---

    def start(self) -> None:
        """Start polling."""
        self._is_running = True
        self.look_soon()

    def stop(self) -> None:
        """Stop polling."""
        self._is_running = False
        if self._timer is not None:
            self._timer.cancel()

    def recover_shared(self, found: Iterable[RecoveredGroup]) -> None:
        """Note the shared groups in the node's log, before any partition is opened; `wake_all` follows."""
        self._is_recovering = True
        self._asleep.update((each.group_id, each) for each in found)

    def wake_all(self) -> None:
        """Open the shared groups, now that the partitions are.

        Raises:
            UnknownFormat, raft.node_log.Corruption: What is on disk cannot be used.
        """
        self._is_recovering = False
        for group_id in list(self._asleep):
            self._wake(group_id)
        for each in self.logs.values():
            if not each.is_alone:
                each.learn(each.generation)

    # --- partitions ---

    def create(self, replica: Replica, first: ReplicaState, *, campaign: bool) -> None:
        """Give a new replica its log, in a group of its own. A blank one joins a group that exists elsewhere."""
        own = self._attach(replica)
        assert own is not None
        ids, state = (replica.group_id, replica.replica_id), encode_state(first)
        if replica.status.is_blank:
            own.raft = self.host.join_group(*ids, own, own.on_writable, state)
        else:
            members = replica.configuration
            own.raft = self.host.create_group(*ids, members, own, own.on_writable, state, campaign)

    def open(self, replica: Replica, applied: tuple[LogIndex, Term] | None) -> PartitionLog:
        """Give a recovered replica its log; `applied` is an entry that it applied before the restart.

        Raises:
            raft.node_log.Corruption: The log has lost that entry.
        """
        own = self._attach(replica)
        opened = self.logs[replica.group_id]
        if applied is not None and generation_of(applied[1]) != opened.generation:
            opened.generation, applied = max(opened.generation, generation_of(applied[1])), None
        if own is not None:
            own.raft = self.host.open_group(replica.group_id, own, own.on_writable, applied)
        return opened

    def _attach(self, replica: Replica) -> OwnGroup | None:
        made = self.logs[replica.group_id] = PartitionLog(replica, self)
        replica.attach(made)
        if slot_of(made.generation) == ALONE:
            made.own = OwnGroup(made, made.generation)
            self.grouping.note(made)
        return made.own

    def close(self, group_id: GroupId) -> None:
        """Forget a partition's log for good, durably with the next batch."""
        closed = self.logs.pop(group_id)
        closed.close()
        for shared in self.shared.values():
            shared.forget(closed)
        self.catching_up.forget(closed)
        self.grouping.forget(closed)
        self.host.remove_group(group_id)

    def review(self, group_id: GroupId) -> None:
        """Recheck a partition whose replica has gone out of service, or whose snapshot transfer has ended."""
        found = self.logs.get(group_id)
        if found is not None:
            for shared in self.shared.values():
                shared.suspect(found)
            self.unsettle(found)
            self.look_soon()

    def shared_group_of(self, group_id: GroupId) -> int:
        """The number of the shared group that has a partition; 0 if none has."""
        home = self.logs[group_id].home
        return 0 if home is None else home.raft.group_id

    def handle_generation(self, group_id: GroupId, generation: int, node: NodeId) -> None:
        """Record that a node sent a message for the partition in a generation that no Raft replica here is in."""
        found = self.logs.get(group_id)
        if found is not None and generation >= found.generation:
            self.catching_up.handle(found, node)
            if generation > found.generation:
                found.learn(generation)

    # --- `partition_log.Keeper` ---

    def unsettle(self, each: PartitionLog) -> None:
        """See `Keeper`."""
        self.catching_up.watch(each)
        self._look_in(POLL_S)

    def find_home(self, each: PartitionLog) -> Home | None:
        """See `Keeper`."""
        nodes = nodes_of(each.replica.configuration)
        # A group that woke before all partitions are open would take the others for closed.
        if self._node_id() not in nodes or self._is_recovering:
            return None
        generation = each.generation
        home = self._find(nodes, slot_of(generation), campaign=False)
        if each.generation != generation:
            # The group has just woken, and its manifest has told the partition that it has left.
            return each.home
        home.expect(each)
        return home

    def own_group_changed(self, each: PartitionLog) -> None:
        """See `Keeper`."""
        self.grouping.note(each)
        self.look_soon()

    def tail_floor(self, each: PartitionLog) -> int:
        """See `Keeper`."""
        return max((shared.tail_floor(each) for shared in self.shared.values()), default=0)

    def can_replay(self, each: PartitionLog) -> bool:
        """See `Keeper`."""
        return any(shared.replay_start(each) is not None for shared in self.shared.values())

    def replay(self, each: PartitionLog) -> None:
        """See `Keeper`."""
        for shared in self.shared.values():
            shared.replay.add(each)

    # --- shared groups ---

    def _awaits_group(self, each: PartitionLog, reported_by: NodeId | None) -> bool:
        """Whether a shared group may yet bring entries of a partition that `reported_by` has gone on with.

        A copy overwrites the replica, on which the others may rely as whole. So the replica stops waiting only if
        the partition has moved to other nodes, and no member of the group is left to ask.
        """
        for shared in self.shared.values():
            others = set(shared.nodes) - {self._node_id()}
            has_moved = reported_by is not None and reported_by not in others
            is_deserted = has_moved and not any(map(self._peers.reachable, others))
            if shared.may_deliver(each) and not is_deserted:
                return True
        return False

    def _can_share(self, nodes: tuple[str, ...]) -> bool:
        return all(node == self._node_id() or self._peers.reachable(node) for node in nodes)

    def _want(self, nodes: tuple[str, ...], slot: int) -> SharedGroup:
        """Return the group that a partition is about to move into, and have the other members wake theirs."""
        wanted = self._find(nodes, slot, campaign=True)
        self._watches[wanted.group_id].wanted_until = self._environment.now() + RETELL_S
        return wanted

    def _find(self, nodes: tuple[str, ...], slot: int, *, campaign: bool) -> SharedGroup:
        """Find, wake or create a shared group.

        Shared groups are never removed, so one that the log does not know has granted no follower lease here.
        """
        group_id = shared_group_id(nodes, slot)
        if group_id in self.shared:
            return self.shared[group_id]
        if group_id in self._asleep:
            return self._wake(group_id)
        state = formats.encode(ManifestState(MANIFEST_VERSION, nodes, slot, []))
        made = self._add(SharedGroup(self._context, SENTINEL_INDEX, SENTINEL_TERM, state))
        own = ReplicaId(nodes.index(self._node_id()) + 1)
        made.raft = self.host.create_group(
            group_id, own, members_of(nodes), made, made.on_writable, state, campaign
        )
        log.info("shared group opened", extra={"group": group_id, "nodes": nodes, "lane": slot})
        return made

    def _wake(self, group_id: GroupId) -> SharedGroup:
        found = self._asleep.pop(group_id, None)
        if found is None:
            return self.shared[group_id]  # a partition has asked for it meanwhile
        index, term = found.checkpoint_index, found.checkpoint_term
        woken = self._add(SharedGroup(self._context, index, term, found.checkpoint_state))
        applied = None
        mark = self._engine.get(group_key(APPLIED, group_id))
        if mark is not None:
            held = woken.engine_held = decode_applied(mark)
            applied = LogIndex(held.index), Term(held.term)
        woken.raft = self.host.open_group(group_id, woken, woken.on_writable, applied)
        woken.hold_log()
        woken.stand()
        return woken

    def _add(self, shared: SharedGroup) -> SharedGroup:
        self.shared[shared.group_id] = shared
        self._watches[shared.group_id] = _Watch(self._environment.now())
        self.look_soon()
        return shared

    async def drop_shared(self, given_up: Set[str]) -> None:
        """Remove the shared groups whose other members were given up, unless a partition still needs them.

        All partitions must have durable checkpoints. The votes that are forgotten here concern nobody any more.
        """
        while marks := {each: group_key(APPLIED, each) for each in self._unneeded(given_up)}:
            # A mark that outlived its log would pass for that of a later group with the same number.
            await self._engine.write_durably([(key, None) for key in marks.values()])
            self._round.flush()
            for group_id in self._unneeded(given_up):
                if group_id in marks and self._engine.get(marks[group_id]) is None:
                    del self.shared[group_id], self._watches[group_id]
                    self.host.remove_group(group_id)

    def _unneeded(self, given_up: Set[str]) -> list[GroupId]:
        homes = {each.home for each in self.logs.values()}
        return [
            group_id
            for group_id, shared in self.shared.items()
            if shared.has_lost_majority(given_up)
            and shared not in homes
            and all(shared.replay_start(each) is None for each in self.logs.values())
        ]

    def capture(self) -> Callable[[], None]:
        """Capture the state of the shared groups, and return a function that checkpoints it.

        Call that function once the partitions that were captured in the same turn have their checkpoints.
        """
        captured = [(shared, shared.capture()) for shared in self.shared.values()]

        def finish() -> None:
            for shared, candidate in captured:
                if candidate is not None and self.shared.get(shared.group_id) is shared:
                    shared.checkpoint(candidate)

        return finish

    def receive(self, node_id: str, message: Standing | ManifestAt) -> None:
        """Handle a message that another member of a shared group sends outside of Raft."""
        nodes, slot = message.nodes, message.slot
        is_sound = len(nodes) == MEMBERS and list(nodes) == sorted(set(nodes)) and slot in SLOTS
        if not is_sound or not {node_id, self._node_id()} <= set(nodes) or not self._is_running:
            return
        shared = self.shared.get(shared_group_id(nodes, slot))
        if isinstance(message, ManifestAt):
            if shared is not None:
                self._install(shared, message)
            return
        if message.is_used:
            shared = self._find(nodes, slot, campaign=False)
            self._watches[shared.group_id].used_at = self._environment.now()
        if shared is not None:
            answer = shared.handle(node_id, message)
            if answer is not None:
                self._peers.tell(node_id, answer)

    def _install(self, shared: SharedGroup, sent: ManifestAt) -> None:
        try:
            shared.install(sent)
        except UnknownFormat as error:
            log.warning("manifest refused", extra={"group": shared.group_id, "reason": str(error)})
        self._round.flush()
        self.look_soon()

    # --- looks ---

    def look_soon(self) -> None:
        """Schedule the next poll for a moment from now."""
        self._look_in(SOON_S)

    def _look_in(self, delay_s: float) -> None:
        due_at = self._environment.now() + delay_s
        if not self._is_running or (self._timer is not None and self._due_at <= due_at):
            return
        if self._timer is not None:
            self._timer.cancel()
        self._due_at = due_at
        self._timer = self._environment.call_later(delay_s, self._look)

    def _look(self) -> None:
        self._timer = None
        self._look_in(POLL_S if self.catching_up or self.grouping.has_wishes else IDLE_POLL_S)
        self.catching_up.look()
        self._round.flush()
        again_s = self.grouping.look()
        if again_s is not None:
            self._look_in(again_s)
        for shared in list(self.shared.values()):
            self._look_at(shared, self._watches[shared.group_id])

    def _look_at(self, shared: SharedGroup, watch: _Watch) -> None:
        now = self._environment.now()
        shared.look()
        self.catching_up.ask_checkpoint(shared.uncovered())
        if not shared.is_unfit:
            watch.fit_at = now
        elif now - watch.fit_at > UNFIT_S:
            whole = [node for node, said in shared.standings.items() if said.is_whole]
            reached = [node for node in whole if self._peers.reachable(node)]
            if reached:
                shared.hand_over(reached[0])
                watch.fit_at = now + RETELL_S
        standing = shared.standing(self.grouping.busy, is_wanted=now < watch.wanted_until)
        if standing.is_used:
            watch.used_at = now
        elif now - watch.used_at > UNUSED_S and shared.may_sleep:
            del self.shared[shared.group_id], self._watches[shared.group_id]
            self._asleep[shared.group_id] = self.host.rest_group(shared.group_id)
            return
        is_awaited = standing.is_used and shared.leader is None
        is_changing = standing != watch.told or is_awaited
        if is_changing or not standing.is_whole:
            self._look_in(POLL_S)
        if is_changing or now - watch.told_at >= RETELL_S:
            watch.told, watch.told_at = standing, now
            for node in shared.nodes:
                self._peers.tell(node, standing)
