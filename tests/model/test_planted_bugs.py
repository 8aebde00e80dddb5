"""The model finds bugs that releases had, from seeds that were not chosen for them."""

import os

import pytest

from tests.model.campaign import run_on
from tests.model.drawing.scenarios import draw_scenario
from tests.model.drivers.setups import Setup
from tests.model.planted import BUGS

FIRST_SEED = int(os.environ.get("MODEL_FIRST_SEED", "1000"))
"""Any number will do. It is fixed so that CI can be repeated."""
SEEDS_MAX = 120
"""About one seed in five finds the rarest bug. With half as many, all would miss it once in 300,000 runs."""


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", BUGS)
def test_is_found(name):
    bug, first = BUGS[name], FIRST_SEED
    with bug.planted():
        for seed in range(first, first + SEEDS_MAX):
            failure = run_on(Setup(), draw_scenario(seed))
            if failure and failure.mismatch.subject == bug.subject:
                break
        else:
            pytest.fail(f"not found by {SEEDS_MAX} seeds from {first}")
    without_bug = run_on(Setup(), failure.scenario)
    assert not without_bug, f"seed {seed} fails without the bug too: {without_bug.mismatch}"
