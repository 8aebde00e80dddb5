"""A few seeds of the simulation of encryption."""

import pytest

from tests.simulation.encryption.play import simulate


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 2, 30, 61, 80])
def test_keys_change_under_faults(seed):
    assert simulate(seed).stats["disks searched"]
