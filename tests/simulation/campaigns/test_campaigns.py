"""A campaign's verdict, and that probes and drawn limits cannot do nothing in silence."""

import ast
import subprocess
import sys
from collections import Counter

import pytest

from tests.simulation.campaigns.effects import declared_effects
from tests.simulation.campaigns.limits import LIMITS, MEMORY, drawn
from tests.simulation.campaigns.probes import PROBE, PRODUCT, ROOT, declared_probes, instrumented

CAMPAIGN = """
import os, sys
from tests.simulation.campaigns.campaign import ROOT, Campaign
from tests.simulation.campaigns.effects import took_effect
campaign = Campaign({{"one": lambda seed: took_effect("a"), "two": lambda seed: {}}}, 7)
campaign.run(0, 2)
sys.exit(not campaign.report({{"a": ROOT, "b": ROOT}}))
"""


def python(*arguments):
    return subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True)


@pytest.mark.parametrize(
    ("second", "exit_code", "said"),
    [
        ("took_effect('b')", 0, "2 seeds from 7 on, 0 failed; 2 of 2"),
        ("None", 1, "NEVER REACHED b"),
        ("took_effect('b') or 1 / 0", 1, "two --replay 7: ZeroDivisionError"),
        ("os._exit(0)", 1, "two --replay 7: its process died"),
    ],
)
def test_a_campaign_passes_only_if_all_seeds_do_and_everything_is_reached(second, exit_code, said):
    done = python("-c", CAMPAIGN.format(second))
    assert done.returncode == exit_code, done.stderr
    assert said in done.stdout


def test_the_command_counts_probes_and_effects_of_real_runs():
    done = python("-m", __package__, "0", "--only", "raft", "--first-seed", "1")
    assert done.returncode == 1
    assert "1 seeds from 1 on, 0 failed" in done.stdout, done.stdout + done.stderr
    for declared in (declared_probes(), declared_effects()):
        assert {f"NEVER REACHED {name}" in done.stdout for name, _ in declared} == {True, False}


def test_a_short_campaign_does_not_fail_for_what_it_has_not_reached():
    done = python("-m", __package__, "0", "--only", "raft", "--first-seed", "1", "--seeds-only")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "not reached: " in done.stdout


def test_each_probe_has_a_sentence_of_its_own_and_stands_where_a_statement_can():
    assert [
        name for name, count in Counter(n for n, _ in declared_probes()).items() if count > 1
    ] == []
    for path in (path for package in PRODUCT for path in (ROOT / package).rglob("*.py")):
        if count := (source := path.read_text()).count("# Probe"):
            assert len(PROBE.findall(source)) == count, path
            compile(instrumented(source), path, "exec")


def test_each_limit_is_drawn_and_is_read_only_when_it_is_needed():
    """A default argument or a derived constant would keep the product's own value."""
    assert {name for seed in range(60) for name in drawn(seed)} >= {MEMORY, *LIMITS}
    early = []
    for limit in (MEMORY, *LIMITS):
        *module, name = limit.split(".")
        tree = ast.parse(ROOT.joinpath(*module).with_suffix(".py").read_text())
        for node in ast.walk(tree):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                node.body = []
        uses = [type(node.ctx) for node in ast.walk(tree) if getattr(node, "id", "") == name]
        early += [limit] if uses != [ast.Store] else []
    assert early == []
