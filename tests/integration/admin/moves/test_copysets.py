"""Copysets: how nodes are divided, when that changes, and how partitions get onto them."""

import json
import random
from collections import Counter
from dataclasses import replace

import pytest

from admin.control.moves.choice import Move
from admin.control.moves.holdings import Holder, count_strays, measure
from admin.control.placing.copysets import choose_copysets
from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.placement import Candidate, place_partitions
from admin.control.placing.space import Space
from admin.control.placing.stored_copysets import plan_copysets
from admin.control.status.copyset_state import copyset_state
from catalog.rows import COPYSETS, NodeRow, PartitionRow, ReplicaRow, SettingRow
from cli.operating.status import render_status
from datamodel.items.key_encoding import partition_bounds
from proto import admin_pb2, control_pb2
from tests.simulation.planning import SIZE_MAX, Fleet, copysets_of
from tests.support.catalog_views import view_with
from tests.unit.admin.moves.test_spreading import GB, SIX, TWO_SETS, done, drained, placed, plan


def zones_of(*sizes):
    return [
        Candidate(f"{az}{number}", az)
        for az, size in zip("abcde", sizes, strict=False)
        for number in range(size)
    ]


def drawn_nodes(rng, hosts_max):
    """Three hosts or more in up to five zones, with up to three nodes on each."""
    zones, per_host = rng.choice((1, 2, 3, 3, 3, 4, 5)), rng.randint(1, 3)
    return [
        Holder(f"h{host}n{number}", f"az{az}", failure_domain=f"h{host}")
        for host in range(rng.randint(3, hosts_max))
        for az in [rng.randrange(zones)]
        for number in range(rng.randint(1, per_host))
    ]


def memberships(copysets):
    return Counter(node_id for copyset in copysets for node_id in copyset)


# --- the choice ---


@pytest.mark.parametrize(
    ("sizes", "count"),
    [
        ((1,), 1),
        ((1, 1), 2),
        ((1, 1, 1), 1),
        ((4, 4, 4), 4),
        ((100, 100, 100), 100),
        ((3, 3, 3, 3), 4),
        ((3, 3, 2, 2, 2), 4),
        ((6, 3), 3),
        ((6, 6), 4),
        ((12,), 4),
        ((4, 4, 2), 4),
        ((4, 4, 3), 6),
        ((5, 4, 4), 8),
        ((1, 1, 1, 1), 4),
    ],
)
def test_nodes_are_in_one_copyset_wherever_zones_allow_it(sizes, count):
    nodes = zones_of(*sizes)
    copysets = choose_copysets(nodes, {})
    assert len(copysets) == count
    assert len(memberships(copysets)) == len(nodes)


@pytest.mark.parametrize(("seed", "hosts_max"), [*((seed, 14) for seed in range(40)), (43, 150)])
def test_copysets_use_every_node_and_keep_zones_and_hosts_apart(seed, hosts_max):
    rng = random.Random(seed)
    nodes = {node.node_id: node for node in drawn_nodes(rng, hosts_max)}
    scattered = [placed(group, *rng.sample(list(nodes), 3)) for group in range(rng.choice((0, 50)))]
    copysets = copysets_of(nodes.values(), scattered)
    assert copysets == copysets_of(reversed(nodes.values()), reversed(scattered))
    assert memberships(copysets).keys() == nodes.keys()
    assert len(copysets) <= len(nodes)
    zones = min(len({node.az for node in nodes.values()}), 3)
    for copyset in copysets:
        assert len({nodes[node_id].failure_domain for node_id in copyset}) == 3
        assert len({nodes[node_id].az for node_id in copyset}) == zones


@pytest.mark.parametrize("sizes", [(4, 4, 3), (5, 4, 3), (7, 2, 1), (4, 3, 3, 3), (7,)])
def test_unequal_zones_are_filled_evenly(sizes):
    nodes = zones_of(*sizes)
    held = memberships(place_partitions(nodes, 300, choose_copysets(nodes, {})))
    for az in {node.az for node in nodes}:
        counts = [held[node.node_id] for node in nodes if node.az == az]
        assert max(counts) - min(counts) <= 0.05 * max(counts)


def test_a_host_that_claims_two_zones_leaves_no_node_unused():
    nodes = [replace(node, failure_domain=node.node_id[1]) for node in zones_of(3, 2, 1)]
    copysets = choose_copysets(nodes, {})
    assert len(memberships(copysets)) == len(nodes)
    assert all(len({node_id[1] for node_id in copyset}) == 3 for copyset in copysets)


def test_a_node_that_comes_or_goes_leaves_the_other_copysets_alone():
    held = {frozenset({f"a{n}", f"b{(n + 7) % 30}", f"c{(n * 7) % 30}"}): 50 for n in range(30)}
    assert held.keys() <= set(choose_copysets(zones_of(31, 30, 30), held))
    (broken,) = (copyset for copyset in held if "c29" in copyset)
    rest, whole = broken - {"c29"}, held.keys() - {broken}
    shrunk = set(choose_copysets(zones_of(30, 30, 29), held))
    assert whole <= shrunk
    assert all(rest < copyset for copyset in shrunk - whole)
    replaced = choose_copysets([*zones_of(30, 30, 29), Candidate("another", "c")], held)
    assert set(replaced) == {*whole, rest | {"another"}}


# --- the stored choice ---

ROWS = [NodeRow(node.node_id, node.node_id, node.az, "h:1") for node in SIX]
NAMES = [row.node_id for row in ROWS]
STORED = SettingRow(
    COPYSETS,
    {
        "format": 1,
        "nodes": "819de16899f648d83b0c91046c8aba0d3acdb67654d06f23027fc5c7193a4c58",
        "sets": '[["a0", "b1", "c0"], ["a1", "b0", "c1"]]',
    },
    version=3,
)
"""As release 0.11.0 writes it."""
STORED_SETS = list(map(frozenset, json.loads(STORED.values["sets"])))


def view_of(rows, homes=()):
    bounds = partition_bounds(256, len(homes) or 1)
    partitions = [
        PartitionRow(
            n + 1, 256, *bounds[n : n + 2], 1, tuple(ReplicaRow(*r) for r in enumerate(each, 1))
        )
        for n, each in enumerate(homes)
    ]
    return view_with([*rows, *partitions])


def planned(rows, live=NAMES, given_up=(), homes=()):
    view = view_of(rows, homes)
    return plan_copysets(view, view.current_nodes(), live, FailureDomain.HOST, given_up)


def test_stored_copysets_hold_wherever_the_partitions_are_and_while_a_node_restarts():
    found = planned([*ROWS, STORED], live=NAMES[1:], homes=[("a0", "b0", "c0")] * 3)
    assert (found.copysets, found.unstored) == (STORED_SETS, None)


def test_a_node_that_is_given_up_has_no_place_until_it_answers():
    row = planned([*ROWS, STORED], live=NAMES[1:], given_up=["a0"]).unstored
    assert row.version == STORED.version + 1
    assert "a0" not in row.values["sets"]
    assert planned([*ROWS, row], live=NAMES[1:]).unstored is None  # as the next admin sees it
    assert "a0" in planned([*ROWS, row]).unstored.values["sets"]


def test_three_nodes_store_nothing_and_another_format_is_replaced():
    assert planned(ROWS[:3]).unstored is None
    later = replace(STORED, values={"format": 2, "sets": "?"})
    assert planned([*ROWS, later]).unstored.values["format"] == 1


@pytest.mark.parametrize(
    ("homes", "line"),
    [
        (STORED_SETS, "2 copysets: settled"),
        (STORED_SETS[:1] * 2, "2 copysets: not yet settled"),
        ([*STORED_SETS, ("a0", "b0", "c0")], "2 copysets: 1 partition is not yet on one"),
    ],
)
def test_status_says_whether_partitions_are_still_to_move(homes, line):
    states = [
        admin_pb2.PartitionState(
            group=group,
            leader_node_id=min(each),
            replicas=[{"replica_id": n, "node_id": home} for n, home in enumerate(each, 1)],
        )
        for group, each in enumerate(homes, 1)
    ]
    reports = dict.fromkeys(NAMES, control_pb2.NodeStatusResponse())
    view = view_of([*ROWS, STORED], homes)
    state = copyset_state(view, reports, states, FailureDomain.HOST, is_whole=True)
    assert line in render_status(admin_pb2.ClusterStatusResponse(copysets=state))


# --- the way there ---

STRAY = [placed(1, "a0", "b0", "c1"), placed(2, "a1", "b1", "c1")]


def test_a_stray_joins_the_copyset_that_has_most_of_it_but_the_catalog_stays():
    assert plan(SIX, STRAY, TWO_SETS) == [Move(1, 3, "c1", "c0", "copyset")]
    assert plan(SIX, [replace(STRAY[0], is_settled=True), STRAY[1]], TWO_SETS) == []


def test_a_partition_that_has_begun_to_change_its_copyset_goes_on():
    partitions = [placed(1, "a0", "b0", "c0"), placed(2, "a0", "b1", "c0")]
    assert plan(SIX, partitions, TWO_SETS) == [Move(2, 3, "c0", "c1", "copyset")]


def test_strays_wait_for_repairs_and_for_a_silent_node():
    assert plan(SIX, [*STRAY, placed(3, "a1", "b1", "lost")], TWO_SETS) == []
    silent = [replace(node, takes=node.node_id != "c0") for node in SIX]
    assert plan(silent, STRAY, TWO_SETS) == []


@pytest.mark.parametrize(
    ("free", "strays", "drains"), [(3, 0, 0), (3.1, 0, 1), (5.9, 1, 2), (6, 2, 2)]
)
def test_no_move_fills_a_disk(free, strays, drains):
    nodes = [replace(n, space=Space(int(free * GB), GB)) if n.node_id == "c0" else n for n in SIX]
    partitions = [placed(group, "a0", "b0", "c1") for group in range(1, 4)]
    partitions += [placed(group, "a1", "b1", "c1") for group in range(4, 7)]
    assert sum(move.target == "c0" for move in plan(nodes, partitions, TWO_SETS)) == strays
    assert len(plan(drained(nodes, "c1"), partitions)) == drains


def assert_rests_on_copysets(fleet):
    assert fleet.settle(1e6) < 1e6
    assert count_strays(fleet.partitions, fleet.copysets) == 0
    assert fleet.reconcile() == []


@pytest.mark.parametrize("one_at_a_time", [False, True])
def test_a_cluster_that_grows_and_replaces_a_node_ends_in_disjoint_copysets(one_at_a_time):
    fleet = Fleet.build(1, nodes=3, partitions=24)
    fleet.partitions = [replace(each, size=GB) for each in fleet.partitions]
    for number in range(9):
        joined = fleet.add(f"az{number % 3}")
        if one_at_a_time:
            fleet.moves.clear()
            assert_rests_on_copysets(fleet)
            share = measure(fleet.nodes.values(), fleet.partitions)[joined].count
            assert 0 < fleet.moves.total() <= 1.5 * share
    assert_rests_on_copysets(fleet)
    assert fleet.node_sets()[0] == 4
    for change in (lambda: fleet.drain("n4"), lambda: fleet.add("az1")):
        fleet.moves.clear()
        change()
        assert_rests_on_copysets(fleet)
        assert fleet.moves.total() == 6  # what that one node holds
    assert fleet.node_sets()[0] == 4
    assert fleet.unevenness() == (0, 0)


@pytest.mark.parametrize("seeds", [range(12), range(12, 120)], ids=["few", "many"])
def test_scattered_partitions_come_to_rest_on_copysets_while_their_sizes_waver(seeds):
    for seed in seeds:
        rng = random.Random(seed)
        nodes = {node.node_id: node for node in drawn_nodes(rng, 9)}
        used = rng.sample(list(nodes), rng.choice((3, len(nodes))))
        partitions = [
            placed(group + 1, *rng.sample(used, 3), size=int(rng.random() ** 4 * SIZE_MAX))
            for group in range(rng.choice((1, 2, 5, 20)))
        ]
        fleet = Fleet(rng, nodes, partitions, pass_s=rng.choice((100, 1000)))
        for _ in range(3):  # a wavering size may still bring a gap over the margin
            assert fleet.settle(1e6) < 1e6, seed
        assert count_strays(fleet.partitions, fleet.copysets) == 0, seed
        assert fleet.moves.total() <= 6 * len(partitions), seed


@pytest.mark.parametrize("seed", range(30))
def test_each_copyset_gets_a_partition_of_the_tokens_and_then_nothing_moves(seed):
    rng = random.Random(seed)
    nodes = drawn_nodes(rng, 9)
    copysets = copysets_of(nodes, [])
    homes = [sorted(rng.choice(copysets)) for _ in range(rng.choice((1, 40)))]
    partitions = [placed(group, *each) for group, each in enumerate(homes, 1)]
    count = len(copysets) + rng.choice((0, 3))
    partitions += [placed(100 + n, *homes[0], size=0, has_tokens=True) for n in range(count)]
    for _ in range(200):
        if not (moves := plan(nodes, partitions, copysets)):
            break
        partitions = done(partitions, moves)
    assert not moves
    assert {frozenset(p.members.values()) for p in partitions if p.has_tokens} == set(copysets)
