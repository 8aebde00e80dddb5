"""A `quorate function-runner` as a process."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.cluster.harness import ROOT
from tests.support.waiting import wait_until


class RunnerProcess:
    """A `quorate function-runner` with its socket and its temporary files in one folder."""

    def __init__(self, folder):
        self.folder, self.socket = folder, folder / "socket"
        self.command = [
            sys.executable,
            "-m",
            "quorate",
            "function-runner",
            f"--socket={self.socket}",
        ]
        self.start()

    def start(self):
        variables = os.environ | {"TMPDIR": str(self.folder)}
        self.process = subprocess.Popen(self.command, cwd=ROOT, env=variables)
        wait_until(self._listens, 60, "the runner listens")

    def _listens(self):
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(str(self.socket)) == 0

    def kill(self):
        self.process.kill()
        self.process.wait()

    def unpacked(self):
        return [*self.folder.glob("quorate-function-runner-*/*")]


@contextmanager
def running_runner():
    """Yield a runner that must stop in order, and leave no code behind."""
    with tempfile.TemporaryDirectory() as folder:  # pytest's own paths are too long for a socket
        started = RunnerProcess(Path(folder))
        try:
            yield started
        finally:
            started.process.send_signal(signal.SIGTERM)
        assert started.process.wait(60) == 0
        assert not started.unpacked()
