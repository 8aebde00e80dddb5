"""Runs a `quorate` command as a person at a terminal would."""

import os
import shlex
import subprocess
import sys
import threading

from tests import NO_AWS_ACCOUNT
from tests.cluster.harness import ROOT
from tests.support.waiting import wait_until

PATIENCE_S = 120.0


class Command:
    """A `quorate` command whose output the test waits for, and whose prompts it answers."""

    def __init__(
        self, words: list[str], program=(sys.executable, "-m", "admin"), **variables
    ) -> None:
        self.lines: list[str] = []
        inherited = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "QUORATE_"))}
        keys = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
        self.process = subprocess.Popen(
            [*program, *words],
            cwd=ROOT,
            env=inherited | keys | NO_AWS_ACCOUNT | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def await_text(self, text: str, patience_s: float = PATIENCE_S) -> None:
        def has_it() -> bool:
            is_running = self._reader.is_alive()
            is_there = any(text in line for line in self.lines)
            assert is_there or is_running, f"it has ended without {text!r}"
            return is_there

        wait_until(has_it, patience_s, text, 0.01)

    def answer(self, text: str) -> None:
        print(text, file=self.process.stdin, flush=True)

    def exit_code(self) -> int:
        code = self.process.wait(PATIENCE_S)
        self._reader.join()
        return code

    def close(self) -> None:
        self.process.kill()
        self._reader.join()
        with self.process:
            print(f"\n$ quorate {shlex.join(self.process.args[3:])}\n", *self.lines, sep="", end="")

    def _read(self) -> None:
        for line in self.process.stdout:
            self.lines.append(line)
