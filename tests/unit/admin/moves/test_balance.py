"""Spreading leaderships: what reports say of who could lead, and passes over nodes in memory."""

import asyncio

from prometheus_client import CollectorRegistry

from admin.control.moves.balance import (
    LAG_ENTRIES_MAX,
    RETURN_PAUSE_S,
    Balance,
    led_groups,
    wanted_transfers,
)
from admin.control.placing.placement import Candidate, LedGroup, Transfer, choose_first_leaders
from proto import control_pb2
from runtime.cluster.catalog import CatalogClient
from tests.unit.admin.fakes import NODES, FakeNodes
from tests.unit.catalog_fakes import FakeCluster


def status(group, role, replica_id, *, term=3, last=500, match=None):
    return control_pb2.ReplicaStatus(
        partition=control_pb2.Partition(group=group),
        replica_id=replica_id,
        role=role,
        term=term,
        last_index=last,
        match_index=match or {},
    )


def report(node_id, *replicas):
    return control_pb2.NodeStatusResponse(node_id=node_id, replicas=replicas)


def test_only_followers_with_nearly_all_of_the_log_are_fit():
    behind = 500 - LAG_ENTRIES_MAX - 1
    groups = led_groups(
        [
            report("a", status(1, "leader", 1, match={2: 500, 3: behind, 4: 500, 5: 500})),
            report("b", status(1, "follower", 2)),
            report("c", status(1, "follower", 3)),
            report("d", status(1, "learner", 4)),
            report("e", status(1, "follower", 5, term=2)),
            report("f", status(1, "follower", 6)),
        ]
    )
    assert groups == [LedGroup(1, "a", ("b",))]


def test_of_two_that_say_they_lead_the_newer_one_does():
    groups = led_groups(
        [
            report("a", status(1, "leader", 1, term=7, match={2: 500})),
            report("b", status(1, "leader", 2, term=8, match={1: 500})),
        ]
    )
    assert groups == [LedGroup(1, "b", ())]


def test_what_two_passes_find_is_moved():
    async def scenario():
        cluster = FakeCluster(NODES)
        catalog = CatalogClient(cluster)
        catalog.start()
        await catalog.ready()
        nodes = BusyNodes(cluster)
        nodes.busy[NODES[0].node_id] = 0.9
        for number, node in enumerate(NODES, 1):
            nodes.replicas[node.node_id] = {
                group: status(
                    group,
                    "leader" if number == 1 else "follower",
                    number,
                    match={2: 500, 3: 500},
                )
                for group in (1, 2, 3)
            }

        def leaders():
            return [
                next(n for n in nodes.replicas if nodes.replicas[n][group].role == "leader")
                for group in (1, 2, 3)
            ]

        first, second, third = (node.node_id for node in NODES)
        balance = Balance(catalog, nodes, CollectorRegistry())
        await balance.reconcile()
        assert leaders() == [first] * 3  # seen once is not enough
        nodes.busy[first] = 0.3
        await balance.reconcile()
        nodes.busy[first] = 0.9
        await balance.reconcile()
        assert leaders() == [first] * 3  # nor is twice with a calm pass between
        await balance.reconcile()
        assert sorted(leaders()) == sorted([first, second, third])
        before = leaders()
        await balance.reconcile()
        await balance.reconcile()
        assert leaders() == before
        await catalog.stop()

    asyncio.run(scenario())


# --- the preferred zone ---


def three_reports(leader, busy, behind=0):
    """Nodes a, b and c, each in a zone of its name, with two busy groups that `leader` leads."""
    reports = []
    for number, name in enumerate("abc", 1):
        role = "leader" if name == leader else "follower"
        match = dict.fromkeys((1, 2, 3), 1000 - behind)
        each = report(name, *(status(g, role, number, last=1000, match=match) for g in (0, 1)))
        each.az, each.busy = name, busy * (name == leader)
        for replica in each.replicas:
            replica.write_units_s = 500
        reports.append(each)
    return reports


def test_leaderships_go_to_the_preferred_zone_when_it_has_caught_up():
    wanted = [Transfer(group, "b", "a", is_preferred=True) for group in (0, 1)]
    assert wanted_transfers(three_reports("b", 0.9, behind=200), "abc", "a") == wanted
    assert wanted_transfers(three_reports("b", 0.1, behind=600), "abc", "a") == []
    assert wanted_transfers(three_reports("b", 0.1), "bc", "a") == []


def test_a_full_node_keeps_the_leaderships_of_the_preferred_zone_unless_it_is_drained():
    assert wanted_transfers(three_reports("a", 0.9), "abc")
    assert wanted_transfers(three_reports("a", 0.9), "abc", "a") == []
    assert len(wanted_transfers(three_reports("a", 0.9), "bc", "a")) == 2


def test_new_groups_are_led_from_the_preferred_zone_if_it_answers():
    groups = dict.fromkeys((1, 2), "abc")
    nodes = [
        Candidate("a", "x"),
        Candidate("b", "y", leaders=9),
        Candidate("c", "z", is_live=False),
    ]
    assert choose_first_leaders(groups, nodes, "y") == {1: "b", 2: "b"}
    assert choose_first_leaders(groups, nodes, "z") == {1: "a", 2: "a"}


def test_a_group_that_left_the_preferred_zone_again_waits_before_it_returns(monkeypatch):
    monkeypatch.setattr("admin.control.moves.balance.PAUSE_S", 0.0)

    async def scenario():
        cluster, clock = FakeCluster(NODES), [0.0]
        catalog = CatalogClient(cluster)
        catalog.start()
        await catalog.ready()
        nodes = FakeNodes(cluster)
        balance = Balance(
            catalog, nodes, CollectorRegistry(), preferred_zone=NODES[2].az, now=lambda: clock[0]
        )
        returns = []
        for clock[0] in (0.0, RETURN_PAUSE_S - 1, RETURN_PAUSE_S + 1):
            for number, node in enumerate(NODES, 1):
                role = "leader" if number == 1 else "follower"
                nodes.replicas[node.node_id] = {1: status(1, role, number, match={2: 500, 3: 500})}
            await balance.reconcile()
            await balance.reconcile()
            returns.append(nodes.replicas[NODES[2].node_id][1].role == "leader")
        assert returns == [True, False, True]
        await catalog.stop()

    asyncio.run(scenario())


# --- shared groups ---

SHARED, LANE = 1 << 61, (1 << 61) + 1


def sharing(replica, shared_group, writes_s=0.0):
    replica.shared_group, replica.write_units_s = shared_group, writes_s
    return replica


def test_a_shared_group_is_one_leadership_that_needs_all_its_partitions():
    leading = [
        sharing(status(1, "leader", 1, match={2: 500, 3: 500}), SHARED, 10),
        sharing(status(2, "leader", 1, last=5, match={2: 5, 3: 0}), SHARED, 20),
        status(3, "leader", 1, match={2: 500, 3: 500}),
    ]
    groups = led_groups(
        [
            report("a", *leading),
            report("b", *(status(group, "follower", 2) for group in (1, 2, 3))),
            report("c", *(status(group, "follower", 3) for group in (1, 2, 3))),
        ]
    )
    assert groups == [LedGroup(SHARED, "a", ("b",), 90.0, 2), LedGroup(3, "a", ("b", "c"))]


class BusyNodes(FakeNodes):
    """The first one leads partitions 1 and 2 in one shared group, and 3 and 4 in another."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.busy = dict.fromkeys((node.node_id for node in NODES), 0.3)
        for number, node in enumerate(NODES, 1):
            role = "leader" if number == 1 else "follower"
            self.replicas[node.node_id] = {
                group: sharing(status(group, role, number, match={2: 500, 3: 500}), shared, 1000)
                for group, shared in {1: SHARED, 2: SHARED, 3: LANE, 4: LANE}.items()
            }
        self.leading = self.replicas[NODES[0].node_id]

    async def status(self, node, groups=(), hot_keys=0):
        answer = await super().status(node, groups, hot_keys)
        answer.busy = self.busy[node.node_id]
        return answer

    def transfers(self):
        return [group for what, _, group in self.calls if what == "transfer"]


def with_busy_nodes(scenario):
    async def run():
        cluster = FakeCluster(NODES)
        catalog = CatalogClient(cluster)
        catalog.start()
        await catalog.ready()
        nodes = BusyNodes(cluster)
        await scenario(nodes, Balance(catalog, nodes, CollectorRegistry()))
        await catalog.stop()

    asyncio.run(run())


def test_a_shared_group_moves_once_and_only_when_its_node_is_full():
    async def scenario(nodes, balance):
        for _ in range(3):
            await balance.reconcile()
        nodes.busy[NODES[0].node_id] = 0.9
        await balance.reconcile()
        assert nodes.transfers() == []
        nodes.leading[4].write_units_s = 1100  # now the other one is the first choice
        await balance.reconcile()
        assert nodes.transfers() == [3]

    with_busy_nodes(scenario)


def test_a_partition_that_has_joined_a_shared_group_meanwhile_does_not_move_that():
    async def scenario(nodes, balance):
        nodes.busy[NODES[0].node_id] = 0.9
        sharing(nodes.leading[1], 0, 4000)
        await balance.reconcile()
        asked = []

        def join(what, group):
            asked.append(what)
            if len(asked) > len(NODES):  # behind the pass's look at all nodes
                nodes.leading[1].shared_group = SHARED

        nodes.on_call = join
        await balance.reconcile()
        assert len(asked) > len(NODES)
        assert 1 not in nodes.transfers()

    with_busy_nodes(scenario)
