"""Mixed runs with the operator's largest events, and bugs that they must find; `make simulate` runs more."""

import pytest

from tests.simulation.mixed.global_tables import mutations as of_global_tables
from tests.simulation.mixed.mutations import MUTATIONS
from tests.simulation.mixed.play import simulate
from tests.simulation.planted import find_bug

pytestmark = pytest.mark.timeout(900)

SEEDS = range(200)
"""About one seed in fifteen begins with a given event. The others are not played, and cost little."""


@pytest.mark.parametrize("event", ["Recovery", "Conversion"])
def test_transactions_and_tokens_hold_through_the_operators_events(event):
    runs = (simulate(seed, only=event).stats for seed in SEEDS)
    stats = next(each for each in runs if each[f"events: {event}"])
    assert stats["transactions"]
    assert stats["repeat 200"]


@pytest.mark.parametrize("bug", [it for it in MUTATIONS if it not in of_global_tables.MUTATIONS])
def test_a_planted_bug_is_found(bug):
    find_bug("mixed", bug)
