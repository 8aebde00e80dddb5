"""Processes that somebody starts by hand, beside a cluster or without one."""

import re
import subprocess
import sys
from contextlib import contextmanager

from tests.cluster.harness import ROOT, http_get
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

QUORATE = (sys.executable, "-m", "admin")


@contextmanager
def started(log, *arguments, grpc="127.0.0.1:0"):
    """Run a process on free ports, with its output in a file."""
    ports = f"--grpc-listen={grpc}", "--metrics-listen=127.0.0.1:0"
    with (
        log.open("wb") as out,
        subprocess.Popen([*QUORATE, *arguments, *ports], cwd=ROOT, stdout=out, stderr=out) as made,
    ):
        try:
            yield made
        finally:
            made.terminate()


def _refusals(cluster):
    pages = "".join(http_get(each["metrics"], 20)[1] for each in cluster.processes("storagenode"))
    return sum(map(float, re.findall(r"^quorate_tls_refused_total\S* (\S+)", pages, re.M)))


def serves_a_stray_router(cluster, log):
    """Start a router without any key on the cluster's ports; return whether it is let in or refused."""
    catalog = ",".join(each["address"] for each in cluster.processes("storagenode"))
    listen = f"127.0.0.1:{free_ports(1)[0]}"
    before = _refusals(cluster)
    with started(log, "router", "--auth=open", f"--catalog={catalog}", f"--http-listen={listen}"):
        wait_until(
            lambda: "catalog loaded" in log.read_text() or _refusals(cluster) > before,
            60,
            "an answer of the storage nodes",
        )
        if "catalog loaded" in log.read_text():
            return True
        assert http_get(f"http://{listen}/readyz")[0] != 200
        return False
