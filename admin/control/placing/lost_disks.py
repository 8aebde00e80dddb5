"""Which disks are gone for good, and where the replicas that they had go. Pure.

A disk (node id) is gone when a newer disk registered under the node's name, when it was decommissioned, or when
its node has not answered for a long time. The first is certain: a node whose data directory was lost or set aside
starts with a new node id, and the old one is never used again. The last is a judgement, hence the long time.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from admin.control.placing.drains import node_name, order_for
from admin.control.placing.order_names import LEFT
from admin.control.placing.placement import SLACK, Candidate, Copyset
from catalog.rows import GIVEN_UP_DISKS, PartitionRow, ReplicaRow
from runtime.cluster.catalog_view import CatalogView


@dataclass(frozen=True, slots=True)
class LostReplica:
    """A replica on a disk that is gone, or is to be left by it."""

    group: int
    replica_id: int
    node_id: str


def is_superseded(view: CatalogView, node_id: str) -> bool:
    """Whether a newer disk of the same node has registered. An unregistered disk has its name in its id."""
    newest = view.current_node(node_name(view, node_id))
    return newest is not None and newest.node_id != node_id


def is_gone(view: CatalogView, node_id: str) -> bool:
    """Whether a disk is certain never to serve again: superseded, decommissioned to the end, or given up."""
    given_up = view.settings.get(GIVEN_UP_DISKS)
    if given_up is not None and node_id in given_up.values:
        return True
    return is_superseded(view, node_id) or order_for(view, node_id) == LEFT


def choose_target(
    members: Mapping[int, str],
    lost: LostReplica,
    candidates: Sequence[Candidate],
    copysets: Sequence[Copyset] = (),
    occupied: Collection[str] = (),
    size: int = 0,
) -> str | None:
    """The node that is to hold a replica instead of the lost one; None if there is no suitable one now.

    Args:
        members: Node ids of all of the group's members, by replica id.
        lost: The member to replace.
        candidates: All current nodes with their load. Only the live ones with room can be chosen.
        copysets: The cluster's copysets. A node that completes one comes first, unless it is the fullest by far.
        occupied: The failure domains of the members that stay, those that are no candidates included.
        size: The bytes of one replica.
    """
    taken = set(members.values())
    zones = Counter(
        candidate.az
        for candidate in candidates
        if candidate.node_id in taken and candidate.node_id != lost.node_id
    )
    free = [
        c
        for c in candidates
        if c.is_live
        and c.node_id not in taken
        and c.domain not in occupied
        and c.space.can_take(lost.group, size)
    ]
    staying = taken - {lost.node_id}
    completing = frozenset().union(*(each for each in copysets if staying < each))

    def rank(node: Candidate) -> tuple[int, int, bool, int, str]:
        is_completing = node.node_id in completing and any(
            node.replicas <= (1 + SLACK) * other.replicas
            for other in candidates
            if other is not node
        )
        fullness = node.space.fullness_with(lost.group, size)
        return zones[node.az], fullness, not is_completing, node.replicas, node.node_id

    return min(free, key=rank).node_id if free else None


def with_replicas(partition: PartitionRow, replicas: Mapping[int, str]) -> PartitionRow:
    """The next version of a partition's row, with these replicas (node ids by replica id)."""
    return replace(
        partition,
        replicas=tuple(ReplicaRow(number, node) for number, node in sorted(replicas.items())),
        epoch=partition.epoch + 1,
        version=partition.version + 1,
    )
