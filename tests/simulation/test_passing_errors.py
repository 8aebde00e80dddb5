"""A few seeds of clusters whose disks have errors that pass."""

from collections import Counter

import pytest

from tests.simulation.clusters.passing_errors import ERRORS, MUTATIONS
from tests.simulation.running import find_planted, passing


def test_a_cluster_gets_over_an_error_in_each_place():
    stats = Counter()
    for seed in range(20):
        stats.update(passing("passing-errors", seed).stats)
        if all(stats[f"errors that pass: {place}"] for place in ERRORS):
            return
    pytest.fail(f"some error never took effect: {stats}")


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_planted("passing-errors", bug, range(20))
