"""A few seeds of the simulation of shards."""

from collections import Counter
from unittest import mock

import pytest

from tests.simulation.options import Violation
from tests.simulation.running import find_planted, passing
from tests.simulation.shards import play
from tests.simulation.shards.mutations import MUTATIONS
from tests.simulation.shards.readers import ChildFollower, LatestAdapter


def test_both_readers_get_every_change():
    stats = sum((Counter(passing("shards", seed).stats) for seed in range(4)), Counter())
    assert stats["shards ended without records"]
    assert stats["changes told to ChildFollower"] >= stats["changes told to LatestAdapter"] > 0


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_planted("shards", bug, range(20))


@pytest.mark.parametrize("reader", [ChildFollower, LatestAdapter])
def test_each_reader_alone_loses_changes_beside_an_empty_shard(reader):
    def play_seeds():
        for seed in range(20):
            play.simulate(seed)

    with (
        mock.patch.object(*MUTATIONS["a split leaves an empty shard open"]),
        mock.patch.object(play, "READERS", [reader]),
        pytest.raises(Violation, match=f"{reader.__name__} lacks"),
    ):
        play_seeds()
