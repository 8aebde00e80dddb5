"""Simulate whole clusters: python -m tests.simulation.run_clusters --seeds 0:1000 [--replay SEED] [--mutations].

Prints a summary; each violation prints its seed and the end of its trace, and `--replay` prints all of it again,
exactly: nothing but the seed (and the code) decides a run. `--mutations` switches single rules of the product
off and says how many seeds it took to notice.
"""

import argparse
import gc
import re
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from typing import TypeAlias
from unittest import mock

from tests.simulation.clusters.mutations.all_rules import MUTATIONS
from tests.simulation.clusters.workload import collect, simulate
from tests.simulation.clusters.world import World
from tests.simulation.options import Violation
from tests.simulation.patching import Patch
from tests.simulation.seeds.recorded import find_seed

TRACE_LINES = 60
PROGRESS_SEEDS = 100


Simulate: TypeAlias = Callable[..., World]
"""As `clusters.workload.simulate`."""


def trace_of(seed: int, lines: int | None = None, simulate: Simulate = simulate) -> str:
    """The seed's run, line by line, and how it ended."""
    try:
        world = simulate(seed, is_tracing=True)
        end = "no violation"
    except Exception as error:  # noqa: BLE001 - whatever a run raises is a finding
        world = error.world  # type: ignore[attr-defined]
        end = repr(error)
    trace = list(world.trace)
    return "\n".join(
        [*trace[-lines if lines else 0 :], f"seed {seed} at {world.now:.3f}: {end}; digest {world.digest:08x}"]
    )  # fmt: skip


def run(
    seeds: range, stop_after: int = 5, simulate: Simulate = simulate, name: str = "clusters"
) -> tuple[int, Counter[str]]:
    """Run seeds; how many ran, and violations by kind."""
    started = time.monotonic()
    kinds: Counter[str] = Counter()
    stats: Counter[str] = Counter()
    digest = done = 0
    for seed in seeds:
        done += 1
        try:
            world = simulate(seed)
            stats.update(world.stats)
            digest ^= world.digest
        except Exception as error:  # noqa: BLE001 - whatever a run raises is a finding
            kinds[error.kind if isinstance(error, Violation) else type(error).__name__] += 1
            print(trace_of(seed, TRACE_LINES, simulate), flush=True)
            if sum(kinds.values()) >= stop_after:
                break
        collect()
        if done % PROGRESS_SEEDS == 0:
            print(f"... {done} seeds, {time.monotonic() - started:.0f} s", flush=True)
    print(
        f"{name}: {done} seeds, {sum(kinds.values())} violations {dict(kinds)}, "
        f"{time.monotonic() - started:.0f} s, digest {digest:08x}; {dict(sorted(stats.items()))}",
        flush=True,
    )
    return done, kinds


def search(
    name: str,
    seeds: Iterable[int],
    simulate: Simulate = simulate,
    mutations: Mapping[str, Patch | list[Patch]] = MUTATIONS,
) -> str | None:
    """The first seed and violation that shows a rule to be missing; None if none of them does."""
    patches = mutations[name]
    with ExitStack() as stack:
        for patch in patches if isinstance(patches, list) else [patches]:
            stack.enter_context(mock.patch.object(*patch))
        for seed in seeds:
            text = None
            try:
                simulate(seed)
            except Violation as found:
                if re.search(r"TypeError\(.*argument", f"{found} {found.__cause__!r}"):
                    raise  # the product has moved on, and what was to stand in its place has not
                text = f"seed {seed}: {found}"[:160]
            collect()  # (also what the violation held)
            if text is not None:
                return text
    return None


def find_planted(simulator, bug, further, simulate, mutations):
    """Assert that a simulator of clusters notices one of its `mutations`; see `find_seed`."""
    find_seed(simulator, bug, further, lambda seed: search(bug, [seed], simulate, mutations))


def main(
    argv: list[str],
    description: str | None = __doc__,
    simulate: Simulate = simulate,
    mutations: Mapping[str, Patch | list[Patch]] = MUTATIONS,
    name: str = "clusters",
) -> int:
    """Do what the command line asks for; the status to exit with."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--seeds", help="FROM:TO (0:20; with --mutations 0:500)")
    parser.add_argument("--replay", type=int, help="one seed, with its trace")
    parser.add_argument(
        "--mutations", action="store_true", help="check that each removed rule is detected"
    )
    parser.add_argument("--only", default="", help="of the rules, those with this in their names")
    arguments = parser.parse_args(argv)
    gc.freeze()  # the collection after each seed need not walk over all modules
    if arguments.replay is not None:
        text = trace_of(arguments.replay, simulate=simulate)
        print(text)
        return 0 if "no violation" in text.rpartition("\n")[2] else 1
    seeds = arguments.seeds or ("0:500" if arguments.mutations else "0:20")
    first, last = (int(part) for part in seeds.split(":"))
    if arguments.mutations:
        found = {
            rule: search(rule, range(first, last), simulate, mutations)
            for rule in mutations
            if arguments.only in rule
        }
        for rule, what in found.items():
            print(f"{rule}: {what or 'NOT FOUND'}")
        return 0 if all(found.values()) else 1
    return 1 if run(range(first, last), simulate=simulate, name=name)[1] else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
