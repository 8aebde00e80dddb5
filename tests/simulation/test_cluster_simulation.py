"""A few seeds of whole simulated clusters; `make simulate` runs more."""

import os
import subprocess
import sys

import pytest

from tests.simulation.clusters.workload import simulate
from tests.simulation.running import find_planted, passing


@pytest.mark.parametrize("seed", range(5))
def test_invariants_hold(seed):
    passing("clusters", seed)


def test_a_seed_replays_exactly():
    first, second = simulate(6, is_tracing=True), simulate(6, is_tracing=True)
    assert list(first.trace) == list(second.trace)
    assert (first.digest, first.stats) == (second.digest, second.stats)
    # In another process, with other hashes of strings.
    code = "from tests.simulation.clusters.workload import simulate; print(simulate(6).digest)"
    environment = {**os.environ, "PYTHONHASHSEED": "12345"}
    elsewhere = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True
    )
    assert int(elsewhere.stdout) == first.digest


@pytest.mark.parametrize("bug", ["ack before fsync", "a forgotten request is taken for a new one"])
def test_a_planted_bug_is_found(bug):
    find_planted("clusters", bug, range(20))
