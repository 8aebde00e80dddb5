"""A seed decides the run of whole simulated clusters, and their planted bugs are found."""

import pytest

from tests.simulation.clusters.mutations.all_rules import MUTATIONS
from tests.simulation.clusters.mutations.joint import JOINT_MUTATIONS
from tests.simulation.clusters.workload import simulate
from tests.simulation.planted import find_bug
from tests.simulation.running import output_of

CONVERSIONS = """
from tests.simulation.scenes.strong_tables.conversions import TABLE, A, B, C, converting
with converting(4, seed=2) as work:
    work.regions.make_strong(TABLE, A)
    work.regions.make_regional(TABLE, A)
    print(",".join({B, C}), work.regions.world.digest)
"""


def test_a_seed_replays_exactly():
    first, second = simulate(6, is_tracing=True), simulate(6, is_tracing=True)
    assert list(first.trace) == list(second.trace)
    assert (first.digest, first.stats) == (second.digest, second.stats)
    code = "from tests.simulation.clusters.workload import simulate; print(simulate(6).digest)"
    assert int(output_of(code, hash_seed=12345)) == first.digest


def test_conversions_replay_in_whatever_order_a_set_has_the_regions():
    orders, digests = zip(*(output_of(CONVERSIONS, each).split() for each in (1, 8)), strict=True)
    assert orders[0] != orders[1]
    assert digests[0] == digests[1]


@pytest.mark.parametrize("bug", MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("clusters", bug)


@pytest.mark.parametrize("bug", JOINT_MUTATIONS)
def test_a_planted_bug_of_transactions_in_one_entry_is_found(bug):
    find_bug("transactions", bug)
