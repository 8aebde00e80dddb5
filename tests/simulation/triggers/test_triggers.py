"""A few seeds of the simulation of triggers."""

import pytest

from tests.simulation.running import find_planted
from tests.simulation.triggers import endings
from tests.simulation.triggers.mutations import ENDING_MUTATIONS, MUTATIONS
from tests.simulation.triggers.play import simulate

FURTHER_SEEDS = range(30)
"""About one seed in ten finds the rarest bug, and a seed takes a second."""


# In seed 242, the catalog is followed at a replica that is stuck.
@pytest.mark.parametrize("seed", [*range(6), 242])
def test_every_change_arrives_in_order(seed):
    assert simulate(seed).stats["records"]


@pytest.mark.timeout(900)  # the search of further seeds takes minutes
@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_planted("triggers", bug, FURTHER_SEEDS)


@pytest.mark.parametrize("seed", range(4))
def test_no_change_is_lost_in_silence(seed):
    assert endings.simulate(seed).stats["records"]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("bug", ENDING_MUTATIONS)
def test_a_planted_bug_of_endings_is_found(bug):
    find_planted("endings", bug, FURTHER_SEEDS)
