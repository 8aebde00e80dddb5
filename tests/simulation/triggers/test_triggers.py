"""The bugs that the simulators `triggers` and `endings` must find."""

import pytest

from tests.simulation.planted import find_bug
from tests.simulation.triggers.mutations import ENDING_MUTATIONS, MUTATIONS

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("triggers", bug)


@pytest.mark.parametrize("bug", ENDING_MUTATIONS)
def test_a_planted_bug_of_endings_is_found(bug):
    find_bug("endings", bug)
