"""What replication costs, and how our cluster compares with its controls and peers, round by round in one run.

First CPU per replicated write with one group and with 500, and the cost of 500 idle groups (`raft_cost`, which runs
alone too). Then, per operation and concurrency: median and range of operations per second over the rounds, p50 and
p99 latency (median of the rounds), CPU microseconds per request over all server processes, and the ratio of our
median to each system's. CPU per request is the evidence; ops/s the illustration. A difference counts when CPU
per request moves by more than 20 % and the ranges of the rounds do not overlap.

Transactions have two items, or ten, each in a partition of its own; those called `together` have them in one. Where
all of them change one item (`hot`), it is told how many were refused for it; refusals count as requests.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.bench.baselines.etcd import calls
from tests.bench.baselines.etcd.connection import Connection
from tests.bench.micro import raft_cost
from tests.bench.systems import (
    HOT_TRANSACTIONS,
    TRANSACTIONS,
    Etcd,
    System,
    available,
    cpu_seconds,
)

SCRIPT = Path(__file__).parent / "wrk/load.lua"
HEADING = f"  {'':18} {'ops/s':>9} {'[range]':>21} {'p50 us':>8} {'p99 us':>8} {'CPU us':>8} ratio"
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


def begin_load(
    system: System,
    operation: str,
    concurrency: int,
    options: argparse.Namespace,
    token: str,
    table: str = "bench",
    threads: int = 1,
) -> "subprocess.Popen[str]":
    """Start `wrk`; `outcome_of` waits for it."""
    return subprocess.Popen(
        [
            "wrk", f"-t{threads}", f"-c{concurrency}", f"-d{options.seconds}s", "--timeout", "10s",
            "-s", str(SCRIPT), system.endpoint,
        ],
        env={
            **os.environ, "BENCH_OPERATION": operation, "BENCH_TABLE": table,
            "BENCH_KEYS": str(options.keys), "BENCH_TOKEN": token, "BENCH_PAD": str(options.text_bytes),
        },
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    )  # fmt: skip


def outcome_of(load: "subprocess.Popen[str]") -> dict[str, Any]:
    """What load.lua has counted, once `wrk` has ended."""
    said, _ = load.communicate()
    assert load.returncode == 0, said
    line = next(x for x in said.splitlines() if x.startswith("RESULT "))
    result: dict[str, Any] = json.loads(line.removeprefix("RESULT "))
    return result


def _load_etcd(
    system: Etcd, operation: str, concurrency: int, options: argparse.Namespace, token: str
) -> dict[str, Any]:
    """Put etcd under load, and return the figures that `outcome_of` does. A call that fails ends the run."""
    load = calls.load(operation, options.keys, "xx" * options.text_bytes + token)
    with closing(Connection(system.endpoint)) as connection:
        began = time.perf_counter()
        latencies = connection.run(load, concurrency, options.seconds)
        took_s = time.perf_counter() - began
    latencies.sort()
    return {
        "requests": len(latencies),
        "microseconds": took_s * 1e6,
        "p50": latencies[len(latencies) // 2] * 1e6,
        "p99": latencies[len(latencies) * 99 // 100] * 1e6,
        "errors": 0,
    }


def measure(
    system: System,
    operation: str,
    concurrency: int,
    options: argparse.Namespace,
    token: str,
    table: str = "bench",
) -> dict[str, float]:
    """One round of one system."""
    before = cpu_seconds(system.pids())
    if isinstance(system, Etcd):
        result = _load_etcd(system, operation, concurrency, options, token)
    else:
        result = outcome_of(begin_load(system, operation, concurrency, options, token, table))
    used = cpu_seconds(system.pids()) - before
    requests = max(1, result["requests"])
    return {
        "ops": requests / result["microseconds"] * 1e6,
        "p50": result["p50"],
        "p99": result["p99"],
        "cpu": used / requests * 1e6,
        "errors": result["errors"],
        "requests": requests,
    }


def report(
    name: str,
    rounds: list[dict[str, float]],
    ours: list[dict[str, float]],
    *,
    is_hot: bool = False,
) -> str:
    """One line of the table. Of transactions on a hot item some are refused."""

    def median(key: str, of: list[dict[str, float]] = rounds) -> float:
        return statistics.median(r[key] for r in of)

    ops = [r["ops"] for r in rounds]
    ratio = median("ops", ours) / median("ops")
    errors = int(sum(r["errors"] for r in rounds))
    remark = f"  {errors} ERRORS" if errors else ""
    if is_hot:
        remark = f"  {errors / sum(r['requests'] for r in rounds):.0%} refused"
    return (
        f"  {name:18} {median('ops'):9,.0f} [{min(ops):8,.0f} -{max(ops):8,.0f}]"
        f" {median('p50'):8,.0f} {median('p99'):8,.0f} {median('cpu'):8.1f} {ratio:7.2f}{remark}"
    )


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
    parser.add_argument("--no-replication", action="store_true", help="compare the systems only")
    parser.add_argument("--json", type=Path, help="also write every round here")
    options = parser.parse_args()
    if shutil.which("wrk") is None:
        print(
            "the load generator wrk is not installed (Debian: apt-get install wrk)", file=sys.stderr
        )
        return 2
    # First, and before anything else runs.
    replication = {} if options.no_replication else raft_cost.measure(seconds=options.seconds)
    systems = compare(options)
    if systems is None:
        return 1
    if options.json:
        figures = {**systems, "replication": replication}
        options.json.write_text(json.dumps(figures, indent=1))
    return 0


if __name__ == "__main__":
    sys.exit(main())
