"""What imports and restores cost, and how that grows: `python -m tests.bench.sizes.loads`.

For each size a new cluster of three storage nodes imports a table, backs it up and restores the backup. The CPU is
that of all processes, and counts until the engines have ended their merges. Memory is the most that the admin and
one storage node held. With `--puts`, a client puts items into another table meanwhile; its CPU counts too.
"""

import argparse
import gzip
import json
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.bench.frame import cpu_seconds, create, item_of, percentile, resident_bytes
from tests.bench.systems import ROOT, Quorate
from tests.cluster.harness import wait_until
from tests.cluster.workload import WireClient

BUCKET = "bench"
ROLES = ("admin", "storagenode", "router")
POLL_S = 0.1
QUIET_CORES = 0.1
"""Storage nodes that use less of a core than this have ended their merges."""
JOB_S_MAX = 4 * 3600


class Cost(NamedTuple):
    """What one job took. CPU seconds and the highest memory of one process are by role."""

    seconds: float
    cpu_s: dict[str, float]
    memory_bytes: dict[str, int]
    puts_ms: list[float]


class Loading:
    """The jobs of one cluster."""

    def __init__(self, system: Quorate, puts_s: int) -> None:
        self._system = system
        self._puts_s = puts_s
        self._client = WireClient(system.endpoint, timeout_s=60)
        self._pids = {
            role: [each["pid"] for each in system.cluster.processes(role)] for role in ROLES
        }
        create(self._client, "beside")

    def close(self) -> None:
        self._client.close()

    def imported(self, items: int, size: int) -> Cost:
        folder = self._system.cluster.data_dir / "buckets" / BUCKET
        folder.mkdir(parents=True)
        with gzip.open(folder / "items.json.gz", "wt", compresslevel=1) as file:
            for number in range(items):
                file.write(json.dumps({"Item": item_of(number, size)}) + "\n")
        return self._measured(
            "imported", "ImportTable", InputFormat="DYNAMODB_JSON", InputCompressionType="GZIP",
            ClientToken="bench", S3BucketSource={"S3Bucket": BUCKET},
            TableCreationParameters={
                "TableName": "imported", "BillingMode": "PAY_PER_REQUEST",
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            },
        )  # fmt: skip

    def restored(self) -> Cost:
        call = self._client.call
        arn = call("CreateBackup", TableName="imported", BackupName="bench")["BackupDetails"][
            "BackupArn"
        ]

        def is_available() -> bool:
            details = call("DescribeBackup", BackupArn=arn)["BackupDescription"]["BackupDetails"]
            return details["BackupStatus"] == "AVAILABLE"

        wait_until(is_available, JOB_S_MAX, "a backup", POLL_S)
        return self._measured(
            "restored", "RestoreTableFromBackup", BackupArn=arn, TargetTableName="restored"
        )

    def item_count(self, table: str) -> int:
        count, members = 0, {"TableName": table, "Select": "COUNT"}
        while True:
            page = self._client.call("Scan", **members)
            count += page["Count"]
            if "LastEvaluatedKey" not in page:
                return count
            members["ExclusiveStartKey"] = page["LastEvaluatedKey"]

    def _measured(self, table: str, operation: str, **members: Any) -> Cost:
        memory = dict.fromkeys(ROLES, 0)

        def is_active() -> bool:
            for role, pids in self._pids.items():
                memory[role] = max(memory[role], *map(resident_bytes, pids))
            described = self._client.call("DescribeTable", TableName=table)
            return described["Table"]["TableStatus"] == "ACTIVE"

        self._wait_until_quiet()
        before = {role: cpu_seconds(pids) for role, pids in self._pids.items()}
        with self._putting() as puts_ms:
            began = time.perf_counter()
            self._client.call(operation, **members)
            wait_until(is_active, JOB_S_MAX, operation, POLL_S)
            seconds = time.perf_counter() - began
        self._wait_until_quiet()
        used = {role: cpu_seconds(pids) - before[role] for role, pids in self._pids.items()}
        return Cost(seconds, used, memory, puts_ms)

    def _wait_until_quiet(self) -> None:
        pids, period_s = self._pids["storagenode"], 0.5
        before = -1.0
        while (now := cpu_seconds(pids)) - before > QUIET_CORES * period_s:
            before = now
            time.sleep(period_s)

    @contextmanager
    def _putting(self) -> Iterator[list[float]]:
        stop, times_ms = threading.Event(), list[float]()

        def put() -> None:
            client = WireClient(self._system.endpoint, timeout_s=60)
            while self._puts_s and not stop.wait(1 / self._puts_s):
                began = time.perf_counter()
                client.call("PutItem", TableName="beside", Item=item_of(len(times_ms), 250))
                times_ms.append((time.perf_counter() - began) * 1e3)
            client.close()

        thread = threading.Thread(target=put)
        thread.start()
        try:
            yield times_ms
        finally:
            stop.set()
            thread.join()


def line(what: str, items: int, size: int, cost: Cost) -> str:
    """The figures of one job."""
    micros = {role: seconds / items * 1e6 for role, seconds in cost.cpu_s.items()}
    text = (
        f"{what:8} {items:>11,} items {cost.seconds:7.1f} s {cost.seconds / (items * size / 1e9):5.0f} s/GB "
        f"{sum(micros.values()):6.1f} µs of CPU an item "
        f"(admin {micros['admin']:.1f}, storage nodes {micros['storagenode']:.1f}); "
        f"admin {cost.memory_bytes['admin'] >> 20} MB, storage node {cost.memory_bytes['storagenode'] >> 20} MB"
    )
    if cost.puts_ms:
        p50, p99, most = (percentile(cost.puts_ms, percent) for percent in (50, 99, 100))
        text += f"; a put beside it: p50 {p50:.1f} ms, p99 {p99:.0f} ms, longest {most:.0f} ms"
    return text


def measure(items: int, size: int, puts_s: int, source: Path) -> dict[str, Cost]:
    """Import and restore so many items on a new cluster, and print what each took."""
    costs = {}
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        system = Quorate("quorate", source=source)
        system.start(Path(directory))
        try:
            loading = Loading(system, puts_s)
            jobs: dict[str, Callable[[], Cost]] = {
                "import": lambda: loading.imported(items, size),
                "restore": loading.restored,
            }
            for what, job in jobs.items():
                costs[what] = job()
                print(line(what, items, size, costs[what]), flush=True)
            assert loading.item_count("restored") == items
            loading.close()
        finally:
            system.stop()
    return costs


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.sizes.loads", description=__doc__)
    parser.add_argument("--items", type=int, nargs="+", default=[400_000, 4_000_000])
    parser.add_argument("--item-bytes", type=int, default=250)
    parser.add_argument("--puts", type=int, default=0, help="a second, into another table")
    parser.add_argument("--source", type=Path, default=ROOT, help="the tree of the cluster")
    options = parser.parse_args()
    runs = [
        measure(items, options.item_bytes, options.puts, options.source) for items in options.items
    ]
    if len(runs) > 1:
        times = options.items[-1] / options.items[0]
        for what, first in runs[0].items():
            last = runs[-1][what]
            cpu = sum(last.cpu_s.values()) / sum(first.cpu_s.values())
            print(
                f"{what:8} {times:g} times the items take {last.seconds / first.seconds:.1f} times the time "
                f"and {cpu:.1f} times the CPU"
            )
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
