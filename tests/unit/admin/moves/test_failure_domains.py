"""No host, and on request no zone, gets two replicas of a partition: by placement, moves, repair or orders."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from admin.control.moves.holdings import Holder
from admin.control.placing.drains import why_not
from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.lost_disks import LostReplica, choose_target
from admin.control.placing.placement import Candidate
from admin.control.status.placement_notes import placement_notes
from cli.operating.status import render_status
from cli.operating.wholeness import lacking
from proto import admin_pb2
from proto.wire.messages import Catalog
from storagenode.data_directory import Identity
from storagenode.joining.bootstrap import InitialNode, Report, decide
from tests.simulation.planning import copysets_of
from tests.unit.admin.moves.test_spreading import done, drained, placed, plan
from tests.unit.admin.test_placement import place

# A node's name is its host's letter and a digit. For each host: its zone and its number of nodes.
HOSTS = st.lists(st.tuples(st.sampled_from("xyz"), st.integers(1, 3)), min_size=1, max_size=5)


def names_and_zones(hosts):
    return [
        (f"{letter}{number}", az)
        for letter, (az, count) in zip("abcde", hosts, strict=False)
        for number in range(count)
    ]


def holders(*names):
    return [Holder(name, "x", failure_domain=name[0]) for name in names]


def candidates(*names, down=()):
    return [Candidate(n, "x", is_live=n not in down, failure_domain=n[0]) for n in names]


@settings(max_examples=60)
@given(HOSTS)
def test_new_partitions_get_one_replica_on_a_host(hosts):
    nodes = [Candidate(name, az, failure_domain=name[0]) for name, az in names_and_zones(hosts)]
    # Partitions from before the hosts were known must not serve as a pattern.
    crowded = {frozenset(node.node_id for node in nodes[:3]): 5}
    for members in place(nodes, 6, crowded):
        assert len({name[0] for name in members}) == len(members) == (3 if len(hosts) >= 3 else 1)


def test_a_host_that_is_down_is_chosen_before_a_second_node_of_another():
    nodes = candidates("a0", "a1", "b0", "b1", "c0", down=["c0"])
    assert all("c0" in members for members in place(nodes, 3))


@settings(max_examples=60)
@given(HOSTS.filter(lambda hosts: len(hosts) >= 3), st.randoms(use_true_random=False))
def test_moves_part_replicas_that_share_a_host_and_bring_none_together(hosts, chance):
    nodes = [Holder(name, az, failure_domain=name[0]) for name, az in names_and_zones(hosts)]
    names = [node.node_id for node in nodes]
    partitions = [placed(group, *chance.sample(names, chance.choice((1, 3)))) for group in range(8)]
    copysets = copysets_of(nodes, partitions)
    for _ in range(30):
        moves = plan(nodes, partitions, copysets)
        for move in moves:
            kept = set(partitions[move.group].members.values()) - {move.source}
            assert move.target[0] not in {name[0] for name in kept}
        partitions = done(partitions, moves)
    assert not moves
    assert all(len({name[0] for name in each.members.values()}) == 3 for each in partitions)


def test_a_drained_node_gives_its_replicas_to_its_own_host_however_full():
    nodes = drained(holders("a0", "a1", "b0", "b1", "c0", "c1"), "a0")
    partitions = [placed(1, "a0", "b0", "c0"), placed(2, "a1", "b0", "c0")]
    assert [(m.group, m.target) for m in plan(nodes, partitions) if m.reason == "drain"] == [
        (1, "a1")
    ]


def test_two_hosts_get_no_further_copy():
    assert plan(holders("a0", "a1", "b0"), [placed(1, "a0")]) == []


def test_a_lost_replica_is_replaced_on_its_own_host_or_not_at_all():
    members, lost = {1: "a0", 2: "b0", 3: "c0"}, LostReplica(9, 3, "c0")
    nodes = candidates("a0", "a1", "b0", "c0", down=["c0"])
    assert choose_target(members, lost, nodes, (), {"a", "b"}) is None
    assert choose_target(members, lost, nodes + candidates("c1"), (), {"a", "b"}) == "c1"


@pytest.mark.parametrize(
    ("name", "down", "reason"),
    [
        ("a0", (), ""),
        ("c0", (), "2 hosts would be left for 3 replicas of each partition"),
        ("a0", ("a1",), "the storage nodes that could take the replicas of a0 do not answer"),
    ],
)
def test_an_order_needs_three_hosts(name, down, reason):
    nodes = {each.node_id: each for each in candidates("a0", "a1", "b0", "b1", "c0", down=down)}
    assert why_not(name, nodes, [], FailureDomain.HOST).partition(",")[0] == reason


def status_of(names, homes, down=()):
    nodes = [
        admin_pb2.Node(
            node_id=name,
            name=name,
            host=name[0],
            failure_domain=name[0],
            is_current=True,
            is_reachable=name not in down,
        )
        for name in names
    ]
    replicas = [admin_pb2.ReplicaState(node_id=n, role="follower", applied_index=1) for n in homes]
    partitions = [admin_pb2.PartitionState(group=7, leader_node_id=homes[0], replicas=replicas)]
    return admin_pb2.ClusterStatusResponse(
        nodes=nodes,
        partitions=partitions,
        is_catalog_current=True,
        health={"is_whole": not down},
        placement_notes=placement_notes(nodes, partitions, FailureDomain.HOST),
    )


SHORT = (
    "group 7 has too few replicas, because a host may hold only one:"
    " storage nodes must answer in 3 hosts, and do in 2"
)


@pytest.mark.parametrize(
    ("names", "homes", "down", "notes"),
    [
        (["a0", "a1", "b0", "c0"], ["a0", "b0", "c0"], [], []),
        (["a0", "a1", "b0", "c0"], ["a0", "b0", "c0"], ["c0"], [SHORT]),
        (["a0", "a1", "b0", "c0"], ["a0", "b0", "c0"], ["a0"], []),  # a1 can take it
        (["a0", "b0", "c0"], ["a0", "b0", "c0"], ["c0"], []),  # there is no other node anyway
        (["a0", "a1", "b0"], ["a0"], [], [SHORT]),
        (["a0", "a1", "b0", "c0"], ["a0", "a1", "b0", "c0"], [], []),  # a move within a host
    ],
)
def test_status_says_when_the_rule_leaves_a_partition_short(names, homes, down, notes):
    assert list(status_of(names, homes, down).placement_notes) == notes


def test_status_and_wait_name_replicas_that_share_a_host():
    status = status_of(["a0", "a1", "b0", "c0"], ["a0", "a1", "b0"])
    text = render_status(status)
    assert "group 7 has two replicas in one host" in text
    assert "HOST" in text
    assert lacking(status).endswith("two replicas in a")
    assert lacking(status_of(["a0", "a1", "b0"], ["a0"])) == ""


def test_the_catalog_is_founded_on_three_hosts():
    names = ["a0", "a1", "b0", "c0"]
    initial = [InitialNode(name, "x", name) for name in names]
    reports = [Report(name, name, "x", name, Catalog(0, "", []), name[0]) for name in names[1:]]
    own = Identity(version=1, node_id="a0", name="a0", az="x", cluster_id="")
    assert [each.node_id for each in decide(own, "a0", initial, reports, "a").replicas] == [
        "a0",
        "b0",
        "c0",
    ]
