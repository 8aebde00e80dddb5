"""The stage of a scenario."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import World


@contextmanager
def calm_cluster(directory: Path, jitter_s: float) -> Iterator[tuple[World, Cluster]]:
    """Three nodes and a router on a network without hiccups: what takes long is the doing of the product."""
    world = World(2)
    try:
        cluster = Cluster(world, directory, Site(REGION, "", {}, 3, 1))
        cluster.network.delay = lambda: 0.0002 + jitter_s * world.rng.random()
        yield world, cluster
    finally:
        world.end()
        collect()
