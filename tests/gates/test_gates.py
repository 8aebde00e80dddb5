"""The two gates leave no test out, and `.ci/release` tells the truth about what has passed."""

import os
import re
import subprocess
import sys
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from tests.gates.__main__ import main
from tests.gates.parts import PARTS, Part
from tests.gates.selection import RULES

ROOT = Path(__file__).resolve().parents[2]
TOY_PARTS = {
    "first": Part(("echo first >>build/ran",), needs_tools=False),
    "second": Part(("test ! -e build/broken", "echo second >>build/ran"), needs_tools=False),
}


def collected(arguments):
    command = [sys.executable, "-m", "pytest", *arguments, "--collect-only", "-n0"]
    lines = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return [line for line in lines if line.startswith("tests/") and "::" in line]


def arguments_of_pytest(make_command):
    """Ask make how it would call pytest, without the variables of a make that runs this test."""
    command, variables = [*make_command.split(), "--dry-run"], {"PATH": os.environ["PATH"]}
    printed = subprocess.check_output(command, cwd=ROOT, text=True, env=variables)
    (arguments,) = re.findall(r"python -m pytest (.*)", printed)
    return arguments.split()


@pytest.mark.timeout(900)
def test_the_two_gates_together_run_every_test_once():
    steps = re.findall(r"^step .*?(make test.*)", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    steps += [each for part in PARTS.values() for each in part.commands if "make test" in each]
    everything = collected(["-q", "--long"])
    run = [test for step in steps for test in collected(arguments_of_pytest(step))]

    def by_function(tests):  # some cases have another ID in each process
        return Counter(test.partition("[")[0] for test in tests)

    assert len(run) == len(set(run))
    assert by_function(run) == by_function(everything)
    # A file that was renamed must not leave its gate unnoticed.
    patterns = [each for _, some in RULES for each in some if not each.startswith("@")]
    assert [p for p in patterns if not any(fnmatchcase(t, f"tests/{p}*") for t in run)] == []


def test_contributing_says_when_to_run_each_part():
    rows = re.findall(r"^\|.*", (ROOT / "CONTRIBUTING.md").read_text(), re.MULTILINE)
    named = set(re.findall(r"`([\w-]+)`", "".join(rows)))
    assert {re.sub(r"\d+$", "1", name) for name in PARTS} <= named


def commit():
    who = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    subprocess.check_call(["git", "add", "."])
    subprocess.check_call(["git", *who, "commit", "-qm.", "--allow-empty", "--no-gpg-sign"])
    return subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], text=True).strip()


@pytest.fixture
def head(tmp_path, monkeypatch):
    """The commit of a new repository, which is the working directory."""
    monkeypatch.chdir(tmp_path)
    subprocess.check_call(["git", "init", "-q"])
    Path(".gitignore").write_text("build/\n")
    Path("build").mkdir()
    return commit()


def test_a_release_goes_on_with_the_parts_that_have_not_passed(head, capsys):
    Path("build/broken").touch()
    assert main(["second", "first"], TOY_PARTS) == 1
    assert re.search(
        f"first +passed on {head}.*\nsecond +FAILED on {head}", capsys.readouterr().out
    )
    assert main(["--status"], TOY_PARTS) == 1
    Path("build/broken").unlink()
    assert main([], TOY_PARTS) == 0
    assert Path("build/ran").read_text() == "first\nsecond\n"
    assert main(["--status"], TOY_PARTS) == 0


def test_a_pass_counts_only_for_its_commit(head, capsys):
    assert main([], TOY_PARTS) == 0
    newer = commit()
    assert main(["first"], TOY_PARTS) == 0
    assert main(["--status"], TOY_PARTS) == 1
    assert re.search(
        f"first +passed on {newer}.*\nsecond +passed on {head}", capsys.readouterr().out
    )


def test_a_later_failure_takes_a_pass_back(head):
    assert main([], TOY_PARTS) == 0
    Path("build/broken").touch()
    assert main(["second"], TOY_PARTS) == 1
    assert main(["--status"], TOY_PARTS) == 1


@pytest.mark.parametrize("is_changed_before", [True, False])
def test_a_pass_on_changed_files_counts_for_no_commit(head, is_changed_before):
    parts = {"only": Part(("touch changed",), needs_tools=False)}
    if is_changed_before:
        Path("changed").touch()
    assert main([], parts) == 0
    assert main(["--status"], parts) == 1
    Path("changed").unlink()
    assert main(["--status"], parts) == 1


def test_an_unknown_part_is_refused_before_any_runs(head, capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["first", "third"], TOY_PARTS)
    assert "no such part: third" in capsys.readouterr().err
    assert not Path("build/ran").exists()
