"""Which leaderships move, by how much CPU the nodes use. Pure.

Writes are cheapest when one node leads them all: they travel, and reach the disks, together. So few nodes lead
while they have CPU to spare, and more as load grows. A node that is full gives leaderships to others. Leaderships
that have traffic come together again when one node can serve them all. Between `CALM` and `FULL` nothing moves, so
the two never undo each other.

Copysets that have no node in common are led from different zones, as far as can be, so that no zone's machines do
all the leading. Nothing else moves in a cluster without traffic.

A preferred zone comes before all that: its nodes lead whatever they can, however busy they are.

Storage nodes divide a shared group that is too much for one node (`storagenode.groups.slots`).
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final

from admin.control.placing.placement import REST_UNITS_S, LedGroup, Transfer
from catalog.rows import CATALOG_GROUP

FULL: Final = 0.75
"""Share of its CPU from which a node gives leaderships away. It divides a group only when it uses more."""
LESS_BUSY: Final = 0.2
"""How much less of its CPU a node must use than a full one to take its leaderships."""
RELIEF_MIN: Final = 0.05
"""Leaderships stay on a full node unless their moves take this part of its load away."""
CALM: Final = 0.5
"""Maximum sum of the shares of their CPU that nodes use, for one of them to take all their leaderships."""
TRAFFIC_UNITS_S: Final = 50.0
"""Minimum traffic of a group, in units per second, for it to gain from being led beside others."""


def follow_load(
    groups: Sequence[LedGroup], may_lead: Sequence[str], busy: Mapping[str, float]
) -> list[Transfer]:
    """Leaderships to move now, each once at most. The same input gives the same moves.

    Args:
        groups: All Raft groups that have a leader.
        may_lead: Node ids of those that may lead; the others give all their leaderships away.
        busy: Share of its CPU that each node uses, by node id; of all nodes named in the other two.
    """
    plan = _Plan(groups, may_lead, busy)
    for node in sorted(plan.led):
        if node not in plan.allowed:
            plan.empty(node)
        elif busy[node] >= FULL:
            plan.relieve(node)
    plan.bring_together()
    return plan.moves


def spread_over_zones(groups: Sequence[LedGroup], zones: Mapping[str, str]) -> list[Transfer]:
    """Leaderships to move from zones that have two more than another. The same input gives the same moves.

    A group moves only if it has its nodes to itself, and only to a node that leads nothing. `follow_load` leaves
    such a group where it is, so the two never undo each other. Lone partitions without traffic do not count.

    Args:
        groups: All Raft groups that have a leader.
        zones: The zone of each node that may lead, by node id.
    """
    counted = [g for g in groups if (g.partitions > 1 or _has_traffic(g)) and g.leader in zones]
    memberships = Counter(node for group in counted for node in (group.leader, *group.fit))
    in_zone = Counter(zones[group.leader] for group in counted)
    leaders = {group.leader for group in groups}
    moves = []
    for group in sorted(counted, key=lambda group: group.group):
        free = [node for node in group.fit if node in zones and node not in leaders]
        if free and all(memberships[node] == 1 for node in (group.leader, *group.fit)):
            target = min(free, key=lambda node: (in_zone[zones[node]], node))
            if in_zone[zones[group.leader]] - in_zone[zones[target]] > 1:
                in_zone[zones[group.leader]] -= 1
                in_zone[zones[target]] += 1
                moves.append(Transfer(group.group, group.leader, target))
    return moves


def prefer_nodes(
    groups: Sequence[LedGroup], preferred: Collection[str]
) -> tuple[list[Transfer], list[LedGroup]]:
    """Return the leaderships to move to the preferred zone, and the other groups as balancing may see them.

    A group that is led in that zone is fit to move only within it, so balancing never undoes these moves.

    Args:
        groups: All Raft groups that have a leader.
        preferred: Node ids of those in the preferred zone that may lead.
    """
    moves, others = [], []
    for group in sorted(groups, key=lambda group: (-group.units_s, group.group)):
        inside = tuple(node for node in group.fit if node in preferred)
        if group.leader in preferred:
            others.append(replace(group, fit=inside))
        elif inside:
            moves.append(Transfer(group.group, group.leader, min(inside), is_preferred=True))
        else:
            others.append(group)
    return moves, others


def _load(group: LedGroup) -> float:
    return REST_UNITS_S + group.units_s


def _has_traffic(group: LedGroup) -> bool:
    return group.units_s >= TRAFFIC_UNITS_S and group.group != CATALOG_GROUP


class _Plan:
    """The working state of one `follow_load` call."""

    def __init__(
        self, groups: Sequence[LedGroup], may_lead: Sequence[str], busy: Mapping[str, float]
    ) -> None:
        self.moves: list[Transfer] = []
        self.allowed = frozenset(may_lead)
        self.led: dict[str, list[LedGroup]] = {}
        self._busy = busy
        self._loads = dict.fromkeys(busy, 0.0)
        for group in sorted(groups, key=lambda group: (-group.units_s, group.group)):
            self.led.setdefault(group.leader, []).append(group)
            self._loads[group.leader] += _load(group)

    def _targets(self, group: LedGroup) -> list[str]:
        return [node for node in group.fit if node in self.allowed and node != group.leader]

    def empty(self, source: str) -> None:
        """Give all that a node leads to those that lead least."""
        for group in self.led[source]:
            targets = self._targets(group)
            if targets:
                target = min(targets, key=lambda node: (self._loads[node], node))
                self._loads[target] += _load(group)
                self.moves.append(Transfer(group.group, source, target))

    def relieve(self, source: str) -> None:
        """Give a full node's groups away, the busiest first, until it has CPU to spare. Each move narrows a gap."""
        loads, moves = dict(self._loads), []
        busy_max = self._busy[source] - LESS_BUSY
        enough = loads[source] * (FULL - LESS_BUSY) / self._busy[source]
        for group in self.led[source]:
            if loads[source] <= enough:
                break
            targets = [node for node in self._targets(group) if self._busy[node] <= busy_max]
            target = min(targets, key=lambda node: (loads[node], node), default=None)
            if target is None or loads[target] + _load(group) > (1 - RELIEF_MIN) * loads[source]:
                continue
            loads[source] -= _load(group)
            loads[target] += _load(group)
            moves.append(Transfer(group.group, source, target, is_relief=True))
        if loads[source] <= (1 - RELIEF_MIN) * self._loads[source]:
            self._loads = loads
            self.moves += moves

    def bring_together(self) -> None:
        """Give groups with traffic to a node that has such groups too, and leads more partitions.

        That order does not vary with load, and each move strengthens it, so the moves terminate.
        """
        touched = {node for move in self.moves for node in (move.source, move.target)}
        partitions: Counter[str] = Counter()
        for node, groups in self.led.items():
            if node in self.allowed and node not in touched and any(map(_has_traffic, groups)):
                partitions[node] = sum(group.partitions for group in groups)
        ranks = {node: (-count, node) for node, count in partitions.items()}
        givers: dict[str, set[str]] = {node: set() for node in ranks}
        for source in sorted(ranks, key=ranks.__getitem__):
            for group in filter(_has_traffic, self.led[source]):
                targets = [
                    node
                    for node in self._targets(group)
                    if node in givers
                    and ranks[node] < ranks[source]
                    and sum(self._busy[n] for n in sorted({node, source, *givers[node]})) < CALM
                ]
                if targets:
                    target = min(targets, key=ranks.__getitem__)
                    givers[target].add(source)
                    givers.pop(source, None)  # a node that gives takes nothing
                    self.moves.append(Transfer(group.group, source, target))
