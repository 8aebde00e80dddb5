"""How long a table takes to become strong and regional again, and how long its writes pause, by its size.

Three regions and their stretch cluster run as real processes, and a proxy delays what passes between them. The
table has four partitions and a global index. Clients in its home region put items all along, and never retry. The
pause is the longest time for which one of them waited for an answer.
"""

import argparse
import itertools
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from runtime.settings.flags import whole_number
from runtime.settings.placement import ROUND_TRIP_MS_MAX
from tests.chaos.stretch.installation import PAIRS, ROUND_TRIPS_MS, Installation, far_apart
from tests.cluster.harness import wait_until
from tests.cluster.workload import Answer, WireClient
from tests.support.strong_tables import REGIONS, is_strong, strong_request

HOME: Final = REGIONS[0]
WRITERS: Final = 4
THINK_S: Final = 0.02
BATCH_ITEMS: Final = 25
CONVERSION_S: Final = 3_600


def item_of(name: str, number: int) -> dict[str, Any]:
    """Return an item of about 200 bytes."""
    return {"pk": {"S": name}, "group": {"S": f"g{number % 1000}"}, "text": {"S": "x" * 170}}


def fill(installation: Installation, table: str, count: int) -> None:
    """Create a regional table with this many items."""
    client = installation.clients[HOME]
    client.create_table(
        TableName=table,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": n, "AttributeType": "S"} for n in ("pk", "group")],
        GlobalSecondaryIndexes=[
            {
                "IndexName": "by-group",
                "KeySchema": [{"AttributeName": "group", "KeyType": "HASH"}],
                "Projection": {"ProjectionType": "KEYS_ONLY"},
            }
        ],
        BillingMode="PAY_PER_REQUEST",
        Tags=[{"Key": "quorate:partitions", "Value": "4"}],
    )
    client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 1})

    def put(writer: int) -> None:
        wire = WireClient(installation.endpoints[HOME])
        for first in range(writer * BATCH_ITEMS, count, WRITERS * BATCH_ITEMS):
            numbers = range(first, min(first + BATCH_ITEMS, count))
            left = {table: [{"PutRequest": {"Item": item_of(f"i{n}", n)}} for n in numbers]}
            while left:
                left = wire.call("BatchWriteItem", RequestItems=left)["UnprocessedItems"]

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(put, range(WRITERS)))


def measure(
    installation: Installation, table: str, request: dict[str, Any], is_done: Callable[[Any], bool]
) -> str:
    """Convert a table while clients write, and return a line of the report."""
    client, is_over = installation.clients[HOME], threading.Event()

    def write(writer: int) -> tuple[float, int]:
        wire, longest_s, failures = WireClient(installation.endpoints[HOME], 60.0), 0.0, 0
        for number in itertools.count():
            began = time.monotonic()
            try:
                wire.call(
                    "PutItem", TableName=table, Item=item_of(f"w{writer}-{number % 100}", number)
                )
            except Answer:
                failures += 1
            longest_s = max(longest_s, time.monotonic() - began)
            if is_over.wait(THINK_S):
                break
        return longest_s, failures

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, writer) for writer in range(WRITERS)]
        began = time.monotonic()
        try:
            client.update_table(**request)
            wait_until(
                lambda: is_done(client.describe_table(TableName=table)["Table"]),
                CONVERSION_S,
                "converted",
                0.25,
            )
            took_s = time.monotonic() - began
        finally:
            is_over.set()
    waits, failures = zip(*(each.result() for each in writers), strict=True)
    return f"{took_s:8.1f} s {max(waits):6.2f} s {sum(failures):7}"


def is_regional(table: Any) -> bool:
    """Return whether a description shows an active table without replicas."""
    return table["TableStatus"] == "ACTIVE" and "MultiRegionConsistency" not in table


def main(argv: list[str]) -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench conversion", description=__doc__)
    parser.add_argument(
        "--items",
        type=whole_number(0, 10**9),
        nargs="+",
        default=(1_000, 100_000),
        help="of each table (%(default)s)",
    )
    parser.add_argument(
        "--round-trips",
        type=whole_number(1, ROUND_TRIP_MS_MAX),
        nargs=len(PAIRS),
        default=ROUND_TRIPS_MS,
        metavar="MS",
        help="from the first region to the second and to the third, and between those two (%(default)s)",
    )
    options = parser.parse_args(argv)
    print(f"{'items':>10} {'becomes':8} {'within':>10} {'pause':>8} {'errors':>7}")
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        far_apart(Path(directory), options.round_trips, {}) as installation,
    ):
        for number, count in enumerate(options.items):
            table = f"table{number}"
            fill(installation, table, count)
            deletions = [{"Delete": {"RegionName": region}} for region in REGIONS[1:]]
            for name, request, is_done in (
                ("strong", strong_request(table), is_strong),
                ("regional", {"TableName": table, "ReplicaUpdates": deletions}, is_regional),
            ):
                print(
                    f"{count:10} {name:8} {measure(installation, table, request, is_done)}",
                    flush=True,
                )


if __name__ == "__main__":
    main(sys.argv[1:])
