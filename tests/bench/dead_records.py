"""What dead records add to a Query: `python -m tests.bench dead_records`.

One storage node holds a table with a local and a global index. Under one partition key, items are put and deleted
as in a queue, or one item is updated. After every `ROUND_CHANGES` changes, the table and each index get one Query
with Limit 1 in each direction, and the node's CPU time is read around it. With stuck messages, the Query returns
those and all that wait behind them. "At first" is the mean while the same changes go to another table. "At last" is
the mean of the last rounds.
"""

import argparse
import itertools
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean
from typing import Any

from tests.bench.frame import cpu_seconds
from tests.bench.systems import UNDIVIDED
from tests.cluster.harness import LocalCluster, running_cluster, wait_until
from tests.cluster.workload import WireClient
from tests.support import queues

LOADS = ("short_queue", "long_queue", "stuck_messages", "one_item")
ROUND_CHANGES = 100
MEASURED_ROUNDS = 100
BATCH_ITEMS = 25
WRITERS = 10
BACKLOG = 2000
"""The items that wait in the long queue."""
STUCK, STUCK_BACKLOG, STUCK_LIMIT = 40, 10, 100
"""The messages that stay in front of a queue, those that wait behind them, and the Limit of its polls."""
POLLS = list(itertools.product(queues.INDEXES, (True, False)))


class Bench:
    """One cluster and the loads on it. A load makes one round of changes, from the change numbered `first`."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._clients = [WireClient(cluster.http, timeout_s=60) for _ in range(WRITERS)]
        self._call = self._clients[0].call
        self._limit = 1
        self._pids = [node["pid"] for node in cluster.processes("storagenode")]

    def short_queue(self, table: str, first: int, backlog: int = 1) -> None:
        """Put new items and delete the oldest, so that `backlog` of them stay."""
        behind = first + ROUND_CHANGES
        self._write(table, queues.puts(range(first + backlog if first else 0, behind + backlog)))
        self._write(table, queues.deletions(range(first, behind)))

    def long_queue(self, table: str, first: int) -> None:
        """Do the same with more waiting items than a range of the engine's cache lists."""
        self.short_queue(table, first, BACKLOG)

    def stuck_messages(self, table: str, first: int) -> None:
        """Do the same behind messages that are never deleted, which `measure` has put."""
        self.short_queue(table, first, STUCK_BACKLOG)

    def one_item(self, table: str, first: int) -> None:
        """Overwrite one item, which moves its entries in the indexes."""

        def write(writer: int) -> None:
            for number in range(first + writer, first + ROUND_CHANGES, WRITERS):
                item = queues.item(number) | queues.key(0)
                self._clients[writer].call("PutItem", TableName=table, Item=item)

        with ThreadPoolExecutor(WRITERS) as threads:
            list(threads.map(write, range(WRITERS)))

    def measure(self, load: Callable[[str, int], None], changes: int) -> None:
        """Print a row for each kind of Query."""
        table, other = load.__name__, f"{load.__name__}_other"
        self._create(table)
        self._create(other)
        is_stuck = load == self.stuck_messages
        self._limit = STUCK_LIMIT if is_stuck else 1
        self._write(table, queues.puts(range(-STUCK, STUCK_BACKLOG) if is_stuck else range(1)))
        firsts = range(0, changes, ROUND_CHANGES)
        before = [self._round(load, other, first, table) for first in firsts[:MEASURED_ROUNDS]]
        after = [self._round(load, table, first, table) for first in firsts][-MEASURED_ROUNDS:]
        for at, (index, is_forward) in enumerate(POLLS):
            first_s, last_s = (mean(each[at] for each in rounds) for rounds in (before, after))
            cells = [table.replace("_", " "), index or "table", "up" if is_forward else "down"]
            cells += [
                f"{first_s * 1e6:.0f} µs",
                f"{last_s * 1e6:.0f} µs",
                f"{last_s / first_s:.1f}",
            ]
            print(f"| {' | '.join(cells)} |", flush=True)

    def _round(
        self, load: Callable[[str, int], None], written: str, first: int, polled: str
    ) -> list[float]:
        load(written, first)
        # This waits until the global index has the changes, whose cost is not that of a Query.
        self._call("Query", TableName=written, **queues.poll("global", True, queue="none"))
        costs = []
        for index, is_forward in POLLS:
            began = cpu_seconds(self._pids)
            self._call(
                "Query", TableName=polled, **queues.poll(index, is_forward, limit=self._limit)
            )
            costs.append(cpu_seconds(self._pids) - began)
        return costs

    def _create(self, table: str) -> None:
        self._call("CreateTable", **queues.creation(table))
        wait_until(
            lambda: (
                self._call("DescribeTable", TableName=table)["Table"]["TableStatus"] == "ACTIVE"
            ),
            60,
            f"{table} is active",
        )

    def _write(self, table: str, requests: list[dict[str, Any]]) -> None:
        for at in range(0, len(requests), BATCH_ITEMS):
            left = {table: requests[at : at + BATCH_ITEMS]}
            while left:
                left = self._call("BatchWriteItem", RequestItems=left)["UnprocessedItems"]


def main() -> None:
    """Run, and print a table."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--changes", type=int, default=100_000, help="deletions or updates")
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=LOADS)
    parser.add_argument("--encryption", choices=("on", "off"), default="on", help="on hides keys")
    options = parser.parse_args()
    if options.changes < 1:
        parser.error("--changes must be at least 1")
    flags = ("--storage-nodes", "1", "--throughput", "report", *UNDIVIDED)
    flags += ("--encryption", options.encryption)
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_cluster(Path(scratch) / "data", *flags) as cluster,
    ):
        bench = Bench(cluster)
        print("| Load | Read | Order | At first | At last | Ratio |\n" + "| --- " * 6 + "|")
        for load in options.loads:
            bench.measure(getattr(bench, load), options.changes)


if __name__ == "__main__":
    main()
