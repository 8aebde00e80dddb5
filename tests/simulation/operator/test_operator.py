"""Disasters of a strong table that random steps seldom bring, and the bugs that `operator` must find."""

import pytest

from tests.simulation.clusters.workload import collect
from tests.simulation.operator.mutations import MUTATIONS
from tests.simulation.operator.play import STRONG_SEEDS, simulate
from tests.simulation.planted import find_bug

pytestmark = pytest.mark.timeout(900)

STRONG_SCENES = [
    ("note_a_time", "lose_the_region", "rotate_master_key", "lose_the_stretch_cluster"),
    ("recover_region_behind_the_way_back",),
    ("recover_stretch_cluster_behind_the_way_in",),
]
"""The controls of the planted bugs play further scenes."""


@pytest.mark.parametrize("steps", STRONG_SCENES, ids=lambda steps: steps[-1])
def test_whoever_does_what_the_product_says_loses_nothing(steps):
    writes = simulate(STRONG_SEEDS, step_names=steps).stats["writes"]
    collect()
    assert writes


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("operator", bug)
