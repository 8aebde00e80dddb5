"""The manual's step that renews certificates, and the files of an earlier commit."""

import subprocess
from functools import partial
from pathlib import Path
from typing import Protocol

from tests.cluster.harness import ROOT
from tests.containers.inside import Inside
from tests.support.waiting import wait_until

RENEWED_S = 180.0


class Operated(Protocol):
    """A deployment as its operator handles it."""

    def secrets(self, *arguments: str) -> str:
        """Run `quorate-secrets`."""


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
