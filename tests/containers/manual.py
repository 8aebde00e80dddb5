"""Runs the commands of a page of the manual as its reader would: one block after the other, in one shell.

A block is named by a comment before it, such as `<!-- step: save -->` or `<!-- file: production.yaml -->`.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from tests import NO_AWS_ACCOUNT
from tests.cluster.harness import ROOT
from tests.support.waiting import wait_until

STEP_S = 1200.0
"""The longest that a block may take. The manual gives `helm install` 15 minutes."""
REMINDER = "THE MASTER KEY IS NOT SAVED YET"
SAVED_COPY = "quorate-secrets.json"
_NAMED_BLOCK = re.compile(r"<!-- (\w+): (\S+) -->\n```\w+\n(.*?)```", re.DOTALL)


def blocks_of(page: str, kind: str, own: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the blocks of one kind on a page of docs/run, by name.

    Args:
        page: The file's name.
        kind: `step`, `file` or `values`.
        own: What stands in the place of the page's example names. Each must be on the page.
    """
    text = (ROOT / "docs" / "run" / page).read_text()
    for example, replacement in (own or {}).items():
        assert example in text, f"{page} no longer says {example}"
        text = text.replace(example, replacement)
    return {name: block for its_kind, name, block in _NAMED_BLOCK.findall(text) if its_kind == kind}


class Shell:
    """A bash in `folder` that keeps its variables and functions. Leaving it ends what it has in the background."""

    def __init__(self, folder: Path, prelude: str) -> None:
        """`prelude` has the commands that lead programs to the test's own engine, context and ports."""
        self.folder = folder
        self._log, self._script, self._done = (folder / f".{n}" for n in ("log", "script", "done"))
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("QUORATE_", "AWS_"))}
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        with self._log.open("ab") as log:
            self._bash = subprocess.Popen(
                ["bash", "-e", "-o", "pipefail"],
                cwd=folder,
                env=inherited | NO_AWS_ACCOUNT | {"PATH": path},
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                text=True,
                start_new_session=True,
            )
        self.run(prelude)

    def run(self, commands: str) -> str:
        """Run commands, of which each must succeed. Returns what they print on both outputs."""
        assert self._bash.stdin is not None
        start = self._log.stat().st_size
        self._done.unlink(missing_ok=True)
        self._script.write_text(commands)
        script, done = (shlex.quote(str(each)) for each in (self._script, self._done))
        self._bash.stdin.write(f"source {script} </dev/null; : >{done}\n")
        self._bash.stdin.flush()
        wait_until(
            lambda: self._done.exists() or self._bash.poll() is not None, STEP_S, commands, 0.1
        )
        printed = self._log.read_bytes()[start:].decode(errors="replace")
        assert self._done.exists(), f"{commands}\nfailed after it had printed:\n{printed}"
        return printed.strip()

    def refusal(self, commands: str) -> str:
        """Run commands, of which one must fail. Returns what they print."""
        return self.run(f"set +e\n(set -e\n{commands}\n)\nstatus=$?\nset -e\n[ $status != 0 ]")

    def application(self, *arguments: str, name: str = "application.py") -> str:
        """Run a program of this folder with the shell's key and CA. Returns its last line."""
        program = Path(__file__).with_name(name)
        return self.run(shlex.join(["python", str(program), *arguments])).splitlines()[-1]

    def __enter__(self) -> "Shell":
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self._bash.pid, signal.SIGKILL)
        self._bash.communicate()
