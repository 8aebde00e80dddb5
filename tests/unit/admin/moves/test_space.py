"""Free space in the choice of nodes: for new partitions, repairs, drains, shedding and balance."""

import random
from dataclasses import replace

import pytest

from admin.control.moves.choice import Move
from admin.control.moves.holdings import Holder, measure
from admin.control.node_reports import KnownReplicas, Report, ReportChange
from admin.control.placing.drains import why_not
from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.lost_disks import LostReplica, choose_target
from admin.control.placing.placement import Candidate, place_partitions
from admin.control.placing.space import Fullness, Space, space_of
from tests.simulation.planning import copysets_of
from tests.unit.admin.moves.test_spreading import GB, SIX, TWO_SETS, done, drained, placed, plan

FIRST = ("a0", "b0", "c0")


def with_free(nodes=SIX, **free_gb):
    return [replace(n, space=Space(int(free_gb.get(n.node_id, 100) * GB), GB)) for n in nodes]


def candidates(**free_gb):
    return with_free([Candidate(node.node_id, node.az) for node in SIX], **free_gb)


@pytest.mark.parametrize(
    ("free", "fullness"),
    [(200, Fullness.AMPLE), (150, Fullness.TIGHT), (105, Fullness.NEARLY_FULL)],
)
def test_both_sides_of_each_watermark(free, fullness):
    assert Space(free, 100).fullness == Space(free + 20, 100).fullness_with(7, 10) == fullness
    assert Space(free - 1, 100).fullness == fullness + 1
    assert Space(free + 19, 100).fullness_with(7, 10) == fullness + 1


def test_balance_leaves_a_tenth_free():
    assert Space(110, 1).can_spare(7, 10, held_bytes=890)
    assert not Space(109, 1).can_spare(7, 10, held_bytes=891)


def test_a_node_that_names_no_reserve_sheds_nothing_and_takes_what_fits():
    older = space_of(Report(free_bytes=20))
    assert (older.bytes_to_shed, older.can_take(7, 10), older.can_take(7, 11)) == (0, True, False)
    assert space_of(Report()).can_take(7, GB)


def test_a_disk_that_passes_a_watermark_ends_the_quiet_of_reconcilers():
    known = KnownReplicas()
    reports = [Report(is_partial=True, free_bytes=n, reserve_bytes=100) for n in (199, 150, 149)]
    assert list(map(known.take, reports))[1:] == [ReportChange.NONE, ReportChange.LAYOUT]


@pytest.mark.parametrize(
    ("free_gb", "unused"),
    [
        ({"a0": 2}, set()),
        ({"a0": 1.9}, {"a0"}),
        ({"a0": 0.9, "b1": 0.9}, {"a0", "b1"}),
        ({"a0": 0.9, "a1": 1.2}, {"a0"}),
        ({"a0": 0.9, "a1": 0.9}, set()),
    ],
)
def test_new_partitions_get_the_nodes_with_room_in_each_zone(free_gb, unused):
    homes = place_partitions(candidates(**free_gb), 4, TWO_SETS)
    assert {node.node_id for node in SIX}.difference(*homes) == unused
    assert all(sorted(name[0] for name in each) == ["a", "b", "c"] for each in homes)


@pytest.mark.parametrize(
    ("group", "free_gb", "target"),
    [
        (7, {"a1": 3.1}, "a1"),
        (7, {"a1": 3, "b1": 3.9}, "c1"),
        (7, {"a1": 3, "b1": 3, "c1": 3}, None),
        (0, {"a1": 0.5}, "a1"),
    ],
)
def test_a_repair_needs_room_for_its_replica(group, free_gb, target):
    members, lost = dict(enumerate(FIRST, 1)), LostReplica(group, 1, "a0")
    assert choose_target(members, lost, candidates(**free_gb), size=GB) == target


def test_a_drain_is_refused_if_its_zone_is_full():
    def reason(**free_gb):
        return why_not("a0", {n.node_id: n for n in candidates(**free_gb)}, [], FailureDomain.HOST)

    assert reason(a1=1).endswith("of a0 are full")
    assert not reason(a0=0.1, a1=1.1, b0=1, b1=1)


@pytest.mark.parametrize(("tight", "other"), [("a1", "a2"), ("a2", "a1")])
def test_a_drain_prefers_room_and_ignores_a_pause(tight, other):
    nodes = drained(with_free([*SIX, replace(SIX[0], node_id="a2")], **{tight: 3.9}), "a0")
    assert plan(nodes, [placed(1, *FIRST)], is_paused=True) == [Move(1, 1, "a0", other, "drain")]


def test_a_node_sheds_only_what_it_must_and_within_its_zone():
    partitions = [placed(n, *FIRST, size=size) for n, size in enumerate((9, GB, 5 * GB), 1)]

    def moves(**free_gb):
        return plan(with_free(**free_gb), partitions, TWO_SETS, is_paused=True)

    assert moves(a0=1.5) == moves(a0=1.4, a1=2) == []
    assert moves(a0=1.4) == [Move(2, 1, "a0", "a1", "space")]
    partitions[1] = placed(2, "a1", "b0", "c0", target="a1", source="a0")
    assert moves(a0=1.4) == []


def test_a_replica_leaves_a_node_that_has_no_room_for_its_snapshot():
    nodes = [replace(SIX[0], space=Space(5 * GB, GB, frozenset({2}))), *SIX[1:]]
    partitions = [placed(1, *FIRST), placed(2, *FIRST)]
    assert plan(nodes, partitions, TWO_SETS, is_paused=True) == [Move(2, 1, "a0", "a1", "space")]


# The named seeds never end if a stray counts on a copyset that has no room for it.
@pytest.mark.parametrize("seed", [*range(20), 25, 75, 96, 178])
def test_moves_between_unequal_disks_end_and_fill_none(seed):
    rng = random.Random(seed)
    nodes = [Holder(f"{az}{n}", az) for az in "abc" for n in range(rng.randint(2, 4))]
    copysets = copysets_of(nodes)
    partitions = [
        placed(group, *sorted(rng.choice(copysets)), size=rng.randrange(2 * GB))
        for group in range(1, 40)
    ]
    capacity = {
        name: load.size / GB + (100 if name[1] == "0" else rng.choice((0.5, 1.4, 1.8, 5, 100)))
        for name, load in measure(nodes, partitions).items()
    }
    moves = []
    for _ in range(60):
        free = {n: capacity[n] - load.size / GB for n, load in measure(nodes, partitions).items()}
        assert all(free[move.target] >= 2 for move in moves)
        if not (moves := plan(with_free(nodes, **free), partitions, copysets)):
            break
        partitions = done(partitions, moves)
    assert not moves
    assert all(free[home] >= 1.5 for each in partitions for home in each.members.values())
