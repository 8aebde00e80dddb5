"""A cluster over three sites keeps its leases and its replicas' places, also while a link or a site is lost."""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from unittest import mock

import pytest

from admin.control.moves import balance, repair
from catalog.strong_tables.regions import STRETCH, stretch_setting
from proto import admin_pb2
from raft.replica import Replica
from runtime.cluster.catalog import update
from runtime.process.own_cluster import naming_cluster
from tests.simulation.clusters.checks import check_histories
from tests.simulation.clusters.clients import Clients, definition
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import World
from tests.simulation.scenes.sites import (
    ROUND_TRIP_MS,
    UNEQUAL,
    ZONES,
    cut,
    lose,
    spread,
    zone_of,
)

FAR = dict.fromkeys(UNEQUAL, 0.15)


class Sites:
    """A cluster with a router at each site, and a table.

    Attributes:
        leases: How often a leader that was to serve a strong read had its lease (True), and how often not.
        created_s: How long the table took until it served.
    """

    def __init__(self, world: World, cluster: Cluster, leases: Counter[bool]) -> None:
        self.world, self.cluster, self.leases = world, cluster, leases
        while not cluster.admins[0].is_running or not cluster.admins[0].product.lease.is_held:
            self.run(0.5)
        self.run(2.0)
        self.created_s = self.create(definition(TABLE, 1, has_indexes=False))
        self.clients = Clients(world, cluster.routers, has_indexes=False)

    def run(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def create(self, members) -> float:
        began, name = self.world.now, {"TableName": members["TableName"]}
        assert self.call(0, "CreateTable", members)[0] == 200
        while self.call(0, "DescribeTable", name)[1]["Table"]["TableStatus"] != "ACTIVE":
            self.run(0.1)
        took_s = self.world.now - began
        self.run(1.0)
        return took_s

    def call(self, site: int, operation: str, members):
        replies = []
        self.cluster.routers[site].call(operation, members, lambda *reply: replies.append(reply))
        assert self.world.run(self.world.now + 10.0, lambda: bool(replies))
        return replies[0]

    def use(self, seconds: float) -> Counter[tuple[str, bool]]:
        """Write and read from every site for a while. Return how many operations of each router succeeded."""
        outcomes: Counter[tuple[str, bool]] = Counter()
        end = self.world.now + seconds

        def ask(router, kind: str) -> None:
            def done(is_ok: bool) -> None:
                outcomes[router.name, is_ok] += 1
                self.world.after(0.1 * self.world.rng.random(), ask, router, kind)

            if self.world.now < end:
                self.clients.perform(router, kind, "a", done)

        self.leases.clear()
        for router in self.cluster.routers:
            for kind in ("read", "exchange"):
                ask(router, kind)
        self.run(seconds + 1.0)
        return outcomes

    def leader_zone(self) -> str:
        (zone,) = (
            node.az
            for node in self.cluster.nodes
            for group, replica in node.replicas.items()
            if group and replica.status.is_leading
        )
        return zone

    def leader_zones(self) -> set[str]:
        """Return the zones that lead a partition or the catalog."""
        nodes = (node for node in self.cluster.nodes if node.is_running)
        return {n.az for n in nodes if any(r.status.is_leading for r in n.replicas.values())}

    def seconds_until_writes(self, zone: str, lose_it: Callable[[], None]) -> float:
        """Call `lose_it` under load. Return how long the other sites take until each has done a later write."""
        routers = [router for router in self.cluster.routers if zone_of(router) != zone]
        resumed: dict[str, float] = {}
        lost_at = self.world.now + 1.0 + self.world.rng.random()

        def write(router) -> None:
            sent_at = self.world.now

            def done(is_ok: bool) -> None:
                if is_ok and sent_at >= lost_at:
                    resumed[router.name] = self.world.now - lost_at
                else:
                    self.world.after(0.01, write, router)

            self.clients.perform(router, "exchange", "a", done)

        for router in routers:
            write(router)
        self.world.at(lost_at, lose_it)
        assert self.world.run(lost_at + 10.0, lambda: len(resumed) == len(routers))
        return max(resumed.values())

    def in_admin(self, work: Awaitable):
        admin, tasks = self.cluster.admins[0], []
        admin.post(lambda: tasks.append(admin.loop.create_task(work)))
        assert self.world.run(self.world.now + 5.0, lambda: bool(tasks) and tasks[0].done())
        return tasks[0].result()

    def status(self) -> admin_pb2.ClusterStatusResponse:
        api = self.cluster.admins[0].product.api
        return self.in_admin(api.ClusterStatus(admin_pb2.ClusterStatusRequest(), None))

    def watch_votes(self) -> set[tuple[str, ...]]:
        """Return a set that gets the zones of the voters of each configuration that any replica has from now on."""
        seen: set[tuple[str, ...]] = set()
        zones = {}

        def look(process) -> None:
            if process in self.cluster.nodes and process.is_running and process.replicas:
                zones[process.node_id] = process.az
                for replica in process.replicas.values():
                    members = replica.configuration.members
                    voters = [zones[m.node_id] for m in members if not m.is_learner]
                    seen.add(tuple(sorted(voters)))

        zones.update({node.node_id: node.az for node in self.cluster.nodes})
        self.world.after_turn = look
        return seen


@contextmanager
def sites(
    directory, round_trips, setting_ms=ROUND_TRIP_MS, nodes=3, seed=3, **rules
) -> Iterator[Sites]:
    world, leases = World(seed), Counter()
    lease_is_valid = Replica.lease_is_valid

    def counted(replica) -> bool:
        is_valid = lease_is_valid(replica)
        leases[is_valid] += 1
        return is_valid

    try:
        cluster = Cluster(world, directory, Site(REGION, "", {}, nodes, 3))
        cluster.network.delay = lambda: 0.0002 + 0.002 * world.rng.random()
        spread(cluster, round_trips, setting_ms, **rules)
        for node in cluster.nodes:
            node.disk_delay = lambda: 0.002
        with mock.patch.object(Replica, "lease_is_valid", counted):
            yield Sites(world, cluster, leases)
    finally:
        world.end()
        collect()


@pytest.mark.parametrize("round_trips", [UNEQUAL, FAR], ids=["unequal", "far"])
def test_strong_reads_stay_under_the_lease_also_while_a_link_is_cut(tmp_path, round_trips):
    with sites(tmp_path, round_trips) as here:
        assert all(is_ok for _, is_ok in here.use(3.0))
        assert here.leases[True] > 30
        assert here.leases[False] == 0
        # The leader loses its nearest neighbour, whose router must take a detour.
        zone = here.leader_zone()
        cut(here.cluster, *min((p for p in round_trips if zone in p), key=round_trips.get), 9.0)
        outcomes = here.use(7.0)
        assert outcomes.keys() == {(router.name, True) for router in here.cluster.routers}
        assert min(outcomes.values()) > 15
        assert here.leases[False] == 0
        assert here.leader_zone() == zone
        check_histories(here.world, here.clients.histories)


def test_without_the_setting_leases_lapse_and_new_groups_elect_late(tmp_path, monkeypatch):
    # An admin's first order to a node waits for a check of the catalog. That wait would run beside the timeout
    # that is measured here, and hide a part of it.
    monkeypatch.setattr(
        "admin.composition.naming_run", lambda channel, cluster, _: naming_cluster(channel, cluster)
    )
    # Without the setting, the first election ends after a random timeout, so one seed says little.
    delays_s = []
    for seed in (1, 2, 3, 4):
        with sites(tmp_path / f"without-{seed}", FAR, setting_ms=0, seed=seed) as here:
            here.use(4.0)
            assert here.leases[False] > 0
            created_s = here.created_s
        with sites(tmp_path / f"with-{seed}", FAR, seed=seed) as here:
            delays_s.append(created_s - here.created_s)
    assert min(delays_s) > 0
    assert sum(delays_s) / len(delays_s) > 0.5


@pytest.mark.parametrize(
    ("one_replica_per_zone", "hosts", "kind"),
    [(True, False, "zone"), (False, True, "host"), (False, False, "")],
)
def test_the_replicas_of_a_lost_site_are_not_rebuilt_beside_others(
    tmp_path, monkeypatch, one_replica_per_zone, hosts, kind
):
    monkeypatch.setattr(repair, "INTERVAL_S", 2.0)
    with sites(
        tmp_path, UNEQUAL, nodes=4, hosts=hosts, one_replica_per_zone=one_replica_per_zone
    ) as here:
        here.cluster.nodes[2].end(machine=True)
        here.run(20.0)
        status = here.status()
        zones = {len({replica.az for replica in each.replicas}) for each in status.partitions}
        assert zones == ({3} if kind else {2})
        assert [f"a {kind} may hold only one" in note for note in status.placement_notes] == (
            [True] if kind else []
        )


@pytest.mark.parametrize("silently", [False, True], ids=["killed", "silent"])
@pytest.mark.parametrize("round_trips", [UNEQUAL, FAR], ids=["unequal", "far"])
def test_writes_resume_within_three_seconds_after_the_leading_site_is_lost(
    tmp_path, round_trips, silently
):
    with sites(tmp_path, round_trips) as here:
        zone = here.leader_zone()
        assert (
            here.seconds_until_writes(zone, lambda: lose(here.cluster, zone, silently=silently))
            < 3.0
        )
        check_histories(here.world, here.clients.histories)


def test_the_preferred_site_leads_all_and_gets_it_back_when_it_returns(tmp_path, monkeypatch):
    monkeypatch.setattr(balance, "INTERVAL_S", 1.0)
    monkeypatch.setattr(balance, "RETURN_PAUSE_S", 6.0)
    with sites(tmp_path, UNEQUAL, preferred_zone="az2") as here:
        node = here.cluster.nodes[2]

        def terms() -> dict[int, int]:
            return {group: each.status.group.status().term for group, each in node.replicas.items()}

        def leads_all() -> bool:
            return all(replica.status.is_leading for replica in node.replicas.values())

        assert here.world.run(here.world.now + 5.0, leads_all)
        # New partitions, halves of split ones and shared groups begin there: nothing has to move them.
        with mock.patch.object(balance, "TRANSFERS_MAX", 0):
            here.create(definition("second", 2, has_indexes=False))
            request = admin_pb2.SplitPartitionsRequest(target=TABLE)
            here.in_admin(here.cluster.admins[0].product.api.SplitPartitions(request, None))
            here.use(5.0)
            assert len(node.replicas) == 5
            assert leads_all()
        node.end(machine=True)
        here.use(3.0)
        assert here.leader_zones() <= {"az0", "az1"}
        node.restart()
        assert all(is_ok for _, is_ok in here.use(8.0))
        assert leads_all()
        before = terms()
        here.use(4.0)
        assert terms() == before
        check_histories(here.world, here.clients.histories)


def test_a_lost_region_is_replaced_and_no_region_ever_decides_alone(tmp_path, monkeypatch):
    monkeypatch.setattr(repair, "INTERVAL_S", 2.0)
    with sites(tmp_path, UNEQUAL, nodes=4, stretch_regions=ZONES) as here:
        cluster, votes = here.cluster, here.watch_votes()
        # From now on only the catalog says that this is a stretch cluster.
        admin = cluster.admins[0]
        admin.options = replace(admin.options, stretch_regions=(), one_replica_per_zone=False)
        admin.end(machine=False)
        admin.restart()
        lose(cluster, "az2", silently=True)
        new = cluster.add_node("s5", "az3")
        for node in cluster.nodes:
            node.send_at_once()
        here.run(20.0)
        here.create(definition("second", 1, has_indexes=False))
        assert votes == {ZONES}
        assert not new.replicas

        catalog, regions = admin.product.catalog, ("az0", "az1", "az3")
        version = catalog.view.settings[STRETCH].version + 1
        here.in_admin(catalog.write([update(stretch_setting(regions, version=version))]))
        for name in ("s2", "s0"):
            request = admin_pb2.DrainNodeRequest(node_name=name, decommission=True)
            here.in_admin(admin.product.api.DrainNode(request, None))
        names = {"s1", "s3", "s5"}
        assert here.world.run(
            here.world.now + 150.0, lambda: {n.name for n in catalog.view.current_nodes()} == names
        )
        status = here.status()
        assert {tuple(sorted(r.az for r in each.replicas)) for each in status.partitions} == {
            regions
        }
        assert not status.placement_notes
        assert all(2 * zones.count(zone) <= len(zones) for zones in votes for zone in zones)
        assert any(zones.count("az0") == 2 for zones in votes)
