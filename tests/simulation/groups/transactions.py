"""Simulate transactions in shared groups: python -m tests.simulation transactions --seeds 0:1000 [--mutations].

As `clusters`, with three nodes and no other clients than those of transactions. Faults come in bursts, so that
partitions have the time to come together again: most transactions are one entry. Routers also guess wrongly on
purpose, either way: so these meet others that have intents, and are sent where they cannot be done.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from router.routing.joint_routes import JointRoutes
from tests.simulation.clusters import workload
from tests.simulation.clusters.checks import ErrorLog
from tests.simulation.clusters.cluster import Site
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.transactions import SimulatedTransactions
from tests.simulation.clusters.workload import REPAIR_S, Run
from tests.simulation.clusters.world import World
from tests.simulation.patching import Patch

CALM_S = 2.5
BURSTS = 4


class TransactionsRun(Run):
    """One seed."""

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        super().__init__(world, directory, error_log, Site(REGION, "", {}, 3, 2))

    def patches(self) -> Iterator[Patch]:
        rng, worth_trying = self.world.rng, JointRoutes.is_worth_trying
        wrong = rng.choice((0.0, 0.2, 0.4))

        def guess(*arguments: Any) -> bool:
            return worth_trying(*arguments) != (rng.random() < wrong)

        yield JointRoutes, "is_worth_trying", guess
        yield from super().patches()

    def play(self) -> None:
        world, rng = self.world, self.world.rng
        transactors = self.transactors = SimulatedTransactions(self.cluster, self.clients)
        self.reader.is_on = False
        world.after(1.0, transactors.begin)
        world.run(1.0 + CALM_S)
        rates, faults = zip(*self.fate.kinds(), strict=True)
        for _ in range(BURSTS):
            if rng.random() < 0.5:
                self.splits.split_any()
            for fault in rng.choices(faults, rates, k=rng.choice((1, 2, 4))):
                world.after(0.3 * rng.random(), fault)
            world.run(world.now + CALM_S * rng.random())
        self.fate.end()
        world.run(world.now + CALM_S)
        transactors.is_on = False
        for node in self.cluster.nodes:
            node.send_at_once()
        self.converge(world.now + 2 * REPAIR_S)
        self.clients.give_up()
        self.feeds.check()
        transactors.check()


simulate = partial(workload.simulate, preset=TransactionsRun)
