"""Where the partitions of a cluster at rest must be, judged without the product's own plan."""

from collections import Counter
from collections.abc import Mapping, Sequence

from tests.cluster.harness import LocalCluster
from tests.support.waiting import wait_until

COPIES = 3
UNEVEN_SHARE = 0.05
"""By this part of their average, or by one, the numbers of partitions on disjoint copysets may differ."""
SETTLED_S = 600.0
"""Moves come in waves that are ten seconds apart, and a busy machine makes each wave slow."""


def why_not_on_copysets(
    zones: Mapping[str, str], homes: Sequence[frozenset[str]], catalog: frozenset[str]
) -> str:
    """Say what is wrong with the places of partitions; empty if nothing is.

    Where the nodes can be divided into threes of different zones, the sets must be disjoint and evenly filled.
    Elsewhere there must be fewer sets than nodes.

    Args:
        zones: The zone of each node that is to hold replicas. There are three zones or more.
        homes: The nodes of each partition but the catalog's.
        catalog: The nodes of the catalog, which fills them too, but need not be on a copyset.
    """
    sets = Counter(homes)
    shown = {" ".join(sorted(nodes)): count for nodes, count in sets.items()}
    for nodes in sets:
        if not nodes <= zones.keys():
            return f"{sorted(nodes - zones.keys())} are to be empty"
        if not len(nodes) == len({zones[node] for node in nodes}) == COPIES:
            return f"{sorted(nodes)} are not three nodes in three zones"
    wanted, rest = divmod(len(zones), COPIES)
    if rest or max(Counter(zones.values()).values()) > wanted:
        return "" if len(sets) < len(zones) else f"too many sets for {len(zones)} nodes: {shown}"
    if len(frozenset().union(*sets)) < COPIES * len(sets):
        return f"sets overlap: {shown}"
    replicas = [COPIES * count + len(nodes & catalog) for nodes, count in sets.items()]
    if len(sets) < wanted:
        replicas.append(len(catalog.difference(*sets)))
    if max(replicas) - min(replicas) > max(COPIES, UNEVEN_SHARE * sum(replicas) / wanted):
        return f"{wanted} sets are not evenly filled: {shown}"
    return ""


def homes_of(status: dict) -> list[frozenset[str]]:
    """Return the names of each partition's nodes, from `quorate status --json`. The catalog is left out."""
    of_tables = [partition for table in status["tables"] for partition in table["partitions"]]
    return [_nodes_of(partition) for partition in (*of_tables, *status["other_partitions"])]


def _nodes_of(partition: dict) -> frozenset[str]:
    return frozenset(replica["node_name"] for replica in partition["replicas"])


def zones_of(cluster: LocalCluster) -> dict[str, str]:
    """Return the zone of each storage node that runs."""
    return {process["name"]: process["az"] for process in cluster.processes("storagenode")}


def wait_for_copysets(cluster: LocalCluster) -> str:
    """Wait until the cluster says that nothing is left to move, check its partitions, and describe their sets.

    Raises:
        AssertionError: It does not come to rest, or not on the sets that its nodes should form.
    """

    def settled() -> dict | None:
        status = cluster.status()
        return status if status["copysets"]["is_settled"] and not status["jobs"] else None

    status = wait_until(settled, SETTLED_S, "every partition on its copyset", 1.0)
    zones, homes = zones_of(cluster), homes_of(status)
    reason = why_not_on_copysets(zones, homes, _nodes_of(status["catalog"][0]))
    assert not reason, reason
    return f"{len(homes)} partitions rest on {len(set(homes))} copysets of {len(zones)} nodes"
