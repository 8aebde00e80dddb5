"""Several regions on this machine, as `quorate up --regions` runs them."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import boto3
from botocore.config import Config

from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster, http_get, is_alive
from tests.support import serving
from tests.support.strong_tables import REGIONS
from tests.support.waiting import wait_until

HERE, THERE = "us-east-1", "eu-west-1"
ONE_NODE = ("--storage-nodes", "1")


def quorate(*arguments: str, timeout_s: float = 60.0) -> "subprocess.CompletedProcess[str]":
    """Run a command of `quorate`."""
    return subprocess.run(
        [sys.executable, "-m", "admin", *arguments],
        cwd=ROOT, capture_output=True, text=True, timeout=timeout_s, check=False,
    )  # fmt: skip


class Region(LocalCluster):
    """One of the regions; `start` brings back one that was stopped, or lost."""

    def __init__(
        self, data_dir: Path, name: str, flags: Sequence[str] = ONE_NODE, source: Path = ROOT
    ) -> None:
        super().__init__(data_dir, "--region", name, *flags, source=source)
        self.name = name

    def region_client(self, service: str = "dynamodb") -> Any:
        """A boto3 client."""
        found = CREDENTIALS | {"region_name": self.name}
        config = Config(retries={"max_attempts": 8})
        return boto3.client(service, endpoint_url=self.http, **found, config=config)

    def run(self, *arguments: str, timeout_s: float = 60.0) -> "subprocess.CompletedProcess[str]":
        """Run a command of `quorate` on it."""
        return quorate(*arguments, "--data-dir", str(self.data_dir), timeout_s=timeout_s)

    def lose(self) -> None:
        """Kill -9 of everything in it."""
        pids = [int(process["pid"]) for process in self.processes()]
        # (The others die with it.)
        os.kill(int(self.description()["supervisor"]), signal.SIGKILL)
        wait_until(lambda: not any(map(is_alive, pids)), 10, f"{self.name} is gone", 0.01)


class Stretch(Region):
    """The stretch cluster. Its processes are `storage-REGION-0` and `admin-REGION`."""

    def __init__(self, data_dir: Path, flags: Sequence[str] = ()) -> None:
        super().__init__(data_dir, "stretch", flags)

    def is_ready(self) -> bool:
        """Whether every process says that it is ready. There is no endpoint to ask."""
        urls = (each["metrics"].removesuffix("/metrics") + "/readyz" for each in self.processes())
        return all(http_get(url)[0] == 200 for url in urls)

    def share_of(self, region: str) -> list[str]:
        """The names of its processes in a region."""
        return [each["name"] for each in self.processes() if each["az"] == region]


class Stretched(NamedTuple):
    """Three regions by name, their stretch cluster, and a boto3 client for each region."""

    regions: dict[str, Region]
    stretch: Stretch
    clients: dict[str, Any]

    def lose(self, region: str) -> None:
        """Kill -9 of a whole region, with its share of the stretch cluster. It needs `--no-restart`."""
        for name in self.stretch.share_of(region):
            self.stretch.kill(name)
        self.regions[region].lose()

    def bring_back(self, region: str) -> None:
        """Undo `lose`."""
        for name in self.stretch.share_of(region):
            self.stretch.restart(name)
        self.regions[region].start()


@contextmanager
def running_stretched(
    directory: Path, flags: Sequence[str] = ONE_NODE, names: Sequence[str] = REGIONS
) -> Iterator[Stretched]:
    """Three regions and their stretch cluster, all ready, with these flags of `quorate up`."""
    with running_regions(directory, names, flags) as regions:
        stretch = Stretch(directory / "stretch", flags)
        try:
            wait_until(
                lambda: stretch.cluster_file.exists() and stretch.is_ready(), 90, "stretch ready"
            )
            clients = {each.name: each.region_client() for each in regions}
            yield Stretched({each.name: each for each in regions}, stretch, clients)
        finally:
            stretch.stop()


@contextmanager
def running_regions(
    directory: Path, names: Sequence[str] = (HERE, THERE), flags: Sequence[str] = ONE_NODE
) -> Iterator[list[Region]]:
    """All of them, ready and knowing each other, with these flags of `quorate up`."""
    log_path = directory / "log"
    with log_path.open("w+b") as log:
        serving.watch(log_path, log)
        up = subprocess.Popen(
            [
                sys.executable, "-m", "admin", "up", "--regions", ",".join(names),
                "--data-dir", str(directory), "--http-port", "0", "--grpc-port", "0", *flags,
            ],
            cwd=ROOT, stdout=log, stderr=log, stdin=subprocess.DEVNULL, start_new_session=True,
        )  # fmt: skip
        regions = [Region(directory / name, name, flags) for name in names]

        def are_ready() -> bool:
            assert up.poll() is None, log_path.read_text(errors="replace")[-5000:]
            return all(each.cluster_file.exists() and each.is_ready() for each in regions)

        try:
            wait_until(are_ready, 90, "regions ready")
            yield regions
        finally:
            for region in regions:
                region.stop()
            quorate("down", "--data-dir", str(directory))
            code = up.wait(30)
            serving.release(log_path)
    assert code == 0, log_path.read_text(errors="replace")[-5000:]
