"""What archives, backups, restores, exports and imports cost: `python -m tests.bench.backups`.

puts    ops/s, latency and CPU per put with recovery off and on, round by round in one run
jobs    for each size: a table is imported, backed up, archived, restored and exported; time, time per GB of items,
        and the most memory of the admin and of a storage node. The restore runs beside steady writes to the source,
        and is compared with what these had acknowledged at its moment. Meanwhile the archive's lag is sampled.
"""

import argparse
import gzip
import json
import random
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle
from pathlib import Path
from typing import Any

from tests.bench.frame import cpu_seconds, create, item_of, percentile, resident_bytes
from tests.bench.systems import Quorate
from tests.bench.wrk.rounds import HEADING, report, run_puts
from tests.cluster.harness import wait_until
from tests.cluster.workload import WireClient

KEYS = 100_000
"""So many that nearly every put of a round changes its item: others leave nothing to archive."""
BUCKET = "bench"
WRITERS = 32
INTERVAL_S = 5.0


def switch_on(client: WireClient, name: str) -> None:
    recovery = {"PointInTimeRecoveryEnabled": True}
    client.call(
        "UpdateContinuousBackups", TableName=name, PointInTimeRecoverySpecification=recovery
    )


def recovery_of(client: WireClient, name: str) -> dict[str, Any]:
    described = client.call("DescribeContinuousBackups", TableName=name)
    return described["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]


def puts(system: Quorate, rounds: int, seconds: int, connections: int) -> None:
    """Puts on both tables in turns. The CPU counts until the archive has everything and the feed is trimmed."""
    client = WireClient(system.endpoint)
    results: dict[str, list[dict[str, float]]] = {"plain": [], "archived": []}
    for name in results:
        create(client, name)
    switch_on(client, "archived")
    client.close()
    for number in range(rounds):
        for name, figures in results.items():
            before = cpu_seconds(system.pids())
            result = run_puts(system.endpoint, name, connections, seconds, KEYS, f"round-{number}")
            time.sleep(3 * INTERVAL_S)
            used = cpu_seconds(system.pids()) - before
            count = result["requests"]
            ops = count / result["microseconds"] * 1e6
            figures.append({**result, "ops": ops, "cpu": used / count * 1e6})
    print(f"\nput, {connections} connections, {rounds} rounds\n{HEADING}")
    for name, figures in results.items():
        print(report(name, figures, results["plain"]), flush=True)


class Jobs:
    """On a table of one size."""

    def __init__(self, system: Quorate, buckets: Path, items: int, size: int, rate: int) -> None:
        self._system, self._buckets = system, buckets
        self._items, self._size, self._rate = items, size, rate
        self._name = f"items-{items}"
        self._writes: list[tuple[float, float, int, int]] = []  # sent, answered, item, number
        self._lags: list[float] = []

    def _call(self, operation: str, **members: Any) -> dict[str, Any]:
        client = WireClient(self._system.endpoint, timeout_s=60)
        try:
            return client.call(operation, **members)
        finally:
            client.close()

    def _timed(self, what: str, begin: Callable[[], Callable[[], bool]]) -> None:
        processes = {
            role: [each["pid"] for each in self._system.cluster.processes(role)]
            for role in ("admin", "storagenode")
        }
        memory = dict.fromkeys(processes, 0)
        began = time.perf_counter()
        is_done = begin()
        while True:
            for role, pids in processes.items():
                memory[role] = max(memory[role], *map(resident_bytes, pids))
            if is_done():
                break
            time.sleep(0.1)
        seconds = time.perf_counter() - began
        print(
            f"  {what:8} {seconds:7.1f} s {seconds / (self._items * self._size / 1e9):7.0f} s/GB "
            f"{self._items / seconds:9,.0f} items/s   admin {memory['admin'] >> 20} MB, "
            f"storage node {memory['storagenode'] >> 20} MB",
            flush=True,
        )

    def _has(self, operation: str, path: str, done: str, **members: Any) -> Callable[[], bool]:
        def is_done() -> bool:
            found = answer = self._call(operation, **members)
            for name in path.split("."):
                found = found[name]
            assert found != "FAILED", answer
            return found == done

        return is_done

    def run(self) -> None:
        print(f"\n{self._items:,} items of {self._size} bytes")
        folder = self._buckets / BUCKET / self._name
        folder.mkdir(parents=True)
        with gzip.open(folder / "items.json.gz", "wt", compresslevel=1) as file:
            for number in range(self._items):
                file.write(json.dumps({"Item": item_of(number, self._size)}) + "\n")
        self._timed("import", self._import)
        self._timed("backup", self._backup)
        client = WireClient(self._system.endpoint)
        switch_on(client, self._name)
        client.close()
        self._backup_and_wait()  # so the archive has its first base copy
        self._timed("export", self._export)
        with self._writing():
            time.sleep(2 * INTERVAL_S)
            began = time.time()
            moment = round(began - 1, 3)
            self._timed("restore", lambda: self._restore(moment))
        self._compare(moment, began, time.time() - began)

    def _import(self) -> Callable[[], bool]:
        answer = self._call(
            "ImportTable", ClientToken=self._name, InputFormat="DYNAMODB_JSON", InputCompressionType="GZIP",
            S3BucketSource={"S3Bucket": BUCKET, "S3KeyPrefix": f"{self._name}/"},
            TableCreationParameters={
                "TableName": self._name, "BillingMode": "PAY_PER_REQUEST",
                "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
                "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
            },
        )  # fmt: skip
        arn = answer["ImportTableDescription"]["ImportArn"]
        return self._has(
            "DescribeImport", "ImportTableDescription.ImportStatus", "COMPLETED", ImportArn=arn
        )

    def _backup(self) -> Callable[[], bool]:
        answer = self._call("CreateBackup", TableName=self._name, BackupName="bench")
        arn = answer["BackupDetails"]["BackupArn"]
        return self._has(
            "DescribeBackup",
            "BackupDescription.BackupDetails.BackupStatus",
            "AVAILABLE",
            BackupArn=arn,
        )

    def _backup_and_wait(self) -> None:
        wait_until(self._backup(), 3600, "a backup", 0.2)

    def _export(self) -> Callable[[], bool]:
        table = self._call("DescribeTable", TableName=self._name)["Table"]["TableArn"]
        answer = self._call(
            "ExportTableToPointInTime", TableArn=table, S3Bucket=BUCKET, S3Prefix="out"
        )
        arn = answer["ExportDescription"]["ExportArn"]
        return self._has(
            "DescribeExport", "ExportDescription.ExportStatus", "COMPLETED", ExportArn=arn
        )

    def _restore(self, moment: float) -> Callable[[], bool]:
        target = f"{self._name}-restored"
        self._call(
            "RestoreTableToPointInTime",
            SourceTableName=self._name,
            TargetTableName=target,
            RestoreDateTime=moment,
        )
        return self._has("DescribeTable", "Table.TableStatus", "ACTIVE", TableName=target)

    @contextmanager
    def _writing(self) -> Iterator[None]:
        """Write at a steady rate. Each item has one writer, so its writes never overlap."""
        stop = threading.Event()
        keys = random.Random(0).sample(range(self._items), self._items)
        writers = min(WRITERS, self._items, self._rate)

        def write(writer: int) -> None:
            client, due = WireClient(self._system.endpoint, timeout_s=60), time.time()
            for number, key in enumerate(cycle(keys[writer::writers]), 1):
                if stop.wait(max(0.0, due - time.time())):
                    break
                sent, due = time.time(), due + writers / self._rate
                client.call("PutItem", TableName=self._name, Item=item_of(key, self._size, number))
                self._writes.append((sent, time.time(), key, number))
            client.close()

        def sample() -> None:
            client = WireClient(self._system.endpoint, timeout_s=60)
            while not stop.wait(0.25):
                self._lags.append(
                    time.time() - recovery_of(client, self._name)["LatestRestorableDateTime"]
                )
            client.close()

        with ThreadPoolExecutor(writers + 1) as pool:
            tasks = [pool.submit(sample), *(pool.submit(write, n) for n in range(writers))]
            try:
                yield
            finally:
                stop.set()
        for task in tasks:
            task.result()

    def _compare(self, moment: float, began: float, seconds: float) -> None:
        must = {key: number for _, answered, key, number in self._writes if answered < moment}
        may = {key: number for sent, _, key, number in self._writes if sent <= moment}
        members: dict[str, Any] = {"TableName": f"{self._name}-restored"}
        count = wrong = 0
        while True:
            page = self._call("Scan", **members)
            for item in page["Items"]:
                key, write = int(item["pk"]["S"][1:]), int(item["w"]["N"])
                is_due = write in (must.get(key, 0), may.get(key, 0))
                wrong += not is_due or item != item_of(key, self._size, write)
            count += page["Count"]
            if "LastEvaluatedKey" not in page:
                break
            members["ExclusiveStartKey"] = page["LastEvaluatedKey"]
        during_ms = [
            (answered - sent) * 1e3 for sent, answered, _, _ in self._writes if sent > began
        ]
        print(
            f"  restored {count:,} items, {wrong} wrong, with {len(must):,} writes from before the moment; "
            f"meanwhile {len(during_ms) / seconds:.0f} puts/s, median {percentile(during_ms, 50):.1f} ms, "
            f"p99 {percentile(during_ms, 99):.0f} ms; lag of the archive: "
            f"p95 {percentile(self._lags, 95):.1f} s, at most {percentile(self._lags, 100):.1f} s",
            flush=True,
        )
        assert (count, wrong) == (self._items, 0)


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.backups", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="of puts; 0: none")
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--connections", type=int, default=16)
    parser.add_argument("--items", type=int, nargs="*", default=[100_000], help="of each table")
    parser.add_argument("--item-bytes", type=int, default=250)
    parser.add_argument("--writes", type=int, default=500, help="puts a second beside the restore")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        system = Quorate("quorate")
        system.start(Path(directory))
        try:
            if options.rounds:
                puts(system, options.rounds, options.seconds, options.connections)
            buckets = system.cluster.data_dir / "buckets"
            for items in options.items:
                Jobs(system, buckets, items, options.item_bytes, options.writes).run()
        finally:
            system.stop()
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
