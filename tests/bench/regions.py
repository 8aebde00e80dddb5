"""What replicas in other regions cost, and how soon they have a write: `python -m tests.bench.regions`.

latency   time from a put's answer until all other regions read it, idle (median, p99), with two regions and three
cost      puts on a table without replicas, and on one with a replica: ops/s, latency, and CPU of the region;
          CPU of the other region, and how fast it gets them
copy      a new replica of a table with so many items
outage    a region is killed for so many seconds while the others write, then started: how long until it has
          everything, and whether the replicas are identical (`quorate regions compare`)
"""

import argparse
import json
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.bench.frame import cpu_seconds, create
from tests.bench.systems import UNDIVIDED
from tests.bench.wrk.rounds import HEADING, report, run_puts
from tests.cluster.harness import wait_until
from tests.cluster.regions import Region, running_regions
from tests.cluster.workload import Answer, WireClient

NAMES = ("us-east-1", "eu-west-1", "ap-south-1")
KEYS = 5_000
COPY_BATCH = 25
POLL_S = 0.05
PAUSE_S = 0.03
"""Between two puts whose latency is taken."""


@contextmanager
def regions_of(count: int, storage_nodes: int) -> Iterator[list[Region]]:
    """So many regions with empty data."""
    flags = ["--storage-nodes", str(storage_nodes), "--region-copy-rate", "0", *UNDIVIDED]
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        running_regions(Path(directory), NAMES[:count], flags) as regions,
    ):
        yield regions


def replicate(regions: Sequence[Region], table: str) -> None:
    """Give a table of the first region a replica in each other one."""
    client = WireClient(regions[0].http, timeout_s=60)
    for region in regions[1:]:
        update = {"Create": {"RegionName": region.name}}

        def is_taken(update: dict[str, Any] = update) -> bool:
            try:
                client.call("UpdateTable", TableName=table, ReplicaUpdates=[update])
            except Answer as error:  # the regions hear of each other a moment after the start
                if "not supported" not in str(error):
                    raise
                return False
            return True

        wait_until(is_taken, 20, f"{region.name} is known", 0.2)
        wait_until(
            lambda: client.call("DescribeTable", TableName=table)["Table"]["TableStatus"] == "ACTIVE",
            600,
            f"{region.name} has a replica",
            POLL_S,
        )  # fmt: skip
    client.close()


def lacks(region: Region) -> int:
    """Changes of this region that others do not have yet."""
    shown = json.loads(region.run("regions", "--json").stdout)
    return sum(int(each["pending_changes"]) for each in shown)


def pids(region: Region) -> list[int]:
    """Of everything in a region."""
    supervisor = int(region.description()["supervisor"])
    return [supervisor, *(int(process["pid"]) for process in region.processes())]


# --- latency -----------------------------------------------------------------------------------------------


def latency(regions: Sequence[Region], count: int) -> None:
    """Put, and read everywhere until it is there."""
    clients = [WireClient(region.http, 60, region.name) for region in regions]
    create(clients[0], "seen")
    replicate(regions, "seen")
    time.sleep(3)
    times = []
    for number in range(count):
        item = {"pk": {"S": f"k{number % 50}"}, "v": {"N": str(number)}}
        clients[0].call("PutItem", TableName="seen", Item=item)
        began = time.perf_counter()
        for client in clients[1:]:
            while _value(client, item["pk"]) != item["v"]:
                pass
        times.append((time.perf_counter() - began) * 1e3)
        time.sleep(PAUSE_S)
    times.sort()
    print(
        f"  {len(regions)} regions: median {statistics.median(times):5.1f}"
        f"  p99 {times[int(count * 0.99)]:5.1f}  longest {times[-1]:5.1f}",
        flush=True,
    )
    for client in clients:
        client.close()


def _value(client: WireClient, key: dict[str, str]) -> Any:
    found = client.call("GetItem", TableName="seen", Key={"pk": key}, ConsistentRead=True)
    return found.get("Item", {}).get("v")


# --- cost --------------------------------------------------------------------------------------------------


def cost(regions: Sequence[Region], rounds: int, seconds: int, connections: int) -> None:
    """Puts on tables with and without a replica, in turns."""
    here, there = regions[:2]
    client = WireClient(here.http, timeout_s=60)
    for name in ("alone", "global"):
        create(client, name)
    replicate(regions[:2], "global")
    client.close()
    results: dict[str, list[dict[str, float]]] = {"alone": [], "global": []}
    rates, theirs = [], []
    for number in range(rounds):
        for name, of_table in results.items():
            ours, others = cpu_seconds(pids(here)), cpu_seconds(pids(there))
            began = time.perf_counter()
            result = run_puts(here.http, name, connections, seconds, KEYS, f"round-{number}")
            used = cpu_seconds(pids(here)) - ours
            count = max(1, result["requests"])
            if name == "global":
                wait_until(lambda: not lacks(here), 300, "the other region has everything", POLL_S)
                rates.append(count / (time.perf_counter() - began))
                theirs.append((cpu_seconds(pids(there)) - others) / count * 1e6)
            of_table.append(
                {
                    "ops": count / result["microseconds"] * 1e6,
                    "p50": result["p50"],
                    "p99": result["p99"],
                    "cpu": used / count * 1e6,
                    "errors": result["errors"],
                }
            )
    print(f"\nput, {connections} connections, {rounds} rounds (CPU of the region alone)")
    print(HEADING)
    for name, of_table in results.items():
        print(report(name, of_table, results["alone"]), flush=True)
    print(
        f"  the other region: {statistics.median(rates):,.0f} changes/s from the first put until it had all, "
        f"{statistics.median(theirs):.0f} us of CPU for each"
    )


# --- copy --------------------------------------------------------------------------------------------------


def copy(regions: Sequence[Region], items: int) -> None:
    """Make a replica of a table that has items."""
    client = WireClient(regions[0].http, timeout_s=60)
    create(client, "old")
    for first in range(0, items, COPY_BATCH):
        left = [
            {"PutRequest": {"Item": {"pk": {"S": f"k{n:08}"}, "f": {"S": "x" * 100}}}}
            for n in range(first, min(first + COPY_BATCH, items))
        ]
        while left:
            answer = client.call("BatchWriteItem", RequestItems={"old": left})
            left = answer["UnprocessedItems"].get("old", [])
    client.close()
    began = time.perf_counter()
    replicate(regions[:2], "old")
    seconds = time.perf_counter() - began
    print(
        f"\na new replica of a table with {items:,} items: ACTIVE after {seconds:.1f} s, "
        f"{items / seconds:,.0f} items/s (without --region-copy-rate)",
        flush=True,
    )


# --- outage ------------------------------------------------------------------------------------------------


def outage(regions: Sequence[Region], seconds: int, writes_per_s: int) -> None:
    """Lose the last region while all others write, and start it again."""
    client = WireClient(regions[0].http, timeout_s=60)
    create(client, "kept")
    client.close()
    replicate(regions, "kept")
    *others, lost = regions
    stop = threading.Event()
    counts = [0] * len(others)

    def write(place: int) -> None:
        writer = WireClient(others[place].http, 60, others[place].name)
        due = time.perf_counter()
        while not stop.is_set():
            due += 1 / writes_per_s
            time.sleep(max(0.0, due - time.perf_counter()))
            number = counts[place]
            key = {"pk": {"S": f"k{(number * 7919 + place) % KEYS}"}}
            if number % 10 == 9:
                writer.call("DeleteItem", TableName="kept", Key=key)
            else:
                item = {**key, "by": {"S": others[place].name}, "n": {"N": str(number)}}
                writer.call("PutItem", TableName="kept", Item=item)
            counts[place] += 1
        writer.close()

    threads = [threading.Thread(target=write, args=(place,)) for place in range(len(others))]
    for thread in threads:
        thread.start()
    try:
        time.sleep(2)
        lost.lose()
        before = sum(counts)
        time.sleep(seconds)
        missed = sum(counts) - before
        began = time.perf_counter()
        lost.start()
        started = time.perf_counter()
        # (Some changes are always on their way while writes go on.)
        wait_until(lambda: all(_keeps_up(region) for region in others), 600, "it keeps up", POLL_S)
        caught_up = time.perf_counter()
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    print(
        f"\n{lost.name} was killed for {seconds} s, with {writes_per_s} writes a second in each other region\n"
        f"  ready {started - began:.1f} s after its start; had the {missed:,} changes that it had missed "
        f"{caught_up - started:.1f} s later, writes going on",
        flush=True,
    )
    for region in others:
        done = region.run("regions", "compare", "kept", timeout_s=300)
        print("  " + done.stdout.strip().replace("\n", "\n  "), flush=True)
        assert done.returncode == 0, done.stderr


def _keeps_up(region: Region) -> bool:
    shown = json.loads(region.run("regions", "--json").stdout)
    return all(
        each["behind_ms"] < 1000 and not each["silent_partitions"] and not each["copying_partitions"]
        for each in shown
    )  # fmt: skip


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.regions",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--measure", default="latency,cost,copy,outage", help="which of them (all)")
    parser.add_argument("--regions", default="2,3", help="how many, for the latency (2,3)")
    parser.add_argument("--storage-nodes", type=int, default=3, help="of each region (3)")
    parser.add_argument("--count", type=int, default=500, help="puts whose latency is taken (500)")
    parser.add_argument("--rounds", type=int, default=3, help="of puts with and without (3)")
    parser.add_argument("--seconds", type=int, default=5, help="of each round (5)")
    parser.add_argument("--connections", type=int, default=16, help="that put (16)")
    parser.add_argument("--items", type=int, default=50_000, help="that are copied (50000)")
    parser.add_argument("--away", type=int, default=120, help="seconds that a region is lost (120)")
    parser.add_argument("--writes", type=int, default=100, help="a second, in each region (100)")
    options = parser.parse_args()
    wanted = set(options.measure.split(","))
    if "latency" in wanted:
        print("from a put's answer until every other region reads it, idle (ms)")
        for count in map(int, options.regions.split(",")):
            with regions_of(count, options.storage_nodes) as regions:
                latency(regions, options.count)
    if wanted & {"cost", "copy"}:
        with regions_of(2, options.storage_nodes) as regions:
            if "cost" in wanted:
                cost(regions, options.rounds, options.seconds, options.connections)
            if "copy" in wanted:
                copy(regions, options.items)
    if "outage" in wanted:
        with regions_of(3, options.storage_nodes) as regions:
            outage(regions, options.away, options.writes)


if __name__ == "__main__":
    main()
