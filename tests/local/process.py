"""`quorate local` as a process, for tests that reach it through its ports."""

import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

from tests.cluster.harness import ROOT
from tests.support import serving

INSTALLED_VARIABLE = "QUORATE_TEST_INSTALLED"
"""Names the `quorate` command of an installation, which then runs instead of the source tree."""
_INSTALLED = os.environ.get(INSTALLED_VARIABLE)
_QUORATE = (_INSTALLED,) if _INSTALLED else (sys.executable, "-m", "quorate")
COMMAND = (*_QUORATE, "local", "--http-port", "0", "--grpc-port", "0")
READY = re.compile(r"quorate: ready - DynamoDB endpoint (\S+), gRPC (\S+)\n")


class Ports(NamedTuple):
    http: str
    grpc: str


class Local(NamedTuple):
    """A running server; `http` and `grpc` are those of its first region."""

    http: str
    grpc: str
    regions: list[Ports]
    process: subprocess.Popen


@contextmanager
def running_local(*flags: str, cwd=ROOT, python: str = "") -> Iterator[Local]:
    """A ready server. Unless the test ends it, it must stop in order and have logged no exception.

    `python` is the interpreter of another commit, from `tests.upgrade.releases`.
    """
    start = (python, "-P", "-m", "quorate", *COMMAND[len(_QUORATE) :]) if python else COMMAND
    command = [*start, "--parent-pid", str(os.getpid()), *flags]
    environment = {**os.environ, "PYTHONPATH": "" if _INSTALLED or python else str(ROOT)}
    with tempfile.TemporaryFile("w+") as log, ExitStack() as stack:
        serving.watch(log, log)
        stack.callback(serving.release, log)
        with subprocess.Popen(
            command, cwd=cwd, env=environment, stdout=subprocess.PIPE, stderr=log, text=True
        ) as process:
            try:
                regions = _read_ports(process.stdout)
                if regions:
                    yield Local(*regions[0], regions, process)
                was_ended = process.returncode is not None
            finally:
                process.terminate()
        log.seek(0)
        logged = log.read()
    assert was_ended or process.returncode == 0, logged
    assert "Traceback" not in logged, logged


def _read_ports(lines: Iterator[str]) -> list[Ports]:
    announced, found = 0, []
    for line in lines:
        announced += line.startswith("quorate: region ")
        if ready := READY.fullmatch(line):
            found.append(Ports(*ready.groups()))
            if len(found) >= announced:
                break
    return found
