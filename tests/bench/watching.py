"""What watching costs a get and a put: metrics, Contributor Insights and sampled traces, against none of them.

A machine's speed varies by more than the aim of 3 % from one second to the next. So two clusters take turns of a
tenth of a second. Each is charged with all its CPU, also between its turns: what watching does by the clock counts
twice. Equal clusters differ by some per cent for as long as their processes live, so each round starts new ones.

In a second measurement two databases in this process take hundreds of short turns, without traces.
It needs `wrk` on the PATH.
"""

import argparse
import asyncio
import json
import random
import signal
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import uvloop

from router.context import RequestContext
from runtime.history.journal import WRITE_S
from tests.bench.frame import cpu_seconds, markdown, started
from tests.bench.systems import UNDIVIDED, Quorate
from tests.bench.wrk.rounds import GET, PUT, begin_load, outcome_of
from tests.cluster.workload import WireClient
from tests.local import database
from tests.local.traces.collector import collecting
from tests.upgrade.releases import check_out

OFF = ("--history-days", "0")
TURN_S = 0.1
WARMING_S = int(WRITE_S) + 2
"""The first write of the history makes its table, which costs as much as 2,000 gets."""
INSIGHTS = {"ContributorInsightsAction": "ENABLE"}
IN_FLIGHT = 16
TURN_REQUESTS = 800
TURNS_PER_WRITE = 20
"""The history is written about as often, for each request, as by a router at full load on a slow machine."""


def clusters(collector: str, options: argparse.Namespace, source: Path) -> list[Quorate]:
    """Each is compared with one that has all off. The first is the same again: it shows the method's error."""
    traces = ("--trace-endpoint", collector)
    found = [
        Quorate("off again", *UNDIVIDED, *OFF),
        Quorate("on", *UNDIVIDED),
        Quorate("on, with traces", *UNDIVIDED, *traces),
        Quorate("on, 1 % traced", *UNDIVIDED, *traces, "--trace-sample=0.01"),
    ]
    if options.before:
        check_out(options.before, source)
        found.append(Quorate(options.before, *UNDIVIDED, source=source))
    return [system for system in found if system.name in (options.only or [system.name])]


def _prepare(system: Quorate, keys: int) -> None:
    # Two, as with the history's: a cluster's only partition has a Raft group of its own.
    system.create("other", 1)
    system.create("bench", 1)
    system.put_keys("bench", [f"k{n:06}" for n in range(keys)])
    if system.name.startswith("on"):
        WireClient(system.endpoint).call("UpdateContributorInsights", TableName="bench", **INSIGHTS)


def in_turns(
    systems: list[Quorate],
    operation: str,
    options: argparse.Namespace,
    in_flight: int = IN_FLIGHT,
    token: str = "t",
) -> list[float]:
    """One round: microseconds of each cluster's CPU for a request. Only one cluster's client runs at a time."""
    pids = [system.pids() for system in systems]
    before, loads = list(map(cpu_seconds, pids)), []
    try:
        for system in systems:
            loads.append(begin_load(system, operation, in_flight, options, token))
            loads[-1].send_signal(signal.SIGSTOP)
        while running := [load for load in loads if load.poll() is None]:
            for load in random.sample(running, len(running)):
                load.send_signal(signal.SIGCONT)
                time.sleep(TURN_S)
                load.send_signal(signal.SIGSTOP)
    finally:
        for load in loads:
            load.kill()
    outcomes = list(map(outcome_of, loads))
    assert not any(outcome["errors"] for outcome in outcomes)
    return [
        (cpu_seconds(own) - began) / outcome["requests"] * 1e6
        for own, began, outcome in zip(pids, before, outcomes, strict=True)
    ]


def of_new_pair(other: Quorate, options: argparse.Namespace) -> dict[str, list[float]]:
    """By operation: µs of CPU for a request with all off, and in the other cluster."""
    pair = [Quorate("off", *UNDIVIDED, *OFF), other]
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name, ExitStack() as stack:
        for system in random.sample(pair, 2):
            stack.enter_context(started(system, Path(name)))
            _prepare(system, options.keys)
        in_turns(pair, GET, argparse.Namespace(**{**vars(options), "seconds": WARMING_S}))
        for system in pair:
            system.wait_until_shared()
        return {operation: in_turns(pair, operation, options) for operation in (GET, PUT)}


def of_clusters(options: argparse.Namespace) -> dict[str, dict[str, list[list[float]]]]:
    """By operation and cluster, what `of_new_pair` says in each round."""
    found: dict[str, dict[str, list[list[float]]]] = {GET: {}, PUT: {}}
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name, collecting() as collector:
        systems = clusters(collector.url, options, Path(name) / "source")
        for other in systems * options.rounds:
            collector.posts.clear()
            collector.spans.clear()
            for operation, spent in of_new_pair(other, options).items():
                found[operation].setdefault(other.name, []).append(spent)
            assert bool(collector.spans) == ("trace" in other.name)
    return found


def _ratio(rounds: list[list[float]]) -> str:
    """The mean of the rounds' ratios, and its standard error."""
    ratios = [ours / off for off, ours in rounds]
    error = statistics.stdev(ratios) / len(ratios) ** 0.5 if len(ratios) > 1 else 0
    return f"{statistics.mean(ratios):.3f} ± {error:.3f}"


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
    parser.add_argument("--rounds", type=int, default=3, help="of the clusters")
    parser.add_argument("--only", action="append", help="a column; may be repeated")
    parser.add_argument("--seconds", type=int, default=15, help="of each comparison")
    parser.add_argument(
        "--before", default="", help="a commit without watching, to run beside them"
    )
    parser.add_argument("--turns", type=int, default=200, help="in this process")
    parser.set_defaults(keys=5000, text_bytes=40)
    options = parser.parse_args()
    added, measured = uvloop.run(in_one_process(options.turns)), of_clusters(options)
    rows = []
    for operation, cpu in measured.items():
        spent = statistics.median(off for rounds in cpu.values() for off, _ in rounds)
        share = f"{added[operation]:.2f} µs, {100 * added[operation] / spent:.1f} %"
        rows.append([operation, f"{spent:.0f} µs", *map(_ratio, cpu.values()), share])
    print(markdown(["Request", "off", *measured[GET], "added in one process"], rows))
    return 0


if __name__ == "__main__":
    sys.exit(main())
