"""A few seeds of three simulated regions; `make simulate` runs more."""

import pytest

from tests.simulation.regions import restores
from tests.simulation.running import find_planted, passing


@pytest.mark.parametrize("seed", [0, 1])
def test_regions_end_alike(seed):
    passing("regions", seed)


def test_a_planted_bug_is_found():
    find_planted("regions", "changes of others sent on", range(5))


def test_a_region_restored_from_an_older_copy_is_brought_up_to_date():
    """`make backups` plays the other runs, and those with bugs."""
    restores.play(restores.restored, 0)
