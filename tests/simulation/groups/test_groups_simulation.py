"""A few seeds of shared groups under faults, and planted bugs; `make simulate` runs more."""

import pytest

from tests.simulation.running import find_planted, passing


@pytest.mark.parametrize("seed", range(4))
def test_invariants_hold(seed):
    passing("groups", seed)


def test_a_planted_bug_is_found():
    rule = "the log is cut although no majority is whole"
    find_planted("groups", rule, range(1, 100, 8))
