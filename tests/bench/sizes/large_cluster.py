"""What grows with a cluster in routers, admins and the catalog: `python -m tests.bench.sizes.large_cluster`.

A real router, a real admin and a real replica of the catalog work on modelled storage nodes
(`tests.support.modelled_cluster`), at each of several sizes. One table has a fifth of the partitions; the others
have 40 each. A figure is CPU time, and in brackets the longest turn of the event loop. Growth is the exponent
between the last two sizes: 1 is linear in the partitions. Sockets, TLS and the nodes' own work are not counted.
"""

import argparse
import asyncio
import gc
import logging
import math
import os
import time
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from admin import main as admin_main
from admin.composition import Admin
from admin.control.reconcilers import pause_after_all_partitions
from admin.control.tables.partitions import PartitionLifecycle
from catalog.job_kinds import Step
from catalog.rows import JobRow, SettingRow
from catalog.throughput.ledger import Ledger
from catalog.throughput.meters import Use
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto import admin_pb2
from proto.wire.messages import Discover
from router import main as router_main
from router.routing.table_sizes import TableSizes
from tests.bench.frame import markdown
from tests.support.modelled_cluster import (
    CATALOG,
    LARGEST,
    PROCESS,
    THREAD,
    ModelledCluster,
    run,
    table_row,
)

NODES_PER_ROUTER = 3
BUSY_TABLES = 100
"""Tables that every router both reads and writes in every second."""
LOOK_UPS = 20_000
OVER_ALL_PARTITIONS = ("repair", "balance", "moves", "splits", "heat", "gauges")


class Figure(NamedTuple):
    """A measured value, and its text."""

    value: float
    text: str


def seconds(value: float) -> str:
    """A time with a unit that fits it."""
    if value >= 1:
        return f"{value:.1f} s"
    if value >= 0.01:
        return f"{value * 1e3:.0f} ms"
    return f"{value * 1e3:.1f} ms" if value >= 1e-4 else f"{value * 1e6:.1f} µs"


def resident_mb() -> float:
    """The memory of this process."""
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGESIZE") / 1e6


class Bench:
    """The measurements on a cluster of one size."""

    def __init__(self, nodes: int, partitions: int) -> None:
        self.figures: dict[str, Figure] = {}
        self._cluster = ModelledCluster(nodes, partitions)
        self._loop = self._cluster.loop

    def _note(self, name: str, value: float, text: str = "") -> None:
        self.figures[name] = Figure(value, text or seconds(value))

    @asynccontextmanager
    async def _timed(self, name: str) -> AsyncIterator[None]:
        loop = self._loop
        await asyncio.sleep(0)
        loop.longest_turn_s, before = 0.0, loop.spent_s[PROCESS] + loop.spent_s[THREAD]
        yield
        await asyncio.sleep(0)
        spent_s = loop.spent_s[PROCESS] + loop.spent_s[THREAD] - before
        self._note(name, spent_s, f"{seconds(spent_s)} ({seconds(loop.longest_turn_s)})")

    @staticmethod
    def _begin_process(thresholds: Sequence[int]) -> None:
        """Let the garbage collector see only what is made from now on, as in a process of its own."""
        gc.freeze()
        gc.set_threshold(*thresholds)

    async def router(self) -> None:
        """A router's start, and the changes of the catalog that it follows."""
        cluster = self._cluster
        self._begin_process(router_main.GC_THRESHOLDS)
        memory_mb, catalog_s = resident_mb(), self._loop.spent_s[CATALOG]
        router = cluster.router()
        async with self._timed("router: load the catalog"):
            router.start()
            await router.catalog.ready()
        memory_mb = resident_mb() - memory_mb
        self._note("router: memory for that", memory_mb, f"{memory_mb:.0f} MB")
        self._note("catalog: serve that load", self._loop.spent_s[CATALOG] - catalog_s)
        await asyncio.sleep(1)

        tables = router.services.tables
        entry = tables.get(LARGEST)
        assert entry is not None
        prefix = entry.partitions.rows[0].start[:KEYSPACE_SIZE]
        keys = [prefix + os.urandom(16) for _ in range(LOOK_UPS)]
        began = time.thread_time()
        for key in keys:
            router.client.route(tables.get(LARGEST).group_of(key))
        self._note("router: find a key's partition", (time.thread_time() - began) / LOOK_UPS)

        row, node = cluster.partitions[0], cluster.nodes[-1]
        for name, changed in {
            "a partition of the largest table changes": replace(row, version=2),
            "a storage node restarts": replace(node, version=2, started_ms=2),
        }.items():
            async with self._timed(f"router: {name}"):
                cluster.put(changed)
                await asyncio.sleep(0.01)
        async with self._timed("router: fetch a small table anew"):
            await router.catalog.refresh_table(cluster.tables[1].name)
        async with self._timed("router: fetch the largest table anew"):
            await router.catalog.refresh_table(LARGEST)
        async with self._timed("router: DescribeTable of the largest table"):
            await TableSizes().fetch(router.client, entry.partitions.rows)

        await asyncio.sleep(1)
        asked = cluster.messages[Discover]
        cluster.put(SettingRow("any", {}))
        await asyncio.sleep(1)
        asked = cluster.messages[Discover] - asked
        self._note("router: nodes asked after a change of the catalog", asked, str(asked))
        await router.stop()

    def ledger(self) -> None:
        """What the catalog's leader spends on dividing the tables' throughput among the routers."""
        routers = max(len(self._cluster.nodes) // NODES_PER_ROUTER, 1)
        uses = [
            Use(table, 0, is_write, 1, 4e4, 4e4, 300, 1e3, 4e4, 1 / routers, 100, 10, 0)
            for table in range(BUSY_TABLES)
            for is_write in (False, True)
        ]
        ledger, rounds = Ledger(0.0), 3
        for second in range(rounds + 1):
            if second == 1:
                began = time.thread_time()
            for router in range(routers):
                ledger.take(f"r{router}", second + 1, second, uses, second + router / routers)
        spent_s = (time.thread_time() - began) / rounds
        name = f"catalog: a second of throughput reports, {BUSY_TABLES} busy tables"
        self._note(name, spent_s, f"{seconds(spent_s)}, {routers} routers")

    async def admin(self) -> None:
        """One run of each reconciler that goes over all partitions, and the calls that do."""
        cluster = self._cluster
        self._begin_process(admin_main.GC_THRESHOLDS)
        memory_mb = resident_mb()
        admin = cluster.admin()
        await admin.start()
        await admin.catalog.ready()
        nodes = cluster.nodes
        for name, cluster.is_busy in (("first", False), ("idle", False), ("all busy", True)):
            await asyncio.sleep(pause_after_all_partitions(admin.catalog.view))
            async with self._timed(f"admin: poll the nodes, {name}"):
                await asyncio.gather(*map(admin._nodes.catch_up, nodes))
        cluster.is_busy = False  # so that the runs are measured without that poll
        await self._reconcilers(admin)
        async with self._timed("admin: the console's overview"):
            await asyncio.sleep(admin._views._surveyor.fresh_s)
            await admin._views.calls["Overview"][1](None, None)
        async with self._timed("admin: status"):
            status = await admin.api.ClusterStatus(admin_pb2.ClusterStatusRequest(), None)
            size_mb = len(status.SerializeToString()) / 1e6
        assert status.is_healthy
        del status
        self._note("admin: size of the status", size_mb, f"{size_mb:.1f} MB")
        memory_mb = resident_mb() - memory_mb
        self._note("admin: memory by now", memory_mb, f"{memory_mb:.0f} MB")
        await self._place(admin)
        await self._lose_node(admin)
        await admin.stop()

    async def _reconcilers(self, admin: Admin) -> None:
        """Time each, and reckon their share of a core if none ever skips a run."""
        pause_s = pause_after_all_partitions(admin.catalog.view)
        share = polls_per_s = 0.0
        for each in admin._reconcilers:
            if each.name in OVER_ALL_PARTITIONS:
                name = f"admin: a run of {each.name}"
                async with self._timed(name):
                    await each.reconcile()
                run_s = self.figures[name].value
                period_s = (
                    60 if each.name == "gauges" else run_s + pause_s + each.schedule.interval_s
                )
                share += run_s / period_s
                polls_per_s += 1 / period_s
        self._note("admin: added pause after each run", pause_s, f"{pause_s:.0f} s")
        poll_s = self.figures["admin: poll the nodes, all busy"].value
        share += poll_s * min(polls_per_s, 1 / (poll_s + pause_s / 2))
        self._note("admin: share of a core for polls and runs, all busy", share, f"{share:.0%}")

    async def _place(self, admin: Admin) -> None:
        table = replace(table_row("new", 1 << 20), status="CREATING")
        job = JobRow("create", "create_table", Step.PLACE, table.name, table.table_id, 1)
        self._cluster.put(table, job)
        await asyncio.sleep(0.01)
        lifecycle = PartitionLifecycle(admin.catalog, admin._client, admin._nodes)
        async with self._timed("admin: place a table of 64 partitions"):
            await lifecycle.place_next(job, table, {0: 64}, Step.OPEN)

    async def _lose_node(self, admin: Admin) -> None:
        """A node comes back with a new disk, which has not answered yet."""
        old = self._cluster.nodes[-1]
        self._cluster.put(replace(old, node_id=f"{old.name}.new", grpc="", started_ms=3))
        await asyncio.sleep(0.01)
        (repair,) = (each for each in admin._reconcilers if each.name == "repair")
        async with self._timed("admin: a run of repair after a lost disk"):
            await repair.reconcile()
        assert any(job.kind == "replace_replica" for job in admin.catalog.view.jobs.values())


def measure(nodes: int, partitions: int, parts: Sequence[str]) -> dict[str, Figure]:
    """All figures of one size."""
    logging.disable(logging.WARNING)

    async def main() -> dict[str, Figure]:
        gc.disable()
        bench = Bench(nodes, partitions)
        gc.enable()
        if "router" in parts:
            await bench.router()
            bench.ledger()
        if "admin" in parts:
            await bench.admin()
        return bench.figures

    return run(main())


def _sizes(text: str) -> list[tuple[int, int]]:
    pairs = (each.split(":") for each in text.split(","))
    return [(int(nodes), int(partitions)) for nodes, partitions in pairs]


def main() -> None:
    """Measure each size in a process of its own, and print one table."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.sizes.large_cluster",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--sizes",
        type=_sizes,
        default="12:4000,60:20000,300:100000",
        help="storage nodes and partitions of each cluster (%(default)s)",
    )
    parser.add_argument("--parts", default="router,admin", help="which of them (both)")
    options = parser.parse_args()
    sizes, parts = options.sizes, options.parts.split(",")
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as processes:
        columns = [processes.submit(measure, *size, parts).result() for size in sizes]

    def growth(name: str) -> str:
        before, after = (column[name].value for column in (columns * 2)[-2:])
        if len(sizes) < 2 or min(before, after) <= 0:
            return "-"
        return f"{math.log(after / before, sizes[-1][1] / sizes[-2][1]):.1f}"

    heading = ["", *(f"{nodes} nodes, {count:,} partitions" for nodes, count in sizes), "Growth"]
    rows = [[name, *(each[name].text for each in columns), growth(name)] for name in columns[0]]
    print(markdown(heading, rows))


if __name__ == "__main__":
    main()
