"""Each plot of shared groups, and planted bugs; `make simulate` runs more."""

import pytest

from tests.simulation.groups.mutations import MUTATIONS
from tests.simulation.groups.play import PLOTS, simulate
from tests.simulation.planted import find_bug


@pytest.mark.parametrize("plot", dict.fromkeys(PLOTS))
def test_invariants_hold(plot):
    assert simulate(0, plot=plot).stats["acknowledged"]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("groups", bug)
