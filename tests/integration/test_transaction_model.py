"""SPIN checks the model of the transaction protocol, whole and without each of its rules."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

MODEL = Path(__file__).parents[2] / "docs/understand/transactions.pml"

pytestmark = pytest.mark.needs("spin", "gcc")


def check(directory: Path, *definitions: str) -> str:
    """Return the report of a search through all states."""
    shutil.copy(MODEL, directory)
    for command in (
        ["spin", *definitions, "-a", MODEL.name],
        # Partial order reduction does not allow for `provided`.
        ["gcc", "-w", "-DSAFETY", "-DNOREDUCE", "-o", "pan", "pan.c"],
        ["./pan", "-w20"],
    ):
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_no_order_of_events_leaves_a_transaction_in_part(tmp_path):
    report = check(tmp_path)
    assert "errors: 0" in report, report
    assert not re.search("not completed|depth too small", report), report
    unreached = set(re.findall(r'pml:\d+, state \d+, "(.*)"', report))
    assert unreached == {"-end-"}, report


@pytest.mark.parametrize("rule", ["FENCE", "REPORT", "SURVEY", "FLOOR", "RECEIPT", "DRAIN"])
def test_each_rule_is_needed(tmp_path, rule):
    assert "assertion violated" in check(tmp_path, f"-DWITHOUT={rule}")
