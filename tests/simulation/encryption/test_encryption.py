"""A seed of the simulator `encryption` on each kind of store, and the bugs that it must find."""

import pytest

from tests.simulation.encryption.mutations import MUTATIONS
from tests.simulation.encryption.play import simulate
from tests.simulation.encryption.scenes import scrubs_of_a_locked_table
from tests.simulation.planted import find_bug


@pytest.mark.parametrize("seed", [2, 6], ids=["blob files", "hidden keys"])
def test_keys_change_under_faults(seed):
    """A seed's remainder by eight chooses the store. `test_every_simulator.py` has the plain one."""
    assert simulate(seed).stats["disks searched"]


def test_a_locked_table_stays_in_service(tmp_path):
    scrubs_of_a_locked_table(tmp_path)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("encryption", bug)
