"""The command `quorate` on a local cluster, and a search of its files."""

import json
import re
import subprocess
import sys

from tests.cluster.harness import ROOT
from tests.support.stored_bytes import found
from tests.support.waiting import wait_until


def quorate(cluster, *arguments):
    """Return the output of a command that must succeed."""
    command = [sys.executable, "-m", "admin", *arguments, "--data-dir", str(cluster.data_dir)]
    done = subprocess.run(
        command, cwd=ROOT, capture_output=True, text=True, timeout=240, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def encryption_of(cluster):
    return json.loads(quorate(cluster, "encryption", "--json"))


def wait_until_settled(cluster, timeout_s=120):
    wait_until(lambda: not encryption_of(cluster)["work"], timeout_s, "all keys settled", 1.0)


def places_with(folder, *texts):
    """Return the kinds of files below a folder that hold one of the texts, compressed or not."""
    above = r"^(?:[a-z]+-[a-z]+-\d/)?(?:storage-[^/]+/)?"
    return {re.sub(above, "", name).partition("/")[0] for name in found(folder, texts)}
