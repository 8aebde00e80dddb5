"""How long a full collection of Python's garbage collector holds up each process, as partitions are added.

The cluster has three real storage nodes, so each node has a replica of every partition. All are created after
the start, since what a node opens at its start is never examined. Tables have an index, a stream and time to live.
Just before each collection, all tables get puts, which fill the logs and the memories of requests.

A pause is given in CPU time, so other work on the machine adds little to it.
"""

import argparse
import os
import signal
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from tests.bench.partitions import cluster_of
from tests.bench.resources.idle import TABLE_PARTITIONS, create
from tests.cluster.harness import LocalCluster, wait_until
from tests.cluster.workload import WireClient

WRITERS = 16
_SITECUSTOMIZE = """
import gc, os, pathlib, signal, time

def collect(*_):
    began = time.thread_time()
    freed = gc.collect()
    pause_ms = (time.thread_time() - began) * 1e3
    result = pathlib.Path(__file__).with_name(f"{os.getpid()}.new")
    result.write_text(f"{pause_ms:5.0f} ms, {len(gc.get_objects()):,} objects kept, {freed:,} freed")
    result.rename(result.with_suffix(""))

signal.signal(signal.SIGUSR1, collect)
"""
"""Each server imports this at its start. It answers a signal with a collection, and a file named by its pid."""


def _write(cluster: LocalCluster, tables: int, puts: int) -> None:
    def work(first: int) -> None:
        with closing(WireClient(cluster.http, timeout_s=60)) as client:
            for n in range(first, puts, WRITERS):
                item = {"pk": {"S": f"k{n}"}, "g": {"S": f"g{n}"}, "text": {"S": "x" * 1000}}
                client.call("PutItem", TableName=f"table{n % tables}", Item=item)

    with ThreadPoolExecutor(WRITERS) as threads:
        list(threads.map(work, range(WRITERS)))


def _collect(cluster: LocalCluster, results: Path) -> None:
    for process in cluster.processes():
        result = results / str(process["pid"])
        os.kill(process["pid"], signal.SIGUSR1)
        wait_until(result.exists, 60, f"a collection in {process['name']}")
        print(f"  {process['name']:16} {result.read_text()}", flush=True)
        result.unlink()


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench resources.gc_pauses", description=__doc__
    )
    parser.add_argument("--partitions", type=int, nargs="+", default=[100, 1000])
    parser.add_argument("--puts", type=int, default=4000, help="before each collection")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name:
        Path(name, "sitecustomize.py").write_text(_SITECUSTOMIZE)
        os.environ["PYTHONPATH"] = name
        with cluster_of() as cluster:
            tables = 0
            for partitions in sorted(options.partitions):
                with closing(WireClient(cluster.http, timeout_s=60)) as client:
                    while tables * TABLE_PARTITIONS < partitions:
                        create(client, f"table{tables}", TABLE_PARTITIONS, is_full=True)
                        tables += 1
                _write(cluster, tables, options.puts)
                found = sum(len(table["partitions"]) for table in cluster.status()["tables"])
                print(f"{found} partitions")
                _collect(cluster, Path(name))


if __name__ == "__main__":
    main()
