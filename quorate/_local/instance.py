"""All state between two resets: the regions, their stretch cluster, the network between them, and their clock."""

import argparse
import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

from catalog.strong_tables.regions import stretch_regions
from cli.up.stretch import store_regions
from quorate._local import data_folder
from quorate._local.flags import STRETCH_NAME, flags_of
from quorate._local.memory_grpc import MemoryGrpc
from quorate._local.memory_links import MemoryNetwork
from quorate._local.region import Cluster, Region
from runtime.objects.buckets import MemoryBuckets
from runtime.objects.directory import DirectoryStore
from runtime.objects.memory import MemoryStore
from runtime.process.platform import Platform
from runtime.process.stores import open_buckets, open_store, place_of, prepare_places
from runtime.process.waiting import until
from runtime.settings.setting import STORAGE


class Threads:
    """The loop's worker threads, which outlive each storage node that waits for them."""

    def __init__(self) -> None:
        self._renew()

    def _renew(self) -> None:
        self._pool = ThreadPoolExecutor()
        asyncio.get_running_loop().set_default_executor(self._pool)

    async def join(self) -> None:
        """Wait for all work that has begun; later work goes to new threads."""
        old = self._pool
        self._renew()
        await asyncio.to_thread(old.shutdown)


class Instance:
    """Regions that reach only one another.

    Attributes:
        regions: By name.
        stretch: The cluster that holds strong tables; None with fewer than three regions.
        clusters: That one and the regions, by name.
        in_flight: Requests of clients that have no reply yet.
        retired: Done when a reset has replaced this instance.
        folders: The clusters' directories; none in memory.
        archive_store: The backups of all regions.
        buckets: The buckets of all regions.
        skipped_s: How far the clock is ahead of the machine's.
    """

    def __init__(self, flags: argparse.Namespace, machine: Platform) -> None:
        """Create it from the flags of `quorate local`, with the machine's clocks and randomness."""
        self.in_flight = 0
        self.skipped_s = 0.0
        self.retired: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._places = store, buckets = flags.backup_store, flags.buckets
        self.archive_store = open_store(store, os.environ) if store else MemoryStore()
        self.buckets = open_buckets(buckets, store, os.environ) if buckets else MemoryBuckets()
        self._machine = machine
        self._stack = AsyncExitStack()
        grpc, network = MemoryGrpc(), MemoryNetwork()
        platform = replace(
            machine,
            wall_clock=self.now,
            has_shared_clock=True,
            is_in_memory=flags.data_dir is None and not store,
            network=network,
            stretch_network=network,
            grpc_server=grpc.server,
            open_channel=grpc.open_channel,
            archive_store=self.archive_store,
            archive_place=place_of(store),
            buckets=self.buckets,
        )
        self.regions = {name: Region(name, flags, platform) for name in flags.regions}
        self.stretch = Cluster(STRETCH_NAME, flags, platform) if flags.stretched else None
        # The stretch cluster starts first and stops last, so that no region misses it.
        self.clusters = {STRETCH_NAME: self.stretch} if self.stretch else {}
        self.clusters |= self.regions
        self.folders = [
            flags_of(STORAGE, name, flags).data_dir for name in self.clusters if flags.data_dir
        ]
        self._flags = flags

    def now(self) -> float:
        """Unix seconds on the regions' clock."""
        return self._machine.wall_clock() + self.skipped_s

    def store_prefixes(self) -> list[str]:
        """The clusters' folders in `archive_store`. The instance must have started."""
        return [prefix for cluster in self.clusters.values() if (prefix := cluster.store_prefix())]

    async def start(self) -> None:
        """Start all clusters. If one fails, stop those that have started."""
        self.skipped_s = max(map(data_folder.load_clock, self.folders), default=0.0)
        prepare_places(*self._places, os.environ)
        async with AsyncExitStack() as stack:
            for cluster in self.clusters.values():
                await cluster.start(stack)
            if self.stretch is not None:
                await self._join_stretch(self.stretch)
            self._stack = stack.pop_all()

    async def _join_stretch(self, stretch: Cluster) -> None:
        """Note the stretch cluster's regions, and wait until these could make a table strong."""
        if self._flags.data_dir is not None:
            store_regions(self._flags.data_dir / STRETCH_NAME, self._flags.stretched)
        copies = [copy for region in self.regions.values() for copy in region.stretch_copies()]
        stretch.catalog_copies += copies
        await until(lambda: all(stretch_regions(copy.view.settings) for copy in copies))

    async def stop(self) -> None:
        """Stop all clusters. Does nothing the second time."""
        await self._stack.aclose()
        if isinstance(self.archive_store, DirectoryStore):
            await self.archive_store.threads.join()  # a reset deletes its folders next

    async def drain(self) -> None:
        """Wait until every request has its reply. The caller keeps new ones away."""
        await until(lambda: not self.in_flight)

    async def skip(self, seconds: float) -> None:
        """Move the clock, refill throughput and age tokens. No request may be in flight.

        Only the wall clock jumps. Leases, elections and timeouts use the monotonic one, and notice nothing.
        """
        for folder in self.folders:
            await asyncio.to_thread(data_folder.store_clock, folder, self.skipped_s + seconds)
        for region in self.regions.values():
            await region.router.skip(seconds)
        for cluster in self.clusters.values():
            await cluster.storage.time_travel.skip(seconds)
        self.skipped_s += seconds

    async def deliver(self) -> None:
        """Wait until all changes so far have reached global indexes and other regions."""
        regions = list(self.regions.values())
        # The second round brings what a region got from another one to its own indexes.
        for region in regions + regions[:-1]:
            await region.storage.time_travel.deliver(partial(self._is_locked, region))
        if self.stretch:
            await self.stretch.storage.time_travel.deliver(lambda _: False)  # it has no KMS keys

    async def run_triggers(self) -> list[str]:
        """Wait until no trigger can do more at this time. Returns what, beside functions, holds any up."""
        features, calls = [region.admin.triggers for region in self.regions.values()], None
        while any(each.is_used for each in features):
            await self.deliver()
            before, calls = calls, [await each.settle() for each in features]
            if calls == before:
                break
        return [problem for each in features for problem in each.problems()]

    def _is_locked(self, region: Region, table_id: int) -> bool:
        """Whether the KMS key of a region's table, or of one of its replicas, cannot be used."""
        if (table := region.admin.catalog.view.tables_by_id.get(table_id)) is None:
            return False
        regions = self.regions.values() if table.replication else [region]
        replicas = (each.admin.catalog.view.tables.get(table.name) for each in regions)
        return any(each is not None and each.key_refusal for each in replicas)

    async def catch_up(self) -> None:
        """Do all periodic work that is due by the clock."""
        has_more = True
        while has_more:
            has_more = False
            for cluster in self.clusters.values():
                has_more |= await cluster.storage.time_travel.expire()
            await self.deliver()
        for cluster in self.clusters.values():
            await cluster.storage.time_travel.trim()
            await cluster.catch_up()
