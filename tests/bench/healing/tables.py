"""A table whose items are known, so that each of its replicas can be checked by itself."""

import asyncio
import random
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any

import msgspec
import uvloop

from catalog.cluster_version import NEWEST
from datamodel.items.global_indexes import index_entry_key
from datamodel.items.key_encoding import KeySchema, encode_key, index_of_key
from proto import control_pb2
from proto.wire.frames import FrameReader, encode_frames
from proto.wire.messages import PROTOCOL_VERSION, Hello, Page, Query
from proto.wire.releases import RELEASE
from tests.bench.healing.nodes import ANSWER_S, POLL_S, Nodes
from tests.bench.sizes.clients import BATCH_ITEMS, BATCHES_IN_FLIGHT, BatchWriter, Client, Items
from tests.cluster.fault_table import create_table
from tests.cluster.table_secrets import stored_schema


class Table:
    """A table, and the version of each of its items.

    Attributes:
        written_bytes: Of all acknowledged writes.
    """

    def __init__(self, nodes: Nodes, name: str, item_bytes: int, partitions: int = 1) -> None:
        self.nodes, self.name, self.items = nodes, name, Items(item_bytes)
        self.versions: dict[int, int] = {}
        self.written_bytes = 0
        create_table(nodes.cluster, partitions, name)
        (table,) = (each for each in nodes.cluster.status()["tables"] if each["name"] == name)
        self._id, self._schema = int(table["table_id"]), stored_schema(nodes.cluster, name)

    @property
    def size_bytes(self) -> int:
        """The size of its items."""
        return len(self.versions) * self.items.size_bytes

    def partitions(self, index: int = 0) -> list[control_pb2.Partition]:
        """Return the partitions of the table, or of its global index with this number."""
        found = (each.partition for each in self.nodes.replicas(self.nodes.names[0]).values())
        return [p for p in found if p.table_id == self._id and index_of_key(p.start) == index]

    # Writes

    def write(self, numbers: range, times: int = 1) -> None:
        """Write new versions of these items, as fast as the cluster takes them."""

        async def work(writer: BatchWriter) -> None:
            for _ in range(times):
                await self._put(writer, numbers)

        with self._writing(work) as is_done:
            self.nodes.until(is_done, f"writing to {self.name}")

    @contextmanager
    def overwriting(self, share: float, bytes_per_s: float) -> Iterator[None]:
        """Overwrite random items of a share of the table during the block. A stall is not made up for."""
        numbers = range(max(1, round(len(self.versions) * share)))
        batches = [numbers[at : at + BATCH_ITEMS] for at in numbers[::BATCH_ITEMS]]
        workers, ended = min(BATCHES_IN_FLIGHT, len(batches)), threading.Event()
        period_s = workers * len(batches[0]) * self.items.size_bytes / bytes_per_s

        async def work(writer: BatchWriter, worker: int) -> None:
            # Each item has one writer, so its last version is certain.
            chance, own = random.Random(worker), batches[worker::workers]
            due = time.monotonic() + period_s * worker / workers
            while not ended.is_set():
                if (wait_s := due - time.monotonic()) > 0:
                    await asyncio.sleep(min(wait_s, POLL_S))
                    continue
                await self._put(writer, chance.choice(own))
                due = max(due + period_s, time.monotonic() - period_s)

        with self._writing(
            lambda w: asyncio.gather(*(work(w, n) for n in range(workers)))
        ) as is_done:
            yield
            ended.set()
            self.nodes.until(is_done, "the last writes")

    async def _put(self, writer: BatchWriter, numbers: range) -> None:
        for number in numbers:
            self.versions[number] = self.versions.get(number, -1) + 1
        await writer.put(numbers, lambda number: self.items.item(number, self.versions[number]))
        self.written_bytes += len(numbers) * self.items.size_bytes

    @contextmanager
    def _writing(
        self, work: Callable[[BatchWriter], Awaitable[object]]
    ) -> Iterator[Callable[[], bool]]:
        """Run writes in a thread until the block ends. It gets a function that says whether they are done."""
        left = threading.Event()

        async def run() -> None:
            with closing(Client(self.nodes.cluster.http)) as client:
                task = asyncio.ensure_future(work(BatchWriter(client, self.name)))
                while not task.done() and not left.is_set():
                    await asyncio.wait([task], timeout=0.1)
                task.cancel()
                await task

        with ThreadPoolExecutor(1) as thread:
            running = thread.submit(uvloop.run, run())
            try:
                yield running.done
            finally:
                left.set()
            running.result()

    # The check

    def check(self, index: int = 0) -> None:
        """Assert that each node has exactly the items as last written, in the table or in an index by `pk`."""
        self.nodes.heal()
        partitions = self.partitions(index)

        def check_node(name: str) -> None:
            address, lacking = self.nodes.cluster.process(name)["address"], dict(self.versions)
            for partition in partitions:
                for item in _items_of(address, partition, self._schema):
                    number = int(item["pk"]["S"][1:])
                    assert number in lacking, f"{name} has item {number} in surplus"
                    text = self.items.text(number, lacking.pop(number))
                    assert item["v"]["S"].encode() == text, f"{name} has a wrong item {number}"
            assert not lacking, f"{name} lacks {len(lacking)} items"

        with ThreadPoolExecutor() as threads:
            list(threads.map(check_node, self.nodes.names))


def _items_of(
    address: str, partition: control_pb2.Partition, schema: KeySchema
) -> Iterator[dict[str, Any]]:
    """Read one node's replica with eventually consistent reads. A router would choose the node itself."""
    host, _, port = address.rpartition(":")
    start, frames = partition.start, FrameReader()
    with socket.create_connection((host, int(port)), ANSWER_S) as link:
        hello = Hello(PROTOCOL_VERSION, "", "router", "bench", "bench", "az1", release=RELEASE)
        link.sendall(*encode_frames([msgspec.structs.replace(hello, newest=NEWEST)]))
        while True:
            link.sendall(*encode_frames([Query(1, partition.group, start, partition.end, False)]))
            page = None
            while page is None:
                data = link.recv(1 << 20)
                assert data, f"{address} has closed the link"
                messages = (each for frame in frames.feed(data) for each in frame)
                page = next((each for each in messages if getattr(each, "id", 0) == 1), None)
            assert isinstance(page, Page), page
            yield from msgspec.json.decode(b"[%b]" % page.items)
            if page.last is None:
                return
            last = msgspec.json.decode(page.last)
            key = encode_key(partition.table_id, schema, last)
            if index := index_of_key(partition.start):
                key = index_entry_key(
                    partition.table_id, index, [("pk", "S")], (), last, key, secret=schema.secret
                )
            start = key + b"\0"
