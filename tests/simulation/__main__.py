"""Runs the simulators. Nothing but the seed and the code decides a run.

python -m tests.simulation NAME --seeds 0:1000    one simulator; `NAME --help` lists its flags
python -m tests.simulation NAME --replay 17       one seed again, with its trace
python -m tests.simulation all --seeds 0:200      each in turn
"""

import argparse
import gc
import sys

from tests.simulation import planted, running
from tests.simulation.raft import run as raft
from tests.simulation.simulators import SIMULATORS
from tests.support.programs import listing, run_in_turn


def run_one(name: str, flags: list[str]) -> bool:
    """Do what the flags ask of one simulator, and return whether all went well."""
    parser = argparse.ArgumentParser(description=SIMULATORS[name].summary)
    parser.add_argument("--seeds", help="FROM:TO (0:20; with --mutations 0:60)")
    parser.add_argument("--replay", type=int, help="one seed, with its trace")
    parser.add_argument("--mutations", action="store_true", help="search for each planted bug")
    parser.add_argument("--only", default="", help="of the bugs, those with this in their names")
    arguments = parser.parse_args(flags)
    gc.freeze()  # the collection after each seed need not walk over all modules
    if arguments.replay is not None:
        print(text := running.trace_of(name, arguments.replay))
        return text.endswith(running.PASSED)
    seeds = planted.SEEDS if arguments.mutations else range(20)
    if arguments.seeds:
        seeds = range(*map(int, arguments.seeds.split(":")))
    if not arguments.mutations:
        return running.run(name, seeds)
    are_all_found = True
    for bug in SIMULATORS[name].mutations:
        if arguments.only in bug:
            print(f"{bug}: ", end="", flush=True)
            try:
                planted.find_bug(name, bug, seeds)
            except planted.Unproved as reason:
                print(f"NOT FOUND: {reason}", flush=True)
                are_all_found = False
    return are_all_found


def main(arguments: list[str]) -> int:
    """Run what the arguments name, or list the simulators. Return the exit code."""
    name, *flags = arguments or ["--help"]
    if name == "all":
        # Without --spread, Raft's simulator runs every seed in every configuration, which takes far longer.
        names = ([each, "--spread"] if each == "raft" else [each] for each in SIMULATORS)
        return run_in_turn([sys.executable, "-m", __package__, *each, *flags] for each in names)
    if name == "raft" and "--mutations" not in flags:
        return raft.main(flags)
    if name in SIMULATORS:
        return 0 if run_one(name, flags) else 1
    if name not in ("-h", "--help"):
        print(f"There is no simulator {name}. These exist:\n{listing(SIMULATORS)}", file=sys.stderr)
        return 2
    print(f"{__doc__}\n{listing(SIMULATORS)}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
