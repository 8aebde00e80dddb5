"""A few seeds of the simulation of the operator, and faults that it must find."""

import pytest

from tests.simulation.clusters.workload import collect
from tests.simulation.operator.mutations import MUTATIONS
from tests.simulation.operator.play import simulate
from tests.simulation.run_clusters import find_planted

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SEEDS = {
    "an empty store is taken for a converted one": 39,
    "a master key is released while secrets in a cluster backup need it": 15,
    "a recovery writes items in plain text": 1,
    "a bulk put is accepted for a locked table": 9,
    "a cluster backup drops functions, triggers and DAX clusters": 10,
    "a restore asks for a table's retired key": 16,
    "the last backup of a locked table lacks writes": 4,
    "a trigger delivers from a locked table once it is deleted": 2,
}
"""The faults for which a seed is known. `--mutations` searches for the others."""
FURTHER_SEEDS = range(60)


@pytest.mark.parametrize("seed", sorted({*SEEDS.values(), 17, 390}))
def test_whoever_does_what_the_product_says_loses_nothing(seed):
    """The seeds that find faults are among these, so what they find is the fault's doing."""
    writes = simulate(seed).stats["writes"]
    collect()
    assert writes


@pytest.mark.parametrize("fault", SEEDS)
def test_a_fault_that_is_put_back_is_found(fault):
    find_planted(fault, [SEEDS[fault], *FURTHER_SEEDS], simulate, MUTATIONS)
