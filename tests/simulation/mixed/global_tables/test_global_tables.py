"""A mixed run of a global table, and the bugs that such runs must find."""

import pytest

from tests.simulation.mixed.global_tables.mutations import MUTATIONS
from tests.simulation.planted import find_bug
from tests.simulation.running import passing
from tests.simulation.simulators import SIMULATORS

pytestmark = pytest.mark.timeout(600)


def test_regions_agree_after_commands_and_restores():
    stats = passing("mixed", 0).stats
    assert stats["replicas filled"]
    assert stats["versions taken"]
    assert stats["proofs checked"]


@pytest.mark.parametrize(
    ("event", "effect"),
    [
        ("recover", "items lost with all their disks"),
        ("restore_with_wrong_clocks", "stamps that are hours behind"),
        ("set_clocks", "stamps that are hours ahead"),
        ("rewind", "items rewound"),
    ],
)
def test_an_event_takes_effect_and_the_regions_agree(event, effect):
    simulate = SIMULATORS["mixed"].simulate
    assert any(simulate(seed, event=event).stats[effect] for seed in range(60))


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("mixed", bug)
