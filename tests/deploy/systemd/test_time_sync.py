"""The units start after NTP has set the clock, or after a bounded wait for it."""

import subprocess
from pathlib import Path

import pytest

UNITS = Path(__file__).parents[3] / "deploy" / "systemd"


@pytest.mark.parametrize(
    ("answers", "sleeps", "warns"),
    [("yes", 0, False), ("no no no yes", 3, False), ("no no no no yes", 3, True), ("", 0, True)],
    ids=["at once", "just in time", "too late", "timedatectl fails"],
)
def test_the_wait_ends_with_the_synchronisation_or_its_limit(tmp_path, answers, sleeps, warns):
    for name, body in ("timedatectl", 'read -r next && echo "$next"'), ("sleep", "echo slept"):
        (tmp_path / name).write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / name).chmod(0o755)
    result = subprocess.run(
        [UNITS / "wait-for-time", "3"],
        input="".join(f"{each}\n" for each in answers.split()),
        env={"PATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=True,
    )
    assert (result.stdout.count("slept"), bool(result.stderr)) == (sleeps, warns)
