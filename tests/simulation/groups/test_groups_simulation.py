"""A few seeds of shared groups under faults, and planted bugs; `make simulate` runs more."""

import pytest

from tests.simulation.groups.mutations import MUTATIONS
from tests.simulation.groups.play import simulate
from tests.simulation.run_clusters import find_planted, trace_of


@pytest.mark.parametrize("seed", range(4))
def test_invariants_hold(seed):
    try:
        simulate(seed)
    except Exception:  # noqa: BLE001 - run again with its trace
        pytest.fail(trace_of(seed, simulate=simulate))


def test_a_planted_bug_is_found():
    rule = "the log is cut although no majority is whole"
    find_planted("groups", rule, range(1, 100, 8), simulate, MUTATIONS)
