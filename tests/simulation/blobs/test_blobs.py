"""A few seeds of the simulations of blob files, and that they notice every planted bug."""

from collections import Counter

import pytest

from storagenode.replicas.checkpoints import Checkpoints
from tests.simulation.blobs.runs import MUTATIONS
from tests.simulation.patching import rewritten
from tests.simulation.planted import Harm, find, find_bug
from tests.simulation.running import passing, reach
from tests.simulation.simulators import SIMULATORS


def test_the_engine_keeps_every_value_through_crashes():
    stats = sum((passing("blobs", seed).stats for seed in range(8)), Counter())
    assert min(stats[each] for each in ("collected", "ranges deleted", "references at the end")) > 5


@pytest.mark.parametrize("name", MUTATIONS)
def test_a_planted_bug_is_found(name):
    find_bug("blobs", name)


@pytest.mark.parametrize("name", ["clusters", "archives", "recoveries"])
def test_a_cluster_starts_on_blob_files(name):
    reach(f"{name}-on-blobs", "blob files at a start")


def test_a_planted_bug_that_cuts_the_log_before_the_drain_is_found():
    hasty = rewritten(Checkpoints, "take", "await self._engine.drain()", "pass")
    harm = Harm(r"error-logged: engine stands at \d+, checkpoint at")
    find(SIMULATORS["clusters-on-blobs"].simulate, hasty, harm)
