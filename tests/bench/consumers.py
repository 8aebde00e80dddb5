"""What global indexes and streams cost, and how soon they show a write: `python -m tests.bench.consumers`.

puts          ops/s, latency and CPU per put on a table without consumers, with one and with three ALL indexes, and
              with a stream; round by round in one run
visible       time from a put's answer until it is found in an index, and in a stream (median, p99), when idle
GetRecords    records per second of one reader
feed          disk per change, and memory of the storage nodes before and after
backfill      (--items N) a table of N items gets an index while writes go on: time, p99 of the writes meanwhile,
              and the index compared with its table afterwards
"""

import argparse
import statistics
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.bench.frame import cpu_seconds, create, index_of, resident_bytes
from tests.bench.systems import Quorate
from tests.bench.wrk.rounds import HEADING, report, run_puts
from tests.cluster.harness import http_get
from tests.cluster.workload import WireClient

KEYS = 5_000
PAD = "x" * 40
INDEXES = {"by-t": ("t", "pk"), "by-f0": ("f0", "t"), "by-f1": ("f1", "pk")}
TABLES: dict[str, dict[str, Any]] = {
    "plain": {},
    "one-index": {"indexes": {"by-t": INDEXES["by-t"]}},
    "three-indexes": {"indexes": INDEXES},
    "streamed": {"stream": "NEW_AND_OLD_IMAGES"},
}


def item(key: str, token: str) -> dict[str, Any]:
    """As load.lua puts it."""
    return {"pk": {"S": key}, "f0": {"S": PAD}, "f1": {"S": PAD}, "t": {"S": token}}


# --- puts --------------------------------------------------------------------------------------------------


def puts(system: Quorate, rounds: int, seconds: int, connections: int) -> None:
    """Puts on each kind of table, in turns."""
    results: dict[str, list[dict[str, float]]] = {name: [] for name in TABLES}
    for number in range(rounds):
        for name in TABLES:
            before = cpu_seconds(system.pids())
            result = run_puts(system.endpoint, name, connections, seconds, KEYS, f"round-{number}")
            _settle(system, name)
            used = cpu_seconds(system.pids()) - before
            count = max(1, result["requests"])
            results[name].append(
                {
                    "ops": count / result["microseconds"] * 1e6,
                    "p50": result["p50"],
                    "p99": result["p99"],
                    "cpu": used / count * 1e6,
                    "errors": result["errors"],
                }
            )
    print(f"\nput, {connections} connections, {rounds} rounds (CPU until indexes are up to date)")
    print(HEADING)
    for name, rounds_of in results.items():
        print(report(name, rounds_of, results["plain"]), flush=True)


def _settle(system: Quorate, name: str) -> None:
    """Return when the table's indexes have everything: their work counts as the puts'."""
    client = WireClient(system.endpoint, timeout_s=60)
    token = f"settled-{time.monotonic()}"
    client.call("PutItem", TableName=name, Item=item("last", token))
    deadline = time.monotonic() + 60
    for index, (partition, sort) in TABLES[name].get("indexes", {}).items():
        wanted = {"pk": "last", "t": token, "f0": PAD, "f1": PAD}
        while time.monotonic() < deadline:
            page = client.call(
                "Query",
                TableName=name,
                IndexName=index,
                KeyConditionExpression=f"{partition} = :p AND {sort} = :s",
                ExpressionAttributeValues={
                    ":p": {"S": wanted[partition]},
                    ":s": {"S": wanted[sort]},
                },
            )
            if any(found["t"]["S"] == token for found in page["Items"]):
                break
            time.sleep(0.01)
    client.close()


# --- visible -----------------------------------------------------------------------------------------------


def visible(system: Quorate, count: int) -> None:
    """Time from an answer until an index, and a stream, show the write."""
    client = WireClient(system.endpoint)

    def in_index(token: str) -> bool:
        page = client.call(
            "Query", TableName="one-index", IndexName="by-t", KeyConditionExpression="t = :t",
            ExpressionAttributeValues={":t": {"S": token}},
        )  # fmt: skip
        return bool(page["Count"])

    arn = client.call("DescribeTable", TableName="streamed")["Table"]["LatestStreamArn"]
    iterators = iterators_of(client, arn, "LATEST")

    def in_stream(token: str) -> bool:
        found = False
        for shard, iterator in list(iterators.items()):
            page = client.call("GetRecords", ShardIterator=iterator)
            iterators[shard] = page["NextShardIterator"]
            found = found or any(
                r["dynamodb"]["NewImage"]["t"]["S"] == token for r in page["Records"]
            )
        return found

    cases: tuple[tuple[str, str, Callable[[str], bool]], ...] = (
        ("index", "one-index", in_index),
        ("stream", "streamed", in_stream),
    )
    print("\nvisible after a put's answer, a read included, idle (ms)")
    for what, table, is_there in cases:
        times = []
        for number in range(count):
            token = f"seen-{number}-{time.monotonic()}"
            client.call("PutItem", TableName=table, Item=item("seen", token))
            began = time.perf_counter()
            while not is_there(token):
                pass
            times.append((time.perf_counter() - began) * 1e3)
            time.sleep(0.005)
        times.sort()
        print(
            f"  {what:8} median {statistics.median(times):5.1f}  p99 {times[int(count * 0.99)]:5.1f}"
            f"  longest {times[-1]:5.1f}",
            flush=True,
        )
    client.close()


def iterators_of(client: WireClient, arn: str, kind: str) -> dict[str, str]:
    """An iterator for each shard of a stream."""
    shards = client.call("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
    return {
        shard["ShardId"]: client.call(
            "GetShardIterator", StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType=kind
        )["ShardIterator"]
        for shard in shards
    }


# --- reading a stream, and what a feed takes --------------------------------------------------------------


def feed(system: Quorate) -> None:
    """GetRecords over all there is; disk per record, memory of the storage nodes."""
    client = WireClient(system.endpoint)
    arn = client.call("DescribeTable", TableName="streamed")["Table"]["LatestStreamArn"]
    before, began, records, answers = cpu_seconds(system.pids()), time.perf_counter(), 0, 0
    for iterator in iterators_of(client, arn, "TRIM_HORIZON").values():
        at: str | None = iterator
        while at is not None:
            page = client.call("GetRecords", ShardIterator=at)
            answers += 1
            records += len(page["Records"])
            at = page.get("NextShardIterator") if page["Records"] else None
    seconds = time.perf_counter() - began
    used = cpu_seconds(system.pids()) - before
    print(
        f"\nGetRecords, one reader: {records:,} records in {seconds:.1f} s ({answers} answers), "
        f"{records / seconds:,.0f} records/s, CPU {used / max(records, 1) * 1e6:.1f} us per record"
    )
    bytes_on_disk = rss = 0
    nodes = system.cluster.processes("storagenode")
    for node in nodes:
        _, text = http_get(node["metrics"])
        for line in text.splitlines():
            if line.startswith("quorate_storagenode_engine_size_bytes") and '"feed"' in line:
                bytes_on_disk += int(float(line.rpartition(" ")[2]))
        rss += resident_bytes(node["pid"])
    per_record = bytes_on_disk / len(nodes) / max(records, 1)
    print(
        f"feed: {per_record:,.0f} bytes on disk per record and replica "
        f"({per_record:,.0f} MB per million changes); "
        f"storage nodes have {rss / len(nodes) / 2**20:,.0f} MB of memory each"
    )
    client.close()


# --- backfill ----------------------------------------------------------------------------------------------


def backfill(system: Quorate, items: int, writes_per_s: int) -> None:
    """A large table gets an index while writes go on."""
    client = WireClient(system.endpoint, timeout_s=60)
    create(client, "large")
    began = time.perf_counter()
    _fill(system, items)
    print(f"\nbackfill: {items:,} items put in {time.perf_counter() - began:.0f} s", flush=True)
    client.close()  # (Idle for so long, it has been closed at the other end.)
    client = WireClient(system.endpoint, timeout_s=60)
    latencies: list[tuple[float, float]] = []
    stop = threading.Event()

    def write() -> None:
        writer = WireClient(system.endpoint, timeout_s=60)
        number, due = 0, time.perf_counter()
        while not stop.is_set():
            due += 1 / writes_per_s
            time.sleep(max(0.0, due - time.perf_counter()))
            sent = time.perf_counter()
            key = f"i{(number * 7919) % items:08}"
            writer.call("PutItem", TableName="large", Item=item(key, f"w{number % 1000}"))
            latencies.append((sent, time.perf_counter() - sent))
            number += 1
        writer.close()

    thread = threading.Thread(target=write)
    thread.start()
    time.sleep(5)
    began = time.perf_counter()
    client.call(
        "UpdateTable", TableName="large",
        AttributeDefinitions=[
            {"AttributeName": "pk", "AttributeType": "S"}, {"AttributeName": "t", "AttributeType": "S"},
        ],
        GlobalSecondaryIndexUpdates=[{"Create": index_of("by-t", "t", "pk")}],
    )  # fmt: skip
    while True:
        (index,) = client.call("DescribeTable", TableName="large")["Table"][
            "GlobalSecondaryIndexes"
        ]
        if index["IndexStatus"] == "ACTIVE":
            break
        time.sleep(0.2)
    ended = time.perf_counter()
    stop.set()
    thread.join()
    print(
        f"  index ACTIVE after {ended - began:.0f} s, {items / (ended - began):,.0f} items/s; "
        f"{writes_per_s} puts/s meanwhile: "
        f"p99 {_p99(latencies, began, ended):.1f} ms, before {_p99(latencies, 0, began):.1f} ms"
    )
    time.sleep(2)
    table, entries = _scan(client, None), _scan(client, "by-t")
    missing = sum(entries.get(key) != token for key, token in table.items())
    surplus = sum(key not in table for key in entries)
    print(
        f"  compared: {len(table):,} items, {len(entries):,} entries, {missing} differ, {surplus} surplus"
    )
    client.close()


def _fill(system: Quorate, items: int) -> None:
    def some(numbers: range) -> None:
        writer = WireClient(system.endpoint, timeout_s=60)
        for first in range(numbers.start, numbers.stop, 25):
            requests = [
                {"PutRequest": {"Item": item(f"i{number:08}", f"t{number % 1000}")}}
                for number in range(first, min(first + 25, numbers.stop))
            ]
            left: Any = {"large": requests}
            while left:
                left = writer.call("BatchWriteItem", RequestItems=left)["UnprocessedItems"]
        writer.close()

    part = -(-items // 4)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(some, [range(at, min(at + part, items)) for at in range(0, items, part)]))


def _p99(latencies: list[tuple[float, float]], first: float, last: float) -> float:
    within = sorted(latency for sent, latency in latencies if first <= sent < last)
    return within[int(len(within) * 0.99)] * 1e3 if within else 0.0


def _scan(client: WireClient, index: str | None) -> dict[str, str]:
    found: dict[str, str] = {}
    members: dict[str, Any] = {"TableName": "large", "ProjectionExpression": "pk, t"}
    if index is not None:
        members["IndexName"] = index
    while True:
        page = client.call("Scan", **members)
        found.update((i["pk"]["S"], i["t"]["S"]) for i in page["Items"])
        if "LastEvaluatedKey" not in page:
            return found
        members["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.consumers", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=4)
    parser.add_argument("--connections", type=int, default=16)
    parser.add_argument(
        "--items", type=int, default=0, help="of the table that gets an index; 0: none"
    )
    parser.add_argument("--writes", type=int, default=200, help="puts a second meanwhile")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        system = Quorate("quorate")
        system.start(Path(directory))
        try:
            if options.rounds:
                client = WireClient(system.endpoint)
                for name, wanted in TABLES.items():
                    create(client, name, **wanted)
                client.close()
                visible(system, 300)
                puts(system, options.rounds, options.seconds, options.connections)
                feed(system)
            if options.items:
                backfill(system, options.items, options.writes)
        finally:
            system.stop()
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
