"""Two routers share a table's throughput while the leader of the catalog, which keeps the ledger, dies."""

from collections import Counter
from typing import Any

from catalog.rows import CATALOG_GROUP
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.processes import RouterProcess, StorageProcess
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import World

LIMIT = 20
CREATE = {
    "TableName": "things",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": LIMIT},
}


class Load:
    """Writes through one router, evenly, for ever; what came of them by second."""

    def __init__(self, world: World, router: RouterProcess, per_second: float) -> None:
        self.world = world
        self.router = router
        self.per_second = per_second
        self.taken: Counter[int] = Counter()
        self.codes: Counter[str] = Counter()
        self.count = 0
        self.send()

    def send(self) -> None:
        self.count += 1
        item = {"pk": {"S": f"{self.router.name}.{self.count}"}}
        self.router.call("PutItem", {"TableName": "things", "Item": item}, self.told)
        self.world.after(1 / self.per_second, self.send)

    def told(self, status: int, answer: dict[str, Any]) -> None:
        if status == 200:
            self.taken[int(self.world.now)] += 1
        else:
            self.codes[answer.get("__type", "none").rpartition("#")[2]] += 1


def leader_of(cluster: Cluster) -> StorageProcess:
    (leader,) = (
        node
        for node in cluster.nodes
        if node.is_running
        and CATALOG_GROUP in node.replicas
        and node.replicas[CATALOG_GROUP].status.is_leading
    )
    return leader


def test_the_limit_holds_over_a_change_of_the_catalogs_leader(tmp_path):
    world = World(3)
    try:
        cluster = Cluster(world, tmp_path)
        made: list[int] = []

        def create() -> None:
            cluster.routers[0].call("CreateTable", CREATE, lambda status, _: told(status))

        def told(status: int) -> None:
            made.append(status)
            if status != 200:
                world.after(0.5, create)

        world.after(3.0, create)
        assert world.run(60.0, lambda: 200 in made)
        world.run(world.now + 5.0)
        loads = [Load(world, cluster.routers[0], 50), Load(world, cluster.routers[1], 10)]
        begin = world.now
        world.run(begin + 12)
        old = leader_of(cluster)
        old.end(machine=False)
        world.run(begin + 20)
        assert leader_of(cluster) is not old
        old.restart()
        world.run(begin + 32)
        taken = [loads[0].taken[second] + loads[1].taken[second] for second in range(60)]
        first = int(begin) + 1
        # (Clocks of processes run up to 5 % wrong.) A second's worth is there at first, and each router may take
        # another one in advance.
        assert 0.94 * LIMIT * 31 < sum(taken[first : first + 31]) < 1.06 * LIMIT * 31 + 3 * LIMIT
        # Behind the death of the ledger's keeper there may be as much again for a second, which is paid back.
        for second in range(first + 9, first + 23):
            assert 0.75 * 8 * LIMIT < sum(taken[second : second + 8]) < 1.25 * 8 * LIMIT
        for load in loads:
            assert load.codes.keys() == {"ProvisionedThroughputExceededException"}
    finally:
        world.end()
        collect()
