"""What goes wrong in regions and between them.

Inside, a few of the faults of `clusters.faults`, and clocks that are minutes off. Between them, addresses that lead
to another region, and links that are cut in one direction or both, for hours: all wall clocks go on by so much
while only some moments are simulated. Who waits for less than that waits by another clock.
"""

from collections.abc import Callable, Mapping
from itertools import permutations

from storagenode.replicas.leading.versions import AHEAD_MAX_US
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.world import World
from tests.simulation.regions.links import RegionNetwork, region_of

HOUR_S = 3600.0
SKEW_MAX_S = 120.0
SKEWS_S = (0.0, 0.0, 0.2, 20.0, SKEW_MAX_S)


class RegionFate(Fate):
    """Faults within a region: those of which it recovers by itself, soon."""

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        return (
            (0.15, self._block),
            (0.1, self._isolate),
            (0.2, self._reset),
            (0.15, self._kill),
            (0.1, self._crash),
            (0.1, self._pause),
            (0.1, self._stop),
            (0.05, self._move),
            (0.1, self._nudge),
        )

    def _nudge(self) -> None:
        """The wall clock of a node is set, by less than regions may differ."""
        node, rng = self._node(), self._world.rng
        self._set_clock(node, rng.choice((0.1, 3.0, 50.0)) * (2 * rng.random() - 1))


class RegionFaults:
    """All faults of a run."""

    def __init__(
        self, world: World, regions: Mapping[str, Cluster], network: RegionNetwork
    ) -> None:
        self._world = world
        self._regions = regions
        self._network = network
        self._letters = [region_of(cluster.nodes[0]) for cluster in regions.values()]
        self.fates = {region: RegionFate(cluster) for region, cluster in regions.items()}
        self._cuts = world.rng.choice((0.0, 0.5, 1.0, 2.0))
        self._hours = world.rng.choice((0, 0, 1, 3))
        self._strays = world.rng.choice((0.0, 0.0, 0.3))
        self.is_on = False
        for cluster in regions.values():
            skew = world.rng.choice(SKEWS_S) * (2 * world.rng.random() - 1)
            for process in cluster.processes:
                process.wall_offset_s += skew + 0.2 * world.rng.random()

    def may_hold_writes_back(self) -> bool:
        """Whether the clocks are so far apart, or may drift so far, that a region refuses another's new writes."""
        times = [each.wall_s() for cluster in self._regions.values() for each in cluster.processes]
        return max(times) - min(times) > 0.9 * AHEAD_MAX_US / 1e6

    def begin(self) -> None:
        """From now on things happen."""
        self.is_on = True
        for fate in self.fates.values():
            fate.begin()
        if self._cuts:
            self._world.after(self._world.rng.expovariate(self._cuts), self._cut)
        if self._strays:
            self._world.after(self._world.rng.expovariate(self._strays), self._lead_astray)
        if self._hours:
            self._world.after(1.0 + 6.0 * self._world.rng.random(), self._pass_hours)

    def end(self) -> None:
        """All is well again."""
        self.is_on = False
        for fate in self.fates.values():
            fate.end()
        for source, target in permutations(self._letters, 2):
            self._network.reconnect(source, target)
        self._network.astray.clear()

    def _cut(self) -> None:
        """One way or both are cut, or a whole region is."""
        if not self.is_on:
            return
        world, rng = self._world, self._world.rng
        first, second = rng.sample(self._letters, 2)
        pairs = [(first, second), (second, first)][: rng.choice((1, 1, 2))]
        if rng.random() < 0.2:
            pairs = [pair for pair in permutations(self._letters, 2) if first in pair]
        duration = rng.choice((0.3, 2.0, 6.0)) * rng.random()
        for source, target in pairs:
            self._network.cut(source, target)
            world.after(duration, self._network.reconnect, source, target)
        world.after(rng.expovariate(self._cuts), self._cut)

    def _lead_astray(self) -> None:
        """A region's address is another one's for a while: it has moved, and nobody has said so yet."""
        if not self.is_on:
            return
        world, network = self._world, self._network
        address, other = world.rng.sample(list(network.balanced), 2)
        network.astray[address] = other
        world.stats["addresses astray"] += 1
        world.after(3.0 * world.rng.random(), network.astray.pop, address, None)
        world.after(world.rng.expovariate(self._strays), self._lead_astray)

    def _pass_hours(self) -> None:
        """Hours pass; what was under way has arrived long since, or is lost."""
        if not self.is_on or not self._hours:
            return
        self._hours -= 1
        self._network.heal()
        for cluster in self._regions.values():
            for process in cluster.processes:
                process.paused_until = 0.0
                process.arm()
        self._world.after(0.6, self._pass_some)
        self._world.after(1.0 + 4.0 * self._world.rng.random(), self._pass_hours)

    def _pass_some(self) -> None:
        if self.is_on:
            self.pass_time(HOUR_S * (0.2 + 3 * self._world.rng.random()))

    def pass_time(self, seconds: float) -> None:
        """Let so much time pass for whoever looks at a wall clock."""
        self._world.log("TIME PASSES", round(seconds))
        self._world.stats["hours"] += round(seconds / HOUR_S)
        self._network.lose()
        self._world.read_clocks()
        for cluster in self._regions.values():
            for process in cluster.processes:
                process.wall_offset_s += seconds
