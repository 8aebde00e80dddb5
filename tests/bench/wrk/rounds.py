"""One round of load from wrk, or from the client of etcd, and a line of figures for several rounds."""

import argparse
import json
import os
import statistics
import subprocess
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.bench.baselines.etcd import calls
from tests.bench.baselines.etcd.connection import Connection
from tests.bench.frame import cpu_seconds
from tests.bench.systems import Etcd, System

SCRIPT = Path(__file__).parent / "load.lua"
HEADING = f"  {'':18} {'ops/s':>9} {'[range]':>21} {'p50 us':>8} {'p99 us':>8} {'CPU us':>8} ratio"

GET, PUT, BATCH, TRANSACTION = "get_strong", "put", "batch_write", "transact_2_spread"
TITLES = {
    GET: "GetItem, strong",
    PUT: "PutItem",
    BATCH: "BatchWriteItem of 25 (etcd: a Txn of 25 puts)",
    TRANSACTION: "TransactWriteItems of 2 (etcd: a Txn of 2 puts)",
}


def _start(
    endpoint: str, connections: int, seconds: int, threads: int, **variables: object
) -> "subprocess.Popen[str]":
    return subprocess.Popen(
        [
            "wrk", f"-t{threads}", f"-c{connections}", f"-d{seconds}s", "--timeout", "10s",
            "-s", str(SCRIPT), endpoint,
        ],
        env=os.environ | {f"BENCH_{name.upper()}": str(each) for name, each in variables.items()},
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    )  # fmt: skip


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
    return _start(
        system.endpoint, concurrency, options.seconds, threads,
        operation=operation, table=table, keys=options.keys, token=token, pad=options.text_bytes,
    )  # fmt: skip


def outcome_of(load: "subprocess.Popen[str]") -> dict[str, Any]:
    """What load.lua has counted, once `wrk` has ended."""
    said, _ = load.communicate()
    assert load.returncode == 0, said
    line = next(x for x in said.splitlines() if x.startswith("RESULT "))
    result: dict[str, Any] = json.loads(line.removeprefix("RESULT "))
    return result


def run_puts(
    endpoint: str, table: str, connections: int, seconds: int, keys: int, token: str
) -> dict[str, Any]:
    """Put items that carry the token under so many keys, and return what load.lua has counted."""
    variables = {"operation": "put", "table": table, "keys": keys, "token": token}
    return outcome_of(_start(endpoint, connections, seconds, 1, **variables))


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
