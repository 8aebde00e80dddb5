"""Routers find their way to leaders: to a new one at once, and to one that they alone cannot reach."""

from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from runtime.cluster.client import ClusterClient
from runtime.cluster.routing.leader_search import LeaderSearch
from storagenode.network.forwarding import Forwarding
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.world import World
from tests.simulation.patching import mutated, nothing
from tests.simulation.scenes.calm import calm_cluster

CREATE = {
    "TableName": "counters",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}
KEY = {"TableName": "counters", "Key": {"pk": {"S": "k"}}}
ADD = KEY | {
    "UpdateExpression": "ADD n :one",
    "ExpressionAttributeValues": {":one": {"N": "1"}},
    "ReturnValues": "ALL_NEW",
}
PAUSE_S = 0.05


class Counting:
    """A cluster whose one router adds to a counter, one request after the other.

    Attributes:
        statuses: How many replies had each HTTP status.
        counted: When each addition was acknowledged, and the counter's value after it.
    """

    def __init__(self, world: World, cluster: Cluster) -> None:
        self.world, self.cluster = world, cluster
        (self.router,) = cluster.routers
        self.statuses: Counter[int] = Counter()
        self.counted: list[tuple[float, int]] = []
        world.run(1.0)
        while self._call("CreateTable", CREATE) != 200:
            world.run(world.now + 0.3)
        while self._call("GetItem", KEY) != 200:
            world.run(world.now + 0.3)
        self._add()
        world.run(world.now + 1.0)

    def _call(self, operation: str, members: dict[str, Any]) -> int:
        statuses: list[int] = []
        self.router.call(operation, members, lambda status, _: statuses.append(status))
        assert self.world.run(60.0, lambda: bool(statuses))
        return statuses[0]

    def _add(self) -> None:
        self.router.call("UpdateItem", ADD, self._told)

    def _told(self, status: int, answer: dict[str, Any]) -> None:
        self.statuses[status] += 1
        if status == 200:
            self.counted.append((self.world.now, int(answer["Attributes"]["n"]["N"])))
        self.world.after(PAUSE_S, self._add)

    def leaders(self) -> list[StorageProcess]:
        """The nodes that believe that they lead the counter's partition."""
        return [
            node
            for node in self.cluster.nodes
            for group, replica in node.replicas.items()
            if group and replica.item_count and replica.status.is_leading
        ]

    def counted_since(self, when: float) -> int:
        return sum(at > when for at, _ in self.counted)

    def check_each_counted_once(self) -> None:
        assert self.statuses.keys() == {200}
        assert [value for _, value in self.counted] == list(range(1, len(self.counted) + 1))


@pytest.fixture
def counting(tmp_path) -> Iterator[Counting]:
    with calm_cluster(tmp_path, 0.001) as stage:
        yield Counting(*stage)


@pytest.mark.parametrize("has_detours", [True, False])
def test_a_router_that_is_cut_off_from_the_leader_alone_goes_on(counting, has_detours):
    world, network, router = counting.world, counting.cluster.network, counting.router
    (leader,) = counting.leaders()
    # Answers are lost first: the write that is under way is done, and is then repeated through forwarding.
    began = world.now
    network.block(leader, router, 4.0)
    world.after(0.3, network.block, router, leader, 3.7)
    with mutated(() if has_detours else ((Forwarding, "take", nothing),)):
        world.run(began + 3.9)
    assert counting.leaders() == [leader]
    if not has_detours:
        assert counting.counted_since(began + 0.1) == 0
        return
    assert counting.counted_since(began + 1.0) > 30
    assert router.product.client.forwardings.in_use == 1
    world.run(began + 5.5)
    assert router.product.client.forwardings.in_use == 0
    assert all(router.product.client.links().values())
    assert counting.counted_since(began + 4.0) > 15
    counting.check_each_counted_once()


@pytest.mark.parametrize("is_repeated", [True, False])
def test_a_router_follows_the_catalog_on_when_it_leaves_a_forwarded_link(counting, is_repeated):
    world, cluster, router = counting.world, counting.cluster, counting.router
    world.run(world.now + 0.5)  # the case without repeats shows that the cut strands the read then
    (leader,) = [node for node in cluster.nodes if node.replicas[0].status.is_leading]
    cluster.network.block(leader, router, 4.0)
    cluster.network.block(router, leader, 4.0)
    began = world.now
    with mutated(() if is_repeated else ((ClusterClient, "repeater_of", lambda *_: nothing),)):
        # A running router would wait for changes at a follower. A new one does so where it has loaded the catalog.
        router.end(machine=False)
        router.restart()
        world.run(began + 3.9)
        catalog, other = router.product.catalog, cluster.admins[0].product.catalog
        assert router.product.client.forwardings.in_use == 1
        assert catalog.position == other.position
        assert world.run(began + 5.5, lambda: not router.product.client.forwardings.in_use)
        # The link ends while the router still waits on it for the catalog's next change.
        for follower in cluster.nodes:
            if follower is not leader:
                cluster.network.reset(router, follower)
        world.run(world.now + 0.1)
        assert counting._call("CreateTable", CREATE | {"TableName": "later"}) == 200
        world.run(world.now + 1.0)
    assert (catalog.position == other.position) == is_repeated


@pytest.mark.parametrize("fault", ["hang", "cut off from its peers"])
def test_a_router_finds_the_new_leader_within_some_tens_of_milliseconds(counting, fault):
    assert _lag_behind_election(counting, fault) < 0.06
    counting.check_each_counted_once()


def test_without_the_search_it_takes_half_a_second_longer(counting):
    with mutated(((LeaderSearch, "add", nothing),)):
        assert _lag_behind_election(counting, "hang") > 0.5


def _lag_behind_election(counting: Counting, fault: str) -> float:
    """Simulated seconds from when another node leads until a write is acknowledged."""
    world, network = counting.world, counting.cluster.network
    for node in counting.cluster.nodes:
        node.disk_delay = lambda: 0.002  # otherwise one sync in a hundred takes up to 0.3 s
    (old,) = counting.leaders()
    if fault == "hang":
        old.pause(10.0)
    else:
        for other in counting.cluster.nodes:
            if other is not old:
                network.block(old, other, 10.0)
                network.block(other, old, 10.0)
    assert world.run(world.now + 5.0, lambda: any(n is not old for n in counting.leaders()))
    elected, count = world.now, len(counting.counted)
    assert world.run(elected + 4.0, lambda: len(counting.counted) > count)
    return world.now - elected
