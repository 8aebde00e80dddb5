"""Plays each kind of fault once. A mixed run of a few minutes would leave some kinds out, by chance."""

import re
import subprocess
import sys

import pytest

from tests.chaos.faults import FAULTS
from tests.chaos.stretch.rounds import KINDS
from tests.cluster.harness import ROOT

pytestmark = pytest.mark.timeout(1800)


def play(*arguments: str) -> str:
    command = [sys.executable, "-m", *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_a_cluster_with_all_features():
    printed = play("tests.chaos", "--all-features", "--rounds=1", *FAULTS)
    assert re.findall(r"^skipped .*", printed, re.MULTILINE) == []
    assert f"\n{len(FAULTS)} faults in " in printed


def test_three_regions_with_strong_tables():
    # The second conversion goes the other way.
    rounds = (*KINDS, "convert")
    assert f"\n{len(rounds)} rounds in " in play("tests.chaos.stretch", *rounds)
