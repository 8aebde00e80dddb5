"""A few seeds of the simulation of encryption."""

import pytest

from tests.simulation.encryption.mutations import MUTATIONS
from tests.simulation.encryption.play import simulate
from tests.simulation.run_clusters import find_planted

SEEDS = {
    "a conversion overwrites a newer value": 4,
    "a conversion leaves the feeds": 4,
    "a table is not converted": 7,
    "old blob files stay": 2,
    "old segments stay": 1,
    "the open segment stays": 1,
    "snapshot files are plain": 0,
    "a rotation forgets the old node key": 0,
    "node keys stay under the old master key": 0,
    "a locked record is taken for damage": 2,
}
"""For each planted bug, a seed that finds it quickly."""
FURTHER_SEEDS = range(40)
"""About one seed in fifteen finds the rarest bug, and a seed takes five seconds."""


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 2, 30, 61, 80, 421])
def test_keys_change_under_faults(seed):
    assert simulate(seed).stats["disks searched"]


@pytest.mark.slow
@pytest.mark.timeout(900)  # the search of further seeds takes minutes
@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_bug_is_noticed(bug):
    find_planted(bug, [SEEDS[bug], *FURTHER_SEEDS], simulate, MUTATIONS)
