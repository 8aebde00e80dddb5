"""A few seeds of whole simulated clusters; `make simulate` runs more."""

import os
import subprocess
import sys

import pytest

from tests.simulation.clusters.workload import simulate
from tests.simulation.running import find_planted, passing

CONVERSIONS = """
from tests.simulation.scenes.strong_tables.conversions import TABLE, A, B, C, converting
with converting(4, seed=2) as work:
    work.regions.make_strong(TABLE, A)
    work.regions.make_regional(TABLE, A)
    print(",".join({B, C}), work.regions.world.digest)
"""


def output_of(code, hash_seed):
    """Run code in another process, which has other hashes of strings."""
    environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed)}
    return subprocess.check_output([sys.executable, "-c", code], env=environment, text=True)


@pytest.mark.parametrize("seed", range(5))
def test_invariants_hold(seed):
    passing("clusters", seed)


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


@pytest.mark.parametrize("bug", ["ack before fsync", "a forgotten request is taken for a new one"])
def test_a_planted_bug_is_found(bug):
    find_planted("clusters", bug, range(20))
