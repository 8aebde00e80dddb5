"""Three routers count requests while nodes die, links break, and old writes of the history come late.

More seeds: python -m tests.simulation.scenes.test_history 0:100
"""

import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from admin.control.splits.split_jobs import leave_split
from runtime.history import journal, recorder, table
from runtime.history.journal import Journal
from services.metrics.series import CONSUMED_WRITES, of_table
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import World
from tests.simulation.planted import Harm, find
from tests.simulation.scenes.counters import CREATE

FAULTS_S = 16.0
LOST_S = 7.0
"""A killed router loses what it answered within so long: a second in tallies, and five in the journal."""


class Scene:
    def __init__(self, world: World, directory: Path) -> None:
        self.world, self.rng = world, world.rng
        self.cluster = Cluster(world, directory, Site(REGION, "", {}, 3, 3))
        self.acknowledged: list[tuple[float, str]] = []
        self.sent: list = []
        for router in self.cluster.routers:
            router.options = replace(router.options, history_days=15)
            router.on_write = self._keep
        world.run(1.0)
        self.first = self.cluster.routers[0]
        while self._create() and "counters" not in self.first.product.catalog.view.tables:
            world.run(world.now + 0.3)

    def _create(self) -> list:
        replies: list = []
        self.first.call("CreateTable", CREATE, lambda *reply: replies.append(reply))
        self.world.run(self.world.now + 20, lambda: bool(replies))
        return replies

    def _keep(self, request, on_answer):
        if request.each:
            self.sent.append(request)
        return on_answer

    def put(self, router=None) -> None:
        router = router or self.rng.choice(self.cluster.routers)

        def answered(status, _):
            if status == 200:
                self.acknowledged.append((self.world.now, router.name))

        item = {"pk": {"S": str(self.rng.random())}}
        router.call("PutItem", {"TableName": "counters", "Item": item}, answered)

    def traffic(self, seconds: float) -> None:
        for _ in range(int(6 * seconds)):
            self.world.after(seconds * self.rng.random(), self.put)
        self.world.run(self.world.now + seconds)

    def outage(self) -> None:
        """A router reaches no node just when it has something to write."""
        router, before = self.rng.choice(self.cluster.routers), len(self.acknowledged)
        self.world.run(self.world.now + 8)
        while len(self.acknowledged) == before or self.acknowledged[-1][0] < self.world.now - 0.5:
            self.put(router)
            self.world.run(self.world.now + 0.3)
        for node in self.cluster.nodes:
            self.cluster.network.block(router, node, 14.0)
            self.cluster.network.reset(router, node)

    def break_something(self) -> None:
        node = self.rng.choice(self.cluster.nodes)
        if all(each.is_running for each in self.cluster.nodes):
            node.end(machine=self.rng.random() < 0.5)
            self.world.after(1 + self.rng.random(), node.restart)

    def split_history(self) -> None:
        admin = self.cluster.admins[0]
        if (table_id := self.first.product.services.history.table.table_id) is not None:
            row = self.first.product.catalog.view.partitions(table_id).rows[0]
            job = leave_split(admin.product.catalog, row, 0, reason="test")
            self.ignore(admin, job)

    def ignore(self, process, coroutine) -> None:
        def begin():
            task = process.loop.create_task(coroutine)
            task.add_done_callback(lambda done: done.cancelled() or done.exception())

        process.post(begin)

    def repeat_old_writes(self) -> None:
        """Newest first, and under new ids, as if the partition had long forgotten them."""
        client, view = self.first.product.client, self.first.product.catalog.view
        partitions = view.partitions(self.first.product.services.history.table.table_id)
        for write in self.sent[::-1]:
            for action in write.actions:
                late = structs.replace(
                    write,
                    group=partitions.find(action.key).group,
                    request_id=client.next_request_id(),
                    actions=[action],
                )
                self.ignore(self.first, client.request(late, 5.0))
        self.world.run(self.world.now + 2)

    def stored(self, series, statistic: str) -> float:
        tasks: list = []
        reading = self.first.product.services.history.metrics.read(series, 0, 1 << 34)
        self.first.post(lambda: tasks.append(self.first.loop.create_task(reading)))
        assert self.world.run(self.world.now + 20, lambda: bool(tasks) and tasks[0].done())
        found = tasks[0].result().values()
        return sum(getattr(each, statistic) for points in found for each in points.values())

    def play(self) -> None:
        for _ in range(3):
            self.world.after(FAULTS_S * self.rng.random(), self.break_something)
        self.world.after(FAULTS_S * (0.6 + 0.3 * self.rng.random()), self.split_history)
        self.traffic(FAULTS_S)
        self.outage()
        self.world.run(self.world.now + 25)
        latency = of_table("SuccessfulRequestLatency", "counters", Operation="PutItem")
        count = len(self.acknowledged)
        assert self.stored(latency, "count") == count > 30, "miscounted"
        self.repeat_old_writes()
        assert self.stored(latency, "count") == count, "set back"
        assert self.stored(of_table(CONSUMED_WRITES, "counters"), "sum") == count
        self.traffic(8.0)
        killed, killed_at = self.cluster.routers[2], self.world.now
        killed.end(machine=True)
        self.world.after(0.5, killed.restart)
        self.traffic(3.0)
        self.world.run(self.world.now + 12)
        at_risk = sum(
            name == killed.name and killed_at - LOST_S < at <= killed_at
            for at, name in self.acknowledged
        )
        assert 0 <= len(self.acknowledged) - self.stored(latency, "count") <= at_risk, (
            "lost with a router"
        )


def simulate(seed: int) -> None:
    world = World(seed)
    with tempfile.TemporaryDirectory() as directory:
        try:
            Scene(world, Path(directory)).play()
        finally:
            world.end()
            collect()


_WRITE_SOME = Journal._write_some


async def _forget_failed_writes(self, some):
    try:
        return await _WRITE_SOME(self, some)
    except table.HistoryUnavailable:
        self._changed.clear()
        raise


_MISCOUNTED = Harm("AssertionError: ^miscounted")
BUGS = {
    "a late write replaces a newer one": (
        (table, "_IS_NOT_NEWER", "attribute_not_exists(version) OR version <> :version"),
        Harm("AssertionError: ^set back"),
    ),
    "a failed write is forgotten": ((Journal, "_write_some", _forget_failed_writes), _MISCOUNTED),
    "routers share their keys": ((Journal, "new_key", lambda self: "k"), _MISCOUNTED),
    "routers write rarely": (
        (journal, "WRITE_S", 30.0),
        Harm("AssertionError: ^(lost with a router|miscounted)"),
    ),
}


def test_every_request_is_counted_once(monkeypatch):
    monkeypatch.setattr(recorder, "BLOCK_BYTES", 100)
    simulate(0)


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug):
    find(simulate, *BUGS[bug])


if __name__ == "__main__":
    for each in range(*map(int, sys.argv[1].split(":"))):
        simulate(each)
        print(f"seed {each}: clean", flush=True)
