"""Capacity, latency against offered load, and the CPU of each role, beside etcd and PostgreSQL.

All systems have three replicas, TLS, authentication and items of 1 KB. They take turns in each round.

1. A system is saturated with each number of requests in flight. The best median rate is its capacity.
2. With at most that number in flight, it is offered shares of its capacity. Requests arrive at random moments,
   whatever became of earlier ones, and their latency counts from then. Beyond capacity it grows with --seconds.
   Up to half of the capacity a turn is seven times as long, so that no single pause decides the p99.
3. It must refuse a stranger, and acknowledge a put with one follower stopped, but not with both.

`.ci/install-tools` installs the peers and matplotlib. What is missing is named and left out.
"""

import argparse
import gc
import json
import math
import os
import shutil
import signal
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from statistics import median

from tests.bench.capacity.on_etcd import Etcd
from tests.bench.capacity.on_postgresql import PROGRAMS, PostgreSQL
from tests.bench.capacity.on_quorate import Quorate
from tests.bench.capacity.report import Figures, figures_of, tables
from tests.bench.capacity.system import COLLECTION_ITEMS, System
from tests.bench.capacity.turns import Driver, Turn
from tests.support.tools import INSTALLED

PLAIN = {"get": "Strong get", "query": f"Query of {COLLECTION_ITEMS} items", "put": "Put"}
WITH_CONSUMERS = {"put": "Put with two indexes, a stream and recovery"}
FIRST_RATE = 1000
"""The guess that sizes a first turn, which is not counted."""
STEADY_SHARE_MAX, STEADY_FACTOR = 0.5, 7
"""Turns up to that share of the capacity are so much longer. By default each then meets the work that a storage
node does every ten seconds. Higher rates cannot be sustained, since capacity is that of a burst."""
WARMING_REQUESTS = 6
"""On each new connection. PostgreSQL plans a prepared statement anew for its first five runs."""


class Measurement:
    """The turns of one operation on one system."""

    def __init__(self, driver: Driver, operation: str, options: argparse.Namespace) -> None:
        self._driver, self._operation, self._options = driver, operation, options
        self._saturated: dict[int, list[Turn]] = defaultdict(list)
        self._offered: dict[float, list[Turn]] = defaultdict(list)

    @contextmanager
    def _connected(self, in_flight: int) -> Iterator[Callable[..., Turn]]:
        with closing(self._driver.system.connect(in_flight)) as client:
            turn = partial(self._driver.turn, client, self._operation)
            turn(WARMING_REQUESTS * in_flight, in_flight)
            yield turn

    def _count(self, rate: float) -> int:
        return math.ceil(rate * self._options.seconds)

    def _best(self) -> tuple[float, int]:
        return max((median(turn.rate for turn in turns), n) for n, turns in self._saturated.items())

    def saturate(self) -> Iterator[None]:
        """Take a turn with each number in flight, and yield after each round.

        The rate of an earlier turn tells how many requests fill the time of the next.
        """
        with self._connected(max(self._options.in_flight)) as turn:
            last = turn(self._count(FIRST_RATE), self._options.in_flight[0], until_archived=True)
            for _ in range(self._options.rounds):
                for in_flight in self._options.in_flight:
                    turns = self._saturated[in_flight]
                    count = self._count((turns[-1] if turns else last).rate)
                    turns.append(last := turn(count, in_flight, until_archived=True))
                yield

    def offer(self) -> Iterator[None]:
        """Take a turn at each share of the capacity, and yield after each round."""
        capacity, in_flight = self._best()
        for _ in range(self._options.rounds):
            # Low rates leave most connections idle, and a router would close them between rounds.
            with self._connected(in_flight) as turn:
                self._driver.settle()
                for share in sorted(self._options.shares):
                    rate = share * capacity
                    count = self._count(rate) * (STEADY_FACTOR if share <= STEADY_SHARE_MAX else 1)
                    self._offered[rate].append(turn(count, in_flight, rate))
            self._driver.system.wait_for_archive()  # else that work would delay the next system
            yield

    def figures(self) -> Figures:
        """Return what all rounds gave."""
        return {
            "capacity": self._best()[0],
            "saturated": {n: figures_of(turns) for n, turns in self._saturated.items()},
            "curve": [figures_of(turns, rate) for rate, turns in self._offered.items()],
        }


def _alternate(systems: Iterable[Iterator[None]]) -> None:
    """Run one round of each system after the other, until all have ended."""
    for _ in zip(*systems, strict=True):
        pass


def _measure(drivers: list[Driver], operation: str, options: argparse.Namespace) -> Figures:
    measurements = {
        driver.system.name: Measurement(driver, operation, options)
        for driver in drivers
        if hasattr(driver.system, operation)
    }
    _alternate(each.saturate() for each in measurements.values())
    if operation != "query":  # sizing needs only its CPU
        _alternate(each.offer() for each in measurements.values())
    return {name: each.figures() for name, each in measurements.items()}


def _workloads(
    kinds: list[type[System]], options: argparse.Namespace, *, has_consumers: bool
) -> Iterator[tuple[str, Figures]]:
    """Start new systems, yield title and figures of each workload, and then check the systems."""
    with ExitStack() as stack:
        drivers = []
        for kind in kinds:
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-"))
            drivers.append(Driver(kind(stack, Path(directory), has_consumers), options.items))
            drivers[-1].fill()
        os.sync()
        for operation, title in (WITH_CONSUMERS if has_consumers else PLAIN).items():
            yield title, _measure(drivers, operation, options)
        for driver in drivers:
            driver.system.check()
            driver.check_quorum()
            print(
                f"{driver.system.name} refuses strangers, and a write waits for two of three replicas"
            )


def _is_installed(program: str) -> bool:
    if not (found := shutil.which(program)):
        print(f"left out: {Path(program).name}, which .ci/install-tools installs")
    return bool(found)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench capacity",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    for flag, kind, default, meaning in (
        ("--rounds", int, 3, "turns of each kind"),
        ("--seconds", float, 1.5, "of a turn"),
        ("--items", int, 10_000, "in the table"),
        ("--in-flight", int, [16, 64, 192], "requests that saturate a system"),
        (
            "--shares",
            float,
            [0.05, 0.25, 0.5, 0.7, 0.9, 1.25],
            "of its capacity that it is offered",
        ),
        ("--output", Path, Path("build/bench"), "the folder for capacity.json and capacity.svg"),
    ):
        nargs = "+" if isinstance(default, list) else None
        parser.add_argument(
            flag, type=kind, nargs=nargs, default=default, help=f"{meaning} (%(default)s)"
        )
    options = parser.parse_args()
    if min(options.rounds, options.seconds, *options.in_flight, *options.shares) <= 0:
        parser.error("all numbers must be positive")
    if options.items % COLLECTION_ITEMS or options.items < 10 * max(options.in_flight):
        parser.error(
            f"--items must be a multiple of {COLLECTION_ITEMS}, and at least ten times --in-flight"
        )
    return options


def main() -> None:
    """Measure, print each workload's tables as they come, and draw the curves."""
    options = _options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    gc.disable()  # a collection would delay arrivals, and turns leave few cycles
    os.environ["PATH"] += f"{os.pathsep}{INSTALLED / 'bin'}"
    peers = {Etcd: "etcd", PostgreSQL: str(PROGRAMS / "postgres")}
    kinds = [Quorate, *(kind for kind, program in peers.items() if _is_installed(program))]
    options.output.mkdir(parents=True, exist_ok=True)
    data, picture = options.output / "capacity.json", options.output / "capacity.svg"
    results = {}
    for has_consumers in (False, True):
        able = [kind for kind in kinds if not (has_consumers and kind is Etcd)]
        for title, figures in _workloads(able, options, has_consumers=has_consumers):
            print(f"\n{title}\n\n{tables(figures)}", flush=True)
            results[title] = figures
            data.write_text(json.dumps(results, indent=1))
    if _is_installed(python := "python-with-matplotlib"):
        subprocess.run([python, Path(__file__).with_name("plot.py"), data, picture], check=True)
        print(f"The curves are in {picture}")


if __name__ == "__main__":
    main()
