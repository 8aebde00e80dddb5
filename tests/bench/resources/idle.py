"""What partitions cost that nobody uses: `python -m tests.bench.resources.idle`.

cluster  CPU of every process and memory for each replica with a thousand idle partitions; then how long new tables
         take, with `--busy N` beside as many processes that want all CPU
scrape   the longest turn of the event loop while a node with 3,000 replicas writes its metrics. Node, replicas and
         HTTP server are real and Raft is a stand-in; turns are measured in CPU time
"""

import argparse
import asyncio
import gc
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import uvloop
from prometheus_client import CollectorRegistry

from runtime.cluster.catalog_view import CatalogView
from runtime.process.observability import serve_metrics
from storagenode.main import GC_THRESHOLDS
from storagenode.monitoring.metrics import MeasuredLog, NodeCollector
from storagenode.replicas.checkpoints import Checkpoints
from storagenode.workers.regions.measures import RegionCollector
from tests.bench.frame import cluster_of, cpu_seconds, create
from tests.cluster.harness import LocalCluster
from tests.cluster.workload import WireClient
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import MEMBERS, fresh_state
from tests.unit.storagenode.fake_host import FakeHost, make_node
from tests.unit.storagenode.test_parts import InstantLog

TABLE_PARTITIONS = 20
SETTLE_S = 55
"""By then the control plane's passes have seen the same often enough to rest."""
FADING_S = 25
"""Passes go on for so much longer while the rates of the last writes fade."""
NEW_TABLES = 5
SCRAPES = 5


def create_full(client: WireClient, name: str, partitions: int) -> None:
    """Create a table with a stream, time to live, items, and half of its partitions in an index."""
    create(client, name, partitions // 2, indexes={"by-g": ("g",)}, stream="NEW_IMAGE")
    expiry = {"Enabled": True, "AttributeName": "until"}
    client.call("UpdateTimeToLive", TableName=name, TimeToLiveSpecification=expiry)
    until = {"N": str(int(time.time()) + 86_400)}
    items = [{"pk": {"S": f"k{n}"}, "g": {"S": f"g{n}"}, "until": until} for n in range(25)]
    puts = [{"PutRequest": {"Item": item}} for item in items]
    client.call("BatchWriteItem", RequestItems={name: puts})


def show_cpu(cluster: LocalCluster, what: str, seconds: float) -> None:
    """Print the share of a core that each process uses from now on."""
    pids = {process["name"]: process["pid"] for process in cluster.processes()}
    pids["supervisor"] = cluster.up_process.pid
    before = {name: cpu_seconds([pid]) for name, pid in pids.items()}
    time.sleep(seconds)
    used = {name: (cpu_seconds([pid]) - before[name]) / seconds for name, pid in pids.items()}
    each = ", ".join(f"{name} {share * 100:.2f}" for name, share in used.items())
    print(f"  {what}: {sum(used.values()) * 100:.1f} % of a core ({each})", flush=True)


@contextmanager
def busy_machine(processes: int) -> Iterator[None]:
    """So many processes compete for the CPU meanwhile."""
    others = [
        subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(processes)
    ]
    try:
        yield
    finally:
        for other in others:
            other.kill()
            other.wait()


def idle_cluster(partitions: int, seconds: int, busy: int, *, is_full: bool) -> None:
    """Have many partitions and nothing to do."""
    kind = "with streams, time to live and indexes" if is_full else "of plain tables"
    print(f"\n{partitions} idle partitions {kind}: three storage nodes, a router, an admin")
    with cluster_of() as cluster:
        time.sleep(2)
        show_cpu(cluster, "without partitions", 10)
        empty_bytes = cluster.resident_bytes()
        client = WireClient(cluster.http, timeout_s=60)
        began = time.monotonic()
        tables = partitions // TABLE_PARTITIONS
        for number in range(tables):
            (create_full if is_full else create)(client, f"idle{number}", TABLE_PARTITIONS)
        print(f"  made in {time.monotonic() - began:.1f} s", flush=True)
        client.close()
        time.sleep(SETTLE_S - 30)
        show_cpu(cluster, f"from {SETTLE_S - 30} s to {SETTLE_S} s later", 30)
        if is_full:
            time.sleep(FADING_S)
        show_cpu(cluster, f"at rest, for {seconds} s", seconds)
        grown = (cluster.resident_bytes() - empty_bytes) / (3 * tables * TABLE_PARTITIONS)
        print(f"  memory: {grown / 1e3:.0f} kB for each replica")
        client = WireClient(cluster.http, timeout_s=60)
        taken = []
        with busy_machine(busy):
            for number in range(NEW_TABLES):
                began = time.monotonic()
                create(client, f"new{number}", 1)
                taken.append(f"{time.monotonic() - began:.2f}")
        print(f"  new tables beside {busy} busy processes: active after {', '.join(taken)} s")


async def scrape(replicas: int) -> None:
    """Print the longest turn of each of a few scrapes."""
    engine, host = MemoryEngine(), FakeHost()
    node = make_node(engine, host)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    for group in range(1, replicas + 1):
        state = fresh_state(b"%06d" % group, b"%06d" % (group + 1))
        node.open_replica(group, 1, MEMBERS, state, campaign=False)
        host.created[group].lead()
    registry = CollectorRegistry()
    checkpoints = Checkpoints(engine, node.round, node.replicas.values, node.now)
    log = MeasuredLog(InstantLog(), node.now)
    registry.register(NodeCollector(node, engine, node.round, checkpoints, log))
    registry.register(RegionCollector(node, engine, CatalogView, time.time))
    server = await serve_metrics(
        "127.0.0.1", 0, lambda: True, registry, cluster_id=lambda: "c" * 32
    )

    async def fetch() -> int:
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.write(b"GET /metrics HTTP/1.1\r\n\r\n")
        size = 0
        while piece := await reader.read(1 << 16):
            size += len(piece)
        writer.close()
        return size

    print(f"\nscrapes of a node with {replicas} replicas")
    for _ in range(SCRAPES):
        fetching, turns = asyncio.create_task(fetch()), []
        while not fetching.done():
            began = time.thread_time()
            await asyncio.sleep(0)
            turns.append(time.thread_time() - began)
        print(
            f"  {fetching.result() / 1e6:.1f} MB, {sum(turns) * 1e3:.0f} ms of CPU,"
            f" the longest turn {max(turns) * 1e3:.1f} ms"
        )
    server.close()


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.resources.idle",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--measure", default="cluster,scrape", help="which of them (both)")
    parser.add_argument("--partitions", type=int, default=1000, help="that are idle (1000)")
    parser.add_argument(
        "--full", action="store_true", help="tables have streams, time to live and an index"
    )
    parser.add_argument("--seconds", type=int, default=60, help="at rest that are measured (60)")
    parser.add_argument("--busy", type=int, default=0, help="processes beside new tables (0)")
    parser.add_argument("--replicas", type=int, default=3000, help="of the scraped node (3000)")
    options = parser.parse_args()
    wanted = options.measure.split(",")
    if "cluster" in wanted:
        idle_cluster(options.partitions, options.seconds, options.busy, is_full=options.full)
    if "scrape" in wanted:
        uvloop.run(scrape(options.replicas))


if __name__ == "__main__":
    main()
