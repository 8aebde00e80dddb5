"""The network of three distant regions. It knows the region of each process of all four clusters."""

from collections.abc import Iterable, Mapping

from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.world import Process, World


class DistantRegions(Network):
    """Adds the delay between regions to every packet, and cuts links between whole regions.

    Attributes:
        regions: The region of each process, by the process's name.
        has_hiccups: Whether one packet in two hundred is up to 0.4 s late, as in the other simulators.
    """

    def __init__(self, world: World, round_trips: Mapping[tuple[str, str], float]) -> None:
        """Create the network; `round_trips` are in seconds, for each pair of regions in either order."""
        super().__init__(world)
        self.regions: dict[str, str] = {}
        self.has_hiccups = True
        self._one_way: dict[tuple[str, str], float] = {}
        self._cuts: set[tuple[str, str]] = set()
        for pair, seconds in round_trips.items():
            self.set_distance(*pair, seconds)

    def set_distance(self, one: str, other: str, round_trip_s: float) -> None:
        """Set the distance between two regions."""
        self._one_way[one, other] = self._one_way[other, one] = round_trip_s / 2

    def place(self, processes: Iterable[Process], region: str) -> None:
        """Put processes into a region."""
        self.regions.update((process.name, region) for process in processes)

    def delay(self) -> float:
        return super().delay() if self.has_hiccups else 0.0002 + 0.001 * self.world.rng.random()

    def distance(self, source: Process, target: Process) -> float:
        return self._one_way.get((self.regions[source.name], self.regions[target.name]), 0.0)

    def is_blocked(self, source: Process, target: Process) -> bool:
        if self._cuts and (self.regions[source.name], self.regions[target.name]) in self._cuts:
            took_effect("a cut between distant regions stopped a packet")
            return True
        return super().is_blocked(source, target)

    def cut(self, source: str, target: str, *, both_ways: bool = True) -> None:
        """Let nothing get from one region to another until `mend`. What TCP has sent meanwhile arrives then."""
        self._cuts.add((source, target))
        if both_ways:
            self._cuts.add((target, source))
        self.world.log("CUT", source, "<->" if both_ways else "->", target)
        self.world.stats["links cut"] += 1

    def lose(self, source: Process, target: Process, duration_s: float) -> None:
        """Let nothing get from one process to another for a while. Their connections then end without it."""

        def end_connections() -> None:
            for connection in list(self.connections):
                if {*connection.ends} == {source, target}:
                    if any(connection._held[connection.ends.index(target)]):
                        took_effect("answers to a router were lost with their connection")
                    connection.lose(0)
                    connection.lose(1)

        self.world.stats["answers lost"] += 1
        self.world.after(duration_s, end_connections)
        self.block(source, target, duration_s)

    def cut_off(self, region: str) -> None:
        """Cut all links of a region."""
        for other in sorted(set(self.regions.values()) - {region}):
            self.cut(region, other)

    def mend(self) -> None:
        """Mend all links between regions."""
        cuts, self._cuts = self._cuts, set()
        if cuts:
            self.world.log("MENDED")
        for connection in list(self.connections):
            for source, target in (connection.ends, connection.ends[::-1]):
                was_cut = (self.regions[source.name], self.regions[target.name]) in cuts
                if was_cut and not self.is_blocked(source, target):
                    connection.resume(source.name, target.name)

    def _unblock(self, key: tuple[str, str], until: float) -> None:
        if (self.regions[key[0]], self.regions[key[1]]) not in self._cuts:
            super()._unblock(key, until)
        elif self._blocked.get(key) == until:
            del self._blocked[key]  # what is held waits for `mend`
