"""A few seeds of the simulation of the operator, and faults that it must find."""

from functools import partial

import pytest

from tests.simulation.clusters.workload import collect
from tests.simulation.operator.play import STRONG_SEEDS, simulate
from tests.simulation.running import search
from tests.simulation.seeds.recorded import find_seed, recorded_seeds

pytestmark = pytest.mark.timeout(600)

SEEDS = recorded_seeds("operator")
"""The faults for which a seed is known. `--mutations` searches for the others."""
FURTHER_SEEDS = range(60)
STEPS = {
    "a restore asks for a table's retired key": (
        "back_up_cluster",
        "verify",
        *["change_table_key"] * 3,
    ),
    "a region that has gone back serves its old items": ("recover_region_without_quarantine",),
    "an empty mount point is taken for the store": (
        "back_up_table",
        "verify",
        "rotate_beside_an_empty_store",
    ),
    "the last backup of a locked table lacks writes": ("delete_a_locked_table", "verify"),
    "a trigger delivers from a locked table once it is deleted": ("delete_a_locked_table_at_once",),
}
"""The steps for faults that runs of random steps seldom meet."""
STRONG_SCENES = {
    (3, ("note_a_time", "lose_the_region", "rotate_master_key", "lose_the_stretch_cluster")),
    (13, ("recover_region_behind_the_way_back",)),
    (23, ("recover_stretch_cluster_behind_the_way_in",)),
    (43, ("recover_stretch_cluster_behind_conversion",)),
}
RUNS = {
    *STRONG_SCENES,
    *((seed, STEPS.get(fault, ())) for fault, seed in SEEDS.items()),
}


@pytest.mark.parametrize(("seed", "steps"), sorted(RUNS))
def test_whoever_does_what_the_product_says_loses_nothing(seed, steps):
    """The runs that find faults are among these, so what they find is the fault's doing."""
    writes = simulate(seed, step_names=steps).stats["writes"]
    collect()
    assert writes


@pytest.mark.parametrize("fault", SEEDS)
def test_a_planted_bug_is_found(fault):
    run = partial(search, "operator", fault, step_names=STEPS.get(fault, ()))
    is_strong = SEEDS[fault] % 10 == STRONG_SEEDS  # the steps are those of one kind of run

    def finds(seed):
        return (seed % 10 == STRONG_SEEDS) == is_strong and run([seed])

    find_seed("operator", fault, FURTHER_SEEDS, finds)
