"""Replicas that come and go while clients write.

New ones may be added in two regions at the same time. One is let go by the others or by itself, mostly when nothing
else is under way, and comes back.
"""

from collections.abc import Mapping
from typing import Any

from catalog.tables.table_descriptions import TableDescription
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import World

MAY_BE_REFUSED = (
    "ResourceInUseException",
    "ResourceNotFoundException",
    "ValidationException",
    "LimitExceededException",
    "ServiceUnavailable",
    "InternalServerError",
)


def table_of(cluster: Cluster) -> TableDescription | None:
    """The region's replica, as one of its routers knows it."""
    for router in cluster.routers:
        if router.is_running and router.product.catalog.is_ready:
            return router.product.catalog.view.tables.get(TABLE)
    return None


class Membership:
    """Which regions have the table.

    Attributes:
        is_on: Whether replicas still come and go.
        leaves: How many more go.
    """

    def __init__(self, world: World, regions: Mapping[str, Cluster]) -> None:
        self._world = world
        self._regions = regions
        self._rate = world.rng.choice((0.2, 0.5, 1.0))
        self.leaves = world.rng.choice((0, 0, 1, 2))
        self.is_on = True
        self._open = 0  # requests

    def begin(self) -> None:
        """Change them now and then."""
        if self.is_on:
            self._change()
            self._world.after(0.2 + self._world.rng.expovariate(self._rate), self.begin)

    def _change(self) -> None:
        rng = self._world.rng
        tables = {region: table_of(cluster) for region, cluster in self._regions.items()}
        there = [region for region, table in tables.items() if table is not None]
        missing = [region for region, table in tables.items() if table is None]
        if not there:
            return
        if missing:
            self.add(rng.choice(there), rng.choice(missing))
        elif self.leaves and (not self.difference() or rng.random() < 0.2):
            self.leaves -= 1
            first, second = rng.sample(there, 2)
            if rng.random() < 0.5:
                self._ask(first, "DeleteTable", {})
            else:
                self._ask(first, "UpdateTable", _update("Delete", second))

    def add(self, region: str, to_add: str) -> None:
        """Ask a region for a replica in another one."""
        self._ask(region, "UpdateTable", _update("Create", to_add))

    def _ask(self, region: str, operation: str, members: dict[str, Any]) -> None:
        world = self._world
        world.log("REPLICAS", region, operation, members)
        self._open += 1

        def answered(status: int, body: dict[str, Any]) -> None:
            self._open -= 1
            code = str(body.get("__type", "")).rpartition("#")[2]
            world.log("REPLICAS", region, operation, status, code, body.get("message"))
            world.stats[f"{operation} {code or status}"] += 1
            if status not in (0, 200) and code not in MAY_BE_REFUSED:
                world.violate("answer", (operation, status, body))

        router = world.rng.choice(self._regions[region].routers)
        router.call(operation, {"TableName": TABLE, **members}, answered)

    def difference(self) -> str:
        """Why not all regions have the table, know of each other and are done; empty if so."""
        if self._open:
            return "somebody waits for an answer"
        for region, cluster in self._regions.items():
            table = table_of(cluster)
            if table is None:
                return f"{region} has no table"
            known = {} if table.replication is None else {
                each.region: each.status for each in table.replication.replicas
            }  # fmt: skip
            if table.status != "ACTIVE" or known != {
                other: "ACTIVE" for other in self._regions if other != region
            }:
                return f"{region}: {table.status}, replicas {known}"
            jobs = cluster.routers[0].product.catalog.view.jobs
            if jobs:
                return f"{region}: jobs {sorted(jobs)}"
        return ""


def _update(kind: str, region: str) -> dict[str, Any]:
    return {"ReplicaUpdates": [{kind: {"RegionName": region}}]}
