"""The two gates and the campaign leave no test out."""

import json
import os
import re
import shutil
import subprocess
import sys
from fnmatch import fnmatchcase

import pytest

from tests.gates.parts import PARTS
from tests.gates.repositories import ROOT
from tests.gates.selection import CHANGE, QUICK, RULES, parts_of_file


@pytest.mark.timeout(900)
def test_every_test_belongs_to_a_part_that_runs(tmp_path):
    listed = tmp_path / "parts.json"
    command = [sys.executable, "-m", "pytest", "-qq", "--collect-only", f"--list-parts={listed}"]
    subprocess.run(command, cwd=ROOT, check=True)
    parts = json.loads(listed.read_text())
    with_tests = {part for part, _ in RULES}
    assert set(parts.values()) == with_tests <= {QUICK, CHANGE, *PARTS}
    assert [
        name for name, part in PARTS.items() if name not in with_tests and not part.commands
    ] == []
    # A file that was renamed must not leave its part unnoticed.
    patterns = [each for _, some in RULES for each in some if not each.startswith("@")]
    assert [p for p in patterns if not any(fnmatchcase(t, f"tests/{p}*") for t in parts)] == []
    # `--part` and `.ci/changed` must tell from a file's name and text every part that has one of its tests.
    for file, part in {(test.partition("::")[0], part) for test, part in parts.items()}:
        assert part in parts_of_file(file, (ROOT / file).read_text().__contains__), file


def test_the_first_gate_runs_its_two_parts():
    steps = re.findall(r"^step .*?(make test.*)", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    assert steps == ["make test", f"make test-part PART={CHANGE}"]
    (folders,) = re.findall(r"^QUICK := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert RULES[0] == (QUICK, tuple(f"{each.removeprefix('tests/')}/" for each in folders.split()))


def test_each_command_names_a_program_that_exists():
    programs = [command.program for part in PARTS.values() for command in part.commands]
    assert [each for each in programs if not (ROOT / each).is_file()] == []


@pytest.mark.parametrize("command", ["release --help", "changed --list --base HEAD"])
def test_asking_needs_neither_make_nor_an_installed_package(tmp_path, command):
    for program in ("bash", "dirname", "git"):
        (tmp_path / program).symlink_to(shutil.which(program))
    (tmp_path / "python3").write_text(f'#!/bin/sh\nexec "{sys.executable}" -S "$@"')
    (tmp_path / "python3").chmod(0o755)
    variables = os.environ | {"PATH": str(tmp_path)}
    assert subprocess.check_output(f".ci/{command}".split(), cwd=ROOT, env=variables)
