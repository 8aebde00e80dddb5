"""A short matrix of seeds, directed scenarios, and rules that must be missed when they are switched off."""

import json
from dataclasses import replace

import pytest

from tests.simulation.raft import replays
from tests.simulation.raft.mutations import BUGS, MUTATIONS, Mutation, search
from tests.simulation.raft.run import CONFIGURATIONS, report
from tests.simulation.raft.workloads import simulate
from tests.simulation.seeds.recorded import find_seed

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


def test_a_seed_replays_exactly():
    options = replace(CONFIGURATIONS["members"], network="unordered")
    first = simulate(5, options, is_tracing=True)
    second = simulate(5, options, is_tracing=True)
    assert list(first.trace) == list(second.trace)
    assert first.stats == second.stats


@pytest.mark.parametrize("name", MUTATIONS)
def test_a_planted_bug_is_found_in_a_world_made_for_it(name):
    find_seed("raft", name, range(60), lambda seed: search(MUTATIONS[name], [seed]))


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_found(name):
    """The seed that finds the bug finds nothing without it."""
    bug = BUGS[name]
    found = find_seed("raft", name, range(300), lambda seed: search(bug, [seed]))
    assert search(Mutation((), bug.options), [found]) is None


def test_a_clock_that_stops_in_suspension_is_detected():
    options = replace(CONFIGURATIONS["suspended"], has_boot_clock=False)
    assert search(Mutation((), options), range(20)) is not None


def test_traces_are_those_of_other_machines():
    recorded = json.loads(replays.RECORDED.read_text())
    hint = (
        "if the change was meant to alter traces: python -m tests.simulation.raft.replays --record"
    )
    for name in list(recorded["traces"])[::7]:
        configuration, network, seed = name.split("/")
        digest = replays.trace_digest(configuration, network, int(seed))
        assert digest == recorded["traces"][name], hint
