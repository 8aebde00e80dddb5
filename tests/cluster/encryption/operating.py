"""The command `quorate` on a local cluster, and a search of its files."""

import json
import re
import subprocess
import sys

import grpc

from catalog.cluster_version import NEWEST
from proto import control_pb2, control_pb2_grpc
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


def end_upgrade(cluster):
    """Have the nodes adopt the newest cluster version now, as the admin does a minute after an upgrade."""
    for node in cluster.processes("storagenode"):
        with grpc.insecure_channel(node["grpc"]) as channel:
            control_pb2_grpc.StorageControlStub(channel).ClusterVersion(
                control_pb2.ClusterVersionRequest(adopt=NEWEST), timeout=60, wait_for_ready=True
            )


def places_with(folder, *texts):
    """Return the kinds of files below a folder that hold one of the texts, compressed or not."""
    above = r"^(?:[a-z]+-[a-z]+-\d/)?(?:storage-[^/]+/)?"
    return {re.sub(above, "", name).partition("/")[0] for name in found(folder, texts)}
