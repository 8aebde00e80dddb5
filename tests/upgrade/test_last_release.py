"""A cluster of the previous release is upgraded under load, process by process."""

import subprocess
import sys

import pytest

from tests.cluster.harness import ROOT


@pytest.mark.timeout(900)
def test_a_rolling_upgrade_loses_nothing():
    command = [sys.executable, "-m", "tests.upgrade", "--clients=2", "--rounds=5"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "upgrade: nothing is lost" in done.stdout
