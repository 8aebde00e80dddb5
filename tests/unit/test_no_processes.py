"""The guard of this folder against processes is in force."""

import subprocess

import pytest


def test_starting_a_process_fails_a_unit_test():
    with pytest.raises(pytest.fail.Exception, match="tests/integration"):
        subprocess.run(["sh", "-c", ":"], check=True)
