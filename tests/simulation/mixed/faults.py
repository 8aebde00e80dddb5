"""What goes wrong in a mixed run, besides the faults of `clusters` and of `strong`."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from proto.wire.messages import Answer, Write, Written
from proto.wire.transaction_messages import COMMIT
from router.routing.joint_routes import JointRoutes
from runtime.cluster.client import ClusterClient
from tests.simulation.archives.play import ArchiveFate
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.late_copies import LateCopies
from tests.simulation.parts import Part
from tests.simulation.patching import Patch

HELD_S_MAX = 2.0


class AllFaults(ArchiveFate):
    """The faults of a cluster and of its store, at rates that let the operator's work go on meanwhile."""

    def kinds(self):
        return tuple((rate / 2, fault) for rate, fault in super().kinds() if fault != self._move)


class BadDisks(Fate):
    """Only faults of disks. Among other faults, a cluster is seldom so whole that a disk may be damaged."""

    def kinds(self):
        return (
            (0.4, self._slow_disk),
            (0.1, self._degrade_disk),
            (0.15, self._hang_disk),
            (0.4, self._fill_disk),
            (0.1, self._use_up_space),
            (0.2, self._wipe),
            (0.3, self._roll_back),
            (2.0, self._damage),
        )


class OpenTransactions(Part):
    """Keeps transactions open for longer, so that the operator's work meets their intents and decisions."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._world = cluster, cluster.world
        self._held_share = self._world.rng.choice((0.0, 0.05, 0.15))
        self._joint_share = self._world.rng.choice((0.0, 0.5, 1.0))
        self._is_aiming = False

    def patches(self) -> Iterator[Patch]:
        rng, call, is_worth_trying = (
            self._world.rng,
            ClusterClient.call,
            JointRoutes.is_worth_trying,
        )

        def holding(
            client: ClusterClient,
            request: Any,
            on_answer: Any,
            deadline: float,
            *rest: Any,
            **named: Any,
        ) -> None:
            def answered(answer: Answer) -> None:
                if isinstance(answer, Written):
                    took_effect("a step of a transaction was done after it had been held back")
                on_answer(answer)

            is_step = isinstance(request, Write) and request.step is not None
            is_aimed = is_step and request.step.kind == COMMIT and self._is_aiming
            if is_step and self.is_on and rng.random() < (0.5 if is_aimed else self._held_share):
                held_s = min(HELD_S_MAX, max(0.0, deadline - client.now())) * rng.random()
                client.call_later(
                    held_s, partial(call, client, request, answered, deadline, *rest, **named)
                )
            else:
                call(client, request, on_answer, deadline, *rest, **named)

        yield ClusterClient, "call", holding
        yield (
            JointRoutes,
            "is_worth_trying",
            lambda *given: (
                is_worth_trying(*given) and not self._is_aiming and rng.random() < self._joint_share
            ),
        )

    def begin(self) -> None:
        if self._world.rng.random() < 0.5:
            for router in self._cluster.routers:
                router.late_copies = LateCopies(self._world)

    def await_decision(self, table: str) -> None:
        """Hold COMMITs back for a moment, and until a partition of the table has a decision."""
        world, self._is_aiming = self._world, True
        world.run(world.now + 0.5 * world.rng.random())
        world.run(
            world.now + 1.0,
            lambda: any(each.transactions.decided for _, each in self._leaders(table)),
        )
        self._is_aiming = False

    def await_new_decision(self, table: str, nodes: Sequence[Any], within_s: float) -> None:
        """Return in the turn in which one of these nodes decides a transaction in the table, before any COMMIT."""

        def decisions() -> set[bytes]:
            leaders = (each for node, each in self._leaders(table) if node in nodes)
            return {transaction for each in leaders for transaction in each.transactions.decided}

        known, self._is_aiming = decisions(), True
        self._world.run(self._world.now + within_s, lambda: bool(decisions() - known))
        self._is_aiming = False

    def abandon(self, table: str) -> None:
        """Kill a router and the leaders of a table for a while, and sometimes a follower of each too."""
        world, rng, nodes = self._world, self._world.rng, self._cluster.nodes
        victims = [rng.choice(self._cluster.routers)]
        for node, replica in self._leaders(table):
            followers = [
                each for each in nodes if each is not node and replica.group_id in each.replicas
            ]
            victims += [node, *followers[: rng.random() < 0.3]]
            if replica.transactions.decided:
                took_effect("a primary lost its leader while it held a decision")
        for process in victims:
            process.end(machine=False)
            world.after(0.2 + 2 * rng.random(), process.restart)

    def _leaders(self, table: str) -> list[Any]:
        row = self._cluster.admins[0].product.catalog.view.tables.get(table)
        return [
            (node, replica)
            for node in self._cluster.nodes
            for replica in node.replicas.values()
            if row and replica.table_id == row.table_id and replica.status.is_leading
        ]
