"""A few seeds of clusters whose disks have errors that pass."""

import pytest

from tests.simulation.clusters.passing_errors import ERRORS, MUTATIONS, only_errors_of
from tests.simulation.planted import find_bug, planted
from tests.simulation.running import reach


def test_a_cluster_gets_over_an_error_in_each_place():
    with planted(only_errors_of(*ERRORS)):
        reach("passing-errors", *(f"errors that pass: {place}" for place in ERRORS))


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("passing-errors", bug)
