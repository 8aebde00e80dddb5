"""What removing much data does to another table: `python -m tests.bench.removal --items 1000000`.

Three storage nodes hold a table of items of 1 KB with an index of all attributes. One after the other, the index is
deleted, a node is drained onto a new one, and the table is deleted; then all items of a second table expire. Beside
each, one client puts small items into a table of its own, without retries. The exit status is 1 if a put failed or
a leader was lost.
"""

import argparse
import itertools
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http.client import HTTPException
from pathlib import Path
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from catalog.tables.table_descriptions import PARTITIONS_TAG
from storagenode.monitoring.loop_turns import WINDOW_S
from tests.bench.frame import cpu_seconds
from tests.bench.systems import UNDIVIDED
from tests.cluster.harness import LocalCluster, http_get, running_cluster, wait_until
from tests.cluster.operators import quorate, start_node
from tests.cluster.workload import Answer, WireClient

SCENES = ("index", "drain", "table", "expiry")
PARTITIONS = 4
PUT_INTERVAL_S = 0.005
POLL_S = 0.25
LOADERS = 8
TEXT = "x" * 950
DRAINED = "storage-az1-0"
TURN = "quorate_event_loop_longest_turn_seconds"
_NODE = "quorate_storagenode_"
ELECTIONS, DELETING = f"{_NODE}elections_total", f"{_NODE}replicas_being_deleted"


@dataclass
class Outcome:
    """What the other table's client and the storage nodes saw during one scene."""

    took_s: float = 0.0
    puts_s: list[float] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    elections: int = 0
    turn_s: float = 0.0

    def row(self, name: str) -> str:
        """A line of the report."""
        puts = sorted(self.puts_s)
        times = (puts[len(puts) // 2], puts[len(puts) * 99 // 100], puts[-1], self.turn_s)
        cells = [name, f"{self.took_s:.1f} s", str(len(puts)), str(len(self.failures))]
        cells += [f"{each * 1e3:.1f} ms" for each in times]
        return f"| {' | '.join(cells)} | {self.elections} |"


HEAD = (
    "| Removal | Took | Puts | Failed | p50 | p99 | Longest | Longest turn | Elections |\n"
    + "| --- " * 9
    + "|"
)


class Bench:
    """One cluster and the scenes on it."""

    def __init__(self, cluster: LocalCluster, items: int, *, waits_for_turns: bool) -> None:
        self._cluster = cluster
        self._items = items
        self._waits_for_turns = waits_for_turns
        self._metrics = [node["metrics"] for node in cluster.processes("storagenode")]
        self._pids = [node["pid"] for node in cluster.processes("storagenode")]
        self._timeout_s = 120 + items / 500

    def create(self, table: str, partitions: int, *, has_index: bool = False) -> None:
        """Create a table and wait until it is active."""
        names = ("pk", "g") if has_index else ("pk",)
        index = {
            "IndexName": "byg",
            "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
        self._call(
            "CreateTable",
            TableName=table,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": n, "AttributeType": "S"} for n in names],
            BillingMode="PAY_PER_REQUEST",
            Tags=[{"Key": PARTITIONS_TAG, "Value": str(partitions)}],
            **({"GlobalSecondaryIndexes": [index]} if has_index else {}),
        )
        self._wait(lambda: self._describe(table)["TableStatus"] == "ACTIVE", f"{table} is active")

    def load(self, table: str) -> None:
        """Fill a table. The items' expiries are spread over the past day, and count once time to live is on."""
        day_ago = int(time.time()) - 86_400
        firsts = iter(range(0, self._items, 25))

        def item(number: int) -> dict[str, Any]:
            key = {"S": f"k{number:09d}"}
            expiry = {"N": str(day_ago + number * 80_000 // self._items)}
            return {"PutRequest": {"Item": {"pk": key, "g": key, "ttl": expiry, "v": {"S": TEXT}}}}

        def loader(_: int) -> None:
            client = WireClient(self._cluster.http, timeout_s=60)
            for first in firsts:
                left = {table: [item(n) for n in range(first, min(first + 25, self._items))]}
                while left:
                    try:
                        left = client.call("BatchWriteItem", RequestItems=left)["UnprocessedItems"]
                    except Answer as error:
                        if error.code == "ValidationException":
                            raise
                        time.sleep(0.1)

        began = time.monotonic()
        with ThreadPoolExecutor(LOADERS) as threads:
            list(threads.map(loader, range(LOADERS)))
        print(f"{self._items:,} items loaded in {time.monotonic() - began:.0f} s", file=sys.stderr)

    # --- scenes: each returns when the last record is gone ---

    def index(self) -> None:
        """Delete the index."""
        update = [{"Delete": {"IndexName": "byg"}}]
        self._call("UpdateTable", TableName="large", GlobalSecondaryIndexUpdates=update)
        self._wait(lambda: not self._describe("large").get("GlobalSecondaryIndexes"), "no index")
        self._wait_until_deleted()

    def drain(self) -> None:
        """Move all replicas of a node to the one that has joined its zone."""
        status, text = quorate(self._cluster, "drain", DRAINED)
        assert status == 0, text
        replicas = f"{_NODE}partition_items"
        self._wait(lambda: not _samples(self._metrics[0], replicas), "the node is empty")
        self._wait_until_deleted()

    def table(self) -> None:
        """Delete the table."""
        self._call("DeleteTable", TableName="large")
        self._wait(lambda: "large" not in self._call("ListTables")["TableNames"], "no table")
        self._wait_until_deleted()

    def expiry(self) -> None:
        """Let all items expire."""
        expired = f"{_NODE}items_expired_total"
        before = sum(self._all(expired))
        wanted = {"Enabled": True, "AttributeName": "ttl"}
        self._call("UpdateTimeToLive", TableName="expiring", TimeToLiveSpecification=wanted)
        self._wait(lambda: sum(self._all(expired)) - before >= self._items, "all have expired")
        assert self._call("Scan", TableName="expiring", ConsistentRead=True)["Count"] == 0

    @contextmanager
    def another_node(self) -> Iterator[Callable[[], None]]:
        """Yield a function that starts a node in the drained one's zone; the node ends with the context."""
        started = []

        def start() -> None:
            started.append(node := start_node(self._cluster, "another", "az1"))
            address = node.args[node.args.index("--metrics-listen") + 1]
            url = f"http://{address}/metrics"
            self._wait(lambda: "another" in quorate(self._cluster, "status")[1], "it has joined")
            self._metrics.append(url)
            self._pids.append(node.pid)

        try:
            yield start
        finally:
            for node in started:
                node.terminate()
                node.wait(60)

    # --- measuring ---

    def measure(self, *steps: Callable[[], None]) -> Outcome:
        """Run a scene beside the other table's client, once the nodes are at rest."""
        self._rest()
        outcome, ends = Outcome(), threading.Event()
        elections = sum(self._all(ELECTIONS))

        def watch() -> None:
            while not ends.wait(5):
                outcome.turn_s = max(outcome.turn_s, *self._all(TURN))

        threads = [
            threading.Thread(target=self._put, args=(outcome, ends)),
            threading.Thread(target=watch),
        ]
        for thread in threads:
            thread.start()
        began = time.monotonic()
        try:
            for step in steps:
                step()
            outcome.took_s = time.monotonic() - began
        finally:
            ends.set()
            for thread in threads:
                thread.join()
        outcome.turn_s = max(outcome.turn_s, *self._all(TURN))
        outcome.elections = int(sum(self._all(ELECTIONS)) - elections)
        return outcome

    def _put(self, outcome: Outcome, ends: threading.Event) -> None:
        client = WireClient(self._cluster.http)
        for number in itertools.count():
            began = time.monotonic()
            try:
                client.call("PutItem", TableName="other", Item={"pk": {"S": f"k{number % 1000}"}})
            except (Answer, OSError, HTTPException) as error:
                outcome.failures.append(str(error))
            outcome.puts_s.append(time.monotonic() - began)
            if ends.wait(PUT_INTERVAL_S):
                return

    def _rest(self) -> None:
        """Wait until the nodes have merged what was written, and their gauges have forgotten the turns before."""

        def is_idle() -> bool:
            before = cpu_seconds(self._pids)
            time.sleep(1)
            return cpu_seconds(self._pids) - before < 0.15

        began = time.monotonic()
        self._wait(is_idle, "the nodes are at rest")
        if self._waits_for_turns:
            quiet_s = 0.015
            self._wait(
                lambda: max(self._all(TURN)) < quiet_s or time.monotonic() - began > WINDOW_S + 5,
                "earlier turns are forgotten",
            )

    def _wait_until_deleted(self) -> None:
        self._wait(lambda: not any(self._all(DELETING)), "the data is deleted")

    def _all(self, name: str) -> list[float]:
        return [value for url in self._metrics for value in _samples(url, name)]

    def _call(self, operation: str, **members: Any) -> dict[str, Any]:
        """One request on a new connection: the router closes idle ones."""
        with closing(WireClient(self._cluster.http, timeout_s=60)) as client:
            return client.call(operation, **members)

    def _describe(self, table: str) -> dict[str, Any]:
        return self._call("DescribeTable", TableName=table)["Table"]

    def _wait(self, condition: Callable[[], object], what: str) -> None:
        wait_until(condition, self._timeout_s, what, POLL_S)


def _samples(url: str, name: str) -> list[float]:
    lines = [line for line in http_get(url, 30)[1].splitlines() if line.startswith(name)]
    families = text_string_to_metric_families("\n".join(lines))
    return [sample.value for family in families for sample in family.samples]


def run(
    directory: Path, items: int, scenes: tuple[str, ...] = SCENES, *, waits_for_turns: bool = True
) -> Iterator[tuple[str, Outcome]]:
    """Play the scenes on a new cluster, and yield each with its outcome."""
    with running_cluster(directory, *UNDIVIDED, "--throughput", "report") as cluster:
        bench = Bench(cluster, items, waits_for_turns=waits_for_turns)
        bench.create("other", 1)
        with bench.another_node() as start_another:
            if set(scenes) - {"expiry"}:
                bench.create("large", PARTITIONS, has_index="index" in scenes)
                bench.load("large")
            if "index" in scenes:
                yield "index", bench.measure(bench.index)
            if "drain" in scenes:
                yield "drain", bench.measure(start_another, bench.drain)
            if "table" in scenes:
                yield "table", bench.measure(bench.table)
            if "expiry" in scenes:
                bench.create("expiring", PARTITIONS)
                bench.load("expiring")
                yield "expiry", bench.measure(bench.expiry)


def main() -> int:
    """Run, and print a table."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--items", type=int, default=100_000, help="of 1 KB, in each table")
    parser.add_argument("--scenes", nargs="+", choices=SCENES, default=SCENES)
    parser.add_argument(
        "--quick",
        action="store_true",
        help="begin each scene at once: its longest turn may be one of the minute before",
    )
    flags = parser.parse_args()
    is_harmless = True
    print(HEAD)
    with tempfile.TemporaryDirectory() as scratch:
        scenes = tuple(flags.scenes)
        for name, outcome in run(
            Path(scratch) / "data", flags.items, scenes, waits_for_turns=not flags.quick
        ):
            print(outcome.row(name), flush=True)
            is_harmless &= not outcome.failures and not outcome.elections
    return 0 if is_harmless else 1


if __name__ == "__main__":
    sys.exit(main())
