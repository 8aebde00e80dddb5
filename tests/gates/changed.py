"""Choose the tests for a change, say why, and run them: first `.ci/run`, then parts of `.ci/release`.

The change is all that differs from where this branch left the base: commits, uncommitted edits and untracked
files. tests/gates/areas.py maps paths to parts. The exit code is 0 if all that ran has passed.
"""

import argparse
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

from tests.gates.areas import AREAS, Area
from tests.gates.inputs import Inputs, is_test
from tests.gates.parts import GATE
from tests.gates.selection import parts_of_file
from tests.gates.tree import files_here, git_paths, read_inputs

FILES_SHOWN = 3
"""So many files are named for one reason, and the others are counted."""


class Suite:
    """The test files, with the parts that run them and the files below `tests/` that they use."""

    def __init__(self, inputs: Inputs) -> None:
        self._parts: dict[str, set[str]] = defaultdict(set)
        for test, text in inputs.texts.items():
            if is_test(test):
                parts = parts_of_file(test, text.__contains__)
                for file in inputs.of(test):
                    self._parts[file] |= parts
        for name, part in GATE.items():
            for command in part.commands:
                for file in inputs.of(command.program):
                    self._parts[file].add(name)

    def parts_of(self, file: str) -> set[str]:
        """Name the parts of both gates in which something uses a file below `tests/`."""
        return self._parts[file] if file.startswith("tests/") else set()


def areas_of(file: str, suite: Suite) -> list[Area]:
    """Return the areas that a file fits, and one more if tests use it."""
    areas = [area for area in AREAS if area.holds(file)]
    if parts := suite.parts_of(file):
        names = " ".join(name for name in GATE if name in parts)
        areas.append(Area("tests, or what they use", "", names))
    return areas


def changed_files(base: str) -> list[str]:
    """Return the paths of the change. A renamed file counts under both names."""
    differing = git_paths("diff", "--name-only", "--no-renames", "--merge-base", base, "--")
    return sorted(differing | git_paths("ls-files", "--others", "--exclude-standard"))


def explain(files: list[str], suite: Suite) -> list[str]:
    """Print what the files need and why, and return the parts of `.ci/release`."""
    reasons = defaultdict(list)
    for file in files:
        areas = areas_of(file, suite)
        if not areas and Path(file).exists():
            areas = [Area("in no area of tests/gates/areas.py", "")]
        for area in areas:
            reasons[area].append(file)
    for area, some in reasons.items():
        more = f" and {len(some) - FILES_SHOWN} more" if len(some) > FILES_SHOWN else ""
        print(f"{area.name}: {', '.join(some[:FILES_SHOWN])}{more}")
        print(f"  parts: {area.parts or 'none'}")
        for command in area.by_hand:
            print(f"  by hand: {command}")
    return [name for name in GATE if any(name in area.parts.split() for area in reasons)]


def main(argv: list[str]) -> int:
    """Do what the command line asks for, and return the exit code."""
    parser = argparse.ArgumentParser(prog=".ci/changed", description=__doc__)
    parser.add_argument("--base", default="main", help="branch or commit to compare with (main)")
    parser.add_argument("--list", action="store_true", help="run and install nothing")
    options = parser.parse_args(argv)
    try:
        files = changed_files(options.base)
    except subprocess.CalledProcessError:
        parser.error(f"git cannot compare with {options.base}. Name a branch or commit with --base")
    if not files:
        print(f"nothing differs from {options.base}")
        return 0
    parts = explain(files, Suite(read_inputs(files_here())))
    command = f".ci/run && .ci/release {' '.join(parts)}" if parts else ".ci/run"
    print(f"\n{command}", flush=True)
    return 0 if options.list else subprocess.call(command, shell=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
