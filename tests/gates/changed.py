"""Choose the tests for a change, say why, and run them: first `.ci/run`, then parts of `.ci/release`.

The change is all that differs from where this branch left the base: commits, uncommitted edits and untracked
files. tests/gates/areas.py maps paths to parts. The exit code is 0 if all that ran has passed.
"""

import argparse
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.gates.areas import AREAS, Area
from tests.gates.parts import PARTS
from tests.gates.selection import parts_of_file

FILES_SHOWN = 3
"""So many files are named for one reason, and the others are counted."""


def _is_test(file: str) -> bool:
    return file.endswith(".py") and Path(file).name.startswith("test_")


def _used_modules(text: str) -> Iterator[str]:
    """Yield the modules of `tests` that a text imports, or names in a string as for `python -m`."""
    for package, names in re.findall(r"from (tests[\w.]*) import (\([^)]*|.*)", text):
        yield from (f"{package}.{name}" for name in re.findall(r"\w+", names))
    for name in re.findall(r'(?:import |")(tests\.[\w.]+)', text):
        yield f"{name}.__main__"


class Suite:
    """The Python files below `tests/`, given as texts by their paths, and which of them uses which."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self._parts = {
            file: parts_of_file(file, text.__contains__)
            for file, text in texts.items()
            if _is_test(file)
        }
        self._users: dict[str, set[str]] = defaultdict(set)
        for file, text in texts.items():
            # Python loads the packages above a module, and pytest the `conftest.py` of each folder above a test.
            for module in {*_used_modules(text), file.removesuffix(".py")}:
                path = module.replace(".", "/")
                while path:
                    self._users[f"{path}.py"].add(file)
                    self._users[f"{path}/__init__.py"].add(file)
                    if _is_test(file) and file.startswith(f"{path}/"):
                        self._users[f"{path}/conftest.py"].add(file)
                    path = path.rpartition("/")[0]

    @classmethod
    def read(cls, root: Path) -> "Suite":
        paths = root.glob("tests/**/*.py")
        return cls({path.relative_to(root).as_posix(): path.read_text("utf-8") for path in paths})

    def tests_using(self, file: str) -> Iterator[str]:
        """Yield the test files that load a file.

        Data and scripts, which no test imports, count for all tests of the nearest folder that has any.
        """
        seen, waiting = {file}, [file]
        while waiting:
            each = waiting.pop()
            if each in self._parts:
                yield each
            waiting += self._users[each] - seen
            seen |= self._users[each]
        if file.startswith("tests/") and not _is_test(file) and not any(map(_is_test, seen)):
            for folder in list(Path(file).parents)[:-2]:
                if tests := [test for test in self._parts if test.startswith(f"{folder}/")]:
                    yield from tests
                    return

    def parts_of(self, file: str) -> set[str]:
        """Name the parts of both gates that have a test which uses a file."""
        return {part for test in self.tests_using(file) for part in self._parts[test]}


def areas_of(file: str, suite: Suite) -> list[Area]:
    """Return the areas that a file fits, and one more if tests use it."""
    areas = [area for area in AREAS if area.holds(file)]
    if parts := suite.parts_of(file):
        names = " ".join(name for name in PARTS if name in parts)
        areas.append(Area("tests, or what they use", "", names))
    return areas


def changed_files(base: str) -> list[str]:
    """Return the paths of the change. A renamed file counts under both names."""
    commands = (
        ["git", "diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--"],
        ["git", "ls-files", "-z", "--others", "--exclude-standard"],
    )
    listed = "".join(subprocess.check_output(command, text=True) for command in commands)
    return sorted(set(listed.split("\0")) - {""})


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
    return [name for name in PARTS if any(name in area.parts.split() for area in reasons)]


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
    parts = explain(files, Suite.read(Path()))
    command = f".ci/run && .ci/release {' '.join(parts)}" if parts else ".ci/run"
    print(f"\n{command}", flush=True)
    return 0 if options.list else subprocess.call(command, shell=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
