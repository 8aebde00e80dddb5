"""Operators who drain storage nodes, decommission them and take it back, while faults happen: sound replicas
move. In the end a drained node is empty, and every partition has its three replicas in three zones.

Only in clusters that have a node more than they need.
"""

from typing import Any

import grpc

from admin.control.placing.drains import order_for
from proto import admin_pb2, admin_pb2_grpc
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.network import SimChannel
from tests.simulation.clusters.processes import StorageProcess, grpc_address
from tests.simulation.parts import Part, spawn

INTERVAL_S = 1.6
TIMEOUT_S = 5.0
MAY_BE = (
    grpc.StatusCode.FAILED_PRECONDITION,  # the others cannot hold it, or do not answer
    grpc.StatusCode.NOT_FOUND,  # it has not registered yet
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
)


class Drains(Part):
    """Gives an order every few seconds, to whichever admin answers."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._world = cluster.world
        self.is_on = len(cluster.nodes) > 3

    def begin(self) -> None:
        """Give orders until told to end."""
        if self.is_on:
            self.order_any()
            self._world.after(INTERVAL_S * (0.4 + self._world.rng.random()), self.begin)

    def candidates(self) -> list[StorageProcess]:
        """Return the nodes that get orders."""
        return self._cluster.nodes

    def order_any(self) -> None:
        """Give one random order."""
        rng = self._world.rng
        name = rng.choice(self.candidates()).name
        order = rng.choice(("drain", "drain", "drain", "decommission", "undrain", "undrain"))
        self.give(order, name)

    def give(self, order: str, name: str) -> None:
        """Send one admin the order to `drain`, `decommission` or `undrain` a node. It may be lost or refused."""
        client = self._cluster.observer
        where = grpc_address(self._world.rng.choice(self._cluster.admins).name)
        if not client.is_running:
            return
        stub: Any = admin_pb2_grpc.AdminServiceStub(
            SimChannel(self._cluster.network, client, where)
        )

        async def ask() -> None:
            try:
                if order == "undrain":
                    request = admin_pb2.UndrainNodeRequest(node_name=name)
                    await stub.UndrainNode(request, timeout=TIMEOUT_S)
                else:
                    leaves = order == "decommission"
                    call = admin_pb2.DrainNodeRequest(node_name=name, decommission=leaves)
                    await stub.DrainNode(call, timeout=TIMEOUT_S)
            except grpc.aio.AioRpcError as error:
                self._world.log("ORDER", order, name, error.code(), error.details())
                self._world.stats[f"{order} refused"] += 1
                if error.code() not in MAY_BE:
                    self._world.violate("order", (order, name, str(error)))
                return
            self._world.log("ORDER", order, name)
            if order != "undrain" and self._cluster.network.processes[name].replicas:
                took_effect("a node with replicas was accepted for draining")
            self._world.stats[order] += 1

        spawn(client, ask)

    def difference(self) -> str:
        """What is not as the last orders have it; empty if all is."""
        view, expected = self._cluster.observer.product.catalog.view, self._cluster.homes()
        homes = {node.node_id: node for node in self._cluster.nodes}
        for node in self._cluster.nodes:
            if order_for(view, node.node_id) and (
                node.replicas or any(node.node_id in members for members in expected.values())
            ):
                return f"{node.name} is to be empty"
        for group, members in expected.items():
            zones = {homes[node_id].az for node_id in members if node_id in homes}
            if len(members) != 3 or len(zones) != 3:
                return f"group {group} is in {sorted(zones)}"
        return ""
