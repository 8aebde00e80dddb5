"""A few seeds of the simulation of triggers."""

import pytest

from tests.simulation.run_clusters import search
from tests.simulation.triggers.mutations import MUTATIONS
from tests.simulation.triggers.play import simulate


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [*range(6), 242]
)  # 242: the catalog is followed at a stuck replica
def test_every_change_arrives_in_order(seed):
    assert simulate(seed).stats["records"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    [
        "a child does not wait for its parent",
        "the fastest lane is stored",
        "a handover stores no positions",
    ],
)
def test_a_bug_is_noticed(bug):
    assert search(bug, range(60), simulate, MUTATIONS) is not None
