"""The simulator finds the bugs that erasures have had, or that their design invites."""

import pytest

from tests.simulation.erasures.mutations import MUTATIONS
from tests.simulation.planted import find_bug


@pytest.mark.timeout(900)
@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("erasures", bug)
