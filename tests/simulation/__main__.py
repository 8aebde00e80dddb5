"""Runs the simulators.

python -m tests.simulation NAME --seeds 0:1000    one simulator; `NAME --help` lists its flags
python -m tests.simulation NAME --replay 17       one seed again, with its trace
python -m tests.simulation all --seeds 0:200      each in turn, as `make simulate` does
"""

import os
import sys

from tests.support.programs import Program, listing, run_in_turn


def _simulator(module: str, summary: str, *arguments: str) -> Program:
    return Program(f"tests.simulation.{module}", summary, arguments)


SIMULATORS = {
    "raft": _simulator("run", "the replication layer alone"),
    "groups": _simulator("run_groups", "three storage nodes and their shared Raft groups"),
    "clusters": _simulator("run_clusters", "whole clusters with their clients"),
    "scaling": _simulator("scaling", "twelve storage nodes, of which some join and leave"),
    "blobs": _simulator("blobs", "one engine with blob files"),
    "clusters-on-blobs": _simulator("blobs", "whole clusters on blob files", "clusters"),
    "archives-on-blobs": _simulator("blobs", "archives and restores on blob files", "archives"),
    "recoveries-on-blobs": _simulator("blobs", "recoveries on blob files", "recoveries"),
    "encryption": _simulator("encryption", "clusters whose keys change"),
    "triggers": _simulator("triggers", "functions and Kinesis streams that must get every change"),
    "vectors": _simulator("vectors", "vector indexes under splits and moves"),
    "regions": _simulator("run_regions", "three regions of a global table"),
    "strong": _simulator("strong", "strong tables in three regions, and their conversions"),
    "archives": _simulator("run_archives", "archives, backups and restores"),
    "past": _simulator("archives.past", "reads of a table's past, as commands make them"),
    "transactions": _simulator("run_transactions", "transactions in one log entry"),
    "recoveries": _simulator("groups.recovery", "`quorate recover` after the loss of a majority"),
    "operator": _simulator("operator", "all features at once, under an operator"),
}
"""The one list of simulators. A test holds the table in docs/understand/simulation.md to it."""

# Without --spread, Raft's simulator runs every seed in every configuration, which takes far longer than the others.
FLAGS_IN_ALL = {"raft": ("--spread",)}


def commands_of_all(flags: list[str]) -> list[list[str]]:
    """Return the command lines that `all` runs."""
    return [each.command(*FLAGS_IN_ALL.get(name, ()), *flags) for name, each in SIMULATORS.items()]


def main(arguments: list[str]) -> int:
    """Run what the arguments name, or list the simulators. Return the exit code."""
    name, *flags = arguments or ["--help"]
    if name == "all":
        return run_in_turn(commands_of_all(flags))
    if name in SIMULATORS:
        os.execv(sys.executable, SIMULATORS[name].command(*flags))
    if name not in ("-h", "--help"):
        print(f"There is no simulator {name}. These exist:\n{listing(SIMULATORS)}", file=sys.stderr)
        return 2
    print(f"{__doc__}\n{listing(SIMULATORS)}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
