"""A simulated cluster whose processes are short of cores, so that leaders linger."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from datamodel.catalog.tables.table_descriptions import PARTITIONS_TAG
from storagenode.replicas.leading.gathering import LINGER_S_MAX, Gathering
from tests.simulation.clusters import processes
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.world import World
from tests.simulation.patching import mutated, nothing
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.test_routes import ADD, CREATE

CLIENTS = 12
THINKING_S_MAX = 0.004


class Clients:
    """Clients that each add to a counter of their own, read it back, think for a moment, and begin again.

    Attributes:
        pressure: What every process measures.
        counted: The acknowledged additions of each client.
        wrong: Answers that were errors, or had another value than they should.
        active: The clients that go on after their present round.
    """

    def __init__(self, world: World, cluster: Cluster, pressure: list[float]) -> None:
        self.world, self.cluster, self.pressure = world, cluster, pressure
        (self.router,) = cluster.routers
        self.counted = [0] * CLIENTS
        self.wrong: list[dict[str, Any]] = []
        self.active = set(range(CLIENTS))
        world.run(1.0)
        create = CREATE | {"Tags": [{"Key": PARTITIONS_TAG, "Value": "2"}]}
        self.router.call("CreateTable", create, lambda status, _: None)
        world.run(world.now + 3.0)
        for number in range(CLIENTS):
            self.add(number)

    def leader(self) -> tuple[processes.StorageProcess, Any]:
        """The node that leads the shared group of the counters, and that group."""
        return next(
            (node, replica.status.group.home)
            for node in self.cluster.nodes
            for replica in node.replicas.values()
            if replica.leadership is not None and replica.leadership.shared is not None
        )

    def add(self, number: int) -> None:
        key = {"TableName": "counters", "Key": {"pk": {"S": f"k{number}"}}}

        def check(answer: dict[str, Any], member: str) -> None:
            if answer.get(member, {}).get("n") != {"N": str(self.counted[number])}:
                self.wrong.append(answer)

        def added(_: int, answer: dict[str, Any]) -> None:
            self.counted[number] += 1
            check(answer, "Attributes")
            self.router.call("GetItem", key | {"ConsistentRead": True}, read)

        def read(_: int, answer: dict[str, Any]) -> None:
            check(answer, "Item")
            if number in self.active:
                self.world.after(THINKING_S_MAX * self.world.rng.random(), self.add, number)

        self.router.call("UpdateItem", ADD | key, added)

    def writes_per_entry(self) -> float:
        group = self.leader()[1]
        index, count = group.index, sum(self.counted)
        self.world.run(self.world.now + 1.0)  # over a hundred entries, whose sizes vary widely
        return (sum(self.counted) - count) / (group.index - index)

    def run_until_lingering(self) -> None:
        gathering = self.leader()[1].shares.leading.gathering
        assert self.world.run(self.world.now + 2.0, lambda: gathering.expected > 1)


@pytest.fixture
def clients(tmp_path, monkeypatch) -> Iterator[Clients]:
    pressure, plain = [0.0], processes.platform
    starved = partial(replace, cpu_pressure=lambda: pressure[0])
    monkeypatch.setattr(processes, "platform", lambda process: starved(plain(process)))
    with calm_cluster(tmp_path, 0.001) as stage:
        yield Clients(*stage, pressure)


def test_entries_grow_under_pressure_and_a_leader_that_hangs_while_it_lingers_loses_nothing(
    clients,
):
    world = clients.world
    at_ease = clients.writes_per_entry()
    clients.pressure[0] = 0.2
    assert clients.writes_per_entry() > 1.5 * at_ease
    clients.run_until_lingering()
    clients.leader()[0].pause(2.0)
    counted = list(clients.counted)
    assert world.run(
        world.now + 5.0,
        lambda: all(now > then + 3 for now, then in zip(clients.counted, counted, strict=True)),
    )
    clients.active = set()
    world.run(world.now + 2.5)
    assert clients.wrong == []


@pytest.mark.parametrize("has_limit", [True, False])
def test_the_last_client_does_not_wait_for_those_that_have_gone(clients, has_limit):
    clients.pressure[0] = 1.0
    with mutated(() if has_limit else ((Gathering, "_lingered", nothing),)):
        clients.run_until_lingering()
        clients.active = set()
        for node in clients.cluster.nodes:  # else one sync in a hundred takes up to 0.3 s
            node.disk_delay = lambda usual=node.disk_delay: min(usual(), 0.005)
        clients.world.run(clients.world.now + 2 * LINGER_S_MAX)
        before = clients.counted[0]
        clients.add(0)
        clients.world.run(clients.world.now + LINGER_S_MAX + 0.01)
    assert clients.counted[0] == before + has_limit
