"""Runs new seeds of all simulators for some minutes, as `make simulate MINUTES=N` does.

It fails if a seed does, or if the effect of a fault or a code probe was never reached.
"""

import argparse
import os
import secrets
import sys

from tests.simulation.campaigns.campaign import Campaign, load_simulators
from tests.simulation.campaigns.effects import declared_effects
from tests.simulation.campaigns.probes import declared_probes, switch_probes_on
from tests.simulation.simulators import SIMULATORS


def main() -> int:
    """Run the campaign that the command line asks for, and return the exit code."""
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__)
    parser.add_argument("minutes", type=float, help="for how long new runs begin")
    parser.add_argument(
        "--first-seed", type=int, default=secrets.randbelow(10**9), help="(a random one)"
    )
    parser.add_argument(
        "--jobs", type=int, default=os.cpu_count(), help="runs at a time (one for each core)"
    )
    parser.add_argument(
        "--only", nargs="+", choices=SIMULATORS, metavar="NAME", help="these simulators (all)"
    )
    parser.add_argument(
        "--seeds-only",
        action="store_true",
        help="fail only if a seed does, since a short run cannot reach everything",
    )
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    print(f"first seed {options.first_seed}, {options.jobs} runs at a time", flush=True)
    switch_probes_on()
    campaign = Campaign(load_simulators(options.only or SIMULATORS), options.first_seed)
    campaign.run(60 * options.minutes, options.jobs)
    declared = dict(declared_effects() + declared_probes())
    return 0 if campaign.report(declared, is_whole=not options.seeds_only) else 1


if __name__ == "__main__":
    sys.exit(main())
