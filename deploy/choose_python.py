"""Print the Python to make the environment with: the one on the PATH, or a clearly quicker one of the system.

`make` asks it, unless PYTHON says which. An interpreter that was built without optimisation, as pyenv does
unless told otherwise, takes an eighth more CPU and up to twice as much; its build flags
do not tell, so a loop is timed. A Python for which plyvel has a wheel comes before all others.

Runs on any Python 3, with its standard library alone.
"""

import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path

# Debian's and most other Linuxes' own; Homebrew's.
SYSTEM = ("/usr/bin/python3", "/usr/local/bin/python3", "/opt/homebrew/bin/python3")
# The trial fails on a Python that cannot make a virtual environment with pip in it, or is no version for Quorate.
TRIAL = """
import os, sys, time, ensurepip, venv
assert {oldest} <= sys.version_info[:2] <= {newest}
try:
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
except (AttributeError, OSError):
    pass
class Adder:
    def __init__(self, first):
        self.first = first
    def add(self, second):
        return self.first + second
def loop():
    begun = time.process_time()
    adder, found = Adder(1), dict()
    for number in range(50_000):
        found[str(number % 100)] = adder.add(number)
    return time.process_time() - begun
print(sum(loop() for _ in range(30)))
"""
# Less is not worth another interpreter than the one that its user expects.
CLEARLY = 0.95


def versions() -> "list[tuple[int, int]]":
    """The versions of Python that Quorate can be installed with, as pyproject.toml says, oldest first."""
    text = (Path(__file__).resolve().parent.parent / "pyproject.toml").read_text(encoding="utf-8")
    found = re.search(r'^requires-python = ">=3\.(\d+),<3\.(\d+)"', text, re.MULTILINE)
    assert found, "pyproject.toml says which versions"
    return [(3, minor) for minor in range(int(found[1]), int(found[2]))]


def versions_text() -> str:
    """Those versions for people: `3.11 to 3.15`."""
    return " to ".join(f"{major}.{minor}" for major, minor in (versions()[0], versions()[-1]))


def versions_with_plyvel(system: str, machine: str) -> "list[tuple[int, int]]":
    """The versions on which pyproject.toml brings plyvel as a wheel, on Linux or macOS, oldest first."""
    oldest = 11 if (system, machine) == ("linux", "x86_64") else 12
    return [(3, minor) for minor in range(oldest, 15)]


def seconds(pythons: "list[str]", wanted: "list[tuple[int, int]]") -> "dict[str, float]":
    """Return each Python's CPU seconds for the trial; infinite if it is none of `wanted` or has no venv module.

    A virtual machine's speed can halve from one second to the next. So all trials run at the same time, and on
    Linux on the same core, where such a change slows them alike.
    """
    code = TRIAL.format(oldest=wanted[0], newest=wanted[-1])
    trials = [
        subprocess.Popen([python, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        for python in pythons
    ]
    taken = {}
    for place, trial in enumerate(trials):
        printed = trial.communicate()[0]
        taken[pythons[place]] = float(printed) if trial.returncode == 0 else float("inf")
    return taken


def choose(wanted: "list[tuple[int, int]]") -> "str | None":
    """The path's own Python stands where no other is clearly quicker; None: there is none of these versions."""
    own = shutil.which("python3") or sys.executable
    others = [
        python
        for python in SYSTEM
        if os.access(python, os.X_OK) and os.path.realpath(python) != os.path.realpath(own)
    ]
    taken = seconds([own, *others], wanted)
    taken[own] *= CLEARLY
    best = min(taken, key=lambda python: taken[python])
    if taken[best] < float("inf"):
        return best
    named = (shutil.which(f"python{major}.{minor}") for major, minor in reversed(wanted))
    taken = seconds([python for python in named if python], wanted)
    return next((python for python in taken if taken[python] < float("inf")), None)


def main() -> int:
    """Print it, or say on stderr what is missing."""
    with_plyvel = versions_with_plyvel(sys.platform, platform.machine())
    python = choose(with_plyvel) or choose(versions())
    if python is None:
        newest = ".".join(map(str, with_plyvel[-1]))
        print(  # noqa: T201
            f"Quorate needs Python {versions_text()} with its venv module, and found none.\n"
            "The system's packages may have one (Debian, Ubuntu: python3-venv),"
            f" or `uv python install {newest}` gets one.\n"
            "If it is not on the PATH: make run PYTHON=/its/path",
            file=sys.stderr,
        )
        return 1
    print(python)  # noqa: T201
    return 0


if __name__ == "__main__":
    sys.exit(main())
