"""A query of the history shares its loop."""

from types import SimpleNamespace

import pytest

from runtime.history.queries import Reader
from runtime.time_slice import SLICE_S
from tests.support.turns import WorkClock


@pytest.mark.parametrize(("cost_s", "turns"), [(0.6 * SLICE_S, 50), (SLICE_S / 1000, 1)])
def test_a_computation_gives_way_by_its_time_and_not_by_its_points(cost_s, turns):
    clock = WorkClock()

    async def compute():
        reader = Reader(SimpleNamespace(), 0.0)
        for _ in range(100):
            clock.spend(cost_s)
            await reader.spend(100)

    clock.run(compute())
    assert len(clock.spent_s) == turns
