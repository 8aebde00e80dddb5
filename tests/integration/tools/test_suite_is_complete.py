"""A green run means that the tests ran: pytest collects all of them, and none skips unnoticed."""

import re
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from tests.local.testing.repeat import ROOT, run_pytest
from tests.support.long_tests import LONG_TESTS

DEFINES_A_TEST = re.compile(r"^ *(async )?def test_|^class Test[A-Z]", re.MULTILINE)
INHERITED = {"tests/contracts/object_stores.py"}
"""Files whose tests run in the classes that inherit them."""

SKIPS = """
import pytest

def test_passes(): pass
def test_call(): pytest.skip("no")
def test_import(): pytest.importorskip("no_such_module")
@pytest.mark.skipif(True, reason="no")
def test_marker(): pass
@pytest.mark.xfail(reason="no")
def test_xfail(): assert False
@pytest.mark.parametrize("case", [])
def test_no_cases(case): pass
"""
LISTED = """
import pytest

@pytest.mark.parametrize("reason", ["amazon.ion has no wheel for this Python", "other"], ids=["a", "b"])
def test_ion(reason): pytest.skip(reason)
"""


def run(folder: Path, files: dict[str, str], *arguments: str) -> tuple[int, dict[str, str]]:
    """Run these files with the suite's plugins. Returns the exit code and each test's outcome."""
    markers = "[pytest]\nmarkers =\n long\n needs\n"
    for name, text in {"pytest.ini": markers, **files}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    plugins = ("-p", "tests.support.not_run", "-p", "tests.support.tools")
    done = run_pytest(folder, "-rA", *plugins, *arguments, PYTHONPATH=str(ROOT))
    lines = re.findall(r"^(PASSED|FAILED|ERROR) (?:\S+::)?(\S+)", done.stdout, re.MULTILINE)
    return done.returncode, {name: outcome for outcome, name in lines}


def test_every_file_with_tests_is_collected(pytestconfig):
    def is_collected(path: Path) -> bool:
        return path.name.startswith("test_") and not any(
            fnmatchcase(folder, pattern)
            for folder in path.parent.parts
            for pattern in pytestconfig.getini("norecursedirs")
        )

    uncollected = {
        str(path.relative_to(ROOT))
        for path in (ROOT / "tests").rglob("*.py")
        if "node_modules" not in path.parts
        and not is_collected(path.relative_to(ROOT))
        and DEFINES_A_TEST.search(path.read_text())
    }
    assert uncollected == INHERITED


@pytest.mark.parametrize("test", LONG_TESTS)
def test_a_long_test_exists(test):
    path, name = test.split("::")
    assert f"def {name}(" in (ROOT / path).read_text()


@pytest.mark.parametrize("arguments", [(), ("-p", "xdist.plugin", "-n1")], ids=["alone", "xdist"])
def test_a_skip_that_is_not_listed_fails(tmp_path, arguments):
    files = {
        "test_skips.py": SKIPS,
        "test_module.py": "import pytest\npytest.skip('no', allow_module_level=True)",
        "tests/unit/datamodel/files/test_reading.py": LISTED,
    }
    assert run(tmp_path, files, "--continue-on-collection-errors", *arguments) == (
        pytest.ExitCode.TESTS_FAILED,
        {
            "test_passes": "PASSED",
            "test_call": "FAILED",
            "test_import": "FAILED",
            "test_marker": "ERROR",
            "test_xfail": "FAILED",
            "test_no_cases[NOTSET]": "ERROR",
            "test_module.py": "ERROR",
            "test_ion[b]": "FAILED",
        },
    )


def test_a_test_that_needs_a_program_fails_without_it(tmp_path):
    code = "import pytest\n" + "".join(
        f"@pytest.mark.needs({program!r})\ndef test_{name}(): pass\n"
        for name, program in (("there", sys.executable), ("missing", "no-such-program"))
    )
    outcomes = {"test_there": "PASSED", "test_missing": "ERROR"}
    assert run(tmp_path, {"test_it.py": code}) == (1, outcomes)


def test_the_long_tests_are_printed():
    command = [sys.executable, "-m", "tests.support.not_run"]
    printed = subprocess.check_output(command, cwd=ROOT, text=True)
    assert all(test in printed for test in LONG_TESTS)
