"""One cluster over three distant sites, each a zone with one host.

`python -m tests.simulation sites --seeds 0:20` runs the workload and the faults of `clusters` on it.
"""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.simulation.clusters import workload
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import Run
from tests.simulation.clusters.world import ErrorLog, Process, World

ZONES = ("az0", "az1", "az2")
ROUND_TRIP_MS = 150
UNEQUAL = {("az0", "az1"): 0.04, ("az1", "az2"): 0.11, ("az0", "az2"): 0.15}
"""Round trips in seconds."""
SILENT_S = 10.0
"""How long a site that is lost silently stays unreachable."""


def zone_of(process: Process) -> str:
    """Return the site of a process, by the number in its name."""
    return ZONES[int(process.name[1:]) % len(ZONES)]


def spread(
    cluster: Cluster,
    round_trips: Mapping[tuple[str, str], float],
    setting_ms: int = ROUND_TRIP_MS,
    *,
    one_replica_per_zone: bool = True,
    hosts: bool = True,
    **admin_options: object,
) -> None:
    """Put the zones of a cluster that has not started so far apart, and give its processes their settings."""
    one_way = {frozenset(pair): seconds / 2 for pair, seconds in round_trips.items()}
    cluster.network.distance = lambda a, b: one_way.get(frozenset((zone_of(a), zone_of(b))), 0.0)
    for node in cluster.nodes:
        node.round_trip_ms, node.host_name = setting_ms, f"host-{node.az}" if hosts else ""
    for router in cluster.routers:
        router.options = replace(router.options, round_trip_ms=setting_ms)
    for admin in cluster.admins:
        admin.options = replace(
            admin.options,
            round_trip_ms=setting_ms,
            one_replica_per_zone=one_replica_per_zone,
            **admin_options,
        )


def cut(cluster: Cluster, one: str, other: str, duration_s: float) -> None:
    """Cut the link between two sites, for all their processes."""
    for source in cluster.processes:
        for target in cluster.processes:
            if {zone_of(source), zone_of(target)} == {one, other}:
                cluster.network.block(source, target, duration_s)


def lose(cluster: Cluster, zone: str, *, silently: bool) -> None:
    """Kill the processes of a site. If that is done `silently`, nobody is told: its links swallow all packets."""
    for process in cluster.processes:
        if zone_of(process) == zone:
            for other in cluster.processes if silently else ():
                if zone_of(other) != zone:
                    cluster.network.block(process, other, SILENT_S)
                    cluster.network.block(other, process, SILENT_S)
            process.end(machine=silently)


class SitesRun(Run):
    """One seed, with round trips of its own and one link that is cut among the other faults."""

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        rng = world.rng
        super().__init__(
            world, directory, error_log, Site(REGION, "", {}, rng.choice((3, 4, 6)), 3)
        )
        seconds = [0.15, rng.uniform(0.01, 0.15), rng.uniform(0.01, 0.15)]
        rng.shuffle(seconds)
        spread(self.cluster, dict(zip(UNEQUAL, seconds, strict=True)))
        world.after(rng.uniform(4.0, 8.0), cut, self.cluster, *rng.sample(ZONES, 2), 4.0)


simulate = partial(workload.simulate, preset=SitesRun)
