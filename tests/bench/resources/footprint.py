"""What a cluster needs of a machine: `python -m tests.bench.resources.footprint`.

Memory of each process while the cluster is empty and after many puts, and the disk that the data directory takes.
Flags that are not its own are handed on to `quorate up`.

Proportional memory counts what processes share only once: its sum is what a machine or container must have. The
figures are those that `cli/up/memory.py` and the documents state.
"""

import argparse
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.bench.frame import create, memory_mb
from tests.cluster.harness import LocalCluster, running_cluster
from tests.cluster.workload import WireClient

MEGABYTE = 1_000_000
CLIENTS = 8
ITEM_BYTES = 400


def disk_mb(directory: Path) -> float:
    """What the files of a directory take."""
    return sum(path.lstat().st_blocks * 512 for path in directory.rglob("*")) / MEGABYTE


def look(cluster: LocalCluster) -> dict[str, tuple[float, float]]:
    """Memory by process."""
    pids = {"supervisor": cluster.up_process.pid}
    pids |= {process["name"]: process["pid"] for process in cluster.processes()}
    return {name: memory_mb(pid) for name, pid in pids.items()}


def put(cluster: LocalCluster, count: int) -> None:
    """Put so many items."""

    def work(first: int) -> None:
        client = WireClient(cluster.http, timeout_s=60)
        for number in range(first, count, CLIENTS):
            item = {"pk": {"S": f"item-{number}"}, "text": {"S": "x" * ITEM_BYTES}}
            client.call("PutItem", TableName="footprint", Item=item)
        client.close()

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(work, range(CLIENTS)))


def main() -> int:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0], allow_abbrev=False)
    parser.add_argument(
        "--puts", type=int, default=10_000, metavar="N", help="items to put (10000)"
    )
    options, flags = parser.parse_known_args()
    with (
        tempfile.TemporaryDirectory(prefix="quorate-footprint-") as directory,
        running_cluster(Path(directory) / "data", *flags) as cluster,
    ):
        empty, empty_disk = look(cluster), disk_mb(cluster.data_dir)
        client = WireClient(cluster.http, timeout_s=60)
        create(client, "footprint")
        client.close()
        put(cluster, options.puts)
        full, full_disk = look(cluster), disk_mb(cluster.data_dir)
    print(f"{'MB':<16}{'empty':>10}{'resident':>10}{f'{options.puts} puts':>14}{'resident':>10}")
    for name in empty:
        print(
            f"{name:<16}{empty[name][0]:>10.0f}{empty[name][1]:>10.0f}"
            f"{full[name][0]:>14.0f}{full[name][1]:>10.0f}"
        )
    sums = [sum(each[kind] for each in seen.values()) for seen in (empty, full) for kind in (0, 1)]
    print(f"{'together':<16}{sums[0]:>10.0f}{sums[1]:>10.0f}{sums[2]:>14.0f}{sums[3]:>10.0f}")
    print(f"{'disk':<16}{empty_disk:>10.0f}{'':>10}{full_disk:>14.0f}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
