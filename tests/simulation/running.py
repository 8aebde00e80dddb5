"""Runs seeds of a simulator that `simulators.py` names, for the command and for tests."""

import os
import subprocess
import sys
import time
from collections import Counter
from typing import Any

from tests.simulation.garbage import collect
from tests.simulation.options import Violation
from tests.simulation.planted import SEEDS
from tests.simulation.simulators import SIMULATORS

TRACE_LINES = 60
PROGRESS_SEEDS = 100
VIOLATIONS_MAX = 5
"""A run of many seeds ends early when so many have failed."""
PASSED = "no violation"


def trace_of(name: str, seed: int, lines: int = 0) -> str:
    """Run a seed, and return its trace or the last `lines` of it. One more line says how it ended."""
    try:
        world, end = SIMULATORS[name].simulate(seed, is_tracing=True), PASSED
    except Exception as error:  # noqa: BLE001 - whatever a run raises is a finding
        world, end = getattr(error, "world", None), repr(error)
    trace = list(getattr(world, "trace", ()))
    return "\n".join([*trace[-lines:], f"{name} seed {seed}: {end}"])


def passing(name: str, seed: int) -> Any:
    """Run a seed for a test, and return its world. A violation raises, with the trace as a note."""
    try:
        return SIMULATORS[name].simulate(seed, is_tracing=True)
    except Exception as error:
        error.add_note("\n".join(getattr(getattr(error, "world", None), "trace", ())))
        raise


def reach(name: str, *figures: str) -> None:
    """Run seeds, which must pass, until each of these figures was counted in one of them."""
    unreached = set(figures)
    for seed in SEEDS:
        stats = passing(name, seed).stats
        if not (unreached := {each for each in unreached if not stats[each]}):
            return
    raise AssertionError(f"no seed of {name} in {SEEDS} reaches {sorted(unreached)}")


def output_of(code: str, hash_seed: int) -> str:
    """Run code in another process, which has other hashes of strings."""
    environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed)}
    return subprocess.check_output([sys.executable, "-c", code], env=environment, text=True)


def run(name: str, seeds: range) -> bool:
    """Run seeds, print each violation and a summary, and return whether all passed."""
    started = time.monotonic()
    kinds, stats, done = Counter[str](), Counter[str](), 0
    for done, seed in enumerate(seeds, 1):
        try:
            stats.update(passing(name, seed).stats)
        except Exception as error:  # noqa: BLE001 - whatever a run raises is a finding
            kinds[error.kind if isinstance(error, Violation) else type(error).__name__] += 1
            trace = error.__notes__[-1].splitlines()[-TRACE_LINES:]
            print(*trace, f"{name} seed {seed}: {error!r}", sep="\n", flush=True)
            if kinds.total() >= VIOLATIONS_MAX:
                break
        collect()
        if done % PROGRESS_SEEDS == 0:
            print(f"... {done} seeds, {time.monotonic() - started:.0f} s", flush=True)
    print(
        f"{name}: {done} seeds, {kinds.total()} violations {dict(kinds)}, "
        f"{time.monotonic() - started:.0f} s; {dict(sorted(stats.items()))}",
        flush=True,
    )
    return not kinds
