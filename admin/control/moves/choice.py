"""Chooses the replica moves to begin. Pure and deterministic.

Needed moves come first: a further replica where there are failure domains enough now, off drained nodes, out of a
failure domain that has two replicas, into a zone that has none, and off nearly full disks. Next, stray partitions
go to their copysets, and last, partitions leave fuller copysets for emptier ones. `destinations` says where each
partition belongs. These two kinds wait while lost replicas are being replaced, and while balancing is paused.

A partition changes its copyset one replica at a time, so it is a stray on the way. No move makes a partition live
in fewer zones, leads into a failure domain that keeps another replica, or fills a disk (`placing.space`).
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

from admin.control.moves.destinations import Destinations
from admin.control.moves.holdings import Holder, NodeLoad, Placed, measure
from admin.control.placing.placement import REPLICAS, Copyset, replica_count
from admin.control.placing.space import Fullness, Space

TRANSFERS_PER_NODE: Final = 4
"""Maximum concurrent moves that a node receives, and that it sends. They share its rate for snapshots."""
MOVES_MAX: Final = 64
"""Maximum concurrent moves in the whole cluster."""

Reason: TypeAlias = Literal["copies", "drain", "domains", "zones", "space", "copyset", "balance"]


@dataclass(frozen=True, slots=True)
class Move:
    """A replica to be replaced by a new one elsewhere; or an added replica, with replica id 0 and no source."""

    group: int
    replica_id: int
    source: str
    target: str
    reason: Reason


def choose_moves(
    nodes: Sequence[Holder],
    partitions: Sequence[Placed],
    copysets: Sequence[Copyset],
    before: Mapping[str, NodeLoad],
    is_fit: Callable[[Placed, str], bool] = lambda partition, source: True,
    *,
    is_stretch: bool = False,
    is_paused: bool = False,
) -> list[Move]:
    """Moves to begin now, beside those under way; the needed ones first.

    Args:
        nodes: All nodes.
        partitions: All partitions.
        copysets: Where partitions belong.
        before: `measure` of the previous run. While a node of a copyset is not in it, more nodes may be about to
            join, and only needed moves begin.
        is_fit: Whether all replicas of a partition but the one on that node are live and up to date.
        is_stretch: Whether this is a stretch cluster. There a second replica is better than one, although two
            tolerate no failure: a write is then in two regions.
        is_paused: Whether an operator has paused balancing, so that only needed moves begin.
    """
    return _Plan(nodes, partitions, copysets, before, is_fit, is_stretch).choose(
        is_paused=is_paused
    )


@dataclass(slots=True)
class _Plan:
    """The working state of one `choose_moves` call."""

    nodes: Sequence[Holder]
    partitions: Sequence[Placed]
    copysets: Sequence[Copyset]
    before: Mapping[str, NodeLoad]
    is_fit: Callable[[Placed, str], bool]
    is_stretch: bool
    moves: list[Move] = field(default_factory=list)
    zones: dict[str, str] = field(init=False)
    domains: dict[str, str] = field(init=False)
    takers: dict[str, Holder] = field(init=False)
    loads: dict[str, NodeLoad] = field(init=False)
    destinations: Destinations = field(init=False)
    received: Counter[str] = field(init=False)
    spaces: dict[str, Space] = field(init=False)
    leaving_bytes: Counter[str] = field(default_factory=Counter)
    sent: Counter[str] = field(init=False)
    moving: set[int] = field(init=False)

    def __post_init__(self) -> None:
        moving = [partition for partition in self.partitions if partition.target]
        self.moving = {partition.group for partition in moving}
        self.received = Counter(partition.target for partition in moving)
        self.sent = Counter(partition.leader for partition in moving)
        self.spaces = {node.node_id: node.space for node in self.nodes}
        for partition in moving:
            self._count_bytes(partition, partition.source, partition.target)
        self.zones = {node.node_id: node.az for node in self.nodes}
        self.domains = {node.node_id: node.failure_domain or node.node_id for node in self.nodes}
        self.takers = {node.node_id: node for node in self.nodes if node.takes}
        self.loads = measure(self.nodes, self.partitions)
        self.destinations = Destinations(
            self.partitions, self.copysets, self.takers.keys(), self.before, self._room_test()
        )

    def _room_test(self) -> Callable[[Placed, Copyset], bool]:
        """Return the test of whether a copyset has room for a partition, by the space that its nodes report."""
        # Most nodes have room for any partition, and a large cluster asks very often.
        largest = max(self.partitions, key=lambda partition: partition.size, default=None)
        # The plan keeps the test, so one that knew the plan would keep both until the garbage collector's rare run.
        loads = self.loads

        def fits(partition: Placed, node: Holder) -> bool:
            held = loads[node.node_id].size
            return node.space.can_spare(partition.group, partition.size, held)

        tight = {
            node.node_id: node
            for node in self.nodes
            if largest and (node.space.refused or not fits(largest, node))
        }
        return lambda partition, copyset: (
            not tight
            or all(
                fits(partition, tight[node_id])
                for node_id in copyset.difference(partition.members.values())
                if node_id in tight
            )
        )

    def choose(self, *, is_paused: bool) -> list[Move]:
        self._needed()
        self._shed()
        members = frozenset().union(*self.copysets)
        if not is_paused and members <= self.before.keys() and not self._awaits_repair(members):
            self._gather_strays()
            self._balance()
        return self.moves

    def _awaits_repair(self, members: Copyset) -> bool:
        """Whether a replica is lost, and can be replaced: it has a leader, and there are failure domains enough."""
        known = members | {node.node_id for node in self.nodes if node.is_drained}
        return len(self._domains_of(members)) >= REPLICAS and any(
            partition.leader and not known.issuperset(partition.members.values())
            for partition in self.partitions
        )

    @property
    def _is_full(self) -> bool:
        return len(self.moving) >= MOVES_MAX

    def _needed(self) -> None:
        """Plan the required moves: off drained nodes, out of shared domains, and into zones without a replica."""
        takers = self.takers.values()
        drained = {node.node_id for node in self.nodes if node.is_drained}
        zones = len({node.az for node in takers})
        usable = len(self._domains_of(self.domains.keys() - drained))
        copies = min(usable, REPLICAS) if self.is_stretch else replica_count(usable)
        open_domains = self._domains_of(node.node_id for node in takers)
        for partition in self.partitions:
            homes = partition.members.values()
            if len(homes) < copies and self._add_copy(partition, takers):
                continue
            used = {self.zones.get(home, "") for home in homes}
            is_spread = len(used) >= min(len(homes), zones)
            domains = self._domains_of(homes)
            is_crowded = len(domains) < len(homes) and not open_domains <= domains
            if is_spread and not is_crowded and drained.isdisjoint(homes):
                continue
            if self._is_full:
                return
            if partition.target or not partition.leader:
                continue
            destination = self.destinations.of(partition)
            for replica_id, source in sorted(
                partition.members.items(),
                key=lambda member: (member[1] not in drained, member[1] in destination),
            ):
                reason: Reason
                if source in drained:
                    reason = "drain"
                elif is_crowded and self.domains.get(source) in self._kept(partition, source):
                    reason = "domains"
                elif not is_spread:
                    reason = "zones"
                else:
                    continue
                target = self._target(partition, source, takers, is_closer=reason == "zones")
                if target is not None and self.is_fit(partition, source):
                    self._take(Move(partition.group, replica_id, source, target, reason), partition)
                    break

    def _shed(self) -> None:
        """Plan moves off nearly full disks, and of replicas that have no room for the snapshot that they need."""
        short = {
            node_id: node.space
            for node_id, node in self.takers.items()
            if node.space.bytes_to_shed or node.space.refused
        }
        takers = [n for n in self.takers.values() if n.space.fullness is Fullness.AMPLE]
        if not short or not takers:
            return
        held: dict[str, list[tuple[Placed, int]]] = {node_id: [] for node_id in short}
        for partition in self.partitions:
            for replica_id, home in partition.members.items():
                if home in short and partition.leader and not partition.is_settled:
                    held[home].append((partition, replica_id))

        def rank(replica: tuple[Placed, int]) -> tuple[int, bool, int]:
            # A partition that has left other full disks takes writes again soonest. Next comes the smallest one
            # that frees enough, and then the largest.
            partition, replica_id = replica
            surplus = partition.size - short[partition.members[replica_id]].bytes_to_shed
            return sum(n in short for n in partition.members.values()), surplus < 0, abs(surplus)

        for source in sorted(short, key=lambda node_id: (-short[node_id].bytes_to_shed, node_id)):
            space = short[source]
            for partition, replica_id in sorted(held[source], key=rank):
                if self._is_full:
                    return
                group = partition.group
                is_due = self.leaving_bytes[source] < space.bytes_to_shed or group in space.refused
                if not is_due or group in self.moving:
                    continue
                ample = (n for n in takers if self._fullness(n, partition) is Fullness.AMPLE)
                target = self._target(partition, source, ample, is_closer=False)
                if target is not None and self.is_fit(partition, source):
                    self._take(Move(group, replica_id, source, target, "space"), partition)

    def _domains_of(self, node_ids: Iterable[str]) -> set[str]:
        return {self.domains.get(node_id, node_id) for node_id in node_ids}

    def _kept(self, partition: Placed, source: str) -> set[str]:
        """Return the failure domains that keep a replica of the partition when the one on `source` leaves."""
        return self._domains_of(home for home in partition.members.values() if home != source)

    def _closed(self, partition: Placed, source: str) -> set[str]:
        """Return the failure domains that must not get the replica that is on `source`."""
        if self.is_stretch and len(partition.members) == REPLICAS - 1:
            # Within its region, the old and the new replica would be two of three votes (`placing.votes`).
            return self._kept(partition, "")
        return self._kept(partition, source)

    def _add_copy(self, partition: Placed, takers: Iterable[Holder]) -> bool:
        """Give a partition one more replica; whether that is begun."""
        if self._is_full or partition.target or not partition.leader:
            return False
        target = self._target(partition, "", takers, is_closer=False)
        if target is None or not self.is_fit(partition, ""):
            return False
        self._take(Move(partition.group, 0, "", target, "copies"), partition)
        return True

    def _target(
        self, partition: Placed, source: str, takers: Iterable[Holder], *, is_closer: bool
    ) -> str | None:
        """Choose a node in the zone that most lacks a replica.

        The move must improve the spread if `is_closer`, and never worsen it. Nodes that are short of space come
        last. The node is one of the partition's destination, even if that means waiting for its other transfers.
        If none of those will do, it is the emptiest.
        """
        homes = set(partition.members.values())
        others = Counter(self.zones.get(home, "") for home in homes if home != source)
        worst = others[self.zones.get(source, "")] - is_closer if source else REPLICAS
        if worst < 0 or self.sent[partition.leader] >= TRANSFERS_PER_NODE:
            return None
        closed = self._closed(partition, source)
        ranks = {
            node.node_id: (others[node.az], self._fullness(node, partition))
            for node in takers
            if others[node.az] <= worst
            and node.node_id not in homes
            and self.domains[node.node_id] not in closed
            and node.node_id not in partition.shunned
            and self.spaces[node.node_id].can_take(partition.group, partition.size)
        }
        least = min(ranks.values(), default=None)
        best = {node_id for node_id, rank in ranks.items() if rank == least}
        return min(
            filter(self._can_receive, best & self.destinations.of(partition) or best),
            key=lambda node_id: (self.destinations.weight(self.loads[node_id]), node_id),
            default=None,
        )

    def _can_receive(self, node_id: str) -> bool:
        return self.received[node_id] < TRANSFERS_PER_NODE

    def _fullness(self, node: Holder, partition: Placed) -> Fullness:
        """Return how full a node gets with this partition and those on their way."""
        return self.spaces[node.node_id].fullness_with(partition.group, partition.size)

    def _can_spare(self, node_id: str, partition: Placed) -> bool:
        held = self.loads[node_id].size
        return self.spaces[node_id].can_spare(partition.group, partition.size, held)

    def _count_bytes(self, partition: Placed, source: str, target: str) -> None:
        self.leaving_bytes[source] += partition.size
        if target in self.spaces:
            self.spaces[target] = self.spaces[target].receiving(partition.size)

    def _take(self, move: Move, partition: Placed) -> None:
        self.moves.append(move)
        self.moving.add(move.group)
        self.received[move.target] += 1
        self._count_bytes(partition, move.source, move.target)
        self.sent[partition.leader] += 1
        for node_id, sign in ((move.source, -1), (move.target, 1)):
            if node_id in self.loads:
                self.loads[node_id].add(partition, sign)

    # --- copysets and balance ---

    def _gather_strays(self) -> None:
        """Plan moves of strays towards their copysets. The nearest go first, so that few are on their way."""
        for partition in self.destinations.strays():
            if self._is_full:
                return
            self._step(partition, self.destinations.of(partition), "copyset")

    def _balance(self) -> None:
        """Plan moves from fuller copysets to emptier ones."""
        self.destinations.even_out(
            lambda partition, target: self._step(partition, target, "balance"),
            lambda nodes: not self._is_full and all(map(self._can_receive, nodes)),
        )

    def _step(self, partition: Placed, destination: Copyset, reason: Reason) -> bool:
        """Move one replica of a partition to a node of `destination`; return whether that is begun."""
        if (
            not partition.leader
            or partition.group in self.moving
            or self.sent[partition.leader] >= TRANSFERS_PER_NODE
        ):
            return False
        homes = set(partition.members.values())
        targets = destination - homes
        if (
            len(homes) != len(destination)
            or not self.takers.keys() >= homes | targets
            or not all(self._can_spare(node_id, partition) for node_id in targets)
        ):
            return False
        # The leader's replica goes last, so that the leadership changes hands only once.
        steps = [
            (source == partition.leader, self.received[target], target, source, replica_id)
            for replica_id, source in partition.members.items()
            if source not in destination
            for target in filter(self._can_receive, targets)
            if self._may_move(partition, source, target)
        ]
        if not steps or not self.is_fit(partition, ""):
            return False

        def is_dead_end(target: str, source: str) -> bool:
            # Nothing remembers where a partition was going, so it would stay on another copyset that it passes.
            reached = frozenset(homes - {source} | {target})
            return reached != destination and self.destinations.is_copyset(reached)

        *_, target, source, replica_id = min(
            steps, key=lambda step: (is_dead_end(*step[2:4]), step)
        )
        self._take(Move(partition.group, replica_id, source, target, reason), partition)
        return True

    def _may_move(self, partition: Placed, source: str, target: str) -> bool:
        if target in partition.shunned or self.domains[target] in self._closed(partition, source):
            return False
        others = [self.zones[home] for home in partition.members.values() if home != source]
        return others.count(self.zones[target]) <= others.count(self.zones[source])
