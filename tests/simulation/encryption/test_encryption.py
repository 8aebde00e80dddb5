"""A few seeds of the simulation of encryption."""

import pytest

from tests.simulation.encryption.mutations import MUTATIONS
from tests.simulation.encryption.play import simulate
from tests.simulation.run_clusters import search


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 2, 30, 61, 80, 421])
def test_keys_change_under_faults(seed):
    assert simulate(seed).stats["disks searched"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug",
    ["a conversion overwrites a newer value", "old segments stay", "snapshot files are plain"],
)
def test_a_bug_is_noticed(bug):
    assert search(bug, range(20), simulate, MUTATIONS) is not None
