"""A few seeds of the simulation of triggers."""

import pytest

from tests.simulation.run_clusters import find_planted
from tests.simulation.triggers.mutations import MUTATIONS
from tests.simulation.triggers.play import simulate

SEEDS = {
    "a child does not wait for its parent": 4,
    "the fastest lane is stored": 4,
    "lanes that are ahead are forgotten": 8,
    "lanes are not by item": 4,
    "a window's state is not stored": 1,
    "a partial failure counts as a success": 0,
    "what is given up is not reported": 4,
    "a handover does not wait for calls": 0,
    "a handover stores no positions": 0,
    "each owner chooses an origin": 0,
    "stored positions are not read": 0,
    "a request has two changes of an item": 0,
}
"""For each planted bug, a seed that finds it quickly."""
FURTHER_SEEDS = range(30)
"""About one seed in ten finds the rarest bug, and a seed takes a second."""


# In seed 242, the catalog is followed at a replica that is stuck.
@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(6), 242])
def test_every_change_arrives_in_order(seed):
    assert simulate(seed).stats["records"]


@pytest.mark.slow
@pytest.mark.timeout(900)  # the search of further seeds takes minutes
@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_bug_is_noticed(bug):
    find_planted(bug, [SEEDS[bug], *FURTHER_SEEDS], simulate, MUTATIONS)
