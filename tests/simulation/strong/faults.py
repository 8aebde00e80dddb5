"""What goes wrong in three regions, besides the faults of `clusters.faults`.

regions       killed with all their machines, for longer than repair waits (`_kill_region`)
links         cut between two regions, in one direction or both, or all of one region (`_cut`)
catalogs      a router or admin hears of no change for a while, and still reaches all partitions (`Staleness`)
conversions   at each of their steps an admin may die or be paused beyond its lease, or any other fault may strike
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

from admin.control.lease import LEASE_S
from catalog.job_kinds import MAKE_REGIONAL, MAKE_STRONG, Step
from proto.wire.feed_messages import ReadFeed
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.processes import REPLACE_AFTER_S, RouterProcess
from tests.simulation.clusters.world import Process, World
from tests.simulation.parts import Part
from tests.simulation.patching import Patch
from tests.simulation.strong.installation import REGIONS, Installation, WatchedCluster

LOOK_S = 0.02
"""How often the rows are looked at for a conversion's next step. No step between regions is shorter."""


class Staleness(Part):
    """Holds back the answers by which processes follow their catalogs."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._until: dict[Process | None, float] = {}

    def hold(self, process: Process, duration_s: float) -> None:
        """Let a process learn only what it asks for itself, for a while."""
        self._world.log("STALE", process.name, round(duration_s, 2))
        self._world.stats["stale copies of catalogs"] += 1
        self._until[process] = self._world.now + duration_s

    def patches(self) -> Iterator[Patch]:
        ask = CatalogClient._ask

        async def holding(catalog: Any, request: Any, *rest: Any, **named: Any) -> Any:
            answer = await ask(catalog, request, *rest, **named)
            if isinstance(request, ReadFeed) and request.wait_ms:
                while self._world.now < self._until.get(self._world.process, 0.0):
                    took_effect("an answer of the catalog was kept from a process")
                    await asyncio.sleep(0.1)
            return answer

        yield CatalogClient, "_ask", holding


class _RegionalFate(Fate):
    """Faults of a regional cluster. Its only storage node has the only copy, so no disk is damaged."""

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        return (
            (0.04, self._block),
            (0.05, self._reset),
            (0.06, self._kill),
            (0.04, self._crash),
            (0.04, self._pause),
            (0.05, self._strand),
            (0.04, self._set_any_clock),
        )

    def _set_any_clock(self) -> None:
        rng = self._world.rng
        self._set_clock(self._any(), rng.choice((0.1, 3.0, 50.0)) * (2 * rng.random() - 1))

    def _at_sync(self, node: Any) -> None:
        pass


class Storm(_RegionalFate):
    """All faults of one period. Those of the stretch cluster also hit its links to the regions' processes."""

    def __init__(self, regions: Installation, staleness: Staleness) -> None:
        super().__init__(regions.stretch)
        self._regions = regions
        self._staleness = staleness
        self._regional = [_RegionalFate(cluster) for cluster in regions.clusters.values()]
        self._routers = [r for cluster in regions.clusters.values() for r in cluster.routers]
        self._admins = [a for cluster in regions.clusters.values() for a in cluster.admins]
        self._strikes = self._world.rng.choice((0.0, 0.1, 0.3))
        self._killed = ""
        self._until = 0.0
        self._is_prolonged = False

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        return (
            (0.15, self._block),
            (0.05, self._isolate),
            (0.3, self._reset),
            (0.1, self._kill),
            (0.1, self._crash),
            (0.02, self._crash_many),
            (0.1, self._pause),
            (0.05, self._slow_disk),
            (0.05, self._stop),
            (0.08, self._wipe),
            (0.05, self._fill_disk),
            (0.8, self._strand),
            (0.2, self._lose_any_answers),
            (0.1, self._set_any_clock),
            (0.2, self._regroup),
            (0.15, self._cut),
            (0.06, self._kill_region),
            (0.5, self._make_stale),
            (0.1, self._strike_admin),
        )

    def begin(self) -> None:
        super().begin()
        for fate in self._regional:
            fate.begin()
        if self._strikes:
            self._watch(self._steps())

    def blow(self, seconds: float) -> None:
        """Let faults happen for so long. A region's death and an admin's pause may make it longer, once."""
        self.begin()
        self._until = self._world.now + seconds
        self._world.after(seconds, self._end_if_due)

    def _may_last(self, seconds: float) -> float:
        """Return how long a long fault lasts, and let the storm go on until then."""
        if self._is_prolonged:
            return min(seconds, 1.0)
        self._is_prolonged = True
        self._until = max(self._until, self._world.now + seconds)
        return seconds

    def _end_if_due(self) -> None:
        if self._world.now < self._until:
            self._world.at(self._until, self._end_if_due)
        else:
            self.end()

    def end(self) -> None:
        if not self.is_on:
            return
        self._regions.network.mend()
        self._revive(self._killed)
        for fate in self._regional:
            fate.end()
        super().end()

    def _any(self, processes: list[Any] | None = None) -> Any:
        return super()._any(processes or [*self._cluster.processes, *self._routers, *self._admins])

    def _strand(self) -> None:
        """Requests of a router or an admin arrive long after it has given their connection up."""
        rng = self._world.rng
        patience, late = 0.2 * rng.random(), rng.choice((0.1, 2.0, 8.0)) * rng.random()
        sender = self._any(self._routers + self._admins)
        self._cluster.network.strand(sender, self._node(), patience, late)

    def lose_answers(self, router: RouterProcess, cluster: WatchedCluster) -> None:
        """Let a router's requests reach a cluster, while it hears nothing from there until it connects anew."""
        network, duration = self._regions.network, 0.3 + 2.0 * self._world.rng.random()
        for node in cluster.nodes:
            network.lose(node, router, duration)

    def delay_a_round(self, converting: WatchedCluster, target: WatchedCluster) -> None:
        """Let what a region's admins soon send to a cluster arrive after they have sent it again, and gone on."""
        rng, network = self._world.rng, self._regions.network
        after_s, late_s = 1.5 * rng.random(), 0.8 + 1.5 * rng.random()
        for admin in converting.admins:
            for node in target.nodes:
                self._world.after(after_s, network.strand, admin, node, 0.4, late_s)
                self._world.after(after_s + 0.4 + late_s / 2, self._count_round, admin, node)

    def _count_round(self, admin: Process, node: Process) -> None:
        for each in self._regions.network.connections:
            if each.ends == (admin, node) and each._is_stranded and any(each._held[1]):
                took_effect("a converting admin gave up requests that were still under way")

    def _lose_any_answers(self) -> None:
        router = self._any(self._routers)
        self.lose_answers(router, self._any([self._cluster, self._regions.cluster_of(router)]))

    def _cut(self) -> None:
        rng, network = self._world.rng, self._regions.network
        one, other = rng.sample(REGIONS, 2)
        if rng.random() < 0.4:
            network.cut_off(one)
        else:
            network.cut(one, other, both_ways=rng.random() < 0.5)
        self._world.after(rng.choice((0.5, 2.0, 6.0)) * rng.random(), self._mend)

    def _mend(self) -> None:
        if self.is_on:
            self._regions.network.mend()

    def _kill_region(self) -> None:
        if not self._killed:
            rng = self._world.rng
            self._killed = region = rng.choice(REGIONS)
            if any(
                each.status.is_leading
                for node in self._cluster.nodes
                if node.az == region
                for each in node.replicas.values()
            ):
                took_effect("a region died with a leader of the stretch cluster")
            self._regions.kill(region)
            is_long = rng.random() < 0.4
            down_s = self._may_last(REPLACE_AFTER_S + 2.0) if is_long else 2.0 * rng.random()
            self._world.after(down_s, self._revive, region)

    def _revive(self, region: str) -> None:
        if region and region == self._killed:
            self._killed = ""
            self._regions.restart(region)

    def _make_stale(self) -> None:
        process = self._any(self._routers * 4 + self._admins)
        self._staleness.hold(process, 5.0 * self._world.rng.random())

    # conversions

    def _steps(self) -> list[object]:
        """Return what changes when a conversion takes a step."""
        return [_step_in(cluster) for cluster in self._regions.all_clusters()]

    def _watch(self, before: list[object]) -> None:
        if not self.is_on:
            return
        rng, now = self._world.rng, self._steps()
        if now != before and rng.random() < 2 * self._strikes:
            self._kill_fencing_admins()
        if now != before and rng.random() < self._strikes:
            self._world.stats["strikes at a step"] += 1
            others = (self._cut, self._crash, self._kill_region, self._make_stale, self._strand)
            strike = self._strike_admin if rng.random() < 0.6 else rng.choice(others)
            self._world.after(rng.choice((0.0, 0.1, 0.5)) * rng.random(), self._if_on, strike)
        self._world.after(LOOK_S, self._watch, now)

    def _kill_fencing_admins(self) -> None:
        """Leave a conversion's fence to the next admin. That step is too short for other faults to meet it."""
        for admin in self._admins:
            if admin.is_running and Step.FENCE in conversion_steps(admin.product.catalog.view):
                admin.end(machine=False)
                self._later(admin)

    def _if_on(self, strike: Callable[[], None]) -> None:
        if self.is_on:
            strike()

    def _strike_admin(self) -> None:
        """An admin that acts, by preference one with a job, dies or is paused until another one has its lease.

        A rival needs up to five thirds of a lease for that.
        """
        rng = self._world.rng
        admins = self._admins + self._cluster.admins
        acting = [each for each in admins if each.is_running and each.product.lease.is_held]
        busy = [each for each in acting if each.product.catalog.view.jobs]
        admin = self._any(busy * 3 + acting or admins)
        self._world.stats["admins struck"] += 1
        has_rival = len(self._regions.cluster_of(admin).admins) > 1
        if has_rival and rng.random() < 0.7:
            admin.pause(self._may_last(LEASE_S * (1.8 + 0.4 * rng.random())))
            if admin in acting:
                self._world.at(admin.paused_until, self._count_takeover, admin)
        else:
            if admin in busy:
                took_effect("an admin died amid a job of a strong table")
            admin.end(machine=False)
            self._later(admin)

    def _count_takeover(self, paused: Process) -> None:
        for admin in self._regions.cluster_of(paused).admins:
            if admin is not paused and admin.is_running and admin.product.lease.is_held:
                took_effect("a paused admin woke when another one had its lease")


def _step_in(cluster: WatchedCluster) -> object:
    view = cluster.view
    tables = [(t.status, t.strong, t.is_fenced, t.is_loading) for t in view.tables.values()]
    return tables, conversion_steps(view)


def conversion_steps(view: CatalogView) -> list[str]:
    """Return the steps of a catalog's conversions."""
    kinds = (MAKE_STRONG.name, MAKE_REGIONAL.name)
    return [job.step for job in view.jobs.values() if job.kind in kinds]
