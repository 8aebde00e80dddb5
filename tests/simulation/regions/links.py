"""The network between regions: far, cut for any time in either direction, and calls that arrive late, out of order
or twice, or at another region than they are for.
"""

from typing import Any

from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.processes import grpc_address
from tests.simulation.clusters.world import Process, World


def region_of(process: Process) -> str:
    """The letter of its region, with which its name begins."""
    return process.name[0]


class RegionNetwork(Network):
    """One network for all regions.

    Attributes:
        balanced: By endpoint of a region: names of the routers behind it.
        astray: Endpoints that lead to another one's routers for now.
        twice: How often a call between regions arrives twice.
        late: How often it is under way for long.
        loses_pulls: Whether no repair gets through.
    """

    loses_pulls = False

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.balanced: dict[str, list[str]] = {}
        self.astray: dict[str, str] = {}
        self.twice = world.rng.choice((0.0, 0.05, 0.3))
        self.late = world.rng.choice((0.0, 0.05, 0.3))
        self._cuts: set[tuple[str, str]] = set()
        self._lost_at = -1.0
        self._newest: dict[tuple[str, str, str], float] = {}  # when the newest arrival was sent
        self._second_copies: set[float] = set()  # when they arrive

    def is_blocked(self, source: Process, target: Process) -> bool:
        if self._cuts and (region_of(source), region_of(target)) in self._cuts:
            took_effect("a cut stopped a call between regions")
            return True
        return super().is_blocked(source, target)

    def cut(self, source: str, target: str) -> None:
        """Nothing gets from one region to another any more: calls in that direction are lost, or their answers."""
        assert {source, target} <= {region_of(each) for each in self.processes.values()}, "letters"
        if (source, target) not in self._cuts:
            self._cuts.add((source, target))
            self.world.log("CUT", source, target)
            self.world.stats["cuts"] += 1

    def reconnect(self, source: str, target: str) -> None:
        """It does again."""
        if (source, target) in self._cuts:
            self._cuts.remove((source, target))
            self.world.log("MENDED", source, target)

    def call_delays(self, client: Process, address: str, path: str) -> tuple[float, ...]:
        if address not in self.balanced:
            return super().call_delays(client, address, path)
        rng = self.world.rng
        delay = 0.002 + 0.03 * rng.random()
        if rng.random() < self.late:
            delay += 1.5 * rng.random()
        # (No network does that to gRPC. Senders that go on from an older note do, but they only send items.)
        if path.endswith("/Apply") and rng.random() < self.twice:
            self.world.stats["calls twice"] += 1
            second = delay + rng.choice((0.01, 1.0)) * rng.random()
            self._second_copies.add(self.world.now + second)
            return delay, second
        return (delay,)

    def lose(self) -> None:
        """Calls between regions that are under way now never arrive: they would be hours late."""
        self._lost_at = self.world.now

    def reach(
        self, client: Process, address: str, path: str, called_at: float
    ) -> tuple[Process, Any] | str | None:
        names = self.balanced.get(self.astray.get(address, address))
        if names is None:
            return super().reach(client, address, path, called_at)
        if called_at <= self._lost_at:
            took_effect("a call between regions was lost while hours passed")
            return "lost"
        if self.loses_pulls and path.endswith("/Pull"):
            took_effect("a repair was kept from making up for the senders")
            return "lost"
        up = [name for name in names if self.processes[name].is_running] or names
        found = super().reach(client, grpc_address(self.world.rng.choice(up)), path, called_at)
        if isinstance(found, tuple):
            if address in self.astray:
                took_effect("a call reached another region than it was for")
            if called_at < self._newest.get(way := (client.name, address, path), 0.0) - 0.1:
                took_effect("a call between regions arrived after a later one")
            self._newest[way] = max(called_at, self._newest.get(way, 0.0))
            if self.world.now in self._second_copies:
                took_effect("the second copy of a call reached its region")
        return found
