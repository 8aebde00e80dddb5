"""The manual's steps that switch security on and renew certificates, and the files of an earlier commit."""

import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Protocol

from tests.cluster.harness import ROOT
from tests.containers.inside import Inside, Report
from tests.containers.load import Figures
from tests.support.waiting import wait_until

RENEWED_S = 180.0
CLIENTS = 2


class Operated(Protocol):
    """A deployment as its operator handles it."""

    def secrets(self, *arguments: str) -> str:
        """Run `quorate-secrets`."""

    def quorate(self, *arguments: str) -> str:
        """Run `quorate` beside an admin."""

    def restart(self) -> object:
        """Restart every process, one at a time."""


def check_out(commit: str, directory: Path) -> Path:
    """Return a new folder below `directory` with the files of a commit."""
    folder = directory / "earlier"
    folder.mkdir()
    archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    return folder


def renew_certificates(deployment: Operated, inside: Inside, endpoint: str) -> None:
    """Return when a router shows its new certificate."""
    serial = partial(inside.run, "callers.py", "serial", endpoint)
    before = serial()
    deployment.secrets("run", "quorate", "certs", "renew", "certs")
    wait_until(lambda: serial() != before, RENEWED_S, "the new certificate is in use", 5.0)


def switch_over(deployment: Operated, inside: Inside, endpoint: str) -> None:
    """Secure an open cluster. No request may fail meanwhile."""
    plain = endpoint.replace("https:", "http:")
    report = Report()

    def measure(what: str, work: Callable[[], object], take: Callable[[], Figures]) -> None:
        began = time.monotonic()
        work()
        took_s = time.monotonic() - began
        print(f"{took_s:6.1f} s  {what}", flush=True)
        report.add(what, took_s, take())

    def enter(stage: str) -> None:
        deployment.secrets("stage", stage)
        deployment.restart()

    inside.run("smoke.py", plain, "fill", "kept")
    inside.run("smoke.py", plain, "table", "load")
    before = inside.run("smoke.py", plain, "digest", "kept")
    with inside.load(plain, "load", CLIENTS) as take:
        assert deployment.secrets("stage").strip() == "plain"
        measure("stage allow; clients as they were", partial(enter, "allow"), take)
    inside.sign_in(deployment.secrets("env"))
    with inside.load(endpoint, "load", CLIENTS) as take:
        measure("stage prefer; clients have a key and TLS", partial(enter, "prefer"), take)
        for mode in ("report", "enforce"):
            measure(f"auth mode {mode}", partial(deployment.quorate, "auth", "mode", mode), take)
        measure("stage require", partial(enter, "require"), take)
    print(report.render())
    print(inside.run("callers.py", "strangers", endpoint))
    assert inside.run("smoke.py", endpoint, "digest", "kept") == before
    assert not report.total()["failed"], "requests failed in spite of the SDK's repeats"
    assert not report.total()["lost"], "acknowledged and gone"
    print("verdict: the cluster went on as it was, and was switched over")
