"""Three regions and their stretch cluster as `quorate up --regions` runs them, with real delays between them."""

import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import combinations
from pathlib import Path
from typing import Any, Final
from unittest import mock

from tests.cluster.fault_table import create_table
from tests.cluster.harness import ROOT, LocalCluster, http_get, is_alive, signal_pid
from tests.cluster.regions import ONE_NODE, Stretched, running_stretched
from tests.cluster.workload import REGION_AT
from tests.support.children import DYING_WITH_PARENT
from tests.support.strong_tables import REGIONS
from tests.support.waiting import wait_until

PAIRS: Final = tuple(combinations(REGIONS, 2))
ROUND_TRIPS_MS: Final = (40, 150, 110)
"""Between the regions of each of `PAIRS`."""
BACK_S: Final = 90.0
"""How long a region may take to start again, or a conversion to end, on a machine that may be busy."""
EFFECT_S: Final = 15.0
"""How long a fault may take to show its effect."""


class Installation:
    """The running processes, and the faults of whole regions. A fault without effect raises `AssertionError`.

    Attributes:
        endpoints: The URL of each region.
        clients: A boto3 client for each region.
        stretch: The stretch cluster.
    """

    def __init__(self, running: Stretched, control: str) -> None:
        self.endpoints = {name: region.http for name, region in running.regions.items()}
        self.clients = running.clients
        self.stretch = running.stretch
        self._regions = running.regions
        self._control = control

    def ask_proxy(self, *request: object) -> Any:
        """Call a method of `proxy.Proxy`."""
        with socket.socket(socket.AF_UNIX) as control:
            control.connect(self._control)
            control.sendall(json.dumps(request).encode() + b"\n")
            return json.loads(control.recv(64))

    def cut(self, *pairs: Sequence[str]) -> None:
        """Cut the links between these pairs of regions, and mend all others."""
        self.ask_proxy("cut", pairs)

    def cut_off(self, region: str) -> None:
        """Cut both links of a region."""
        self.cut(*(pair for pair in PAIRS if region in pair))

    def mend(self) -> None:
        """Mend all links, once the cut has been seen to hold data back."""
        wait_until(lambda: self.ask_proxy("held_bytes"), EFFECT_S, "the cut holds data back")
        self.cut()

    def check_clocks(self) -> None:
        """Check that every process has read its region's wall clock, and so has the hook."""
        for region in REGIONS:
            for cluster, name in self._processes(region):
                proof = Path(f"{self._control}.clock-{cluster.pid(name)}")
                wait_until(proof.exists, EFFECT_S, f"{name} of {region} reads its region's clock")

    def kill(self, region: str) -> None:
        """Kill -9 of all processes of a region at once, those of the stretch cluster too."""
        processes = self._processes(region)
        for cluster, name in processes:
            assert is_alive(cluster.pid(name)), f"{name} of {region} had ended before its kill"
            signal_pid(cluster.pid(name), signal.SIGKILL)
        for cluster, name in processes:
            cluster.kill(name)  # waits until it is gone

    def restart(self, region: str) -> None:
        """Start the processes of a killed region, and wait until they are ready."""
        for cluster, name in self._processes(region):
            assert not is_alive(cluster.pid(name)), f"{name} of {region} has outlived its kill"
            # Linux shares a busy machine between sessions, and the supervisor gives each process its own.
            cluster.restart(name, prefix=DYING_WITH_PARENT)
        for cluster, name in self._processes(region):
            cluster.wait_process_ready(name, BACK_S)

    def leaderships(self) -> Counter[str]:
        """Return how many groups of the stretch cluster each region leads."""
        found: Counter[str] = Counter()
        for node in self.stretch.processes("storagenode"):
            lines = http_get(node["metrics"], 10.0)[1].splitlines()
            roles = (line for line in lines if line.startswith("quorate_storagenode_raft_role{"))
            found[node["az"]] += sum('role="leader"} 1' in line for line in roles)
        return +found

    def create(self, name: str, region: str, partitions: int) -> None:
        """Create a regional table with the key `pk`, and wait until it is active."""
        create_table(self._regions[region], partitions, name)

    def _processes(self, region: str) -> list[tuple[LocalCluster, str]]:
        own = self._regions[region]
        shared = [(self.stretch, name) for name in self.stretch.share_of(region)]
        return [*shared, *((own, each["name"]) for each in own.processes())]


def tracebacks(directory: Path) -> list[str]:
    """Return a sentence for each log of an installation that has a traceback. No fault excuses one."""
    logs = (directory / "log", *sorted(directory.glob("*/up.log")))
    return [f"{path} has a traceback" for path in logs if b"Traceback (most" in path.read_bytes()]


@contextmanager
def far_apart(
    directory: Path, round_trips_ms: Sequence[int], clocks_s: Mapping[str, float]
) -> Iterator[Installation]:
    """Run an installation whose preferred region is the first one.

    Args:
        directory: Gets the data and the logs.
        round_trips_ms: Between the regions of each of `PAIRS`.
        clocks_s: By how much the wall clocks of a region are wrong.
    """
    links = [(*pair, ms / 1000) for pair, ms in zip(PAIRS, round_trips_ms, strict=True)]
    flags = (*ONE_NODE, "--no-restart", "--preferred-zone", REGIONS[0])
    flags += ("--stretch-round-trip-ms", str(max(round_trips_ms)))
    # The path of a Unix socket must be short.
    with tempfile.TemporaryDirectory(prefix="quorate-") as short:
        control = f"{short}/proxy"
        variables = {
            "PYTHONPATH": str(Path(__file__).parent / "hook"),
            "STRETCH_PROXY": control,
            "STRETCH_CLOCKS": json.dumps({name: clocks_s.get(name, 0.0) for name in REGIONS}),
        }
        command = [sys.executable, "-m", "tests.chaos.stretch.proxy"]
        with subprocess.Popen(
            [*command, control, str(directory), json.dumps(links)],
            cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True,
        ) as proxy:  # fmt: skip
            assert proxy.stdout is not None
            assert proxy.stdout.readline(), "the proxy did not start"
            with mock.patch.dict(os.environ, variables), running_stretched(directory, flags) as up:
                installation = Installation(up, control)
                regions_at = {url: name for name, url in installation.endpoints.items()}
                try:
                    with mock.patch.dict(REGION_AT, regions_at):
                        yield installation
                finally:
                    installation.cut()
