"""A few seeds of clusters whose nodes join and leave, and planted bugs; `make simulate` runs more."""

import pytest

from tests.simulation.planted import find_bug, planted
from tests.simulation.running import passing
from tests.simulation.scaling.mutations import MUTATIONS, only_shape


@pytest.mark.parametrize("shape", ["grown", "scattered", "unequal", "four zones"])
def test_a_cluster_comes_to_rest_on_its_copysets(shape):
    with planted(only_shape(shape)):
        stats = passing("scaling", 1).stats
    assert stats["histories"]
    assert stats["log: members changed"]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("scaling", bug)
