"""Whole simulated clusters whose only faults are disks that stall, one at a time and all at once."""

from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.workload import simulate
from tests.simulation.planted import Harm, find, planted
from tests.simulation.raft.broken import LEASE_BY_SENDING
from tests.simulation.running import reach


def _only_stalls(fate):
    fate._repeat(0.4, fate._hang_disk)
    fate._repeat(0.4, fate._stall_disks)


ONLY_STALLS = (Fate, "begin", _only_stalls)


def test_a_cluster_gets_over_stalls():
    with planted(ONLY_STALLS):
        reach("clusters", "hung disks", "stalls of all disks")


def test_a_planted_bug_is_found():
    """The bug is a lease that a syncing leader renews without acks."""
    find(simulate, LEASE_BY_SENDING, Harm("leases-overlap", aim=ONLY_STALLS))
