"""Which replicas move: only as much as helps, to an end, never into fewer zones; and the planning of a fleet."""

import gc
import weakref
from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from admin.control.moves.choice import MOVES_MAX, TRANSFERS_PER_NODE, Move, choose_moves
from admin.control.moves.holdings import Holder, Placed, count_strays, measure
from tests.simulation.planning import copysets_of

GB = 1 << 30
SIX = [Holder(f"{az}{number}", az) for number in (0, 1) for az in "abc"]
TWO_SETS = copysets_of(SIX)


def placed(group, *homes, size=GB, **changes):
    return Placed(group, size, dict(enumerate(homes, 1)), homes[0], **changes)


def drained(nodes, *names):
    return [
        replace(node, takes=False, is_drained=True) if node.node_id in names else node
        for node in nodes
    ]


def plan(nodes, partitions, copysets=None, **options):
    copysets = copysets or copysets_of(nodes, partitions)
    return choose_moves(nodes, partitions, copysets, measure(nodes, partitions), **options)


def done(partitions, moves):
    """The partitions when these moves are done."""
    by_group = {move.group: move for move in moves}
    result = []
    for partition in partitions:
        move = by_group.get(partition.group)
        if move is not None:
            members = {n: h for n, h in partition.members.items() if n != move.replica_id}
            members[max(partition.members) + 1] = move.target
            leader = move.target if partition.leader == move.source else partition.leader
            partition = replace(partition, members=members, leader=leader)
        result.append(partition)
    return result


def test_a_node_that_joins_gets_replicas_of_its_zone():
    partitions = [placed(group, "a0", "b0", "c0") for group in range(1, 5)]
    moves = plan([*SIX[:3], SIX[3]], partitions)
    assert [(m.source, m.target, m.reason) for m in moves] == [("a0", "a1", "balance")] * 2


def test_a_plan_frees_what_it_was_given_without_the_garbage_collector():
    def is_fit(partition, node_id):
        return True

    given_to_it = weakref.ref(is_fit)
    gc.disable()
    try:
        assert plan(SIX[:4], [placed(n, "a0", "b0", "c0") for n in range(1, 5)], is_fit=is_fit)
        del is_fit
        assert given_to_it() is None
    finally:
        gc.enable()


def test_nothing_moves_on_the_word_of_one_pass():
    partitions = [placed(group, "a0", "b0", "c0") for group in range(1, 5)]
    assert choose_moves(SIX, partitions, TWO_SETS, {}) == []
    even = [placed(n, f"a{n % 2}", f"b{n % 2}", f"c{n % 2}") for n in range(1, 5)]
    assert choose_moves(SIX, partitions, TWO_SETS, measure(SIX, even)) == []
    assert choose_moves(SIX, partitions, TWO_SETS, measure(SIX, partitions))


def test_nodes_even_out_by_bytes_when_they_have_as_many():
    partitions = [
        placed(1, "a0", "b0", "c0", size=9 * GB),
        placed(2, "a0", "b0", "c0", size=8 * GB),
        placed(3, "a1", "b1", "c1", size=GB),
        placed(4, "a1", "b1", "c1", size=GB),
    ]
    for _ in range(6):
        partitions = done(partitions, plan(SIX, partitions, TWO_SETS))
    assert {
        load.size // GB for node, load in measure(SIX, partitions).items() if node[0] == "a"
    } == {9, 10}


def test_some_megabytes_are_no_difference():
    partitions = [
        placed(1, "a0", "b0", "c0", size=20 << 20),
        placed(2, "a0", "b0", "c0", size=10 << 20),
        placed(3, "a1", "b1", "c1", size=0),
        placed(4, "a1", "b1", "c1", size=0),
    ]
    assert plan(SIX, partitions) == []


def test_a_drained_node_is_emptied_within_its_zone_the_catalog_too():
    partitions = [
        placed(0, "a0", "b0", "c0", is_settled=True),
        placed(1, "a1", "b0", "c0"),
        placed(2, "a0", "b1", "c1"),
    ]
    moves = plan(drained(SIX, "a0"), partitions)
    assert moves == [Move(0, 1, "a0", "a1", "drain"), Move(2, 1, "a0", "a1", "drain")]


def test_a_drained_replica_goes_where_its_partition_joins_others():
    nodes = drained([*SIX, Holder("a2", "a")], "a2")
    homes = [("a0", "b0", "c0")] * 100 + [("a1", "b1", "c1")] * 101 + [("a2", "b1", "c1")]
    partitions = [placed(group, *each) for group, each in enumerate(homes, 1)]
    assert [(m.target, m.reason) for m in plan(nodes, partitions)] == [("a1", "drain")]


def test_of_replicas_that_even_out_as_well_one_moves_that_joins_others():
    homes = [("a0", "b0", "c0")] * 3 + [("a0", "b1", "c1")] + [("a1", "b1", "c1")] * 2
    partitions = [placed(group, *each) for group, each in enumerate(homes, 1)]
    assert [(m.group, m.target) for m in plan(SIX, partitions)] == [(4, "a1")]


def test_no_replica_leaves_for_a_zone_that_has_one():
    nodes = [*drained(SIX, "a0")]
    nodes[3] = replace(nodes[3], takes=False)  # a1 does not answer
    assert plan(nodes, [placed(1, "a0", "b0", "c0")]) == []


def test_a_zone_that_lacks_a_replica_gets_one():
    nodes = [Holder("a0", "a"), Holder("a1", "a"), Holder("b0", "b"), Holder("c0", "c")]
    (move,) = plan(nodes, [placed(1, "a0", "a1", "b0")])
    assert (move.target, move.reason) == ("c0", "zones")
    assert move.source in ("a0", "a1")


def test_partitions_of_a_smaller_cluster_get_the_replicas_that_they_lack():
    partitions = [placed(1, "a0")]
    assert plan(SIX[:2], partitions) == []
    for count in (2, 3):
        (move,) = plan(SIX[:4], partitions)
        assert (move.replica_id, move.source, move.reason) == (0, "", "copies")
        partitions = done(partitions, [move])
        assert len({home[0] for home in partitions[0].members.values()}) == count
    assert plan(SIX[:4], partitions) == []


@pytest.mark.parametrize(
    "changes",
    [{"leader": ""}, {"target": "c1"}, {"shunned": ("a1",)}],
    ids=["no leader", "moving", "a left-over is where it would go"],
)
def test_what_cannot_move_now_stays(changes):
    partition = replace(placed(1, "a0", "b0", "c0"), **changes)
    assert plan(drained(SIX, "a0"), [partition]) == []


def test_a_partition_with_another_replica_down_stays():
    partitions = [placed(1, "a0", "b0", "c0"), placed(2, "a0", "b0", "c0")]
    asked = []

    def is_fit(partition, source):
        asked.append((partition.group, source))
        return partition.group == 2

    assert [m.group for m in plan(drained(SIX, "a0"), partitions, is_fit=is_fit)] == [2]
    assert asked[0] == (1, "a0")


def test_a_few_at_a_time():
    partitions = [placed(group, "a0", "b0", "c0") for group in range(1, 50)]
    moves = plan(drained(SIX, "a0"), partitions)
    assert Counter(move.target for move in moves)["a1"] == TRANSFERS_PER_NODE
    assert len(moves) <= TRANSFERS_PER_NODE  # all data comes from one leader
    moving = [replace(partition, target="a1") for partition in partitions[:TRANSFERS_PER_NODE]]
    assert plan(drained(SIX, "a0"), moving + partitions[TRANSFERS_PER_NODE:]) == []


CLUSTERS = st.lists(st.sampled_from("abcd"), min_size=3, max_size=9)


@settings(max_examples=80, deadline=None)
@given(zones=CLUSTERS, data=st.data())
def test_moves_end_and_keep_zones_and_distinct_nodes(zones, data):
    nodes = [Holder(f"{az}{number}", az) for number, az in enumerate(zones)]
    names = [node.node_id for node in nodes]
    zone = {node.node_id: node.az for node in nodes}
    partitions = [
        placed(
            group,
            *data.draw(st.permutations(names))[:3],
            size=data.draw(st.sampled_from([0, 1 << 20, GB, 10 * GB])),
        )
        for group in range(1, data.draw(st.integers(1, 12)) + 1)
    ]
    gone = data.draw(st.sampled_from([None, *names]))
    if gone is not None:
        nodes = drained(nodes, gone)

    def spread(partition):
        return len({zone[home] for home in partition.members.values()})

    copysets = copysets_of(nodes, partitions)
    for _ in range(200):
        moves = plan(nodes, partitions, copysets)
        assert moves == plan(nodes, partitions, copysets)
        assert len(moves) <= MOVES_MAX
        after = done(partitions, moves)
        for old, new in zip(partitions, after, strict=True):
            assert spread(new) >= spread(old)
            assert len(set(new.members.values())) == 3
        if not moves:
            break
        partitions = after
    else:
        pytest.fail("there is no end to it")
    counts = measure(nodes, partitions)
    assert gone or count_strays(partitions, copysets) == 0
    if len(set(zones)) == 3 and gone is None:
        for az in set(zones):
            held = [counts[node.node_id].count for node in nodes if node.az == az]
            sizes = [counts[node.node_id].size for node in nodes if node.az == az]
            # More than one apart only where the bytes want it so.
            assert max(held) - min(held) <= 1 or max(sizes) > 0
    if gone is not None and len(zones) > 3 and zones.count(zone[gone]) > 1:
        assert counts[gone].count == 0


def test_two_partitions_do_not_swap_places_for_ever_on_their_ways_to_other_copysets():
    nodes = [Holder(name, name[0]) for name in ("a1", "a5", "b2", "c3", "d4")]
    sets = [("a1", "b2", "c3"), ("a5", "c3", "d4"), ("a1", "b2", "d4"), ("a5", "b2", "d4")]
    partitions = [
        placed(group, *sets[place], size=10 * GB * (group < 2))
        for group, place in enumerate((0, 1, 0, 0, 0, 1, 1, 2, 2, 2, 3))
    ]
    for _ in range(10):
        moves = plan(nodes, partitions, list(map(frozenset, sets)))
        partitions = done(partitions, moves)
    assert not moves
