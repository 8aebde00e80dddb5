"""A few seeds of clusters whose nodes join and leave, and planted bugs; `make simulate` runs more."""

import pytest

from tests.simulation.running import find_planted, passing


@pytest.mark.parametrize("seed", [1, 2, 3, 6])
def test_a_cluster_comes_to_rest_on_its_copysets(seed):
    stats = passing("scaling", seed).stats
    assert stats["histories"]
    assert stats["log: members changed"]


@pytest.mark.parametrize(
    "bug", ["the old replica goes before the new one votes", "a move may leave its zone"]
)
def test_a_planted_bug_is_found(bug):
    find_planted("scaling", bug, range(20))
