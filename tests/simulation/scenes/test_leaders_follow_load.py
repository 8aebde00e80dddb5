"""Storage nodes and admin together: one leader while there is CPU to spare, more under load, then one again."""

from collections import Counter
from typing import Any

import pytest

from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.processes import REGION, StorageProcess
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import World

PARTITIONS = 6
CREATE = {
    "TableName": "things",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
    "Tags": [{"Key": "quorate:partitions", "Value": str(PARTITIONS)}],
}
TEXT = "x" * 12_000
STEP_S = 0.05
DELAY_S_MAX = 0.1


class SteadyNetwork(Network):
    """A network whose delays stay below the election timeout, so that only the admin moves leaderships."""

    def delay(self) -> float:
        return min(super().delay(), DELAY_S_MAX)


def led_by(node: StorageProcess) -> int:
    """How many of the table's partitions it leads."""
    return sum(bool(group) and r.status.is_leading for group, r in node.replicas.items())


class Load:
    """Even writes, and the CPU that they would take.

    Attributes:
        cost: Share of a core that it takes to lead the whole table.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cost = 0.3
        self.statuses: Counter[int] = Counter()
        self._cluster = cluster
        self._count = 0
        self._used = dict.fromkeys(cluster.nodes, 0.0)
        for node in cluster.nodes:
            node.product.node.groups.grouping.cpu_seconds = lambda node=node: self._used[node]
        self._step()

    def _step(self) -> None:
        for node in self._used:
            self._used[node] += STEP_S * (0.05 + self.cost * led_by(node) / PARTITIONS)
        self._count += 1
        item = {"pk": {"S": f"k{self._count % 60}"}, "text": {"S": TEXT}}
        self._cluster.routers[0].call("PutItem", {"TableName": "things", "Item": item}, self._told)
        self._cluster.world.after(STEP_S, self._step)

    def _told(self, status: int, answer: dict[str, Any]) -> None:
        self.statuses[status] += 1


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_leaders_follow_load(tmp_path, seed):
    world = World(seed)
    try:
        cluster = Cluster(world, tmp_path, Site(REGION, "", {}, 3, 1), SteadyNetwork(world))
        world.run(4.0)
        cluster.routers[0].call("CreateTable", CREATE, lambda *_: None)

        def shares() -> list[int]:
            return sorted(filter(None, map(led_by, cluster.nodes)))

        world.run(8.0)
        load = Load(cluster)
        world.run(world.now + 25.0)
        assert shares() == [PARTITIONS]

        load.cost = 0.9
        assert world.run(world.now + 45.0, lambda: len(shares()) > 1)
        world.run(world.now + 25.0)
        assert (len(shares()), sum(shares())) == (2, PARTITIONS)
        assert 0.05 + load.cost * max(shares()) / PARTITIONS < 0.75

        load.cost = 0.3
        assert world.run(world.now + 35.0, lambda: shares() == [PARTITIONS])
        assert load.statuses.keys() == {200}
    finally:
        world.end()
        collect()
