"""Runs the model checker SPIN."""

import re
import shutil
import subprocess
from pathlib import Path


def search(model: Path, directory: Path, *definitions: str) -> str:
    """Return the report of a search through all states."""
    shutil.copy(model, directory)
    for command in (
        ["spin", *definitions, "-a", model.name],
        # Partial order reduction does not allow for `provided`.
        ["gcc", "-w", "-DSAFETY", "-DNOREDUCE", "-o", "pan", "pan.c"],
        ["./pan", "-w22"],
    ):
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def assert_no_error(report: str) -> None:
    """Fail unless a search has seen all states, and no error."""
    assert "errors: 0" in report, report
    assert not re.search("not completed|depth too small", report), report
