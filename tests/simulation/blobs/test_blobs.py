"""A few seeds of the simulations of blob files, and that they notice every planted bug."""

from collections import Counter
from unittest import mock

import pytest

from storagenode.replicas.checkpoints import Checkpoints
from tests.simulation.blobs.runs import MUTATIONS
from tests.simulation.patching import rewritten
from tests.simulation.running import find_planted, passing, search
from tests.simulation.simulators import SIMULATORS


def test_the_engine_keeps_every_value_through_crashes():
    stats = sum((passing("blobs", seed).stats for seed in range(8)), Counter())
    assert min(stats[each] for each in ("collected", "ranges deleted", "references at the end")) > 5


@pytest.mark.parametrize("name", MUTATIONS)
def test_a_planted_bug_is_found(name):
    find_planted("blobs", name, range(300))


@pytest.mark.parametrize(
    ("name", "seed"),
    [*(("clusters", seed) for seed in (0, 2, 200)), ("archives", 0), ("recoveries", 0)],
)
def test_a_cluster_runs_on_blob_files(name, seed):
    assert passing(f"{name}-on-blobs", seed).stats["blob files at a start"] > 0


def test_a_log_that_is_cut_before_the_drain_is_found():
    hasty = rewritten(Checkpoints, "take", "await self._engine.drain()", "pass")
    with mock.patch.dict(SIMULATORS["clusters-on-blobs"].mutations, {"a hasty checkpoint": hasty}):
        assert search("clusters-on-blobs", "a hasty checkpoint", range(20))
