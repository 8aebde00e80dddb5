"""A few seeds of the simulation of shards."""

from collections import Counter

import pytest

from tests.simulation.running import find_planted, passing
from tests.simulation.shards.mutations import MUTATIONS


def test_both_readers_get_every_change():
    stats = sum((Counter(passing("shards", seed).stats) for seed in range(4)), Counter())
    assert stats["shards ended without records"]
    assert stats["changes told to ChildFollower"] >= stats["changes told to LatestAdapter"] > 0


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_planted("shards", bug, range(20))
