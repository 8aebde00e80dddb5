"""`.ci/release` runs what has not passed on the same inputs, and keeps only real passes.

The tests run a toy suite.
"""

import os
import shutil
import sys
from pathlib import Path

import pytest

from tests.gates import running
from tests.gates.__main__ import main
from tests.gates.parts import Command, Part
from tests.gates.repositories import ROOT, commit, write
from tests.gates.tree import Tree

NOTE = """
import os, pytest

def note(name):
    with open("build/ran", "a") as file:
        print(name, file=file)
    assert not os.path.exists(f"build/{name}-fails")
"""
TOY = {
    "product.py": "",
    "manual.md": "",
    "Makefile": ".venv/.with-sql:\n\t@:\n",
    ".ci/install-tools": "#!/bin/sh\n",
    ".venv/pyvenv.cfg": "version = 3.11.2\n",
    ".venv/lib/python3/site-packages/library-1.0.dist-info/METADATA": "",
    ".venv/bin/python": "#!/bin/sh\n"
    f'PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 PYTEST_PLUGINS=xdist.plugin exec "{sys.executable}" "$@"',
    "pytest.ini": "[pytest]\naddopts = --import-mode=importlib\npythonpath = .",
    "tests/__init__.py": "",
    "tests/conftest.py": "pytest_plugins = ['tests.gates.plugin']",
    "tests/support/__init__.py": NOTE,
    "tests/support/rig.py": "",
    "tests/damage/test_a.py": "from tests.support import note, rig\n"
    "def test_one(): note('a1')\ndef test_two(): note('a2')\n",
    "tests/damage/test_b.py": "from tests.support import note\ndef test_it(): note('b')\n",
    "tests/program.py": "from tests.support import note, rig\n"
    'if __name__ == "__main__": note("program")',
}
PROGRAM = Command(".venv/bin/python -m tests.program", "tests/program.py")
ALL = ["a1", "a2", "b", "program"]


@pytest.fixture(autouse=True)
def toy(head, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORATE_TEST_TOOLS", str(tmp_path))
    for name, text in TOY.items():
        write(name, text)
    Path("tests/gates").mkdir()
    for name in ("__init__.py", "plugin.py", "selection.py", "parts.py"):
        shutil.copy(ROOT / "tests/gates" / name, "tests/gates")
    shutil.copy(ROOT / "tests/support/long_tests.py", "tests/support")
    commit()


def release(*arguments, jobs=1):
    """Return the exit code, and what has run."""
    write("build/ran", "")
    code = main(list(arguments), {"damage": Part("", jobs, commands=(PROGRAM,))}, {})
    return code, sorted(Path("build/ran").read_text().split())


def append(name, text="\n# edited\n"):
    write(name, Path(name).read_text() + text)


@pytest.mark.parametrize("jobs", [1, 2])
def test_an_edit_repeats_what_uses_the_file_and_nothing_else(jobs):
    assert release(jobs=jobs) == (0, ALL)
    append("tests/damage/test_a.py")
    assert release(jobs=jobs) == (0, ["a1", "a2"])
    if jobs == 1:
        append("manual.md")
        commit()
        assert release() == (0, [])
        append("tests/support/rig.py")
        assert release() == (0, ["a1", "a2", "program"])
        append("product.py")
        assert release("--status") == (1, [])
        assert release() == (0, ALL)


def test_a_failure_is_repeated_alone_and_a_pass_after_it_is_an_open_fault(capsys):
    write("build/a1-fails")
    write("build/program-fails")
    assert release() == (1, ALL)
    Path("build/a1-fails").unlink()
    Path("build/program-fails").unlink()
    assert release() == (1, ["a1", "program"])
    printed = capsys.readouterr().out
    assert "passed only when repeated: tests/damage/test_a.py::test_one\n" in printed
    assert f"passed only when repeated: {PROGRAM.line}\n" in printed
    assert release() == (1, [])
    append("tests/support/rig.py")
    assert release() == (0, ["a1", "a2", "program"])


@pytest.mark.parametrize("jobs", [1, 2])
def test_only_a_test_that_ran_to_its_end_has_passed(jobs, capsys):
    write(
        "tests/damage/test_c.py",
        "import os, pytest\n"
        "@pytest.fixture\ndef bad_end():\n    yield\n    assert False\n"
        "def test_skips(): pytest.skip()\n"
        "@pytest.mark.xfail\ndef test_is_expected_to_fail(): assert False\n"
        "def test_fails_in_teardown(bad_end): pass\n"
        + ("def test_crashes(): os._exit(0)\n" if jobs > 1 else ""),
    )
    assert release(jobs=jobs)[0] == 1
    assert f"4 passed, {'2 skipped, 1 failed' if jobs == 1 else '2 skipped, 2 failed'}" in (
        capsys.readouterr().out.replace("2 failed, 2 skipped", "2 skipped, 2 failed")
    )


def test_a_run_that_was_killed_goes_on():
    append("tests/damage/test_a.py", "import os\ndef test_is_killed():\n")
    append("tests/damage/test_a.py", "    if os.path.exists('build/kill'): os.kill(os.getpid(), 9)")
    write("build/kill")
    assert release() == (1, ["a1", "a2", "program"])
    Path("build/kill").unlink()
    assert release() == (0, ["b"])


def test_results_are_kept_while_the_part_runs(tmp_path, monkeypatch):
    monkeypatch.setattr(running, "SAVED_EVERY_S", 0.05)
    write(
        "tests/damage/test_c.py",
        "import pathlib, time\ndef test_waits_for_the_record():\n"
        f"    cache = pathlib.Path({str(tmp_path)!r}, 'cache')\n"
        "    while not any('test_b.py' in each.read_text() for each in cache.rglob('*.jsonl')):\n"
        "        time.sleep(0.01)\n",
    )
    assert release() == (0, ALL)


def test_nothing_is_kept_if_a_file_changes_during_the_run_even_for_a_moment(capsys):
    write(
        "tests/damage/test_c.py",
        "import os, pathlib\ndef test_edits():\n    if os.path.exists('build/edit'):\n"
        "        for text in ('bug', ''): pathlib.Path('product.py').write_text(text)\n",
    )
    write("build/edit")
    assert release() == (1, ["a1", "a2", "b"])
    assert "have changed during the run" in capsys.readouterr().err
    Path("build/edit").unlink()
    assert release() == (0, ALL)


def test_nothing_is_kept_if_pytest_fails_outside_its_tests():
    append("tests/conftest.py", "\ndef pytest_sessionfinish(session):\n")
    append(
        "tests/conftest.py", "    if not session.config.option.collectonly: session.exitstatus = 1"
    )
    assert release() == release() == (1, ["a1", "a2", "b"])


def test_a_file_that_cannot_be_collected_fails_the_gate(capsys):
    write("tests/damage/test_c.py", "import no_such_module")
    assert release() == (1, [])
    assert "no_such_module" in capsys.readouterr().err


def test_the_shell_cannot_steer_a_run(monkeypatch):
    monkeypatch.setenv("PYTEST_ADDOPTS", "-k one")
    monkeypatch.setenv("PYTHONOPTIMIZE", "1")
    write("build/program-fails")
    assert release() == (1, ALL)


@pytest.mark.parametrize("change", ["python", "package", "tools", "root", "mode", "new file"])
def test_the_machine_is_among_the_inputs(change, tmp_path, monkeypatch):
    before = Tree()
    match change:
        case "python":
            write(".venv/pyvenv.cfg", "version = 3.11.3\n")
        case "package":
            (old,) = Path(".venv").rglob("*.dist-info")
            old.rename(old.with_name("library-1.1.dist-info"))
        case "tools":
            write(tmp_path / "versions", "curl 9")
        case "root":
            other_user = int(not os.geteuid())
            monkeypatch.setattr(os, "geteuid", lambda: other_user)
        case "mode":
            Path("product.py").chmod(0o755)
        case "new file":
            write("new.py")
    after = Tree()
    assert before.has_changed()
    assert not after.has_changed()
    digests = {tree.digest("tests/damage/test_b.py", needs_tools=True) for tree in (before, after)}
    assert len(digests) == 2


def test_what_installs_from_git_is_repeated_when_the_product_is_committed():
    def digest():
        return Tree().digest("tests/program.py", needs_tools=False, installs_last_commit=True)

    append("product.py")
    uncommitted = digest()
    commit()
    committed = digest()
    append("tests/damage/test_a.py")
    commit()
    assert uncommitted != committed == digest()


def test_a_part_without_checks_has_not_passed_and_an_unknown_one_is_refused(capsys):
    assert main(["--status"], {"faults": Part("")}, {}) == 1
    with pytest.raises(SystemExit, match="2"):
        release("damage", "third")
    assert "no such part: third" in capsys.readouterr().err
