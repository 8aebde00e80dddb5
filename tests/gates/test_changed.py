"""`.ci/changed` runs what a diff needs."""

import subprocess
from pathlib import Path

import pytest

from tests.gates import changed
from tests.gates.repositories import commit, write


@pytest.fixture
def base(head):
    """A commit with a few files, and with gates that only note their calls."""
    for gate in ("run", "release"):
        write(
            f".ci/{gate}", f'#!/bin/sh\necho {gate} "$@" >>build/ran\ntest ! -e build/{gate}-fails'
        )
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
