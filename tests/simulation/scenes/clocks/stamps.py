"""One run in which stamps come to lie in the future. A restore has all acknowledged writes, or is refused."""

from catalog.backups.times import SPOILED
from tests.simulation.scenes.clocks.site import shop

HOUR_S = 3600


def spoil_one_partition(site, ahead_s):
    node, replica = next(each for each in site.replicas() if each[1].status.is_leading)
    replica.leadership.draft.timestamp = int((node.wall_s() + ahead_s) * 1e6)


def set_all_clocks_and_back(site, ahead_s):
    for error_s in (ahead_s, 0):
        for each in site.cluster.processes:
            each.wall_error_s = error_s
        site.wait(3.0)


def simulate(seed, *, is_tracing=False):
    """Run a seed, and return its world."""
    spoil = (spoil_one_partition, set_all_clocks_and_back)[seed % 2]
    with shop(partitions=2, seed=seed, is_tracing=is_tracing) as site:
        before_s, before = site.write(), set(site.written)
        site.write()
        site.wait(5 * site.world.rng.random())
        spoil(site, HOUR_S)
        during_s = site.write()
        assert SPOILED in site.restore(during_s)
        assert site.restore(before_s) == before
        assert site.restore() == site.written

        for each in site.cluster.processes:
            each.wall_offset_s += HOUR_S + 60
        site.wait(3.0)
        assert site.restore(site.write()) == site.written
        assert SPOILED in site.restore(during_s)
    return site.world
