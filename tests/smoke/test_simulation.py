"""One simulated cluster under faults. `tests/simulation` has more seeds, and the other simulators."""

import pytest

from tests.simulation.clusters.workload import simulate


@pytest.mark.damages
def test_the_invariants_of_a_cluster_hold():
    """`simulate` raises at a violation, and `python -m tests.simulation clusters --replay 0` shows its trace."""
    assert simulate(0).stats
