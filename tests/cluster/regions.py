"""Several regions on this machine, as `quorate up --regions` runs them."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster, is_alive, wait_until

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

    def __init__(self, data_dir: Path, name: str, flags: Sequence[str] = ONE_NODE) -> None:
        super().__init__(data_dir, "--region", name, *flags)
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


@contextmanager
def running_regions(
    directory: Path, names: Sequence[str] = (HERE, THERE), flags: Sequence[str] = ONE_NODE
) -> Iterator[list[Region]]:
    """All of them, ready and knowing each other, with these flags of `quorate up`."""
    log_path = directory / "log"
    with log_path.open("wb") as log:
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
    assert code == 0, log_path.read_text(errors="replace")[-5000:]
