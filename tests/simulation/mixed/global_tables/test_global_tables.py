"""A mixed run of a global table, and the bugs that such runs must find."""

import re

import pytest

from tests.simulation.mixed.global_tables.mutations import BUGS
from tests.simulation.running import passing, search
from tests.simulation.seeds.recorded import find_seed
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


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_found(name):
    bug = BUGS[name]

    def finds(seed):
        return re.search(bug.violation, search("mixed", name, [seed], event=bug.event) or "")

    SIMULATORS["mixed"].simulate(find_seed("mixed", name, range(60), finds), event=bug.event)
