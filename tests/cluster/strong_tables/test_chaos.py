"""A short run of `make chaos-stretch`. It asserts what clients saw, and no times."""

import subprocess
import sys

from tests.cluster.harness import ROOT


def test_nothing_is_lost_with_a_region_or_in_a_conversion():
    done = subprocess.run(
        [sys.executable, "-m", "tests.chaos.stretch", "convert", "kill-silently", "convert"],
        cwd=ROOT, capture_output=True, text=True, timeout=900, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    assert "3 rounds" in done.stdout
