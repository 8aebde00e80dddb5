"""A few seeds of the simulation of encryption."""

import pytest

from tests.simulation.clusters.workload import collect
from tests.simulation.encryption.mutations import MUTATIONS
from tests.simulation.encryption.play import simulate
from tests.simulation.encryption.scenes import scrubs_of_a_locked_table
from tests.simulation.options import Violation
from tests.simulation.patching import mutated
from tests.simulation.running import find_planted

FURTHER_SEEDS = range(40)
"""About one seed in fifteen finds the rarest bug, and a seed takes five seconds."""
LOCKED = "a locked record is taken for damage"
"""Random runs seldom find this bug, so it has a scene."""


@pytest.mark.parametrize("seed", [0, 2, 30, 61, 80, 421])
def test_keys_change_under_faults(seed):
    assert simulate(seed).stats["disks searched"]


@pytest.mark.timeout(900)  # the search of further seeds takes minutes
@pytest.mark.parametrize("bug", [each for each in MUTATIONS if each != LOCKED])
def test_a_planted_bug_is_found(bug):
    find_planted("encryption", bug, FURTHER_SEEDS)


def test_a_locked_table_stays_in_service(tmp_path):
    scrubs_of_a_locked_table(tmp_path)


def test_a_locked_record_that_is_taken_for_damage_is_noticed(tmp_path):
    with mutated((MUTATIONS[LOCKED],)), pytest.raises(Violation, match="its table's key"):
        scrubs_of_a_locked_table(tmp_path)
    collect()  # the world that the violation held
