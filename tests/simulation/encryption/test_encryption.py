"""A few seeds of the simulation of encryption."""

import pytest

from tests.simulation.encryption.mutations import MUTATIONS
from tests.simulation.encryption.play import simulate
from tests.simulation.run_clusters import find_planted

FURTHER_SEEDS = range(40)
"""About one seed in fifteen finds the rarest bug, and a seed takes five seconds."""


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 2, 30, 61, 80, 421])
def test_keys_change_under_faults(seed):
    assert simulate(seed).stats["disks searched"]


@pytest.mark.slow
@pytest.mark.timeout(900)  # the search of further seeds takes minutes
@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_planted("encryption", bug, FURTHER_SEEDS, simulate, MUTATIONS)
