"""The parts of `python -m tests.bench.sizes`. They work on one table, which is loaded once."""

import argparse
import asyncio
import math
import random
import statistics
import subprocess
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

import grpc

from proto import admin_pb2, admin_pb2_grpc
from runtime.settings.backups import BACKUPS_FOLDER
from storagenode.repair import recounting
from tests.bench.sizes.clients import BatchWriter, Client, Items, Latencies, probing
from tests.bench.sizes.meters import Meters, Usage, space_bytes
from tests.cluster.fault_table import create_table
from tests.cluster.harness import LocalCluster
from tests.cluster.operators import start_node

LARGE, OTHER, SIDE = "large", "other", "side"
INDEX = "copy"
DRAINED, NEW_NODE = "storage-az1-0", "another"
SMALL_GB = 0.1
GETS_IN_FLIGHT = 16
GET_ROUNDS = 5
READ_BACK_ITEMS = 2000
POLL_S = 0.5
RESTART_S_MAX = 120
TRAIL_S = 15
"""Space that comes back is noted at this interval."""


async def until(condition: Callable[[], Awaitable[object]]) -> None:
    """Poll until the condition holds. The caller limits the time."""
    while not await condition():  # noqa: ASYNC110 - it is another process that is waited for
        await asyncio.sleep(POLL_S)


def say(text: str) -> None:
    """Print a line of the report at once."""
    print(text, flush=True)


class Parts:
    """One cluster, and a method for each part.

    Attributes:
        failed_puts: Of the other table, in all parts.
    """

    def __init__(self, cluster: LocalCluster, options: argparse.Namespace) -> None:
        self.failed_puts = 0
        self._cluster, self._options = cluster, options
        self._client = Client(cluster.http)
        self._items = Items(options.item_bytes)
        self._meters = Meters.of(cluster)
        self._channel = grpc.aio.insecure_channel(cluster.processes("admin")[0]["grpc"])
        self._admin = admin_pb2_grpc.AdminServiceStub(self._channel)
        self._new_node: subprocess.Popen[bytes] | None = None
        self._present = range(0)
        self._small_get_us = math.nan
        self._empty_bytes = 0
        self._side = range(0)

    async def close(self) -> None:
        """End what the parts have started."""
        if self._new_node is not None:
            self._new_node.kill()
            self._new_node.wait()
        self._client.close()
        await self._channel.close()

    # The load, and reads

    async def load(self) -> None:
        """Fill the table in stages. If it reaches the size at which a partition splits, watch that too."""
        for table in (OTHER, LARGE):
            create_table(self._cluster, 1, table)
        self._empty_bytes = await self._meters.data_bytes()
        async with self._probing() as puts:
            await asyncio.sleep(self._options.get_seconds / GET_ROUNDS)
        say(f"other table's put in an empty cluster: {puts}")
        writer = BatchWriter(self._client, LARGE, time.monotonic() + self._options.load_seconds)
        began = self._meters.usage()
        async with asyncio.TaskGroup() as tasks:
            splitting = tasks.create_task(self._split_by_itself(writer))
            await self._load_stages(writer)
            if not self._is_past_split(writer):
                splitting.cancel()
        if self._is_past_split(writer):  # its counters are estimates until then
            await self._beside("rest of the recount", self._recount())
        await self._rest("the load")
        count = sum(each.item_count for each in await self._partitions(LARGE))
        assert count == writer.written, f"{writer.written} items were written, {count} are there"
        data_bytes = await self._meters.data_bytes()
        held_bytes = self._held_bytes(count)
        say(
            f"loaded: {count:,} items, {writer.repeated} requests sent again, each byte written"
            f" {(self._meters.usage() - began).written_bytes / held_bytes:.1f} times in all;"
            f" {data_bytes / 1e9:.2f} GB of data and {self._meters.log_bytes() / 1e9:.2f} GB of logs on disk"
        )

    async def _load_stages(self, writer: BatchWriter) -> None:
        total_gb = self._options.gb
        small_gb = min(SMALL_GB, total_gb / 2)
        used, puts = await self._load_up_to(writer, small_gb)
        self._say_stage(0, used, puts)
        if "gets" in self._options.parts:
            await self._rest("the load")
            self._small_get_us = await self._measure_gets()
        seconds_per_gb, first = [], 0
        for end_gb in [*range(1, math.ceil(total_gb)), total_gb]:
            more_used, more_puts = await self._load_up_to(writer, end_gb)
            used, puts = used + more_used, puts + more_puts
            if writer.written > first:
                self._say_stage(first, used, puts)
            if writer.written < self._items.count(end_gb):
                say("load: stopped by --load-seconds")
                break
            if end_gb == int(end_gb):
                seconds_per_gb.append(used.seconds)
            used, puts, first = Usage(), Latencies(), writer.written
        if len(seconds_per_gb) > 1:
            ratio = seconds_per_gb[-1] / seconds_per_gb[0]
            say(f"load: GB {len(seconds_per_gb)} took {ratio:.2f} times as long as the first")

    async def _load_up_to(self, writer: BatchWriter, gigabytes: float) -> tuple[Usage, Latencies]:
        before = self._meters.usage()
        async with self._probing() as puts:
            await writer.put(range(writer.written, self._items.count(gigabytes)), self._items.item)
            used = self._meters.usage() - before
        self._present = range(writer.written)
        return used, puts

    def _say_stage(self, first: int, used: Usage, puts: Latencies) -> None:
        count, nodes = self._present.stop - first, self._options.storage_nodes
        size_bytes = count * self._items.size_bytes
        say(
            f"load {self._gb(first):.3g} to {self._gb(self._present.stop):.3g} GB: {used.seconds:.1f} s,"
            f" {size_bytes / used.seconds / 1e6:.1f} MB/s; a node: CPU {used.cpu_s / nodes:.1f} s"
            f" ({used.cpu_s / nodes / count * 1e6:.0f} µs an item; stolen {used.stolen_s:.1f} s), each byte written"
            f" {used.written_bytes / nodes / size_bytes:.1f} times, {self._memory()}; other put {puts}"
        )

    async def gets(self) -> None:
        """Read random keys of the whole table."""
        ratio = await self._measure_gets() / self._small_get_us
        say(f"gets: {ratio:.2f} times the CPU that they took in the small table")

    async def _read(self, number: int) -> None:
        answer = await self._client.get(LARGE, number)
        assert self._items.text(number) in answer, f"item {number}: {answer[:200]!r}"

    async def _measure_gets(self) -> float:
        """Return the nodes' CPU for a get in µs, as the median of the rounds."""
        chance, count = random.Random(1), 0

        async def read(end: float) -> None:
            nonlocal count
            while time.monotonic() < end:
                await self._read(chance.choice(self._present))
                count += 1

        with await asyncio.to_thread(self._meters.hold_in_page_cache):
            began, rounds_us = self._meters.usage(), []
            async with self._probing() as puts:
                for _ in range(GET_ROUNDS):
                    before, count_before = self._meters.usage(), count
                    end = time.monotonic() + self._options.get_seconds / GET_ROUNDS
                    await asyncio.gather(*(read(end) for _ in range(GETS_IN_FLIGHT)))
                    cpu_s = (self._meters.usage() - before).cpu_s
                    rounds_us.append(cpu_s / (count - count_before) * 1e6)
            ended = self._meters.usage()
        await self._meters.rest(self._options.rest_seconds)
        used, after = ended - began, self._meters.usage() - ended
        median_us = statistics.median(rounds_us)
        say(
            f"strong gets at {self._gb(len(self._present)):.3g} GB: nodes' CPU {median_us:.0f} µs a get"
            f" (rounds: {' '.join(f'{each:.0f}' for each in rounds_us)}), {count / used.seconds:,.0f} a second,"
            f" {used.read_bytes / count:.0f} bytes a get from disk; written: {used.written_bytes / 1e6:.1f} MB"
            f" in {used.seconds:.0f} s of reading with {len(puts.seconds)} other puts,"
            f" {after.written_bytes / 1e6:.1f} MB in {after.seconds:.1f} s after it; {self._memory()}"
        )
        return median_us

    # Background work

    def _is_past_split(self, writer: BatchWriter) -> bool:
        return writer.written * self._items.size_bytes >= self._options.split_bytes

    async def _split_by_itself(self, writer: BatchWriter) -> None:
        while not self._is_past_split(writer):  # noqa: ASYNC110 - the writer signals nothing
            await asyncio.sleep(POLL_S / 5)
        name = f"split by itself at {self._options.split_bytes / 1e9:.3g} GB, beside the load"
        await self._beside(name, until(self._is_split))

    async def split(self) -> None:
        """Split the partition, unless it has split by itself."""

        async def work() -> None:
            await self._admin.SplitPartitions(admin_pb2.SplitPartitionsRequest(target=LARGE))
            await until(self._is_split)

        if len(await self._partitions(LARGE)) == 1:
            await self._beside("split", work())
        # Its snapshot would keep the space that the following parts wait for.
        await self._beside("recount after the split", self._recount())
        sizes = [f"{each.size_bytes / 1e9:.3g}" for each in await self._partitions(LARGE)]
        say(f"split: the partitions have {' and '.join(sizes)} GB")

    async def _recount(self) -> None:
        await asyncio.sleep(2 * recounting.INTERVAL_S)
        await self._meters.rest(math.inf)

    async def _is_split(self) -> bool:
        status = await self._status(LARGE)
        is_led = all(each.leader_node_id for each in status.partitions)
        return len(await self._partitions(LARGE)) > 1 and is_led and not status.jobs

    async def scrub(self) -> None:
        """Compare the replicas."""

        async def work() -> None:
            async for each in self._admin.Scrub(admin_pb2.ScrubRequest(table_name=LARGE)):
                verdicts = " ".join(replica.verdict for replica in each.replicas)
                say(f"scrub: partition {each.group}: {each.error or verdicts}")

        if not await self._beside("scrub", work()):
            await self.restart()  # nothing else ends a scrub

    async def restart(self) -> None:
        """Restart all storage nodes, and wait until they are ready."""
        names = [each["name"] for each in self._cluster.processes("storagenode")]
        began = time.monotonic()
        for step in (self._cluster.terminate, self._cluster.restart):
            await asyncio.gather(*(asyncio.to_thread(step, name) for name in names))
        self._meters = Meters.of(self._cluster)

        async def is_healthy() -> bool:
            return (await self._status()).is_healthy and self._cluster.is_ready()

        await asyncio.wait_for(until(is_healthy), RESTART_S_MAX)
        say(f"storage nodes restarted: {time.monotonic() - began:.1f} s")

    async def move(self) -> None:
        """Drain a node onto a new one, which is how a lost replica is copied too."""
        drained = Meters.of(self._cluster, DRAINED)
        before_bytes = await drained.data_bytes()
        self._new_node = start_node(self._cluster, NEW_NODE, "az1")
        directory = self._cluster.data_dir / NEW_NODE
        self._meters.directories[self._new_node.pid] = directory

        async def has_joined() -> bool:
            return any(n.name == NEW_NODE and n.is_reachable for n in (await self._status()).nodes)

        async def is_drained() -> bool:
            (node,) = (each for each in (await self._status()).nodes if each.name == DRAINED)
            return not node.assigned_replicas

        async def work() -> None:
            await until(has_joined)
            await self._admin.DrainNode(admin_pb2.DrainNodeRequest(node_name=DRAINED))
            await until(is_drained)

        if await self._beside("copy to a new node", work()):
            taken_bytes = before_bytes - self._empty_bytes // self._options.storage_nodes
            await self._space("moved replicas", drained, before_bytes, taken_bytes)
            sample = random.sample(self._present, min(len(self._present), READ_BACK_ITEMS))
            for number in sample:
                await self._read(number)
            say(f"copy: {len(sample):,} random items read back")
            return
        say(f"copy: {space_bytes(directory) / 1e9:.2f} of {before_bytes / 1e9:.2f} GB had arrived")
        # Small replicas are on the new node already, so it must stay.
        say("copy: IT GOES ON beside the following parts")

    async def backup(self) -> None:
        """Back the table up into a directory."""

        async def work() -> None:
            made = await self._client.call("CreateBackup", TableName=LARGE, BackupName="bench")
            arn = made["BackupDetails"]["BackupArn"]

            async def is_available() -> bool:
                described = await self._client.call("DescribeBackup", BackupArn=arn)
                status = described["BackupDescription"]["BackupDetails"]["BackupStatus"]
                assert status in ("CREATING", "AVAILABLE"), described
                return status == "AVAILABLE"

            await until(is_available)

        is_done = await self._beside("backup", work())
        stored_gb = space_bytes(self._cluster.data_dir / BACKUPS_FOLDER) / 1e9
        going_on = "" if is_done else "; IT GOES ON beside the following parts"
        say(f"backup: {stored_gb:.2f} GB in the store{going_on}")

    async def _beside(self, name: str, work: Awaitable[None]) -> bool:
        """Time some work and the other table's puts beside it. Return whether it ended within the limit."""
        before, is_done = self._meters.usage(), False
        async with self._probing() as puts:
            with suppress(TimeoutError):
                await asyncio.wait_for(work, self._options.work_seconds)
                is_done = True
            used = self._meters.usage() - before
        say(
            f"{name}: {'' if is_done else 'NOT DONE after '}{used.seconds:.1f} s; nodes' CPU {used.cpu_s:.1f} s,"
            f" {used.written_bytes / 1e9:.2f} GB written, {self._memory()}; other put {puts}"
        )
        return is_done

    # Space that comes back

    async def index(self) -> None:
        """Delete the index of the side table."""
        taken_bytes = await self._load_side_table()
        before_bytes = await self._meters.data_bytes()
        update = [{"Delete": {"IndexName": INDEX}}]
        await self._client.call("UpdateTable", TableName=SIDE, GlobalSecondaryIndexUpdates=update)
        async with self._probing() as puts:
            await self._space("deleted index", self._meters, before_bytes, taken_bytes)
        say(f"deleted index: other put {puts}")

    async def expiry(self) -> None:
        """Let all items of the side table expire."""
        taken_bytes = await self._load_side_table()
        before_bytes = await self._meters.data_bytes()

        async def is_empty() -> bool:
            return not any(each.item_count for each in await self._partitions(SIDE))

        async def work() -> None:
            wanted = {"Enabled": True, "AttributeName": "ttl"}
            await self._client.call(
                "UpdateTimeToLive", TableName=SIDE, TimeToLiveSpecification=wanted
            )
            await until(is_empty)

        if await self._beside(f"expiry of {len(self._side):,} items", work()):
            await self._space("expired items", self._meters, before_bytes, taken_bytes)

    async def _load_side_table(self) -> int:
        """Fill it, once, with items whose time is over. Return their size on all nodes."""
        if self._side:
            return self._held_bytes(len(self._side))
        self._side = range(self._items.count(self._options.side_gb))
        members: dict[str, Any] = {}
        if "index" in self._options.parts:
            keys = [{"AttributeName": "pk", "KeyType": "HASH"}]
            members["GlobalSecondaryIndexes"] = [
                {"IndexName": INDEX, "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}
            ]
        create_table(self._cluster, 1, SIDE, **members)
        writer, expiry = BatchWriter(self._client, SIDE), int(time.time()) - 3600

        async def is_complete() -> bool:
            partitions = (await self._status(SIDE)).partitions
            return all(each.item_count == len(self._side) for each in partitions if each.group)

        async def work() -> None:
            await writer.put(self._side, lambda number: self._items.item(number, expiry=expiry))
            await until(is_complete)

        await self._beside(f"load of a side table of {self._options.side_gb:g} GB", work())
        self._side = range(writer.written)
        await self._rest("that load")
        return self._held_bytes(len(self._side))

    async def delete(self) -> None:
        """Delete the items of the large table that were written first."""
        before_bytes = await self._meters.data_bytes()
        oldest = self._present[: self._items.count(self._options.deleted_gb)]
        writer = BatchWriter(self._client, LARGE)
        await self._beside(f"deleting {len(oldest):,} items", writer.delete(oldest))
        self._present = self._present[writer.written :]
        taken_bytes = self._held_bytes(writer.written)
        await self._space("deleted items", self._meters, before_bytes, taken_bytes)

    async def table(self) -> None:
        """Delete the large table, and the side table with it."""
        before_bytes = await self._meters.data_bytes()
        for table in (LARGE, SIDE) if self._side else (LARGE,):
            await self._client.call("DeleteTable", TableName=table)
        taken_bytes = before_bytes - self._empty_bytes
        async with self._probing() as puts:
            await self._space("deleted table", self._meters, before_bytes, taken_bytes)
        say(f"deleted table: other put {puts}")

    async def _space(self, name: str, meters: Meters, before_bytes: int, taken_bytes: int) -> None:
        """Watch the disk from now until nine tenths of `taken_bytes` are back."""
        began, trail, half = meters.usage(), [], ""
        while True:
            share = (before_bytes - await meters.data_bytes()) / taken_bytes
            used = meters.usage() - began
            if share >= 0.5 and not half:
                half = f"half after {used.seconds:.0f} s, "
            if share >= 0.9 or used.seconds >= self._options.space_seconds:
                break
            if used.seconds >= len(trail) * TRAIL_S:
                trail.append(f"{share:.0%}")
            await asyncio.sleep(POLL_S)
        end = "nine tenths" if share >= 0.9 else f"ONLY {share:.0%}"
        say(
            f"space of {name}, {taken_bytes / 1e6:,.0f} of {before_bytes / 1e6:,.0f} MB:"
            f" {half}{end} back after {used.seconds:.0f} s"
            f" (each {TRAIL_S} s: {' '.join(trail) or '-'}); nodes' CPU {used.cpu_s:.1f} s,"
            f" {used.written_bytes / 1e6:,.0f} MB written"
        )

    # Looking at the cluster

    @asynccontextmanager
    async def _probing(self) -> AsyncIterator[Latencies]:
        async with probing(self._client, OTHER) as puts:
            yield puts
        self.failed_puts += puts.failures.total()

    async def _rest(self, after: str) -> None:
        before = self._meters.usage()
        is_resting = await self._meters.rest(self._options.rest_seconds)
        used = self._meters.usage() - before
        say(
            f"{'at rest' if is_resting else 'STILL BUSY'} {used.seconds:.1f} s after {after}:"
            f" nodes' CPU {used.cpu_s:.1f} s, {used.written_bytes / 1e6:,.0f} MB written"
        )

    async def _status(self, table: str = "") -> admin_pb2.ClusterStatusResponse:
        request = admin_pb2.ClusterStatusRequest(table_name=table)
        return await self._admin.ClusterStatus(request, timeout=60)

    async def _partitions(self, table: str) -> list[admin_pb2.PartitionState]:
        partitions = (await self._status(table)).partitions
        return [each for each in partitions if each.table_name == table and not each.index_number]

    def _held_bytes(self, count: int) -> int:
        return count * self._items.size_bytes * self._options.storage_nodes

    def _gb(self, count: int) -> float:
        return count * self._items.size_bytes / 1e9

    def _memory(self) -> str:
        resident, peak = self._meters.memory_mb(), self._meters.memory_mb("VmHWM")
        return f"memory {resident:.0f} MB (peak {peak:.0f})"
