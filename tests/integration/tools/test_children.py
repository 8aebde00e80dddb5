"""The prefixes with which tests start their servers."""

import subprocess
import sys

from tests.cluster.harness import ROOT, is_alive
from tests.support.waiting import wait_until

PARENT = """
import subprocess, sys
from tests.support.children import DYING_WITH_PARENT
child = "import os, signal; print(os.getpid(), flush=True); signal.pause()"
subprocess.run([*DYING_WITH_PARENT, sys.executable, "-c", child])
"""


def test_a_command_runs_until_its_parent_is_killed():
    with subprocess.Popen(
        [sys.executable, "-c", PARENT], cwd=ROOT, stdout=subprocess.PIPE
    ) as parent:
        try:
            child = int(parent.stdout.readline())
            assert is_alive(child)
        finally:
            parent.kill()
    wait_until(lambda: not is_alive(child), 10, "the child has ended")
