"""The notes of a status on zones, and on partitions that share a failure domain or lack one. Pure."""

from collections.abc import Iterable, Sequence
from typing import Final

from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.placement import REPLICAS
from proto import admin_pb2

GROUPS_NAMED_MAX: Final = 5


def placement_notes(
    nodes: Sequence[admin_pb2.Node],
    partitions: Iterable[admin_pb2.PartitionState],
    kind: FailureDomain,
) -> list[str]:
    """Return a sentence on partitions that break the rule, and one on those that it leaves short of a replica.

    A partition is short if it has too few replicas on nodes that answer, and only the rule keeps it from the other
    nodes that answer.
    """
    domain_of = {node.node_id: node.failure_domain for node in nodes}
    live = {node.node_id for node in nodes if node.is_reachable}
    takers = {node.node_id for node in nodes if node.is_reachable and not node.order}
    domains = {domain_of[node_id] for node_id in takers}
    crowded, short = [], []
    for partition in partitions:
        homes = {replica.node_id for replica in partition.replicas}
        if shared_domain(partition, domain_of):
            crowded.append(partition.group)
        working = homes & live
        if len(working) < REPLICAS <= len(takers | working):
            reachable = domains | {domain_of[node_id] for node_id in working}
            if len(reachable) < REPLICAS:
                short.append(partition.group)
    notes = []
    if crowded:
        notes.append(
            f"{_listed(crowded)} two replicas in one {kind}: one moves when another {kind} can take it"
        )
    if short:
        notes.append(
            f"{_listed(short)} too few replicas, because a {kind} may hold only one:"
            f" storage nodes must answer in {REPLICAS} {kind}s, and do in {len(domains)}"
        )
    return notes


def lone_region_notes(partitions: Iterable[admin_pb2.PartitionState]) -> list[str]:
    """Return a sentence on a stretch cluster's partitions that have one replica, as after `quorate recover`."""
    alone = [each.group for each in partitions if len(each.replicas) == 1]
    text = "one replica: the loss of its region loses all its items, until another one has a copy"
    return [f"{_listed(alone)} {text}"] if alone else []


def zone_notes(
    nodes: Sequence[admin_pb2.Node], regions: Sequence[str], preferred_zone: str
) -> list[str]:
    """Return a sentence on each zone that is probably mistyped, or still without nodes.

    Args:
        nodes: All nodes.
        regions: Those of a stretch cluster; else none.
        preferred_zone: The zone whose nodes are to lead; empty if there is none.
    """
    zones = {node.az for node in nodes if node.is_current}
    notes = [
        f"storage nodes in {zone} get no replicas: the regions of this stretch cluster are {', '.join(regions)}"
        for zone in sorted(zones)
        if regions and zone not in regions
    ]
    notes += [
        f"no storage node is in {region}: new partitions wait for one"
        for region in regions
        if region not in zones
    ]
    if preferred_zone and preferred_zone not in zones:
        notes.append(
            f"no storage node is in the preferred zone {preferred_zone}: leaders follow load"
        )
    return notes


def shared_domain(partition: admin_pb2.PartitionState, domain_of: dict[str, str]) -> str:
    """Return a failure domain that has two replicas of the partition; empty if none has.

    A partition with an extra replica is in the middle of a move, which may stay within one domain.
    """
    domains = [domain_of.get(replica.node_id, "") for replica in partition.replicas]
    if len(domains) > REPLICAS:
        return ""
    return next((domain for domain in domains if domain and domains.count(domain) > 1), "")


def _listed(groups: Sequence[int]) -> str:
    if len(groups) == 1:
        return f"group {groups[0]} has"
    rest = len(groups) - GROUPS_NAMED_MAX
    named = ", ".join(map(str, groups[:GROUPS_NAMED_MAX]))
    return f"groups {named}{f' and {rest} more' if rest > 0 else ''} have"
