"""What gets and puts of one table wait while bulk reads of another saturate the storage nodes.

Each kind of bulk read runs in a process of its own, with `--readers` requests in flight:

none      no bulk read
filter    Scans whose filter passes no item
partiql   the same as a SELECT statement
scan      Scans that return pages of 1 MB
query     Queries that return pages of 1 MB
index     the same of a global index
vectors   vector searches

Strong gets and small puts arrive at a fixed rate, and their times count from when they were due. They go through
the router of the bulk reads ("shared"), and then through another ("separate"). The exit status is 1 if a request
failed.
"""

import argparse
import asyncio
import json
import multiprocessing
import random
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import Executor, ProcessPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import uvloop

from tests.bench.raw_connection import Raw
from tests.bench.sizes.clients import BatchWriter, Client, Items, Latencies, open_loop, probing
from tests.bench.sizes.meters import Meters
from tests.bench.sizes.scratch_cluster import positive
from tests.cluster.fault_table import create_table
from tests.cluster.harness import ROOT, LocalCluster
from tests.cluster.operators import second_router
from tests.support import vectors

FLAGS = "--throughput=report", "--split-read-units=0", "--split-write-units=0"
LARGE, OTHER = "large", "other"
ITEM_BYTES = 500
DIMENSIONS = 64
GETS_PER_S = 400
RAMP_S = 0.2
"""The bulk reads begin this much earlier than the gets and puts, and end this much later."""

_ONE_KEY = {"TableName": LARGE, "ExpressionAttributeValues": {":k": {"S": "all"}}}
KINDS: dict[str, tuple[str, dict[str, Any]] | None] = {
    "none": None,
    "filter": ("Scan", _ONE_KEY | {"FilterExpression": "v = :k"}),
    "partiql": ("ExecuteStatement", {"Statement": f"SELECT * FROM {LARGE} WHERE v = 'all'"}),
    "scan": ("Scan", {"TableName": LARGE}),
    "query": ("Query", _ONE_KEY | {"KeyConditionExpression": "pk = :k"}),
    "index": ("Query", _ONE_KEY | {"KeyConditionExpression": "pk = :k", "IndexName": "copy"}),
    "vectors": ("SearchVectors", vectors.search([1] * DIMENSIONS, TopK=10)),
}


def read_in_bulk(endpoint: str, kind: str, readers: int, until: float) -> Counter[str]:
    """Repeat one request until a time, and count the answers by status. Runs in another process."""
    tally: Counter[str] = Counter()

    async def repeat(operation: str, members: dict[str, Any]) -> None:
        with closing(Raw(endpoint)) as connection:
            while time.monotonic() < until:
                await connection.call(tally, operation, json.dumps(members).encode())

    async def run() -> None:
        if request := KINDS[kind]:
            await asyncio.gather(*(repeat(*request) for _ in range(readers)))

    uvloop.run(run())
    del tally["bytes"]
    return tally


async def fill(cluster: LocalCluster, options: argparse.Namespace) -> None:
    """Create the tables, and wait until the nodes are at rest."""
    items, chance = Items(ITEM_BYTES), random.Random(1)
    schema = [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ]
    index = {"IndexName": "copy", "KeySchema": schema, "Projection": {"ProjectionType": "ALL"}}

    def item(number: int) -> bytes:
        text = items.text(number)
        return b'{"pk":{"S":"all"},"sk":{"S":"%d"},"v":{"S":"%b"}}' % (number, text)

    def vector_item(number: int) -> bytes:
        vector = [chance.randrange(-99, 99) for _ in range(DIMENSIONS)]
        return json.dumps(vectors.item(str(number), vector)).encode()

    create_table(cluster, 1, OTHER)
    sdk = cluster.client()
    sdk.create_table(
        TableName=LARGE,
        KeySchema=schema,
        AttributeDefinitions=[
            {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk")
        ],
        GlobalSecondaryIndexes=[index],
        BillingMode="PAY_PER_REQUEST",
    )
    sdk.create_table(**vectors.table(vectors.index(dimensions=DIMENSIONS)))
    for table in (LARGE, "items"):
        sdk.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 0.2})
    with closing(Client(cluster.http)) as client:
        await client.put(OTHER, items.item(0))
        await BatchWriter(client, LARGE).put(range(2_000_000 // ITEM_BYTES), item)
        if "vectors" in options.kinds:
            await BatchWriter(client, "items").put(range(options.vectors), vector_item)
            # The first searches load the vectors.
            await asyncio.to_thread(read_in_bulk, cluster.http, "vectors", 1, time.monotonic() + 1)
    await Meters.of(cluster).rest(10)


class Figures:
    """What one kind of bulk read has done to the gets and puts through one router, in all rounds."""

    def __init__(self) -> None:
        self.gets, self.puts = Latencies(), Latencies()
        self.bulk: Counter[str] = Counter()
        self.seconds = self.cpu_s = 0.0

    @property
    def failures(self) -> int:
        """Requests of any kind that failed."""
        return (self.gets + self.puts).failures.total() + self.bulk.total() - self.bulk["200"]

    def __str__(self) -> str:
        failed = f" (FAILED {dict(self.bulk)})" if self.bulk.total() > self.bulk["200"] else ""
        return (
            f"{self.bulk['200'] / self.seconds:5.0f} a second{failed},"
            f" nodes {self.cpu_s / self.seconds:.2f} cores; get {self.gets}; put {self.puts}"
        )


async def measure_round(
    cluster: LocalCluster,
    endpoint: str,
    kind: str,
    pool: Executor,
    options: argparse.Namespace,
    figures: Figures,
) -> None:
    """Send gets and puts to an endpoint beside bulk reads through the cluster's own router."""
    meters, loop = Meters.of(cluster), asyncio.get_running_loop()
    before, until = meters.usage(), time.monotonic() + options.seconds + 2 * RAMP_S
    bulk = loop.run_in_executor(pool, read_in_bulk, cluster.http, kind, options.readers, until)
    await asyncio.sleep(RAMP_S)
    with closing(Client(endpoint)) as client:
        async with (
            probing(client, OTHER) as puts,
            open_loop(GETS_PER_S, lambda _, due: figures.gets.time(due, client.get(OTHER, 0))),
        ):
            await asyncio.sleep(options.seconds)
    figures.puts += puts
    figures.bulk += await bulk
    used = meters.usage() - before
    figures.seconds += used.seconds
    figures.cpu_s += used.cpu_s


def measure(sources: Sequence[Path], options: argparse.Namespace) -> int:
    """Run a cluster of each checkout, measure them in alternating rounds, and return the failed requests."""
    failures = 0
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bulk-")))
        pool = stack.enter_context(ProcessPoolExecutor(1, multiprocessing.get_context("spawn")))
        started = pool.submit(read_in_bulk, "", "none", 0, 0)
        routers = []
        for number, source in enumerate(sources):
            flags = *FLAGS, f"--storage-nodes={options.storage_nodes}"
            cluster = LocalCluster(directory / str(number), *flags, source=source)
            cluster.start()
            stack.callback(cluster.stop)
            uvloop.run(fill(cluster, options))
            separate = stack.enter_context(second_router(cluster))
            name = f" in {source}" if number else ""
            routers += [
                (f"shared{name}", cluster, cluster.http),
                (f"separate{name}", cluster, separate),
            ]
        started.result()
        for kind in options.kinds:
            figures = {name: Figures() for name, _, _ in routers}
            for _ in range(options.rounds):
                for name, cluster, endpoint in routers:
                    uvloop.run(measure_round(cluster, endpoint, kind, pool, options, figures[name]))
            for name, each in figures.items():
                print(f"{kind:8} {name:8} {each}", flush=True)
                failures += each.failures
    return failures


def main() -> int:
    """Measure and print; return the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench sizes.bulk_reads",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--kinds", nargs="+", choices=KINDS, default=list(KINDS), metavar="KIND", help="(all)")
    add("--readers", type=int, default=8, help="bulk reads in flight (8)")
    add("--seconds", type=positive, default=2, help="of a round (2)")
    add("--rounds", type=int, default=2, help="of each kind and router (2)")
    add("--vectors", type=int, default=8000, help="in the vector index (8000)")
    add("--storage-nodes", type=int, choices=(1, 3), default=1, help="each holds everything (1)")
    add("--beside", type=Path, nargs="+", default=[], help="other checkouts, each with its .venv")
    options = parser.parse_args()
    if min(options.readers, options.rounds, options.vectors) < 1:
        parser.error("--readers, --rounds and --vectors must be above 0")
    # The clusters have sessions of their own, and end only if this process stops them.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    return 1 if measure([ROOT, *options.beside], options) else 0


if __name__ == "__main__":
    sys.exit(main())
