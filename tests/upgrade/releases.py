"""An earlier commit, taken from git history and made ready to run."""

import subprocess
import sysconfig
import venv
from pathlib import Path

from tests.cluster.harness import ROOT

PREVIOUS = "f7c2a87fd"
"""Release 1.0.0rc3: the only one whose processes run beside today's."""
SECOND_CANDIDATE = "15a9db39"
"""Release 1.0.0rc2. Today's code opens what it has stored, once all its processes are stopped."""
FIRST_CANDIDATE = "f4a6a62e"
"""Release 1.0.0rc1, of which the same holds."""


def python_of(source: Path) -> str:
    """The interpreter that runs the code which `check_out` put into `source`."""
    return str(source / ".venv" / "bin" / "python")


def check_out(commit: str, source: Path) -> None:
    """Put a commit's code into a new directory, with an environment that borrows today's libraries.

    A link to today's environment would not do: `quorate up` starts its processes with `python -P`, which ignores
    the working directory, so they would import today's code.

    Raises:
        SystemExit: The clone does not have the commit.
    """
    code = subprocess.run(["git", "archive", commit], cwd=ROOT, check=False, capture_output=True)
    if code.returncode:
        raise SystemExit(
            f"this clone has no commit {commit}; a shallow one needs `git fetch --unshallow`"
        )
    source.mkdir()
    subprocess.run(["tar", "--extract"], cwd=source, check=True, input=code.stdout)
    venv.create(source / ".venv", symlinks=True)
    [packages] = source.glob(".venv/lib/*/site-packages")
    (packages / "release.pth").write_text(f"{source}\n{sysconfig.get_path('purelib')}\n")
    python = python_of(source)
    subprocess.run([python, "setup.py", "--quiet", "build_proto"], cwd=source, check=True)
    # These imports also leave bytecode, which all processes of a cluster would otherwise compile at the same time.
    program = "import admin.main, router.main, storagenode.main; print(admin.__file__)"
    found = subprocess.check_output([python, "-P", "-c", program], text=True)
    assert Path(found.strip()).is_relative_to(source), f"{commit} would run {found}"
