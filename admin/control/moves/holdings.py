"""The nodes and partitions of a cluster, as those who choose moves see them. Pure."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from admin.control.placing.drains import order_for
from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.placement import Copyset
from admin.control.placing.space import UNKNOWN_SPACE, Space, space_of
from proto import control_pb2
from runtime.cluster.catalog_view import CatalogView


@dataclass(frozen=True, slots=True)
class Holder:
    """A storage node.

    Attributes:
        node_id: Id of the node's disk.
        az: The node's zone.
        takes: Whether it can be given replicas: it answers, and is not to be empty.
        is_drained: Whether it is to be empty.
        failure_domain: Its host or its zone (`failure_domains`); empty if it shares none with another node.
        space: The room on its disk.
    """

    node_id: str
    az: str
    takes: bool = True
    is_drained: bool = False
    failure_domain: str = ""
    space: Space = UNKNOWN_SPACE


@dataclass(frozen=True, slots=True)
class Placed:
    """A partition and its current placement.

    Attributes:
        group: The partition's number.
        size: Bytes of one replica.
        members: Node ids by replica id; of one that is moving, as it will be.
        leader: Node id of its leader, which sends the new replica its data; empty while nobody leads.
        target: Node id to which a replica of it is moving; empty if none is.
        is_settled: Whether it may move only for a need, not for balance or to reach a copyset.
        shunned: Node ids that cannot take a replica now, beside the members.
        source: Node id that a replica of it is leaving; empty if none is.
        has_tokens: Whether it is a partition of the table of tokens.
    """

    group: int
    size: int
    members: Mapping[int, str]
    leader: str
    target: str = ""
    is_settled: bool = False
    shunned: tuple[str, ...] = ()
    source: str = ""
    has_tokens: bool = False


@dataclass(slots=True)
class NodeLoad:
    """What a node holds."""

    count: int = 0
    size: int = 0

    def add(self, partition: Placed, sign: int = 1) -> None:
        """Count a replica of this partition; with the sign -1, stop counting it."""
        self.count += sign
        self.size += sign * partition.size


def holders(
    view: CatalogView,
    reports: Mapping[str, control_pb2.NodeStatusResponse | str],
    domain: FailureDomain,
) -> list[Holder]:
    """Return the current nodes. `reports` has their answers by node id, and text for one that gave none."""
    domain = domain.in_force(view)
    nodes = []
    for row in view.current_nodes():
        is_drained = bool(order_for(view, row.node_id))
        answer = reports.get(row.node_id, "")
        takes = not is_drained and not isinstance(answer, str)
        nodes.append(
            Holder(row.node_id, row.az, takes, is_drained, domain.of(row), space_of(answer))
        )
    return nodes


def measure(nodes: Iterable[Holder], partitions: Iterable[Placed]) -> dict[str, NodeLoad]:
    """What each node holds, once moves that are under way are done."""
    loads = {node.node_id: NodeLoad() for node in nodes}
    for partition in partitions:
        for node_id in partition.members.values():
            load = loads.get(node_id)
            if load is not None:
                load.count += 1
                load.size += partition.size
    return loads


def count_strays(partitions: Iterable[Placed], copysets: Iterable[Copyset]) -> int:
    """Return how many partitions are on no copyset, or still on their way to one. Settled ones do not count."""
    planned = set(copysets)
    return sum(
        bool(each.target) or frozenset(each.members.values()) not in planned
        for each in partitions
        if not each.is_settled
    )
