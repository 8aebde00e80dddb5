"""What a cluster serves past its capacity, and how soon it is well again: `python -m tests.bench overload`.

Each workload gets a new cluster with TLS and authentication, whose router and storage nodes have a CPU limit. Its
capacity is the rate of 32 workers that wait for their answers. Calls then arrive at fixed multiples of that rate.
Patient clients wait 30 s and try ten times; hasty ones wait 1 s and try three times. Both back off with jitter, and
reconnect after a timeout. A quiet table gets ten calls a second, without retries.

Steps:
  NUMBER   that multiple of the capacity
  down     0.5 times, until the cluster is well: for 2 s, 95 % of the calls that are due succeed within 1 s
  stall    0.7 times, while the storage nodes pause for 3 s, and then until the cluster is well
  memory   5 times for --minutes, with the resident memory of each process
  sustain  64 workers for --minutes, with a row for each minute, and the last one's rate divided by the second's
A cluster that does not get well is replaced. The workload parallel_scan compares numbers of workers instead.
In the end, the global indexes of puts and batches are compared with their table.

Columns:
  offered    calls that really began, divided by the capacity; below the step's while --calls-max are under way
  success    calls that succeeded, divided by the capacity; p50 and p99 are their times, retries included
  failed     calls that gave up
  tries/s    attempts that ended
  refused    attempts that were throttled or left items unprocessed; other outcomes follow the row
  connects   new connections
  CPU        cores used by the router, the busiest storage node and the generator
"""

import argparse
import gc
import itertools
import resource
import signal
import tempfile
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager
from pathlib import Path

import uvloop

from tests.bench.overload.bystander import standing_by
from tests.bench.overload.clients import CLIENTS
from tests.bench.overload.cluster import prepare, running
from tests.bench.overload.steps import CAPACITY_WORKERS, HEADING, Steps
from tests.bench.overload.workloads import PARALLEL_SCAN, WORKLOADS
from tests.bench.systems import ROOT
from tests.upgrade.releases import check_out

ALL_WORKLOADS = WORKLOADS | {"parallel_scan": PARALLEL_SCAN}
NAMED_STEPS = ("down", "stall", "memory", "sustain")
CROWD_STEPS = 4
"""Workers scan for as long as this many steps take, since a slowed cluster serves few full pages in one."""


@asynccontextmanager
async def _measuring(name: str, options: argparse.Namespace) -> AsyncIterator[Steps]:
    with running(ALL_WORKLOADS[name], options) as cluster:
        await cluster.fill()
        with standing_by(cluster.endpoint, cluster.metrics) as bystander:
            steps = Steps(cluster, bystander, options)
            with cluster.limit.applied() as limit:
                print(f"\n{name}: {limit}\n{HEADING}", flush=True)
                try:
                    yield steps
                finally:
                    await steps.clients.leave()
            steps.conclude()
            await steps.check_indexes()


async def _parallel_scan(name: str, options: argparse.Namespace) -> None:
    few, *others = options.workers
    async with _measuring(name, options) as steps:
        await steps.measure_capacity(int(few), CROWD_STEPS * options.seconds)
        for count in others:
            await steps.crowd(int(count), CROWD_STEPS * options.seconds)


async def _fixed_rates(name: str, options: argparse.Namespace) -> None:
    left = deque(itertools.product(options.clients, options.steps))
    while left:
        async with _measuring(name, options) as steps:
            await steps.measure_capacity(CAPACITY_WORKERS, options.capacity_seconds)
            is_usable = True
            while left and is_usable:
                kind, step = left.popleft()
                label = f"{kind} {step}"
                await steps.use(kind)
                if step in ("down", "stall"):
                    is_usable = await (steps.down if step == "down" else steps.stall)(label)
                    continue
                if step == "memory":
                    await steps.memory(label)
                elif step == "sustain":
                    await steps.sustain(step)
                else:
                    await steps.load(f"{label}x", float(step))
                # The next kind of client is not to inherit this one's queues.
                is_usable = bool(left) and left[0][0] == kind


def _list_of(names: Collection[str], number: type | None = None) -> Callable[[str], list[str]]:
    def listed(text: str) -> list[str]:
        for word in (words := text.split(",")):
            if word not in names and not (number and number(word) > 0):
                raise ValueError(word)
        return words

    return listed


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench overload",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    for flag, kind, default, meaning in (
        ("--workloads", _list_of(ALL_WORKLOADS), ",".join(ALL_WORKLOADS), "in turn"),
        ("--clients", _list_of(CLIENTS), ",".join(CLIENTS), "each kind takes all steps"),
        ("--steps", _list_of(NAMED_STEPS, float), "0.7,2,5,down,stall", "in turn"),
        ("--workers", _list_of((), int), "4,256", "of parallel_scan"),
        ("--seconds", float, 5, "of each step with a number"),
        ("--every", float, 0, "seconds for each row of such a step, or of sustain"),
        ("--capacity-seconds", float, 4, "for measuring the capacity"),
        ("--well-seconds", float, 15, "the longest wait for a cluster to be well"),
        ("--minutes", float, 10, "of the steps memory and sustain"),
        ("--cores", float, 0.3, "for the router and each storage node; 0: no limit"),
        ("--calls-max", int, 2000, "calls under way at a time"),
        ("--tables", int, 1, "that share the load"),
    ):
        parser.add_argument(flag, type=kind, default=default, help=f"{meaning} (%(default)s)")
    parser.add_argument("--signals", action="store_true", help="limit CPU without control groups")
    parser.add_argument("--flags", default="", help="further flags of `quorate up`")
    parser.add_argument("--log", type=Path, help="a file to which the servers' logs are appended")
    code = parser.add_mutually_exclusive_group()
    code.add_argument("--commit", help="run the servers of this commit")
    code.add_argument("--source", type=Path, default=ROOT, help="or of this checkout, in its .venv")
    return parser.parse_args()


def main() -> None:
    """Measure, and print each row as it comes."""
    options = _options()
    options.source = options.source.resolve()
    # The servers and their control groups are removed after SIGTERM as after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    gc.set_threshold(50_000)  # collections among thousands of waiting calls would delay arrivals
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        if options.commit:
            options.source = Path(directory, "source")
            check_out(options.commit, options.source)
        options.certificates = prepare(Path(directory))
        for name in options.workloads:
            uvloop.run((_fixed_rates if name in WORKLOADS else _parallel_scan)(name, options))


if __name__ == "__main__":
    main()
