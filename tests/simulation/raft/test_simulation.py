"""A few seeds of each configuration on each network, the planted bugs, and that a seed decides its run."""

from dataclasses import replace
from itertools import cycle

import pytest

from tests.simulation.planted import find_bug
from tests.simulation.raft.mutations import BUGS
from tests.simulation.raft.run import CONFIGURATIONS, NETWORKS, report
from tests.simulation.raft.workloads import simulate
from tests.simulation.running import output_of

SEEDS = range(4)


@pytest.mark.parametrize(
    "network",
    ["stale", "fifo", "unordered"],
)
@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_invariants_hold(name, network):
    options = replace(CONFIGURATIONS[name], network=network)
    for seed in SEEDS:
        try:
            simulate(seed, options)
        except Exception:  # noqa: BLE001 - run again with its trace
            pytest.fail(report(seed, options))


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug):
    find_bug("raft", bug)


def digests():
    """Return the digest of a trace of each configuration. They take the networks in turn."""
    return [
        simulate(1, replace(options, network=network), is_tracing=True).digest()
        for options, network in zip(CONFIGURATIONS.values(), cycle(NETWORKS))
    ]


def test_traces_depend_on_neither_the_process_nor_its_hashes():
    code = f"from {__name__} import digests; print(*digests())"
    assert output_of(code, hash_seed=12345).split() == digests()
