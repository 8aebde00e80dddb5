"""A process that starts again keeps nothing open but its standard streams."""

import subprocess
import sys

AGAIN = """
import os, resource, sys
from runtime.process.lifetime import start_again

if "IS_AGAIN" not in os.environ:
    os.environ["IS_AGAIN"] = "1"
    for number in (3, 200):
        os.dup2(1, number)  # inheritable, as a C library leaves its files
    if sys.argv[1:]:
        resource.setrlimit(resource.RLIMIT_NOFILE, (4, 4))
    start_again()
print([number for number in range(256) if os.path.exists(f"/dev/fd/{number}")])
"""


def run(*arguments: str) -> tuple[int, str]:
    command = [sys.executable, "-c", AGAIN, *arguments]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False
    )
    return done.returncode, done.stdout


def test_no_descriptor_outlives_a_new_start():
    assert run() == (0, "[0, 1, 2]\n")


def test_a_process_that_cannot_start_again_ends():
    assert run("without descriptors") == (74, "")
