"""Wall clocks that are a year off, the time server that sets them right, and the bounds of a cluster's time."""

from statistics import median_low

from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.world import CLOCK_MARGIN_S

YEAR_S = 365 * 86_400
SYNCHRONISED_S = 12.0
"""More than drift alone puts between two clocks."""
DISAGREE_S = 30.0
"""Clocks that differ by more may leave a starting node without an agreed time."""


def leads_of(cluster):
    """Return the least and the most by which a cluster's stamps may so far have been ahead of the world's time.

    A node counts on from clocks that have since been set, so all earlier settings count. A write is stamped later
    than what it replaces, so the fastest clock of any region counts.
    """
    world = cluster.world
    most_s = world.latest_wall_s(world.now) - world.now
    least_s = min(each.least_lead_s for each in cluster.nodes)
    fastest_s = max(each.wall_s() + each.wall_error_s for each in cluster.nodes) - world.now
    # Without an agreed time a node goes by the earliest reading, which may have been on its way for seconds.
    return least_s - (DISAGREE_S if fastest_s - least_s > DISAGREE_S else CLOCK_MARGIN_S), most_s


def put_a_year_off(cluster):
    """Give one process, or all of a zone, a wrong clock for a while, and check that no stamp follows it."""
    world, rng = cluster.world, cluster.world.rng
    # A reading counts for some seconds, so two zones that are wrong in quick succession would be a majority.
    zone = cluster.nodes[0].initial[world.seed % len(cluster.nodes[0].initial)].az
    nodes = [each for each in cluster.nodes if each.az == zone]
    victims = [rng.choice([*cluster.routers, *cluster.admins])]
    if len({each.az for each in cluster.nodes}) >= 3 and rng.random() < 0.7:
        victims = nodes[: rng.choice((1, len(nodes)))]
    error_s = rng.choice((YEAR_S, YEAR_S, -YEAR_S))
    for each in victims:
        world.log("WRONG CLOCK", each.name, error_s)
        each.wall_error_s = error_s
        each.wall_jumps_s += YEAR_S
        world.read_clocks()
        world.after(rng.choice((1.0, 10.0)) * rng.random(), _set_right, cluster, each)


def _set_right(cluster, process):
    if not process.wall_error_s:
        return
    process.wall_error_s = 0
    for node in cluster.nodes:
        for group, replica in node.replicas.items():
            if node is process and replica.status.is_leading:
                took_effect("a leader's clock was a year off")
            if replica.timestamp > (node.wall_s() + YEAR_S / 2) * 1e6:
                cluster.world.violate("stamp-of-a-wrong-clock", (node.name, group))


def synchronise(cluster):
    """Set the clocks that are far off to the median of the storage nodes."""
    cluster.world.read_clocks()
    median_s = median_low(each.wall_s() for each in cluster.nodes)
    for each in cluster.processes:
        _set_right(cluster, each)
        if abs(each.wall_s() - median_s) > SYNCHRONISED_S:
            each.wall_offset_s += median_s - each.wall_s()
