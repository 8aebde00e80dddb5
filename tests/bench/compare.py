"""How our cluster compares with its controls and peers, round by round in one run.

Per operation and concurrency: median and range of operations per second over the rounds, p50 and
p99 latency (median of the rounds), CPU microseconds per request over all server processes, and the ratio of our
median to each system's. CPU per request is the evidence; ops/s the illustration. A difference counts when CPU
per request moves by more than 20 % and the ranges of the rounds do not overlap.

Transactions have two items, or ten, each in a partition of its own; those called `together` have them in one. Where
all of them change one item (`hot`), it is told how many were refused for it; refusals count as requests.
"""

import argparse
import json
import shutil
import sys
import tempfile
from pathlib import Path

from tests.bench.systems import (
    HOT_TRANSACTIONS,
    TRANSACTIONS,
    System,
    available,
)
from tests.bench.wrk.rounds import HEADING, measure, report

INSTALL = {
    "dynalite-memory": "npm install --global dynalite",
    "etcd-grpc": "apt-get install etcd-server",
}
OPERATIONS = (
    "get_strong", "get_eventual", "put", "update", "query", "batch_write", "batch_get", "ycsb_a",
    "transact_2_together", "transact_2", "transact_10", "transact_get_2", "transact_get_10",
    "transact_hot_together", "transact_hot",
)  # fmt: skip
HOT_CONCURRENCY = "1,4,16"
# Tables where what an operation wrote is looked for, and how keys begin there.
READ_BACK = {
    "put": ("bench", "k"),
    "batch_write": ("bench", "k"),
    "transact_2_together": ("bench0", "k0-"),
    "transact_2": ("bench0", "k0-"),
    "transact_10": ("bench0", "k0-"),
}


def compare(options: argparse.Namespace) -> dict[str, list[dict[str, float]]] | None:
    """Every round of every system, printed as they come; None if a system did not do its writes."""
    chosen = [s for s in options.systems.split(",") if s]
    systems = [s for s in available(options.before) if not chosen or s.name in chosen]
    for name, how in INSTALL.items():
        if name not in [s.name for s in systems] and (not chosen or name in chosen):
            print(f"not measured: {name} (install it with: {how})")
    everything: dict[str, list[dict[str, float]]] = {}
    operations = options.operations.split(",")
    has_transactions = not (TRANSACTIONS | HOT_TRANSACTIONS).isdisjoint(operations)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        started: list[System] = []
        try:
            for system in systems:
                started.append(system)
                system.start(Path(directory))
                system.fill(options.keys, options.partitions)
                if has_transactions and TRANSACTIONS & system.operations:
                    system.fill_transacted()
            for operation in operations:
                is_hot = operation in HOT_TRANSACTIONS
                steps = HOT_CONCURRENCY if is_hot else options.concurrency
                for concurrency in map(int, steps.split(",")):
                    taking = [s for s in systems if operation in s.operations]
                    results = _rounds(options, taking, operation, concurrency)
                    for name, rounds in results.items():
                        everything[f"{operation}/{concurrency}/{name}"] = rounds
                    last = f"{operation}-{concurrency}-{options.rounds - 1}"
                    if operation in READ_BACK and not _wrote(taking, operation, last, options.keys):
                        return None
        finally:
            for system in started:
                system.stop()
    return everything


def _rounds(
    options: argparse.Namespace, systems: list[System], operation: str, concurrency: int
) -> dict[str, list[dict[str, float]]]:
    results: dict[str, list[dict[str, float]]] = {s.name: [] for s in systems}
    for number in range(options.rounds):
        for system in systems:
            token = f"{operation}-{concurrency}-{number}"
            results[system.name].append(measure(system, operation, concurrency, options, token))
    print(f"\n{operation}, {concurrency} in flight, {options.rounds} rounds")
    print(HEADING)
    ours = results[systems[0].name]
    for name, rounds in results.items():
        print(report(name, rounds, ours, is_hot=operation in HOT_TRANSACTIONS), flush=True)
    return results


def _wrote(systems: list[System], operation: str, token: str, keys: int) -> bool:
    """Whether each system has what the last round wrote."""
    asked = min(keys, 500)
    for system in systems:
        found = system.read_back(token, asked, *READ_BACK[operation])
        print(f"  read back {system.name}: {found} of {asked} keys carry the last round's token")
        if not found:
            print(f"  {system.name} DID NOT DO THE WRITES")
            return False
    return True


def main() -> int:
    """Run the comparison and print it."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench compare", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--keys", type=int, default=5000)
    parser.add_argument("--partitions", type=int, default=1, help="of the table of single items")
    parser.add_argument(
        "--text-bytes", type=int, default=40, help="of each of the two texts in an item"
    )
    parser.add_argument("--concurrency", default="1,16,64")
    parser.add_argument("--operations", default=",".join(OPERATIONS))
    parser.add_argument(
        "--systems", default="", help="names, comma separated; default: all installed"
    )
    parser.add_argument(
        "--before",
        type=Path,
        help="another checkout, after `make venv proto` there: the system 'before'",
    )
    parser.add_argument("--json", type=Path, help="also write every round here")
    options = parser.parse_args()
    if shutil.which("wrk") is None:
        print(
            "the load generator wrk is not installed (Debian: apt-get install wrk)", file=sys.stderr
        )
        return 2
    systems = compare(options)
    if systems is None:
        return 1
    if options.json:
        options.json.write_text(json.dumps(systems, indent=1))
    return 0


if __name__ == "__main__":
    sys.exit(main())
