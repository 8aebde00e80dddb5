"""A few seeds of the simulation of vector indexes."""

import pytest

from tests.simulation.running import find_planted
from tests.simulation.vectors.play import simulate


@pytest.mark.parametrize("seed", range(6))
def test_searches_end_up_exact(seed):
    assert simulate(seed).stats["searches 200"]


@pytest.mark.parametrize("bug", ["a removed vector keeps its entry", "one partition is asked"])
def test_a_planted_bug_is_found(bug):
    find_planted("vectors", bug, range(40))
