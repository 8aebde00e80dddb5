"""The command `quorate` on a local cluster, and a search of its files."""

import json
import re
import subprocess
import sys
from contextlib import suppress

from datamodel.compression import zstd
from tests.cluster.harness import ROOT, wait_until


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
    found = set()
    for file in folder.rglob("*"):
        with suppress(FileNotFoundError, IsADirectoryError):
            data = file.read_bytes()
            if data.startswith(b"QRA\x01"):
                data = zstd.decompress(data[20:])
            if any(text in data or text.decode() in file.name for text in texts):
                name = re.sub(
                    r"^(?:[a-z]+-[a-z]+-\d/)?(?:storage-[^/]+/)?", "", str(file.relative_to(folder))
                )
                found.add(name.partition("/")[0])
    return found
