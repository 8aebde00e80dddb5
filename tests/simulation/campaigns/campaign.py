"""Shares a campaign's CPU time among the simulators, runs each seed in its own process, and gives the verdict."""

import gc
import logging
import multiprocessing
import resource
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from multiprocessing.connection import Connection, wait
from pathlib import Path

from tests.simulation.campaigns.effects import REACHED
from tests.simulation.campaigns.limits import LIMITS, THRESHOLDS
from tests.simulation.campaigns.probes import ROOT
from tests.simulation.simulators import SIMULATORS
from tests.support import thresholds

SHARES = {
    "mixed": 8,
    "healing": 4,
    "clusters": 3,
    "strong": 3,
    "operator": 3,
    "regions": 2,
    "transactions": 2,
}
"""The simulators that get more than one share of the time."""
CPU_S_MAX = 300
"""A run that computes for longer hangs, and has failed."""
TRACE_LINES = 40
RAREST = 15

Simulate = Callable[[int], object]


def load_simulators(names: Iterable[str]) -> dict[str, Simulate]:
    """Import all that these simulators need, once for all the processes that will be forked."""
    for name in names:
        SIMULATORS[name].load()
    with thresholds.applied(dict.fromkeys(LIMITS | THRESHOLDS)):
        gc.freeze()
    return {name: partial(SIMULATORS[name].simulate, is_tracing=True) for name in names}


def _run_seed(simulate: Simulate, seed: int, parent: Connection) -> None:
    """Run a seed in a forked process. Send what it has reached, its CPU time, and its failure or ""."""
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_S_MAX, CPU_S_MAX))
    logging.lastResort = logging.NullHandler()  # the trace has what the product logs
    REACHED.clear()
    failure = ""
    try:
        simulate(seed)
    except Exception as error:  # noqa: BLE001 - whatever a run raises is a finding
        trace = list(getattr(getattr(error, "world", None), "trace", ()))[-TRACE_LINES:]
        failure = "\n".join([*trace, traceback.format_exc(-4), repr(error)[:400]])
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu_s = time.process_time() + children.ru_utime + children.ru_stime
    parent.send((set(REACHED), cpu_s, failure))


class Campaign:
    """Runs the seeds of each simulator in order, from one first seed."""

    def __init__(self, simulators: Mapping[str, Simulate], first_seed: int) -> None:
        self._simulators = simulators
        self._first_seed = first_seed
        self._runs = Counter[str]()
        self._spent_s = dict.fromkeys(simulators, 0.0)
        self._reached = Counter[str]()  # by how many runs
        self._failures: list[str] = []
        self._running: dict[Connection, tuple[str, int, multiprocessing.Process]] = {}

    def run(self, seconds: float, jobs: int) -> None:
        """Begin runs for so long, and at least one of each simulator. Return when all have ended."""
        end = time.monotonic() + seconds
        while time.monotonic() < end or len(self._runs) < len(self._simulators):
            self._begin(min(self._simulators, key=self._used))
            if len(self._running) == jobs:
                self._await_one()
        while self._running:
            self._await_one()

    def _used(self, name: str) -> tuple[float, int]:
        return self._spent_s[name] / SHARES.get(name, 1), self._runs[name]

    def _begin(self, name: str) -> None:
        seed = self._first_seed + self._runs[name]
        self._runs[name] += 1
        reader, writer = multiprocessing.Pipe(duplex=False)
        with writer:
            process = multiprocessing.get_context("fork").Process(
                target=_run_seed, args=(self._simulators[name], seed, writer), daemon=True
            )
            process.start()
        self._running[reader] = name, seed, process

    def _await_one(self) -> None:
        with wait(self._running)[0] as reader:
            name, seed, process = self._running.pop(reader)
            try:
                reached, cpu_s, failure = reader.recv()
            except EOFError:
                reached, cpu_s = (), CPU_S_MAX
                failure = f"its process died, or has computed for {CPU_S_MAX} s"
        process.join()
        self._spent_s[name] += cpu_s
        self._reached.update(reached)
        if failure:
            trace, _, last_line = failure.rpartition("\n")
            self._failures.append(
                f"FAILED python -m tests.simulation {name} --replay {seed}: {last_line}"
            )
            print(trace, self._failures[-1], sep="\n", flush=True)

    def report(self, declared: Mapping[str, Path], *, is_whole: bool = True) -> bool:
        """Print the verdict. Return whether every seed has passed, and all that is `declared` was reached.

        Only a campaign that `is_whole` fails for what it has not reached.
        """
        for name, runs in self._runs.items():
            print(f"{name:20} {runs:6} seeds {self._spent_s[name]:7.0f} s of CPU")
        unreached = [name for name in declared if not self._reached[name]]
        for name, runs in self._reached.most_common()[-RAREST:]:
            print(f"reached by {runs} seeds: {name}")
        for name in unreached:
            verdict = "NEVER REACHED" if is_whole else "not reached:"
            print(f"{verdict} {name} ({declared[name].relative_to(ROOT)})")
        print(*self._failures, sep="\n")
        print(
            f"{self._runs.total()} seeds from {self._first_seed} on, {len(self._failures)} failed;"
            f" {len(declared) - len(unreached)} of {len(declared)} effects and probes reached"
        )
        return not self._failures and not (unreached and is_whole)
