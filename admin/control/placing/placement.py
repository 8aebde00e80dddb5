"""Where replicas go, which of them stands for election first, and what a move of a leadership is. Pure.

A new partition goes to the copyset (`copysets`) whose nodes have the fewest replicas. Counts include what this very
call has placed, so one call spreads evenly. Nodes that are silent or short of space (`space`) are passed over
as far as zones and failure domains allow.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from admin.control.placing.space import UNKNOWN_SPACE, Fullness, Space

Copyset: TypeAlias = frozenset[str]
"""The node ids of nodes that hold partitions together."""

REPLICAS: Final = 3
"""Replicas of a partition where there are nodes enough."""
MARGIN: Final = 0.05
"""Nodes count as evenly filled while they differ by no more than this part of their average."""
SLACK: Final = MARGIN / 2
"""The part of `MARGIN` that a choice of nodes may spend on other aims. The rest is for partitions that grow."""

REST_UNITS_S: Final = 100.0
"""Load, in units per second, at which a group weighs twice as much as an idle one. The catalog's upkeep is less.
"""


@dataclass(frozen=True, slots=True)
class Candidate:
    """A node that can hold replicas.

    Attributes:
        node_id: Id of the node's disk.
        az: The node's zone.
        replicas: How many replicas it has.
        leaders: How many of them lead.
        is_live: Whether it answered just now. One that did not is chosen only for its zone's or its domain's sake.
        failure_domain: Its host or its zone (`failure_domains`); empty if it shares none with another node.
        space: The room on its disk.
    """

    node_id: str
    az: str
    replicas: int = 0
    leaders: int = 0
    is_live: bool = True
    failure_domain: str = ""
    space: Space = UNKNOWN_SPACE

    @property
    def domain(self) -> str:
        """The name that it has in common with the nodes of its failure domain."""
        return self.failure_domain or self.node_id


def replica_count(domains: int) -> int:
    """Return how many replicas a partition gets in so many failure domains: an odd number, which is as safe."""
    return REPLICAS if domains >= REPLICAS else min(domains, 1)


def place_partitions(
    candidates: Sequence[Candidate], partitions: int, copysets: Sequence[Copyset]
) -> list[tuple[str, ...]]:
    """Return the node ids for each new partition, in no particular order.

    Args:
        candidates: At least one, with distinct node ids.
        partitions: How many.
        copysets: At least one, of these candidates.
    """
    known = {each.node_id: each for each in candidates}
    load = Counter({each.node_id: each.replicas for each in candidates})
    choices = [_with_stand_ins([known[n] for n in sorted(each)], candidates) for each in copysets]
    drawbacks = [sorted((_drawback(known[n]) for n in each), reverse=True) for each in choices]
    least = min(drawbacks)
    choices = [members for members, found in zip(choices, drawbacks, strict=True) if found == least]
    slack = len(choices[0]) * int(SLACK * load.total() / len(load))
    given: Counter[str] = Counter()
    placed = []
    for _ in range(partitions):
        loads = [sum(load[node_id] for node_id in members) for members in choices]
        most = min(loads) + slack
        # The partitions of one table are to spread: of copysets that are about as empty, one is used that this
        # call has used least.
        *_, members = min(
            (sum(given[node_id] for node_id in members), held, members)
            for members, held in zip(choices, loads, strict=True)
            if held <= most
        )
        load.update(members)
        given.update(members)
        placed.append(members)
    return placed


def _drawback(node: Candidate) -> tuple[bool, Fullness]:
    """Return what speaks against a node for a new partition. Silence is worst: a full node can at least open it."""
    return not node.is_live, node.space.fullness


def _with_stand_ins(members: list[Candidate], candidates: Sequence[Candidate]) -> tuple[str, ...]:
    """Return the node ids of a copyset, with better ones for the nodes that are silent or short of space.

    One move brings such a partition to its copyset when the node is back, or has space.
    """
    for unfit in sorted((m for m in members if any(_drawback(m))), key=_drawback, reverse=True):
        others = [member for member in members if member is not unfit]
        zones, domains = [each.az for each in others], {each.domain for each in others}
        fit = [
            each
            for each in candidates
            if each.domain not in domains
            and zones.count(each.az) <= zones.count(unfit.az)
            and _drawback(each) < _drawback(unfit)
        ]
        if fit:
            best = min(fit, key=lambda each: (_drawback(each), each.replicas, each.node_id))
            members = [*others, best]
    return tuple(member.node_id for member in members)


def choose_first_leaders(
    groups: Mapping[int, Sequence[str]], candidates: Sequence[Candidate], preferred_zone: str = ""
) -> dict[int, str]:
    """Choose the node of each new group that stands for election first, so that leaders spread.

    Members that do not answer are passed over while another one does. Of the others, those in
    `preferred_zone` come first.
    """
    known = {candidate.node_id: candidate for candidate in candidates}
    leaders = Counter({candidate.node_id: candidate.leaders for candidate in candidates})
    in_zone = {c.node_id for c in candidates if preferred_zone and c.az == preferred_zone}
    chosen = {}
    for group in sorted(groups):
        members = groups[group]
        live = [m for m in members if m in known and known[m].is_live] or list(members)
        preferred = [m for m in live if m in in_zone]
        first = min(preferred or live, key=lambda node_id: (leaders[node_id], node_id))
        leaders[first] += 1
        chosen[group] = first
    return chosen


@dataclass(frozen=True, slots=True)
class LedGroup:
    """A Raft group with a leader: a partition's own, or a shared one with all its partitions.

    Attributes:
        group: The group's number.
        leader: Node id of its leader.
        fit: Node ids of members that could take over at once: voters that answer and have nearly all of the log.
        units_s: What the leader serves: read units per second, and write units as three of them each.
        partitions: How many it has.
    """

    group: int
    leader: str
    fit: tuple[str, ...]
    units_s: float = 0.0
    partitions: int = 1


@dataclass(frozen=True, slots=True)
class Transfer:
    """A leadership to be moved.

    Attributes:
        group: The number of the Raft group.
        source: Node id of its leader.
        target: Node id of its next leader.
        is_relief: Whether the reason is that the source has no CPU left.
        is_preferred: Whether the reason is that the target is in the preferred zone.
    """

    group: int
    source: str
    target: str
    is_relief: bool = False
    is_preferred: bool = False
