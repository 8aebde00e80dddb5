"""A few seeds of three simulated regions; `make simulate` runs more."""

import pytest

from tests.simulation.regions import restores
from tests.simulation.regions.mutations import MUTATIONS
from tests.simulation.regions.play import simulate
from tests.simulation.run_clusters import find_planted, trace_of


@pytest.mark.parametrize("seed", [0, 1])
def test_regions_end_alike(seed):
    try:
        simulate(seed)
    except Exception:  # noqa: BLE001 - run again with its trace
        pytest.fail(trace_of(seed, simulate=simulate))


def test_a_planted_bug_is_found():
    find_planted("regions", "changes of others sent on", range(5), simulate, MUTATIONS)


def test_a_region_restored_from_an_older_copy_is_brought_up_to_date():
    """`make backups` plays the other runs, and those with bugs."""
    restores.play(restores.restored, 0)
