"""Plays each kind of fault once. A mixed run of a few minutes would leave some kinds out, by chance."""

import re
import subprocess
import sys

import pytest

from tests.chaos.faults import FAULTS
from tests.chaos.stretch.rounds import KINDS
from tests.cluster.harness import ROOT

pytestmark = pytest.mark.timeout(1800)

OF_BLOBS = ["kill-in-blobs"]
"""The faults that need a cluster whose items lie in blob files."""


def play(*arguments: str) -> str:
    command = [sys.executable, "-m", *arguments]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("flag", "faults"),
    [
        ("--all-features", [each for each in FAULTS if each not in OF_BLOBS]),
        ("--large-items", OF_BLOBS),
    ],
    ids=["all-features", "large-items"],
)
def test_one_cluster(flag, faults):
    printed = play("tests.chaos", flag, "--rounds=1", *faults)
    assert re.findall(r"^skipped .*", printed, re.MULTILINE) == []
    assert f"\n{len(faults)} faults in " in printed


def test_three_regions_with_strong_tables():
    # The second conversion goes the other way.
    rounds = (*KINDS, "convert")
    assert f"\n{len(rounds)} rounds in " in play("tests.chaos.stretch", *rounds)
