"""A few seeds of the simulator of strong tables, and bugs that it must find; `make simulate` runs more."""

from collections import Counter

import pytest

from tests.simulation.planted import find_bug
from tests.simulation.running import passing
from tests.simulation.strong.mutations import MUTATIONS
from tests.simulation.strong.play import PLOTS

pytestmark = pytest.mark.timeout(600)


def _stats(plot: str) -> Counter[str]:
    return passing("strong", PLOTS.index(plot)).stats


@pytest.mark.parametrize("plot", ["back", "again"])
def test_a_table_becomes_strong_and_regional_under_faults(plot):
    stats = _stats(plot)
    assert stats["made regional"] + stats["made regional elsewhere"] == 1
    assert stats["served while becoming strong"]
    assert stats["served while becoming regional"]


def test_writes_resume_soon_after_a_region_is_killed():
    assert any(name.startswith("writes resumed") for name in _stats("killed"))


def test_a_region_that_is_cut_off_refuses_soon_and_serves_eventual_reads():
    stats = _stats("cut off")
    assert stats["cut off: strong read 503"]
    assert stats["cut off: eventual read 200"]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("strong", bug)
