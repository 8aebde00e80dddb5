"""What several scenarios begin with."""

from collections.abc import Iterator

import pytest

from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters


@pytest.fixture
def counters(tmp_path) -> Iterator[Counters]:
    with calm_cluster(tmp_path, 0.0005) as stage:
        yield Counters(*stage)
