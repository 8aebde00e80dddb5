"""One seed of each simulator. Any seed must pass, so no change of the product makes this one stale."""

import pytest

from tests.simulation.running import passing
from tests.simulation.simulators import SIMULATORS


@pytest.mark.parametrize("name", SIMULATORS)
def test_a_seed_passes(name):
    assert passing(name, 1).stats
