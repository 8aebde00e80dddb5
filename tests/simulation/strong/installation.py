"""Three regional clusters and the stretch cluster on one network, and what a scene does with them.

    with three_regions(seed=1) as regions:
        regions.create(A, definition("things", 2, has_indexes=False))
        regions.make_strong("things", A, witness=C)
        regions.kill(A)
        regions.must(B, "PutItem", TableName="things", Item=item_of("a", 1))

The processes of region A are named `a.s0` (storage node), `a.r0` (router) and `a.m0` (admin). Those of the stretch
cluster are `x.s0` and `x.m0` in A, `x.s1` and `x.m1` in B, and `x.s2` and `x.m2` in C.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from unittest import mock

from catalog.rows import CATALOG_GROUP
from runtime.cluster.catalog_view import CatalogView
from runtime.settings.stretch import StretchOptions
from storagenode.joining.bootstrap import InitialNode
from storagenode.replicas import checkpoints
from storagenode.replicas.replica import Replica
from storagenode.workers.streams import trimming
from tests.simulation import parts
from tests.simulation.clusters import checks, processes
from tests.simulation.clusters.checks import Checker
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.processes import address, grpc_address
from tests.simulation.clusters.workload import stage
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.parts import Part, finish
from tests.simulation.patching import Patch
from tests.simulation.strong.links import DistantRegions
from tests.support.clients.environment import NO_ANSWER, Json, error_code

A, B, C = REGIONS = ("us-east-1", "eu-west-1", "ap-south-1")
PREFIXES = dict(zip(REGIONS, ("a.", "b.", "c."), strict=True))
UNEQUAL = {(A, B): 0.04, (B, C): 0.11, (A, C): 0.15}
"""Round trips in seconds."""
ROUND_TRIP_MS = 150
PATIENCE_S = 90.0
"""How long the helpers wait for a condition. A conversion without faults takes a tenth of it."""
POLL_S = 0.25
# What the simulator `clusters` tries often happens seldom here, since fifteen processes cost enough.
RELAXED = (
    (checks, "SAMPLE_S", 2.0),
    (processes, "SNAPSHOT_RATE", 100_000),
    (processes, "SCRUB_INTERVAL_S", 60.0),
    (processes, "SHARD_AGE_S", 4000.0),
    (processes, "FILES_CHECK_S", 30.0),
    (checkpoints, "POLL_INTERVAL_S", 0.5),
    (trimming, "INTERVAL_S", 1.0),
)


@dataclass(frozen=True)
class Layout:
    """The size of an installation.

    Attributes:
        round_trips: Seconds between each two regions.
        nodes: Storage nodes of the regional clusters that have more than one.
        routers: Likewise, routers.
        admins: Likewise, admins.
        stretch_nodes: Storage nodes of the stretch cluster, which the regions get in turn.
    """

    round_trips: Mapping[tuple[str, str], float] = field(default_factory=UNEQUAL.copy)
    nodes: Mapping[str, int] = field(default_factory=dict)
    routers: Mapping[str, int] = field(default_factory=dict)
    admins: Mapping[str, int] = field(default_factory=dict)
    stretch_nodes: int = 3


class WatchedCluster(Cluster):
    """A cluster with the checks of the simulator `clusters`."""

    def __init__(
        self, world: World, directory: Path, site: Site, network: DistantRegions, log: ErrorLog
    ) -> None:
        super().__init__(world, directory, site, network)
        self.feeds = Feeds(world, self.nodes)
        self.checker = Checker(world, self.nodes, log, self.feeds)

    @property
    def view(self) -> CatalogView:
        """The catalog as a running admin has it, by preference the one with the lease; empty if none has it."""
        admins = [each.product for each in self.admins if each.is_running]
        ready = [each for each in admins if each.catalog.is_ready]
        best = max(ready, key=lambda each: each.lease.is_held, default=None)
        return CatalogView() if best is None else best.catalog.view

    def difference(self) -> str:
        """Return why the cluster is not whole and at rest; empty if it is."""
        view = self.view
        if view.jobs or not view.nodes:
            return f"jobs {sorted(view.jobs)}"
        expected = {row.group: {each.node_id for each in row.replicas} for row in view.groups()}
        catalog = self.admins[0].product._client.replicas(CATALOG_GROUP)
        expected[CATALOG_GROUP] = {replica.node_id for replica in catalog}
        return self.checker.differences(expected) or self.feeds.difference()


class Installation(Part):
    """All processes of a run. They start when time first passes, so their options can be changed until then.

    Attributes:
        network: Cuts and mends links.
        clusters: The regional clusters, by region.
        stretch: The stretch cluster.
    """

    def __init__(self, world: World, directory: Path, log: ErrorLog, layout: Layout) -> None:
        self.world, self._directory, self._log = world, directory, log
        self.network = DistantRegions(world, layout.round_trips)
        site = Site(A, "x.", {}, layout.stretch_nodes, routers=0, admins=len(REGIONS))
        self.stretch = WatchedCluster(world, directory, site, self.network, log)
        self._spread_stretch_cluster()
        endpoints = {region: grpc_address(f"{PREFIXES[region]}r0") for region in REGIONS}
        seeds = tuple(node.address for node in self.stretch.nodes[0].initial)
        stretch = StretchOptions(catalog=seeds, round_trip_ms=ROUND_TRIP_MS)
        self.clusters: dict[str, WatchedCluster] = {}
        for region, prefix in PREFIXES.items():
            sizes = (each.get(region, 1) for each in (layout.nodes, layout.routers, layout.admins))
            site = Site(region, prefix, endpoints, *sizes)
            cluster = WatchedCluster(world, directory, site, self.network, log)
            self.clusters[region] = cluster
            self.network.place(cluster.processes, region)
            for process in (*cluster.routers, *cluster.admins):
                process.options = replace(process.options, stretch=stretch)
        self._by_prefix = {"x.": self.stretch} | {PREFIXES[r]: self.clusters[r] for r in REGIONS}
        world.after_turn = lambda process: self.cluster_of(process).checker.after_turn(process)

    def _spread_stretch_cluster(self) -> None:
        nodes = self.stretch.nodes
        for number, node in enumerate(nodes):
            node.az, node.round_trip_ms = REGIONS[number % len(REGIONS)], ROUND_TRIP_MS
            self.network.place([node], node.az)
        founders = nodes[: len(REGIONS)]
        self.stretch.name_at_start([InitialNode(n.name, n.az, address(n.name)) for n in founders])
        for admin, region in zip(self.stretch.admins, REGIONS, strict=True):
            admin.options = replace(
                admin.options,
                region="stretch",
                round_trip_ms=ROUND_TRIP_MS,
                stretch_regions=REGIONS,
            )
            self.network.place([admin], region)

    def cluster_of(self, process: Process) -> WatchedCluster:
        """Return the cluster that a process belongs to."""
        return self._by_prefix[process.name[:2]]

    def all_clusters(self) -> list[WatchedCluster]:
        """Return the stretch cluster and the regional ones."""
        return list(self._by_prefix.values())

    def patches(self) -> Iterator[Patch]:
        yield Replica, "_perform", self.watched(Replica._perform)

    def watched(self, perform: Any) -> Any:
        """Return `Replica._perform` with each entry shown to the checks of the replica's cluster."""

        def watching(replica: Replica, entry: Any, index: int) -> None:
            assert self.world.process is not None
            self.cluster_of(self.world.process).feeds.applied(replica, entry, index)
            perform(replica, entry, index)

        return watching

    # --- whole regions ---

    def processes_in(self, region: str) -> list[Process]:
        """Return a region's processes, with those of the stretch cluster."""
        network = self.network
        return [p for p in network.processes.values() if network.regions[p.name] == region]

    def kill(self, region: str) -> None:
        """Switch off all machines of a region until `restart`. They lose what they have not synced."""
        self.world.log("REGION KILLED", region)
        self.world.stats["regions killed"] += 1
        for process in self.processes_in(region):
            process.is_removed = True
            process.end(machine=True)
            process.is_machine_up = False

    def restart(self, region: str) -> None:
        """Start all processes of a region that do not run, within the next 0.3 s."""
        for process in self.processes_in(region):
            process.is_removed = False
            self.world.after(0.3 * self.world.rng.random(), process.restart)

    def add_region(
        self, region: str, prefix: str, round_trips: Mapping[str, float], *, waits: bool = True
    ) -> None:
        """Start a fourth region's cluster, and a node of the stretch cluster in it; wait until that has joined."""
        for other, seconds in round_trips.items():
            self.network.set_distance(region, other, seconds)
        node = self.stretch.add_node(f"x.s{region}", region)
        node.round_trip_ms = ROUND_TRIP_MS
        site = Site(region, prefix, {}, 1, 1, 1)
        after_turn = self.world.after_turn  # a new checker would take it for itself
        cluster = WatchedCluster(self.world, self._directory, site, self.network, self._log)
        self.world.after_turn = after_turn
        self.clusters[region] = self._by_prefix[prefix] = cluster
        self.network.place([node, *cluster.processes], region)
        for process in (*cluster.routers, *cluster.admins):
            stretch = self.clusters[A].admins[0].options.stretch
            process.options = replace(process.options, stretch=stretch)
        if waits:
            self.until(lambda: any(row.az == region for row in self.stretch.view.nodes.values()))

    def in_admin(self, admin: Process, work: Awaitable[Any]) -> Any:
        """Run a coroutine on an admin's loop, let time pass until it has ended, and return its result."""
        return finish(admin, work, PATIENCE_S)

    # --- time ---

    def run(self, seconds: float) -> None:
        """Let time pass."""
        self.world.run(self.world.now + seconds)

    def wait(self, difference: Callable[[], str], kind: str, within_s: float = PATIENCE_S) -> None:
        """Let time pass until `difference` is empty. Otherwise its last text is a violation of this kind."""
        parts.wait(self.world, difference, kind, within_s, POLL_S)

    def until(self, is_done: Callable[[], object], within_s: float = PATIENCE_S) -> None:
        """Let time pass until the very event after which `is_done` is true; a scene then strikes at that moment."""
        if not self.world.run(self.world.now + within_s, lambda: bool(is_done())):
            self.world.violate("never", f"not within {within_s} s")

    # --- requests ---

    def call(self, region: str, operation: str, /, **members: Any) -> tuple[int, Json]:
        """Send one request to a region's first router, and let time pass until its status and body are there."""
        return parts.attempt(self.clusters[region].routers[0], operation, **members)

    def must(self, region: str, operation: str, /, **members: Any) -> Json:
        """Repeat a request as an SDK does until it succeeds, and return the answer's body."""
        deadline = self.world.now + PATIENCE_S
        while True:
            status, body = self.call(region, operation, **members)
            if status == 200:
                return body
            if status not in (NO_ANSWER, 500, 503) or self.world.now > deadline:
                self.world.violate("not-served", (region, operation, status, body))
            self.run(POLL_S)

    def describe(self, name: str, region: str) -> Json | None:
        """Return a table's description in a region; None if it has no such table, and empty without an answer."""
        _, body = self.call(region, "DescribeTable", TableName=name)
        return None if error_code(body) == "ResourceNotFoundException" else body.get("Table", {})

    # --- tables ---

    def await_start(self) -> None:
        """Wait until every cluster has an admin that leads, and knows all its storage nodes."""

        def difference() -> str:
            for cluster in self.all_clusters():
                is_led = any(a.is_running and a.product.lease.is_held for a in cluster.admins)
                if not is_led or len(cluster.view.nodes) < len(cluster.nodes):
                    return f"the cluster of {cluster.nodes[0].name} has not started"
            return ""

        self.wait(difference, "no-start")

    def create(self, region: str, members: Json) -> None:
        """Create a regional table with the members of a CreateTable, and wait until it is active."""
        self.await_start()
        self.must(region, "CreateTable", **members)
        name = members["TableName"]
        self.wait(lambda: self.why_not_alone(name, region), "no-table")

    def make_strong(
        self, name: str, converting: str, witness: str = "", *, wait: bool = True
    ) -> None:
        """Make a regional table strong: with replicas in both other regions, or with one and the witness."""
        self.must(converting, "UpdateTable", **strong_request(name, converting, witness))
        if wait:
            self.wait(lambda: self.why_not_strong(name, witness), "not-strong")

    def make_regional(
        self, name: str, converting: str, witness: str = "", *, wait: bool = True
    ) -> None:
        """Make a strong table a regional one of `converting`, which may be any of its replicas."""
        self.must(converting, "UpdateTable", **regional_request(name, converting, witness))
        if wait:
            self.wait(lambda: self.why_not_regional(name, converting), "not-regional")

    def why_not_strong(self, name: str, witness: str = "") -> str:
        """Ask each replica's region, and return why the table is not strong and active; empty if it is."""
        replicas = {region for region in REGIONS if region != witness}
        for region in sorted(replicas):
            table = self.describe(name, region) or {}
            found = (
                table.get("TableStatus"),
                table.get("MultiRegionConsistency"),
                {r["RegionName"]: r["ReplicaStatus"] for r in table.get("Replicas", ())},
                {
                    w["RegionName"]: w["WitnessStatus"]
                    for w in table.get("GlobalTableWitnesses", ())
                },
            )
            others = dict.fromkeys(replicas - {region}, "ACTIVE")
            if found != ("ACTIVE", "STRONG", others, {witness: "ACTIVE"} if witness else {}):
                return f"{name} in {region}: {found}"
        return ""

    def why_not_regional(self, name: str, converting: str) -> str:
        """Return why the table is not a plain one of `converting`, and gone everywhere else; empty if it is."""
        for region in REGIONS:
            if region != converting and self.describe(name, region) is not None:
                return f"{region} still has {name}"
        if name in self.stretch.view.tables:
            return f"the stretch cluster still has {name}"
        return self.why_not_alone(name, converting)

    def why_not_alone(self, name: str, region: str) -> str:
        """Return why a region does not show an active table without replicas; empty if it does."""
        table = self.describe(name, region) or {}
        parts = ("TableStatus", "MultiRegionConsistency", "Replicas", "GlobalTableWitnesses")
        found = [table.get(part) for part in parts]
        is_alone = found[0] == "ACTIVE" and not any(found[1:])
        return "" if is_alone else f"{name} in {region}: {found}"


def strong_request(name: str, converting: str, witness: str = "") -> Json:
    """Return the members of the UpdateTable that makes a table strong."""
    return {"MultiRegionConsistency": "STRONG", **_updates("Create", name, converting, witness)}


def regional_request(name: str, converting: str, witness: str = "") -> Json:
    """Return the members of the UpdateTable that makes a strong table regional."""
    return _updates("Delete", name, converting, witness)


def _updates(action: str, name: str, converting: str, witness: str) -> Json:
    others = [region for region in REGIONS if region not in (converting, witness)]
    members = {
        "TableName": name,
        "ReplicaUpdates": [{action: {"RegionName": region}} for region in others],
    }
    if witness:
        members["GlobalTableWitnessUpdates"] = [{action: {"RegionName": witness}}]
    return members


class OneRegion(Installation):
    """Only the cluster of region A, for scenes that need no other."""

    def __init__(self, world: World, directory: Path, log: ErrorLog, layout: Layout) -> None:
        self.world = world
        self.network = DistantRegions(world, layout.round_trips)
        sizes = (each.get(A, 1) for each in (layout.nodes, layout.routers, layout.admins))
        cluster = WatchedCluster(
            world, directory, Site(A, PREFIXES[A], {}, *sizes), self.network, log
        )
        self.network.place(cluster.processes, A)
        self.clusters, self._by_prefix = {A: cluster}, {PREFIXES[A]: cluster}


@contextmanager
def three_regions(
    seed: int = 0,
    layout: Layout | None = None,
    *,
    is_tracing: bool = False,
    kind: type[Installation] = Installation,
) -> Iterator[Installation]:
    """Yield an installation that has not started yet. What the scene raises carries the world as `.world`.

    The checks of `clusters` run all along: Raft's invariants, equal replicas, and that no error is logged.
    """
    with stage(seed, is_tracing=is_tracing) as (world, directory, log), ExitStack() as stack:
        for module, name, value in RELAXED:
            stack.enter_context(mock.patch.object(module, name, value))
        regions = kind(world, directory, log, layout or Layout())
        stack.enter_context(
            mock.patch.object(Replica, "_perform", regions.watched(Replica._perform))
        )
        yield regions
