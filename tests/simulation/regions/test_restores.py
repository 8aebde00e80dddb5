"""Regions that come back with older data: the directed runs of `restores.py`, and their planted bugs."""

from collections.abc import Callable
from functools import partial

import pytest

from tests.simulation.planted import Harm, find
from tests.simulation.regions.restores import BUGS, SCRIPTS, Scene, play


@pytest.mark.parametrize("script", SCRIPTS)
def test_regions_end_alike(script: Callable[[Scene], None]) -> None:
    play(script, 1)


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug: str) -> None:
    script, patch = BUGS[bug]
    find(partial(play, script), patch, Harm("written-by-a-copy"))
