"""A few seeds of the simulation of shards."""

import pytest

from tests.simulation.planted import find_bug
from tests.simulation.running import reach
from tests.simulation.shards.mutations import MUTATIONS
from tests.simulation.shards.play import READERS


def test_both_readers_get_every_change():
    reach(
        "shards",
        "shards ended without records",
        *(f"changes told to {each.__name__}" for each in READERS),
    )


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("shards", bug)
