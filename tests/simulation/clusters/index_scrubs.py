"""Somebody has global indexes compared with their tables, also while faults happen: no comparison may ever find a
difference, and when all is over every one must come to its end.

Only in some runs, by their seeds and not by chance, so that all others stay as they are.
"""

from collections import Counter
from typing import Any

import grpc

from catalog.rows import FIRST_USER_TABLE_ID
from datamodel.items.key_encoding import index_of_key
from proto import control_pb2, control_pb2_grpc
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.network import SimChannel
from tests.simulation.clusters.processes import StorageProcess, grpc_address
from tests.simulation.parts import spawn

EVERY = 3
TIMEOUT_S = 30.0
INTERVAL_S = 0.4


class IndexScrubs:
    """Asks the leaders of tables' partitions, one at a time."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self.is_on = cluster.world.seed % EVERY == 1
        self._compared: set[int] = set()
        self._unanswered: Counter[int] = Counter()  # by the life of the process that has asked

    def begin(self) -> None:
        """Ask again and again, whoever leads."""
        if self.is_on:
            found = self._leaders()
            if found:
                self._ask(*self._world.rng.choice(found))
            self._world.after(INTERVAL_S, self.begin)

    def finish(self) -> None:
        """All is well now: every partition is compared with its indexes."""
        if not self.is_on:
            return
        self.is_on = False
        world = self._world
        world.run(world.now + 1.0)
        self._compared.clear()
        deadline = world.now + TIMEOUT_S
        while left := [each for each in self._leaders() if each[1] not in self._compared]:
            if world.now > deadline:
                world.violate("indexes-not-compared", [group for _, group in left])
            for node, group in left:
                self._ask(node, group)
            world.run(world.now + 2.0)
        # A comparison that is still under way would rightly find the damage that the run does last.
        client = self._cluster.routers[0]
        if self._unanswered[client.life]:
            world.run(world.now + TIMEOUT_S, lambda: not self._unanswered[client.life])

    def _leaders(self) -> list[tuple[StorageProcess, int]]:
        return [
            (node, group)
            for node in self._cluster.nodes
            for group, replica in node.replicas.items()
            if replica.status.is_leading
            and replica.table_id >= FIRST_USER_TABLE_ID
            and not index_of_key(replica.start)
        ]

    def _ask(self, node: StorageProcess, group: int) -> None:
        client = self._cluster.routers[0]
        if not client.is_running:
            return
        stub: Any = control_pb2_grpc.StorageControlStub(
            SimChannel(self._cluster.network, client, grpc_address(node.host))
        )

        async def ask() -> None:
            request = control_pb2.ScrubIndexesRequest(group=group)
            try:
                answer = await stub.ScrubIndexes(request, timeout=TIMEOUT_S)
            except grpc.aio.AioRpcError as error:
                self._world.log("NOT COMPARED", group, error.details())
                self._world.stats["indexes not compared"] += 1
            else:
                self._take(group, answer)
            self._unanswered[life] -= 1

        life = client.life
        self._unanswered[life] += 1
        spawn(client, ask)

    def _take(self, group: int, answer: control_pb2.ScrubIndexesResponse) -> None:
        for part in answer.parts:
            if part.missing or part.surplus or part.wrong or part.settled:
                self._world.violate("index-scrub", (group, str(part)))
            if not part.is_filling:
                self._world.stats["indexes compared by themselves"] += 1
        if not any(part.is_filling for part in answer.parts):
            self._compared.add(group)
