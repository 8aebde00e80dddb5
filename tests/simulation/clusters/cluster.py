"""The processes of one run, and what is known of them from outside."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from catalog.rows import CATALOG_GROUP
from storagenode.joining.bootstrap import InitialNode
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.processes import (
    REGION,
    AdminProcess,
    RouterProcess,
    StorageProcess,
    address,
)
from tests.simulation.clusters.world import Process, World


@dataclass(frozen=True, slots=True)
class Site:
    """Where a cluster is, among others in the same world.

    Attributes:
        region: Its name.
        prefix: Of the names of its processes.
        regions: Endpoints of all regions, by name.
        nodes: How many storage nodes it has.
        routers: How many routers.
        admins: How many admins.
    """

    region: str
    prefix: str
    regions: Mapping[str, str]
    nodes: int
    routers: int
    admins: int = 1


class Cluster:
    """The processes of a run; or, with a site, of one region in it, on a network that all share."""

    def __init__(
        self,
        world: World,
        directory: Path,
        site: Site | None = None,
        network: Network | None = None,
    ) -> None:
        rng = world.rng
        self.world = world
        self._directory = directory
        self.network = network = network or Network(world)
        if site is None:
            site = Site(REGION, "", {}, rng.choice((3, 3, 3, 4, 5)), 2)
            admins = 0
        else:
            admins = site.admins
        prefix = site.prefix
        self.nodes = [
            StorageProcess(world, network, f"{prefix}s{n}", f"az{n % 3}", directory)
            for n in range(site.nodes)
        ]
        # In some runs those that are more than needed join later.
        founders = self.nodes[:3] if world.seed % 2 else self.nodes
        initial = [InitialNode(n.name, n.az, address(n.name)) for n in founders]
        for node in self.nodes:
            node.initial = initial
        seeds = [node.address for node in initial]
        self.routers = [
            RouterProcess(world, network, f"{prefix}r{n}", f"az{n}", seeds, site.region)
            for n in range(site.routers)
        ]
        self.admins = [
            AdminProcess(world, network, f"{prefix}m{n}", seeds, site.region, site.regions)
            for n in range(admins or rng.choice((1, 2)))
        ]
        for router in self.routers:
            router.serves_regions = bool(site.regions)
        self.processes: list[Process] = [*self.nodes, *self.routers, *self.admins]
        for process in self.processes:
            world.after(0.3 * rng.random(), process.restart)

    def move(self, nodes: Sequence[StorageProcess]) -> None:
        """Storage nodes that do not run get other addresses. Command lines have them from the next start on."""
        for node in nodes:
            self.world.stats["moves"] += 1
            node.host = f"{node.name}.{self.world.stats['moves']}"
        where = {node.name: address(node.host) for node in self.nodes}
        self.name_at_start(
            [replace(each, address=where[each.name]) for each in self.nodes[0].initial]
        )

    def add_node(self, name: str, az: str) -> StorageProcess:
        """Start one more storage node on an empty disk, with the command line of the others."""
        node = StorageProcess(self.world, self.network, name, az, self._directory)
        node.initial = self.nodes[0].initial
        self.nodes.append(node)
        self.processes.append(node)
        self.world.after(0.3 * self.world.rng.random(), node.restart)
        return node

    def remove_node(self, node: StorageProcess) -> None:
        """Switch a storage node's machine off for good. Command lines that name it get another node instead."""
        node.end(machine=True)
        node.is_removed = True
        self.nodes.remove(node)
        self.processes.remove(node)
        kept = [each for each in node.initial if each.name != node.name]
        others = [InitialNode(n.name, n.az, address(n.host)) for n in self.nodes if n.has_cluster]
        named = [*kept, *(each for each in others if each not in kept)]
        self.name_at_start(named[: len(node.initial)])

    def name_at_start(self, initial: list[InitialNode]) -> None:
        """Put these storage nodes into the command lines of all processes."""
        for node in self.nodes:
            node.initial = initial
        seeds = [each.address for each in initial]
        for router in self.routers:
            router.options = replace(router.options, catalog=seeds)
        for admin in self.admins:
            admin.options = replace(admin.options, catalog=seeds)

    @property
    def observer(self) -> RouterProcess | AdminProcess:
        """The first router; in a stretch cluster, which has none, the first admin."""
        return (self.routers or self.admins)[0]

    def homes(self) -> dict[int, set[str]]:
        """Return the node ids of each group's replicas, as the observer knows them."""
        product = self.observer.product
        client = product.client if self.routers else product._client
        groups = {row.group: row.replicas for row in product.catalog.view.groups()}
        groups[CATALOG_GROUP] = client.replicas(CATALOG_GROUP)
        return {group: {each.node_id for each in replicas} for group, replicas in groups.items()}

    def open_transactions(self) -> str:
        """Return where a replica has intents or decisions; empty if none has."""
        for node in self.nodes:
            for group, replica in node.replicas.items():
                if replica.transactions:
                    return f"transactions are left in group {group} on {node.name}"
        return ""

    def is_whole_but_for(self, node: StorageProcess) -> bool:
        """Whether every copy on the other nodes is there and sound, and no group has a voter on a lost disk: then
        this one disk may be damaged.
        """
        others = [other for other in self.nodes if other is not node]
        if not all(o.is_running and o.has_cluster and not o.machine.is_damaged for o in others):
            return False
        newest: dict[int, Any] = {}
        for each in self.nodes:
            for group, replica in each.replicas.items():
                known = newest.get(group)
                if known is None or replica.applied_index > known.applied_index:
                    newest[group] = replica
        homes = {each.node_id: each for each in self.nodes}
        for group, replica in newest.items():
            for member in replica.configuration.members:
                home = homes.get(member.node_id)
                if member.is_learner or home is node:
                    continue
                copy = None if home is None else home.replicas.get(group)
                if copy is None or copy.replica_id != member.replica_id or not copy.status.serves:
                    return False
        return CATALOG_GROUP in newest and bool(newest[CATALOG_GROUP].configuration.members)
