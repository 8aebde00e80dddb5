"""The digest of all that can change a result: the files that count for it, and what is installed."""

import os
import platform
import subprocess
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path

from tests.gates.inputs import Inputs

VENV = Path(".venv")


def _digest(texts: Iterable[str]) -> str:
    return sha256("\0".join(texts).encode()).hexdigest()[:20]


def git_paths(*arguments: str) -> set[str]:
    """Return the paths that a command of git lists."""
    command, *others = arguments
    return set(subprocess.check_output(["git", command, "-z", *others], text=True).split("\0")) - {
        ""
    }


def files_here() -> list[str]:
    """List the files below the working directory that git does not ignore, committed or not."""
    listed = git_paths("ls-files", "--cached", "--others", "--exclude-standard")
    return sorted(filter(os.path.isfile, listed))


def read_inputs(files: Iterable[str]) -> Inputs:
    """Read which of these files uses which."""
    return Inputs(files, lambda file: Path(file).read_text("utf-8"))


def _system() -> list[str]:
    """Describe the kernel, being root, the environment's Python, and its packages with their versions."""
    settings = (VENV / "pyvenv.cfg").read_text().splitlines()
    return [
        f"{platform.system()} {platform.release()} {platform.machine()} root={os.geteuid() == 0}",
        *(line for line in settings if line.startswith(("home", "version"))),
        *sorted(each.name for each in VENV.glob("lib/*/site-packages/*.dist-info")),
    ]


def _tools() -> str:
    """Return the versions of the programs beside Python, as `.ci/install-tools` has listed them."""
    folder = os.environ.get("QUORATE_TEST_TOOLS") or Path.home() / ".cache/quorate-test-tools"
    listed = Path(folder, "versions")
    return listed.read_text() if listed.exists() else ""


def _state() -> list[object]:
    """Return a value that differs after any edit, also after one that was undone. It reads no file's text."""
    stats = ((file, os.stat(file)) for file in files_here())
    files = [
        (file, each.st_ino, each.st_size, each.st_mtime_ns, each.st_mode) for file, each in stats
    ]
    return [files, _system(), _tools()]


class Tree:
    """The working directory and the machine, as they are when this object is made."""

    def __init__(self) -> None:
        self._state = _state()  # first, so that an edit while the files are read is noticed
        files = files_here()
        self._inputs = read_inputs(files)
        self._lines = {
            file: f"{file} {os.access(file, os.X_OK)} {sha256(Path(file).read_bytes()).hexdigest()}"
            for file in files
        }
        self._shared = _digest([*_system(), *(self._lines[file] for file in self._inputs.shared)])
        self._tools = _tools()
        self._own: dict[str, str] = {}

    def digest(self, file: str, *, needs_tools: bool, installs_last_commit: bool = False) -> str:
        """Return the digest for the tests of a file, or for the program that begins in it."""
        if file not in self._own:
            self._own[file] = _digest(self._lines[each] for each in sorted(self._inputs.of(file)))
        texts = [self._shared, self._own[file], self._tools if needs_tools else ""]
        if installs_last_commit:
            committed = subprocess.check_output(["git", "ls-tree", "-r", "HEAD"], text=True)
            shared = set(self._inputs.shared)
            texts += (line for line in committed.splitlines() if line.partition("\t")[2] in shared)
        return _digest(texts)

    def has_changed(self) -> bool:
        """Whether a file or an installation has been touched since."""
        try:
            return _state() != self._state
        except FileNotFoundError:  # between the listing and the look at a file
            return True
