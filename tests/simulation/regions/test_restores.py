"""Regions that come back with older data: the directed runs of `restores.py`, and their planted bugs."""

from collections.abc import Callable

import pytest

from tests.simulation.clusters.world import Violation
from tests.simulation.patching import mutated
from tests.simulation.regions.restores import BUGS, SCRIPTS, Scene, play


@pytest.mark.parametrize("script", SCRIPTS)
def test_regions_end_alike(script: Callable[[Scene], None]) -> None:
    play(script, 1)


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug: str) -> None:
    script, patch = BUGS[bug]
    with (
        mutated([patch]),
        pytest.raises(Violation, match=r"unnoticed|regions-differ|written-by-a-copy"),
    ):
        play(script, 0)
