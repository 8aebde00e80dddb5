"""The simulation of vector indexes searches, and finds planted bugs."""

import pytest

from tests.simulation.planted import find_bug
from tests.simulation.vectors.mutations import MUTATIONS
from tests.simulation.vectors.play import simulate


def test_searches_are_served_under_faults_and_end_up_exact():
    assert simulate(0).stats["searches 200"]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("vectors", bug)
