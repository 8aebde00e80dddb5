"""The bugs that the simulator `regions` must find, and a region that is restored."""

import pytest

from tests.simulation.planted import find_bug
from tests.simulation.regions import restores
from tests.simulation.regions.mutations import MUTATIONS


@pytest.mark.timeout(900)
@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("regions", bug)


def test_a_region_restored_from_an_older_copy_is_brought_up_to_date():
    """`make backups` plays the other runs, and those with bugs."""
    restores.play(restores.restored, 0)
