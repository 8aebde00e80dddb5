"""A few mixed runs, and bugs that they must find; `make simulate` runs more."""

import pytest

from tests.simulation.running import passing, search
from tests.simulation.seeds.recorded import find_seed
from tests.simulation.simulators import SIMULATORS

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize(("seed", "event"), [(2, "Recovery"), (4, "Conversion")])
def test_transactions_and_tokens_hold_through_the_operators_events(seed, event):
    stats = passing("mixed", seed).stats
    assert stats[f"events: {event}"]
    assert stats["transactions"]
    assert stats["repeat 200"]


@pytest.mark.parametrize("bug", ["closed without a report", "tokens have no partition"])
def test_a_planted_bug_is_found(bug):
    seed = find_seed(
        "mixed", bug, range(150), lambda seed: search("mixed", bug, [seed], only="Deletion")
    )
    assert SIMULATORS["mixed"].simulate(seed, only="Deletion").stats["transactions"]
