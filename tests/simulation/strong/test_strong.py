"""A few seeds of the simulator of strong tables, and bugs that it must find; `make simulate` runs more."""

from collections import Counter

import pytest

from tests.simulation.history.mutations import BUGS
from tests.simulation.running import find_planted, passing
from tests.simulation.seeds.recorded import recorded_seeds
from tests.simulation.strong.play import PLOTS

pytestmark = pytest.mark.timeout(600)

SEEDS = {bug: seed for bug, seed in recorded_seeds("strong").items() if bug not in BUGS}
"""`tests/simulation/history` plants further bugs in this simulator, and tests those itself."""


def _stats(seed: int) -> Counter[str]:
    return passing("strong", seed).stats


@pytest.mark.parametrize("seed", [0, 1])
def test_a_table_becomes_strong_and_regional_under_faults(seed):
    stats = _stats(seed)
    assert stats["made regional"] + stats["made regional elsewhere"] == 1
    assert stats["served while becoming strong"]
    assert stats["served while becoming regional"]


def test_writes_resume_soon_after_a_region_is_killed():
    assert any(name.startswith("writes resumed") for name in _stats(4))


def test_a_region_that_is_cut_off_refuses_soon_and_serves_eventual_reads():
    stats = _stats(9)
    assert stats["cut off: strong read 503"]
    assert stats["cut off: eventual read 200"]


@pytest.mark.parametrize("bug", SEEDS)
def test_a_planted_bug_is_found(bug):
    """If the recorded run has shifted, others with the same plot are searched."""
    further = range(SEEDS[bug] % len(PLOTS), 400, len(PLOTS))
    find_planted("strong", bug, further)
