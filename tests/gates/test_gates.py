"""The two gates leave no test out, `.ci/release` says what has passed, and `.ci/changed` runs what a diff needs."""

import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from tests.gates import changed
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
    by_step = [(step, collected(arguments_of_pytest(step))) for step in steps]
    run = [test for _, tests in by_step for test in tests]

    def by_function(tests):  # some cases have another ID in each process
        return Counter(test.partition("[")[0] for test in tests)

    assert len(run) == len(set(run))
    assert by_function(run) == by_function(everything)
    # A file that was renamed must not leave its gate unnoticed.
    patterns = [each for _, some in RULES for each in some if not each.startswith("@")]
    assert [p for p in patterns if not any(fnmatchcase(t, f"tests/{p}*") for t in run)] == []
    # `.ci/changed` must tell from a file's text every part in which pytest has found one of its tests.
    suite = changed.Suite.read(ROOT)
    for step, tests in by_step:
        for part in re.findall(r"PART=(\S+)", step):
            files = {test.partition("::")[0] for test in tests}
            assert [file for file in files if part not in suite.parts_of(file)] == [], part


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


def write(name, text="changed"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


@pytest.fixture
def base(head):
    """A commit with a few files, and with gates that only note their calls."""
    for gate in ("run", "release"):
        write(
            f".ci/{gate}", f'#!/bin/sh\necho {gate} "$@" >>build/ran\ntest ! -e build/{gate}-fails'
        )
        Path(f".ci/{gate}").chmod(0o755)
    for name in ("cli/edited.py", "cli/deleted.py", "cli/renamed.py", "raft/untouched.py"):
        write(name, name)
    return commit()


def test_a_diff_has_all_that_differs_from_where_the_branch_left_its_base(base):
    write("raft/only_on_the_base.py")
    newer = commit()
    subprocess.check_call(["git", "checkout", "-q", base])
    Path("cli/renamed.py").rename("cli/new name é.py")
    commit()
    write("cli/staged.py")
    subprocess.check_call(["git", "add", "."])
    Path("cli/deleted.py").unlink()
    for name in ("cli/edited.py", "cli/untracked.py", "build/ignored"):
        write(name)
    names = ("deleted", "edited", "new name é", "renamed", "staged", "untracked")
    assert changed.changed_files(newer) == [f"cli/{name}.py" for name in names]


@pytest.mark.parametrize(
    ("file", "failing", "code", "ran"),
    [
        ("cli/edited.py", "none", 0, "run\nrelease cluster commands\n"),
        ("cli/edited.py", "release", 1, "run\nrelease cluster commands\n"),
        ("cli/edited.py", "run", 1, "run\n"),
        ("CHANGELOG.md", "none", 0, "run\n"),
        ("build/ignored", "none", 0, ""),
    ],
)
def test_a_change_runs_the_first_gate_and_then_its_parts(base, file, failing, code, ran):
    write(file)
    write(f"build/{failing}-fails")
    write("build/ran", "")
    assert changed.main(["--base", base]) == code
    assert Path("build/ran").read_text() == ran


def test_a_list_says_why_and_runs_nothing(base, capsys):
    for name in ("cli/edited.py", "tests/fuzz/__main__.py", "unknown/file"):
        write(name)
    assert changed.main(["--base", base, "--list"]) == 0
    printed = capsys.readouterr().out
    assert "commands: cli/edited.py\n  parts: cluster commands\n" in printed
    assert "by hand: make fuzz\n" in printed
    assert "in no area of tests/gates/areas.py: unknown/file\n" in printed
    assert printed.endswith("\n.ci/run && .ci/release cluster commands\n")
    assert not Path("build/ran").exists()


def test_an_unknown_base_is_refused(base, capsys):
    with pytest.raises(SystemExit, match="2"):
        changed.main(["--base", "nowhere"])
    assert "cannot compare with nowhere" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["release --help", "changed --list --base HEAD"])
def test_asking_needs_neither_make_nor_an_installed_package(tmp_path, command):
    for program in ("bash", "dirname", "git"):
        (tmp_path / program).symlink_to(shutil.which(program))
    (tmp_path / "python3").write_text(f'#!/bin/sh\nexec "{sys.executable}" -S "$@"')
    (tmp_path / "python3").chmod(0o755)
    variables = os.environ | {"PATH": str(tmp_path)}
    assert subprocess.check_output(f".ci/{command}".split(), cwd=ROOT, env=variables)
