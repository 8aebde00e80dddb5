"""Whole simulated clusters whose only faults are disks that stall, one at a time and all at once."""

import pytest

from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.workload import simulate
from tests.simulation.options import Violation
from tests.simulation.patching import mutated
from tests.simulation.raft.broken import LEASE_BY_SENDING
from tests.simulation.running import passing
from tests.simulation.seeds.recorded import find_seed

BUG = "a lease that a syncing leader renews without acks"


@pytest.fixture(autouse=True)
def only_stalls(monkeypatch):
    def begin(fate):
        fate._repeat(0.4, fate._hang_disk)
        fate._repeat(0.4, fate._stall_disks)

    monkeypatch.setattr(Fate, "begin", begin)


def finds_bug(seed):
    with mutated((LEASE_BY_SENDING,)):
        try:
            simulate(seed)
        except Violation as violation:
            return violation.kind == "leases-overlap"
    return False


def test_a_planted_bug_is_found():
    """The seed that finds a lease which outlasts its acks passes without that bug."""
    seed = find_seed("stalled-disks", BUG, range(20), finds_bug)
    stats = passing("clusters", seed).stats
    assert stats["hung disks"]
    assert stats["stalls of all disks"]
