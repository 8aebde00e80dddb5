"""The simulator finds the bugs that erasures have had, or that their design invites."""

import pytest

from tests.simulation.running import find_planted


@pytest.mark.parametrize(
    "bug",
    [
        "a past is filtered by its table's name",
        "an ancestor is covered past the fork",
        "the time is raised at the end",
    ],
)
def test_a_planted_bug_is_found(bug):
    find_planted("erasures", bug, range(12))
