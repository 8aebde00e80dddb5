"""What watching costs a get and a put: metrics, Contributor Insights and sampled traces, against none of them.

A machine's speed varies by more than the aim of 3 % from one second to the next. So the clusters do not take turns:
all are under load at the same time, and each is charged with the CPU of its own processes. In a second measurement,
two databases in this process take hundreds of short turns, without traces (`tests.bench.tracing` has those).
It needs `wrk` on the PATH.
"""

import argparse
import asyncio
import json
import random
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import uvloop

from router.context import RequestContext
from tests.bench.__main__ import measure
from tests.bench.scaling import GET, PUT, markdown, started
from tests.bench.systems import UNDIVIDED, Quorate
from tests.cluster.workload import WireClient
from tests.local import database
from tests.upgrade.releases import check_out
from tests.watching.traces.collector import collecting

OFF = ("--history-days", "0")
WATCHED, TRACED = "metrics and insights", "traces too"
INSIGHTS = {"ContributorInsightsAction": "ENABLE"}
IN_FLIGHT = 16
TURN_REQUESTS = 800
TURNS_PER_WRITE = 20
"""The history is written about as often, for each request, as by a router at full load on a slow machine."""


def clusters(collector: str, before: str, directory: Path) -> list[Quorate]:
    """The first is what the others are measured by. The second is the same again: it shows the method's error."""
    found = [
        Quorate("off", *UNDIVIDED, *OFF),
        Quorate("off again", *UNDIVIDED, *OFF),
        Quorate(WATCHED, *UNDIVIDED),
        Quorate(TRACED, *UNDIVIDED, "--trace-endpoint", collector),
    ]
    if before:
        check_out(before, directory / "source")
        found.append(Quorate(before, *UNDIVIDED, source=directory / "source"))
    return found


def of_clusters(options: argparse.Namespace) -> dict[str, dict[str, list[float]]]:
    """By operation and cluster: microseconds of CPU for a request in each round."""
    found: dict[str, dict[str, list[float]]] = {GET: {}, PUT: {}}
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name, ExitStack() as stack:
        systems = clusters(stack.enter_context(collecting()).url, options.before, Path(name))
        for system in systems:
            stack.enter_context(started(system, Path(name)))
            # Two, as with the history's: a cluster's only partition has a Raft group of its own.
            system.create("other", 1)
            system.create("bench", 1)
            system.put_keys("bench", [f"k{n:06}" for n in range(options.keys)])
            if system.name in (WATCHED, TRACED):
                client = WireClient(system.endpoint)
                client.call("UpdateContributorInsights", TableName="bench", **INSIGHTS)
        for system in systems:
            system.wait_until_shared()
        pool = stack.enter_context(ThreadPoolExecutor(len(systems)))
        for operation, cpu in found.items():
            for number in range(-1, options.rounds):  # the first warms up
                rounds = [
                    pool.submit(measure, s, operation, IN_FLIGHT, options, "t") for s in systems
                ]
                for system, each in zip(systems, rounds, strict=True):
                    assert not each.result()["errors"]
                    if number >= 0:
                        cpu.setdefault(system.name, []).append(each.result()["cpu"])
    return found


def _ratio(ours: list[float], base: list[float]) -> str:
    ratios = [a / b for a, b in zip(ours, base, strict=True)]
    return f"{statistics.median(ratios):.3f} ({min(ratios):.2f} to {max(ratios):.2f})"


async def _turn(db: database.Database, operation: str, bodies: list[bytes]) -> None:
    done, left = asyncio.get_running_loop().create_future(), [len(bodies)]
    unsent = bodies[:]

    def send() -> None:
        db.dispatch(database.HERE, operation, unsent.pop(), RequestContext(b"0" * 52), answered)

    def answered(status: int, _: bytes) -> None:
        assert status == 200
        left[0] -= 1
        if unsent:
            send()
        elif not left[0]:
            done.set_result(None)

    for _ in range(IN_FLIGHT):
        send()
    await done


async def in_one_process(turns: int) -> dict[str, float]:
    """By operation: microseconds that watching adds, with keys that all differ, which is its worst case."""
    rng, found = random.Random(0), {}
    async with database.started(*OFF) as off, database.started() as on:
        for db in (off, on):
            await db.create()
        await on.on_table("UpdateContributorInsights", **INSIGHTS)
        for name, operation, member in ((GET, "GetItem", "Key"), (PUT, "PutItem", "Item")):
            added, writes = [], []
            for turn in range(turns):
                keys = ({"pk": {"S": f"k{rng.getrandbits(40)}"}} for _ in range(TURN_REQUESTS))
                bodies = [json.dumps({"TableName": "items", member: key}).encode() for key in keys]
                spent = {}
                for db in (off, on)[:: -1 if turn % 2 else 1]:
                    began = time.thread_time()
                    await _turn(db, operation, bodies)
                    db.router(database.HERE).measures.record_all()
                    spent[db] = time.thread_time() - began
                added.append(spent[on] - spent[off])
                if turn % TURNS_PER_WRITE == 0:
                    began = time.thread_time()
                    await on.router(database.HERE).write_history()
                    writes.append((time.thread_time() - began) / TURNS_PER_WRITE)
            seconds = statistics.median(added) + statistics.median(writes)
            found[name] = seconds / TURN_REQUESTS * 1e6
    return found


def main() -> int:
    """Measure both ways and print a table."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.watching", description=__doc__)
    parser.add_argument("--rounds", type=int, default=7, help="of the clusters")
    parser.add_argument(
        "--seconds", type=int, default=10, help="of each: some writes of the history"
    )
    parser.add_argument(
        "--before", default="", help="a commit without watching, to run beside them"
    )
    parser.add_argument("--turns", type=int, default=200, help="in this process")
    parser.set_defaults(keys=5000, text_bytes=40)
    options = parser.parse_args()
    added, measured = uvloop.run(in_one_process(options.turns)), of_clusters(options)
    rows = []
    for operation, cpu in measured.items():
        off, *others = cpu.values()
        spent = statistics.median(off)
        share = f"{added[operation]:.2f} µs, {100 * added[operation] / spent:.1f} %"
        rows.append([operation, f"{spent:.0f} µs", *(_ratio(each, off) for each in others), share])
    print(markdown(["Request", *measured[GET], "added in one process"], rows))
    return 0


if __name__ == "__main__":
    sys.exit(main())
