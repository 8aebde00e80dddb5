"""A few seeds of a table that is archived and restored under faults; `make simulate` runs more."""

import pytest

from tests.simulation.archives import past
from tests.simulation.archives.mutations import MUTATIONS
from tests.simulation.archives.play import simulate
from tests.simulation.run_clusters import find_planted, trace_of


@pytest.mark.parametrize("seed", range(2))
def test_every_moment_is_what_the_table_held(seed):
    try:
        simulate(seed)
    except Exception:  # noqa: BLE001 - run again with its trace
        pytest.fail(trace_of(seed, simulate=simulate))


@pytest.mark.parametrize(
    "bug",
    [
        "parts of a transaction at their own times",
        "a page that came twice",
        "items that are put again taken for new",
    ],
)
def test_a_planted_bug_is_found(bug):
    find_planted("archives", bug, range(20), simulate, MUTATIONS)


@pytest.mark.parametrize("seed", range(2))
def test_every_answer_about_the_past_is_what_the_table_held(seed):
    try:
        stats = past.simulate(seed).stats
    except Exception:  # noqa: BLE001 - run again with its trace
        pytest.fail(trace_of(seed, simulate=past.simulate))
    assert stats["past versions compared"] + stats["past changes compared"] > 0
