"""A run of each kind of long work, and a planted bug for each checker."""

import pytest

from tests.simulation.healing.mutations import MUTATIONS
from tests.simulation.healing.play import EVENTS
from tests.simulation.planted import find_bug
from tests.simulation.running import passing

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("event", EVENTS)
def test_long_work_ends_within_its_bounds(event):
    stats = passing("healing", EVENTS.index(event)).stats
    assert stats[f"events: {event.__name__}"]
    assert stats["replicas held to the log"]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("healing", bug)
