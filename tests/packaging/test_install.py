"""`make run` finds a Python that Quorate can be installed with, and says what it does or what is missing."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cluster.harness import ROOT

CHOOSE = "import choose_python, sys; choose_python.SYSTEM = (); sys.exit(choose_python.main())"


def _python(folder: Path, name: str, command: str) -> None:
    path = folder / name
    path.write_text(f"#!/bin/sh\n{command}\n")
    path.chmod(0o755)


def _run(code: str, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", code],
        cwd=ROOT / "deploy", env=environment, capture_output=True, text=True, check=False,
    )  # fmt: skip


def test_another_python_of_the_path_is_taken_if_the_first_is_too_new(tmp_path):
    _python(tmp_path, "python3", "exit 1")
    name = f"python3.{sys.version_info.minor}"
    _python(tmp_path, name, f'exec {sys.executable} "$@"')
    assert _run(CHOOSE, PATH=str(tmp_path)).stdout == f"{tmp_path / name}\n"


@pytest.mark.parametrize(("seconds", "chosen"), [(0.94, "system"), (0.96, "python3")])
def test_the_systems_python_is_taken_only_if_it_is_clearly_quicker(tmp_path, seconds, chosen):
    _python(tmp_path, "python3", "echo 1")
    _python(tmp_path, "system", f"echo {seconds}")
    code = CHOOSE.replace("= ()", f"= [{str(tmp_path / 'system')!r}]")
    assert _run(code, PATH=str(tmp_path)).stdout == f"{tmp_path / chosen}\n"


@pytest.mark.parametrize(("other", "chosen"), [(13, "python3.13"), (15, "python3")])
def test_a_python_that_brings_plyvel_comes_first_and_another_will_do(tmp_path, other, chosen):
    for name, minor in (("python3", 15), (f"python3.{other}", other)):
        pretend = f"import ensurepip, sys, venv; sys.version_info = (3, {minor})"
        _python(tmp_path, name, f'exec {sys.executable} -c "{pretend}$2"')
    assert _run(CHOOSE, PATH=str(tmp_path)).stdout == f"{tmp_path / chosen}\n"


@pytest.mark.parametrize(
    ("has_plyvel", "compiler", "told"),
    [
        ("true", "false", r""),
        ("false", "true", r"compiling plyvel.* s\n"),
        ("false", "false", r"compiling plyvel.* failed\ngoing on without it.*\n"),
    ],
)
def test_plyvel_is_compiled_if_it_is_missing_and_that_may_fail(has_plyvel, compiler, told):
    code = f"import install; install.compile_plyvel({has_plyvel!r}, [{compiler!r}])"
    done = _run(code, PATH=os.defpath)
    assert done.returncode == 0, done.stderr
    assert re.fullmatch(told, done.stdout)


def test_what_is_missing_is_said_in_a_few_lines(tmp_path):
    _python(tmp_path, "python3", "exit 1")
    done = _run(CHOOSE, PATH=str(tmp_path))
    assert done.returncode == 1
    assert done.stderr.startswith("Quorate needs Python 3.")
    assert "Traceback" not in done.stderr


def test_installing_with_another_version_is_refused_before_anything_is_made(tmp_path):
    code = (
        "import install, sys; install.versions = lambda: [(3, 9)];"
        f"sys.argv = ['install', {str(tmp_path / 'venv')!r}]; sys.exit(install.main())"
    )
    done = _run(code)
    assert done.returncode == 1
    assert "set PYTHON=" in done.stderr
    assert not (tmp_path / "venv").exists()


@pytest.mark.parametrize(
    ("code", "told"),
    [
        ("print('fetched')", r"trying \.\.\. \d+ s\n"),
        ("import sys; sys.exit('no network')", r"trying \.\.\. failed\nno network\n"),
    ],
    ids=["works", "fails"],
)
def test_each_step_has_a_line_and_a_failure_its_reason(code, told):
    command = [sys.executable, "-c", code]
    step = f"""
import install
try:
    install.run("trying", {command!r})
except install.StepFailed as failure:
    print(failure, end="")
"""
    assert re.fullmatch(told, _run(step).stdout)
