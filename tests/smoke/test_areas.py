"""`.ci/changed` knows the tests for every file of the repository, and has no rule in vain."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.gates.areas import AREAS, fits
from tests.gates.changed import Suite, explain
from tests.gates.inputs import Inputs
from tests.gates.parts import GATE

ROOT = Path(__file__).resolve().parents[2]
PATTERNS = [pattern for area in AREAS for pattern in area.paths.split()]
TOY_SUITE = {
    "tests/tool/__main__.py": "",
    "tests/cluster/conftest.py": "",
    "tests/cluster/faults/__init__.py": "",
    "tests/cluster/faults/script.py": "",
    "tests/support/deep.py": "",
    "tests/support/rig.py": "from tests.support import (\n    other,\n    deep,\n)",
    "tests/damage/test_a.py": "from tests.support.rig import Rig",
    "tests/cluster/test_b.py": '@pytest.mark.timed\ndef test_b(): run("-m", "tests.tool")',
    "tests/cluster/faults/test_c.py": "",
    "tests/simulation/test_d.py": "def test_a_planted_bug_is_found(): ...",
    "tests/simulation/test_e.py": "",
}


@pytest.fixture(scope="module")
def tracked():
    return subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")[:-1]


def test_every_tracked_file_is_in_an_area_or_used_by_a_test(tracked):
    suite = Suite(Inputs(tracked, lambda file: (ROOT / file).read_text("utf-8")))
    unused = [file for file in tracked if not suite.parts_of(file)]
    assert [file for file in unused if not any(area.holds(file) for area in AREAS)] == []


def test_every_pattern_fits_a_file(tracked):
    assert [each for each in PATTERNS if not any(fits(file, each) for file in tracked)] == []


def test_areas_name_only_parts_and_commands_that_exist():
    assert {part for area in AREAS for part in area.parts.split()} <= GATE.keys()
    targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    for command in (command for area in AREAS for command in area.by_hand):
        match command.split():
            case ["make", target, *_]:
                assert target in targets
            case ["python", "-m", package, *_]:
                assert (ROOT / package.replace(".", "/") / "__main__.py").exists()
            case words:
                assert (ROOT / words[0]).exists()


@pytest.mark.parametrize(
    ("file", "parts"),
    [
        ("tests/support/deep.py", "damage"),
        ("tests/tool/__main__.py", "cluster timed"),
        ("tests/cluster/conftest.py", "cluster timed faults"),
        ("tests/simulation/test_d.py", "simulation planted"),
        ("tests/simulation/test_e.py", "simulation"),
        ("tests/cluster/faults/script.py", "faults"),
        ("cli/backups/new.py", "cluster backups commands local programs simulation long chaos"),
        ("docs/understand/backups/new.md", ""),
    ],
)
def test_a_file_needs_the_parts_of_its_areas_and_of_the_tests_that_use_it(file, parts):
    suite = Suite(Inputs(TOY_SUITE, TOY_SUITE.__getitem__))
    assert set(explain([file], suite)) == set(parts.split())
