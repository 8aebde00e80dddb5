"""Every rule of replication in place, and missed when it is taken out; the document tells of the same rules."""

from pathlib import Path

import pytest

from tests.simulation.options import Violation
from tests.simulation.patching import mutated
from tests.simulation.raft.mutations import BUGS
from tests.simulation.raft.rules import BEGIN, DOCUMENT, END, RULES, table
from tests.simulation.raft.scenarios import directed_faults

ROOT = Path(__file__).resolve().parents[3]
ALL = [rule for rules in RULES.values() for rule in rules]
DIRECTED = [rule for rule in ALL if rule.scenario is not None]
ENDS_EARLY = {
    **dict.fromkeys(
        (
            "stickiness", "own_promise", "quiet_time", "takeover_asked_by_another", "lease_rests_on_the_echo",
            "longer_promise_stands", "promise_within_the_quiet_time", "promise_outlives_a_rest",
            "closed_link_ends_no_promise", "lease_ends_on_transfer", "suspended_voter",
            "lease_needs_acks_during_a_sync", "restart_during_a_sync",
        ),
        "lease-outlives-election",
    ),
    "restart_stands_on_the_checkpoint": "fatal: A group 1: IndexError",
    "followers_sync_under_writes": "commit-without-majority",
    "damaged_file": "log-matching",
}  # fmt: skip
"""A scenario returns the harm that it looks for. In these a checker may see it first, with this violation."""


@pytest.mark.parametrize("rule", DIRECTED, ids=lambda rule: rule.scenario.__name__)
def test_a_rule_is_in_place_and_its_removal_is_detected(rule):
    assert rule.scenario() == ""
    if not rule.off:
        return
    with mutated(rule.off):
        try:
            assert rule.scenario()
        except Violation as violation:
            if not str(violation).startswith(ENDS_EARLY.get(rule.scenario.__name__, ())):
                raise


@pytest.mark.parametrize("rule", [r for r in ALL if r.scenario is None], ids=lambda r: r.said)
def test_what_shows_a_rule_elsewhere_exists(rule):
    if rule.by_chance:
        assert rule.by_chance in BUGS
        return
    path, _, name = rule.test.partition("::")
    assert f"def {name}(" in (ROOT / path).read_text()


def test_a_suspended_leader_needs_a_clock_that_goes_on():
    assert directed_faults.suspended_leader() == ""
    assert directed_faults.suspended_leader(has_boot_clock=False) != ""


def test_the_document_has_the_rules():
    told = DOCUMENT.read_text().partition(BEGIN)[2].partition(END)[0]
    assert told == table(), "python -m tests.simulation.raft.rules --write"
