"""Placement: one replica per zone, little on those that have much, leaders spread."""

from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from admin.control.placing.copysets import choose_copysets
from admin.control.placing.placement import (
    Candidate,
    choose_first_leaders,
    place_partitions,
    replica_count,
)


def nodes(*zones, dead=()):
    return [Candidate(f"n{i}", zone, is_live=f"n{i}" not in dead) for i, zone in enumerate(zones)]


def place(candidates, count, held=None):
    return place_partitions(candidates, count, choose_copysets(candidates, held or {}))


@pytest.mark.parametrize(("count", "replicas"), [(0, 0), (1, 1), (2, 1), (3, 3), (7, 3)])
def test_an_odd_number_of_replicas(count, replicas):
    assert replica_count(count) == replicas


def test_one_replica_in_each_zone():
    candidates = nodes("a", "a", "b", "b", "c", "c")
    zone = {candidate.node_id: candidate.az for candidate in candidates}
    placed = place(candidates, 8)
    assert all({zone[node] for node in members} == {"a", "b", "c"} for members in placed)
    assert set(Counter(node for members in placed for node in members).values()) == {4}


def test_more_zones_than_replicas_are_all_used():
    placed = place(nodes("a", "b", "c", "d"), 8)
    assert set(Counter(node for members in placed for node in members).values()) == {6}


def test_fewer_zones_than_replicas_use_different_nodes():
    (members,) = place(nodes("a", "a", "b"), 1)
    assert sorted(members) == ["n0", "n1", "n2"]


def test_a_dead_node_is_used_only_for_its_zone():
    candidates = nodes("a", "a", "b", "c", dead=("n0", "n3"))
    (members,) = place(candidates, 1)
    assert sorted(members) == ["n1", "n2", "n3"]


def test_those_with_little_get_more():
    candidates = [
        Candidate("n0", "a", replicas=9),
        Candidate("n1", "a", replicas=7),
        Candidate("n2", "b"),
        Candidate("n3", "c"),
    ]
    placed = place(candidates, 4)
    assert Counter(node for members in placed for node in members) == {
        "n0": 1,
        "n1": 3,
        "n2": 4,
        "n3": 4,
    }


@settings(max_examples=40)
@given(
    zones=st.lists(st.sampled_from("abcd"), min_size=1, max_size=8),
    partitions=st.integers(1, 12),
)
def test_members_are_distinct_and_as_many_as_there_should_be(zones, partitions):
    placed = place(nodes(*zones), partitions)
    assert len(placed) == partitions
    for members in placed:
        assert len(set(members)) == len(members) == replica_count(len(zones))


def test_partitions_gather_on_few_sets_of_nodes_and_a_table_spreads():
    candidates, placed = nodes(*"abc" * 7, "a"), []
    copysets = choose_copysets(candidates, {})
    for _ in range(200):
        held = Counter(node for members in placed for node in members)
        candidates = [replace(each, replicas=held[each.node_id]) for each in candidates]
        table = place_partitions(candidates, 4, copysets)
        assert len({node for members in table for node in members}) >= 10
        placed += table
    # Always taking the emptiest nodes makes 8 x 7 sets.
    assert len(set(map(frozenset, placed))) == 14
    held = Counter(node for members in placed for node in members)
    for zone in "abc":
        counts = [held[each.node_id] for each in candidates if each.az == zone]
        assert max(counts) - min(counts) <= 0.05 * min(counts)


def test_equal_zones_give_each_node_one_set():
    placed = place(nodes(*"abc" * 4), 32)
    assert list(Counter(placed).values()) == [8] * 4
    assert len({node for members in placed for node in members}) == 12


def test_a_silent_node_has_a_stand_in_and_its_set_is_used_all_the_same():
    placed = place(nodes(*"abc" * 2, dead=("n0",)), 8)
    assert Counter(map(frozenset, placed)) == {
        frozenset({"n3", "n1", "n2"}): 4,
        frozenset({"n3", "n4", "n5"}): 4,
    }


def test_first_leaders_are_spread_and_alive():
    candidates = nodes("a", "b", "c")
    groups = dict.fromkeys(range(9), ("n0", "n1", "n2"))
    chosen = choose_first_leaders(groups, candidates)
    assert Counter(chosen.values()) == {"n0": 3, "n1": 3, "n2": 3}
    busy = [Candidate("n0", "a", leaders=5), *candidates[1:]]
    assert Counter(choose_first_leaders({1: ("n0", "n1")}, busy).values()) == {"n1": 1}
    dead = nodes("a", "b", "c", dead=("n0",))
    assert set(choose_first_leaders(groups, dead).values()) == {"n1", "n2"}
    all_dead = nodes("a", dead=("n0",))
    assert choose_first_leaders({1: ("n0",)}, all_dead) == {1: "n0"}
