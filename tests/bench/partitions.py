"""What it costs to split a partition, to have many, and what a hot table gains: `python -m tests.bench.partitions`.

load     so many MB are written in batches as fast as they are taken: the longest answer, and failures
split    a table of one partition of so many MB is split while clients read and write it: the longest request, how
         long it took, CPU
idle     a cluster with hundreds of partitions that nobody uses: CPU, memory for each replica, time to start, and
         that of `quorate status`
hot      puts on a table with 1, 4 and 16 partitions, through one router and through three
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from tests.bench.compare import SCRIPT
from tests.bench.systems import cpu_seconds
from tests.cluster.harness import LocalCluster, running_cluster, split_partitions, wait_until
from tests.cluster.workload import Answer, WireClient

ITEM_BYTES = 20_000
CLIENTS = 4
PAUSE_S = 0.01
"""Between two requests of a client, so that it is the partition that is measured."""


@contextmanager
def cluster_of(*flags: str) -> Iterator[LocalCluster]:
    """With empty data, and everything served that is asked for."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        running_cluster(Path(directory) / "data", "--throughput", "report", *flags) as cluster,
    ):
        yield cluster


def create(client: WireClient, name: str, write_units: int = 0) -> None:
    """Create a table with `write_units` provisioned; 0 creates an on-demand table."""
    promised = {
        "BillingMode": "PROVISIONED",
        "ProvisionedThroughput": {"ReadCapacityUnits": 1_000, "WriteCapacityUnits": write_units},
    }
    client.call(
        "CreateTable",
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        **(promised if write_units else {"BillingMode": "PAY_PER_REQUEST"}),
    )
    while client.call("DescribeTable", TableName=name)["Table"]["TableStatus"] != "ACTIVE":
        time.sleep(0.05)


def pids(cluster: LocalCluster) -> list[int]:
    """Supervisor and every process."""
    return [cluster.up_process.pid, *(process["pid"] for process in cluster.processes())]


# --- split -------------------------------------------------------------------------------------------------


def split(megabytes: int) -> None:
    """Split a large partition under load."""
    with cluster_of("--split-bytes", "0", "--split-write-units", "0") as cluster:
        client = WireClient(cluster.http, timeout_s=60)
        create(client, "big")
        count = megabytes * 1_000_000 // ITEM_BYTES
        fill(cluster, "big", count)
        settle(cluster)
        taken: list[tuple[float, float]] = []
        stop = threading.Event()
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [
                pool.submit(_use, cluster.http, n, count, stop, taken) for n in range(CLIENTS)
            ]
            try:
                time.sleep(10)
                used, began = cpu_seconds(pids(cluster)), time.monotonic()
                parts = split_partitions(cluster, "big")
                ended = time.monotonic()
                used = cpu_seconds(pids(cluster)) - used
                time.sleep(2)
            finally:
                stop.set()
            for each in clients:
                each.result()
        before = sorted((took, at) for at, took in taken if at < began)
        during = sorted((took, at) for at, took in taken if began <= at < ended + 1)
        print(f"\nsplit of {megabytes} MB in {count} items under load: {parts} partition split")
        print(f"  took {ended - began:.2f} s, {used:.2f} s of CPU, the load's included")
        # (It ends with the split itself: what is before that is read and counted beside the requests.)
        last = [each for each in during if each[1] >= ended - 1]
        for name, times in (("before", before), ("meanwhile", during), ("in the end", last)):
            print(
                f"  requests {name}: {len(times)}, median {times[len(times) // 2][0] * 1e3:.1f} ms,"
                f" p99 {times[len(times) * 99 // 100][0] * 1e3:.1f} ms; the longest began"
                f" {', '.join(f'at {at - began:.2f} s: {took * 1e3:.0f} ms' for took, at in times[:-4:-1])}"
            )


def settle(cluster: LocalCluster) -> None:
    """Wait for replicas that a fill has left behind, and for the disk: neither is what is measured."""

    def is_level() -> bool:
        status = cluster.status()
        for part in [part for table in status["tables"] for part in table["partitions"]]:
            applied = [int(replica["applied_index"]) for replica in part["replicas"]]
            if max(applied) - min(applied) > 10:
                return False
        return True

    wait_until(is_level, 240, "all replicas level", 0.5)
    os.sync()


def fill(cluster: LocalCluster, table: str, count: int) -> tuple[list[float], int]:
    """Put so many items of `ITEM_BYTES`, with the keys k00000000 and so on. What each batch took, and how many
    answers said that a server had failed.
    """
    pad = {"S": "x" * (ITEM_BYTES - 30)}
    taken: list[float] = []
    failures: list[Answer] = []

    def put(first: int) -> None:
        client = WireClient(cluster.http, timeout_s=60)
        for at in range(first, count, 25 * CLIENTS):
            left = [
                {"PutRequest": {"Item": {"pk": {"S": f"k{n:08}"}, "f": pad}}}
                for n in range(at, min(at + 25, count))
            ]
            while left:
                began = time.monotonic()
                try:
                    answer = client.call("BatchWriteItem", RequestItems={table: left})
                    left = answer["UnprocessedItems"].get(table, [])
                except Answer as error:
                    if error.status < 500:
                        raise
                    failures.append(error)
                taken.append(time.monotonic() - began)
        client.close()

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(put, range(0, 25 * CLIENTS, 25)))
    return taken, len(failures)


def load(megabytes: int) -> None:
    """Write as fast as it is taken."""
    with cluster_of("--split-bytes", "0", "--split-write-units", "0") as cluster:
        create(WireClient(cluster.http, timeout_s=60), "big")
        began = time.monotonic()
        taken, failures = fill(cluster, "big", megabytes * 1_000_000 // ITEM_BYTES)
        took = time.monotonic() - began
        taken.sort()
        middle, late, last = (taken[int(len(taken) * part)] for part in (0.5, 0.99, 0.99999))
        print(f"\n{megabytes} MB in batches of 25, {CLIENTS} clients: {megabytes / took:.1f} MB/s")
        print(
            f"  a batch took {middle * 1e3:.0f} ms, p99 {late * 1e3:.0f} ms, the longest {last * 1e3:.0f} ms;"
            f" {failures} failed"
        )


def _use(
    endpoint: str, number: int, count: int, stop: threading.Event, taken: list[tuple[float, float]]
) -> None:
    """Put small items and read large ones, all over the table."""
    client = WireClient(endpoint, timeout_s=60)
    turn = number
    while not stop.wait(PAUSE_S):
        turn += 1
        began = time.monotonic()
        if turn % 2:
            client.call("PutItem", TableName="big", Item={"pk": {"S": f"new-{number}-{turn}"}})
        else:
            key = {"pk": {"S": f"k{turn * 7_919 % count:08}"}}
            found = client.call("GetItem", TableName="big", Key=key, ConsistentRead=True)
            assert "Item" in found, key
        taken.append((began, time.monotonic() - began))
    client.close()


# --- idle --------------------------------------------------------------------------------------------------


def idle(partitions: int) -> None:
    """Have many partitions and nothing to do."""
    each = 10
    with cluster_of("--on-demand-partitions", str(each)) as cluster:
        time.sleep(3)
        empty = _idle_figures(cluster)
        client = WireClient(cluster.http, timeout_s=60)
        for number in range(partitions // each):
            create(client, f"idle{number}")
        time.sleep(15)  # (What follows the making of tables is over.)
        full = _idle_figures(cluster)
        replicas = 3 * partitions
        print(f"\n{partitions} partitions on three nodes, idle")
        print(
            f"  CPU {full[0] * 100:.1f} % of a core for all processes, {empty[0] * 100:.1f} % without"
        )
        print(f"  memory {(full[1] - empty[1]) / replicas / 1e3:.0f} kB for each replica")
        print(f"  open files {full[2]} in all, {empty[2]} without")
        began = time.monotonic()
        subprocess.run(
            [
                sys.executable, "-m", "admin", "status", "--data-dir", str(cluster.data_dir),
                "--json",
            ],
            check=True, stdout=subprocess.DEVNULL,
        )  # fmt: skip
        print(f"  quorate status: {time.monotonic() - began:.2f} s, the start of Python included")
        cluster.stop()
        began = time.monotonic()
        cluster.start()
        key = {"pk": {"S": "a"}}
        client = WireClient(cluster.http, timeout_s=60)
        for number in range(partitions // each):
            client.call("GetItem", TableName=f"idle{number}", Key=key, ConsistentRead=True)
        print(f"  started, and read in every table, after {time.monotonic() - began:.1f} s")


def _idle_figures(cluster: LocalCluster) -> tuple[float, int, int]:
    """Share of a core, resident bytes and open files of all processes."""
    everybody = pids(cluster)
    used, began = cpu_seconds(everybody), time.monotonic()
    time.sleep(10)
    share = (cpu_seconds(everybody) - used) / (time.monotonic() - began)
    files = sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in everybody)
    return share, cluster.resident_bytes(), files


# --- hot ---------------------------------------------------------------------------------------------------


def hot(seconds: int) -> None:
    """Puts on one table."""
    print("\nputs on one table, 48 connections (ops/s, CPU µs of all processes for each)")
    for routers in (1, 3):
        with cluster_of("--routers", str(routers), "--split-write-units", "0") as cluster:
            client = WireClient(cluster.http, timeout_s=60)
            for partitions in (1, 4, 16):
                name = f"hot{partitions}"
                create(client, name, 1_000 * partitions)
                _load(cluster, name, 1)
                used = cpu_seconds(pids(cluster))
                requests = _load(cluster, name, seconds)
                used = cpu_seconds(pids(cluster)) - used
                print(
                    f"  {routers} routers, {partitions:2} partitions: {requests / seconds:7,.0f}"
                    f"  {used / requests * 1e6:5.0f}",
                    flush=True,
                )


def _load(cluster: LocalCluster, name: str, seconds: int) -> int:
    environment = {
        **os.environ, "BENCH_OPERATION": "put",
        "BENCH_KEYS": "100000", "BENCH_TOKEN": "hot", "BENCH_TABLE": name,
    }  # fmt: skip
    endpoints = cluster.endpoints()
    loads = [
        subprocess.Popen(
            [
                "wrk", "-t1", f"-c{48 // len(endpoints)}", f"-d{seconds}s", "--timeout", "10s",
                "-s", str(SCRIPT), endpoint,
            ],
            env=environment, stdout=subprocess.PIPE, text=True,
        )
        for endpoint in endpoints
    ]  # fmt: skip
    requests = 0
    for load in loads:
        output = load.communicate()[0]
        line = next(line for line in output.splitlines() if line.startswith("RESULT "))
        requests += json.loads(line.removeprefix("RESULT "))["requests"]
    return requests


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.partitions",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--measure", default="load,split,idle,hot", help="which of them (all)")
    parser.add_argument("--megabytes", type=int, default=1000, help="that are written, or split")
    parser.add_argument("--partitions", type=int, default=300, help="that are idle")
    parser.add_argument("--seconds", type=int, default=5, help="of puts on each hot table")
    arguments = parser.parse_args()
    wanted = arguments.measure.split(",")
    if "load" in wanted:
        load(arguments.megabytes)
    if "split" in wanted:
        split(arguments.megabytes)
    if "idle" in wanted:
        idle(arguments.partitions)
    if "hot" in wanted:
        hot(arguments.seconds)


if __name__ == "__main__":
    main()
