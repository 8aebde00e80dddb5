"""Replacing the processes of a cluster one by one, while clients work."""

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from runtime.time_bounds import STOP_S
from tests.cluster.harness import ROOT, LocalCluster, wait_until
from tests.upgrade.load import Customer
from tests.upgrade.releases import python_of

ORDER = ("storagenode", "admin", "router")
"""What the docs tell operators to give a process after SIGTERM."""
STEP_S = 180


class UpgradedCluster(LocalCluster):
    """A cluster of old code whose processes come back with today's code and their old flags, until `go_back`."""

    gone_back: frozenset[str] = frozenset()

    def process(self, name: str) -> dict[str, Any]:
        entry = super().process(name)
        if name in self.gone_back:
            return entry
        argv = entry["argv"]
        today = [sys.executable, "-m", "admin", *argv[argv.index("--name") - 1 :]]
        return entry | {"argv": today, "cwd": str(ROOT)}

    def interpreter(self, name: str) -> str:
        """The interpreter of a running process, which decides whose code it runs."""
        return Path(f"/proc/{self.pid(name)}/cmdline").read_text().partition("\0")[0]

    def replace(self, name: str) -> None:
        """Stop an old process, start today's, and return when the next may be stopped."""
        self.gone_back -= {name}
        self._exchange(name, python_of(self._source), sys.executable)

    def upgrade_at_once(self, source: Path = ROOT) -> None:
        """Stop all processes, and start today's, or those of a checkout, on their directories."""
        self.stop()
        self._source = source
        self.start(STEP_S)

    def go_back(self, name: str) -> None:
        """Undo `replace`."""
        self.gone_back |= {name}
        self._exchange(name, sys.executable, python_of(self._source))

    def _exchange(self, name: str, before: str, after: str) -> None:
        assert self.interpreter(name) == before, f"{name} does not run {before}"
        self.terminate(name, STOP_S)
        self.restart(name)
        self.wait_process_ready(name, STEP_S)
        assert self.interpreter(name) == after, f"{name} does not run {after}"
        if self.process(name)["role"] == "storagenode":
            self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        """Run `quorate wait`."""
        wait = ["wait", "--data-dir", str(self.data_dir), "--timeout", str(STEP_S)]
        subprocess.run(
            [sys.executable, "-m", "admin", *wait],
            cwd=ROOT,
            check=True,
            stdout=subprocess.DEVNULL,
        )


def raise_failure(customers: Sequence[Customer]) -> None:
    for customer in customers:
        if customer.failure is not None:
            raise AssertionError(f"client {customer.number} failed") from customer.failure


def serve(customers: Sequence[Customer], rounds: int, step: str) -> None:
    """Let every client complete more rounds on the cluster as it is now, then print the totals."""
    for customer, goal in [(each, each.rounds + rounds) for each in customers]:
        while (done := customer.rounds) < goal:
            wait_until(lambda c=customer, n=done: c.rounds > n or c.failure, STEP_S, "a round")
            raise_failure(customers)
    print(
        f"{step:28} {sum(each.requests for each in customers):6} requests so far, "
        f"{sum(each.retries for each in customers)} retries, "
        f"{sum(each.conflicts for each in customers)} read conflicts, "
        f"slowest {max(each.slowest_s for each in customers):.1f} s",
        flush=True,
    )
