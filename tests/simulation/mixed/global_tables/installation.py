"""Two or three regions, with the links between them, their clocks and the copies of their disks."""

import random
from dataclasses import replace
from itertools import permutations

from admin.triggers.context import TriggerOptions
from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, part_of, table_range
from datamodel.items.stored_items import open_record
from runtime.clocks.cluster_clock import POLL_S
from storagenode.engines.engine import DATA, data_range, tombstone_range
from tests.simulation.archives.store import SimStore
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import replace_disks, restore
from tests.simulation.clusters.world import CLOCK_MARGIN_S
from tests.simulation.mixed.beside_regions import SpareDrains, has_drains
from tests.simulation.operator.terminal import Terminal
from tests.simulation.regions.links import RegionNetwork, region_of
from tests.simulation.regions.play import REGIONS

HOURS_S = 2 * 3600.0
WRONG_S = 5.0
"""A region's clocks are wrong for so long at most."""
SHARES = {"wrong clocks": 0.4, "recoveries": 0.4, "rewinds": 0.3, "retention": 0.5}
"""The share of the seeds that draw each of these."""


def _draws(what, seed):
    return random.Random(f"{what} {seed}").random() < SHARES[what]


def has_wrong_clocks(seed):
    """Return whether a run sets clocks wrong. It needs the pause of deletions, which slows every jump."""
    return _draws("wrong clocks", seed)


def has_recoveries(seed):
    """Return whether a region has four nodes, so that the catalog can outlast all disks of a partition."""
    return _draws("recoveries", seed) and not has_drains(seed)


def has_rewinds(seed):
    """Return whether the tables have point-in-time recovery."""
    return _draws("rewinds", seed)


def retention_s(seed):
    """Return for how long deletions are kept. With the longer time, a stamp can be hours old and not too old."""
    return 3 * HOURS_S if has_wrong_clocks(seed) and _draws("retention", seed) else 600.0


class Links(RegionNetwork):
    """Also loses the `lost_calls`, each given by the caller's letter, the called endpoint and the method."""

    def __init__(self, world):
        super().__init__(world)
        self.lost_calls = set()

    def reach(self, client, address, path, called_at):
        if (region_of(client), address, path.rpartition("/")[2]) in self.lost_calls:
            took_effect("one kind of call between two regions was lost")
            return "lost"
        return super().reach(client, address, path, called_at)


class Region(Cluster):
    """One region. Most have a single storage node, which leaves the CPU to what happens between them."""

    def __init__(self, world, directory, letter, endpoints, network):
        self.letter, self.name = letter, REGIONS[letter]
        self.endpoint = endpoints[self.name]
        nodes = 3 if world.rng.random() < 0.1 else 1
        if (has_drains(world.seed) or has_recoveries(world.seed)) and letter == "a":
            nodes = 4
        site = Site(self.name, f"{letter}.", endpoints, nodes, routers=1)
        super().__init__(world, directory, site, network)
        network.balanced[self.endpoint] = [self.routers[0].name]
        admin = self.admins[0]
        admin.options = replace(admin.options, triggers=TriggerOptions(hosts=self.name))
        self.terminal, self.drains = Terminal(self), SpareDrains(self)
        self.drains.is_on &= has_drains(world.seed)

    def __repr__(self):
        return self.letter

    def bring_back(self, images, token=""):
        """Stop the region, and start it on these disks or on empty ones. A token gives it a new identity."""
        replace_disks(self, None)
        for node, image in zip(self.nodes, images, strict=False):
            restore(node.machine, image, token)
        for process in self.processes:
            self.world.after(0.3 * self.world.rng.random(), process.restart)

    def stored_items(self, table_id):
        """Yield what each zone's engines have of a table: the items by their keys without the table's number."""
        for zone in sorted({node.az for node in self.nodes}):
            yield {
                key[len(DATA) + KEYSPACE_SIZE :]: open_record(record)
                for node in self.nodes
                if node.az == zone
                for key, record in node.machine.engine.raw(*data_range(*table_range(table_id)))
                if part_of(key, len(DATA)) == ITEMS_PART
            }

    def stored_deletions(self, table_id):
        """Count the deletions of a table that the engines remember."""
        bounds = tombstone_range(*table_range(table_id))
        return sum(len(list(node.machine.engine.raw(*bounds))) for node in self.nodes)


class Installation:
    """All regions of a run.

    Attributes:
        skew_s: How far the regions' right clocks are set apart, at most.
        spread_s: No region's time is further behind `now`, unless its clocks are wrong.
        wrong_until: When the last wrong clocks are corrected.
        ahead_until: No stamp of a wrong clock lies after this Unix time.
    """

    wrong_until = ahead_until = 0.0

    def __init__(self, world, directory):
        self.world, self.links = world, Links(world)
        if has_rewinds(world.seed):
            world.archive_store = SimStore(world)
        letters = world.rng.choice(("ab", "abc", "abc", "abc"))
        endpoints = {REGIONS[each]: f"{REGIONS[each]}:7200" for each in letters}
        self.regions = [Region(world, directory, each, endpoints, self.links) for each in letters]
        skew_s = world.rng.choice((0.0, 0.0, 20.0))
        for region in self.regions:
            ahead_s = skew_s * world.rng.random()
            for process in region.processes:
                process.wall_offset_s += ahead_s
        self._lead_s = max(each.wall_offset_s for each in world.processes) + CLOCK_MARGIN_S
        self.skew_s, self.spread_s = skew_s, skew_s + 2 * CLOCK_MARGIN_S

    def now(self):
        """Return a Unix time that no clock has reached. It dates all that the checkers record."""
        return self.world.now + self._lead_s

    def running(self):
        """Return the region of the process whose turn it is."""
        return self.regions["abc".index(region_of(self.world.process))]

    def named(self, name):
        return next(each for each in self.regions if each.name == name)

    def sleep(self, seconds):
        self.world.run(self.world.now + seconds)

    def pass_time(self, seconds):
        """Advance all wall clocks, and wait until the regions' time has followed them."""
        self.world.run(self.wrong_until)
        self.world.log("TIME PASSES", seconds)
        self.links.lose()
        self._lead_s += seconds
        for process in self.world.processes:
            process.wall_offset_s += seconds
        self.sleep(2 * POLL_S)

    def set_clocks(self, region, error_s, for_s):
        """Let all clocks of a region be wrong for some seconds."""
        self.world.run(self.wrong_until)

        def set_to(error_s):
            self.world.log("CLOCKS", region, error_s)
            for process in region.processes:
                process.wall_error_s = error_s

        set_to(error_s)
        self.world.after(for_s, set_to, 0.0)
        self.wrong_until = self.world.now + for_s + 2 * POLL_S
        if error_s > 0:
            self.ahead_until = self.now() + for_s + error_s

    def mend(self):
        """Mend all links, and start all processes."""
        self.links.lost_calls.clear()
        for source, target in permutations(self.regions, 2):
            self.links.reconnect(source.letter, target.letter)
        for process in self.world.processes:
            process.restart()
