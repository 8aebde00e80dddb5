"""Triggers on three storage nodes: their delay, their rate, and what they cost others. Items have 1 KB."""

import argparse
import queue
import statistics
import tempfile
import threading
import time
from pathlib import Path

import boto3
import uvloop

from tests.bench.request_cost import REQUESTS, TEXT, microseconds
from tests.cluster.harness import CREDENTIALS, running_cluster, wait_until
from tests.support.triggers import (
    connect,
    create_table,
    http_function,
    put,
    url_function,
    zip_function,
)
from tests.upgrade import load

FLAGS = "--throughput=report", "--split-read-units=0", "--split-write-units=0", "--function-code=on"
STAMPS = """
import os, time
def handler(event, context):
    with open(os.environ["STAMPS"], "a") as file:
        print(time.monotonic(), len(event["Records"]), file=file)
"""


def _fill(client, table: str, first: int, count: int) -> None:
    for start in range(first, first + count, 25):
        items = [{"pk": {"S": str(number)}} | TEXT for number in range(start, start + 25)]
        client.batch_write_item(
            RequestItems={table: [{"PutRequest": {"Item": each}} for each in items]}
        )


def _delay(client, functions) -> None:
    arrivals, puts, delays = queue.SimpleQueue(), [], []
    with http_function(lambda _: arrivals.put(time.monotonic())) as url:
        url_function(functions, f"{url}/", "delay")
        connect(functions, create_table(client, "delay"), "delay")
        for number in range(200):
            began = time.monotonic()
            put(client, [str(number)], "delay", **TEXT)
            puts.append(1000 * (time.monotonic() - began))
            delays.append(1000 * (arrivals.get(timeout=30) - began))
            time.sleep(0.02)
    middle = statistics.median(delays)
    print(
        f"from the start of a put to its function: median {middle:.1f} ms, "
        f"{middle / statistics.median(puts):.1f} times the put; p99 {sorted(delays)[-2]:.1f} ms"
    )


def _memory(cluster, functions, stream: str, items: int) -> None:
    over, sizes = threading.Event(), []
    with http_function(lambda _: over.wait() and None) as url:
        url_function(functions, f"{url}/", "hangs", Timeout=900)
        uuid = connect(functions, stream, "hangs", ParallelizationFactor=10)
        for first in range(0, items, items // 4):
            _fill(cluster.client(), "backlog", first, items // 4)
            sizes.append(
                int(Path(f"/proc/{cluster.pid('admin-0')}/statm").read_text().split()[1]) // 256
            )
        functions.delete_event_source_mapping(UUID=uuid)
        over.set()
    print(f"the admin behind a function that hangs, after each {items // 4} changes: {sizes} MB")


def _rate(functions, stream: str, items: int, file: Path) -> None:
    def calls() -> list[list[float]]:
        return [list(map(float, line.split())) for line in file.read_text().splitlines()]

    file.touch()
    zip_function(functions, STAMPS, "rate", Environment={"Variables": {"STAMPS": str(file)}})
    connect(functions, stream, "rate")
    wait_until(lambda: sum(count for _, count in calls()) == items, 300, "all records", 0.5)
    (began, first), *_, (ended, _) = calls()
    print(
        f"to a Python function: {(items - first) / (ended - began):.0f} records/s, "
        f"{items / len(calls()):.0f} in a batch"
    )


def _cost_to_others(cluster, without, rounds: int) -> None:
    for each in (cluster, without):
        load.create_table(each.client(), "other")
    costs = [
        [uvloop.run(microseconds(each, "other", "put")) for each in (cluster, without)]
        for _ in range(rounds)
    ]
    low, middle, high = statistics.quantiles(ours / theirs for ours, theirs in costs)
    print(
        f"CPU of another table's put: {middle:.2f} of that in a cluster without triggers "
        f"(quartiles {low:.2f} to {high:.2f})"
    )


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--items", type=int, default=100_000, help="a multiple of 100 (100,000)")
    parser.add_argument("--rounds", type=int, default=61, help=f"of {REQUESTS} puts (61)")
    flags = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        running_cluster(Path(folder, "with"), *FLAGS) as cluster,
    ):
        client, functions = (
            cluster.client(),
            boto3.client("lambda", endpoint_url=cluster.http, **CREDENTIALS),
        )
        _delay(client, functions)
        with running_cluster(Path(folder, "without"), *FLAGS) as without:
            _cost_to_others(cluster, without, flags.rounds)
        stream = create_table(client, "backlog")
        _memory(cluster, functions, stream, flags.items)
        _rate(functions, stream, flags.items, Path(folder, "stamps"))


if __name__ == "__main__":
    main()
