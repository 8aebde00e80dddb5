"""Simulate blob files: python -m tests.simulation.blobs --seeds 0:1000 [--mutations], the engine alone.

With `clusters`, `archives` or `recoveries` as the first argument, that simulation of whole clusters runs on blob
files, with the flags of `run_clusters`.
"""

import argparse
import sys
from collections import Counter
from functools import partial

from tests.simulation import run_clusters
from tests.simulation.blobs.runs import (
    CLUSTERS,
    MUTATIONS,
    first_violation,
    simulate_cluster,
    simulate_engine,
)


def main(argv: list[str]) -> int:
    """Do what the command line asks for; the status to exit with."""
    if argv and argv[0] in CLUSTERS:
        simulate = partial(simulate_cluster, argv[0])
        return run_clusters.main(argv[1:], __doc__, simulate, name=f"{argv[0]} on blob files")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0:200", help="FROM:TO (0:200)")
    parser.add_argument(
        "--mutations", action="store_true", help="check that planted bugs are found"
    )
    arguments = parser.parse_args(argv)
    seeds = range(*(int(part) for part in arguments.seeds.split(":")))
    if arguments.mutations:
        found = {name: first_violation(name, seeds) for name in MUTATIONS}
        for name, what in found.items():
            print(f"{name}: {what or 'NOT FOUND'}")
        return 0 if all(found.values()) else 1
    stats: Counter[str] = Counter()
    for seed in seeds:
        try:
            stats += simulate_engine(seed)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    print(f"blob files: {len(seeds)} seeds, no violation; {dict(sorted(stats.items()))}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
