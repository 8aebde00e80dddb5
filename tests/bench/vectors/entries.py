"""Writes entries straight to the partitions of a vector index, over the links that a router uses."""

import asyncio
import secrets
import threading
import time
from base64 import b64encode
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import numpy as np

from datamodel.items.global_indexes import index_entry_key
from datamodel.items.items import encode_item, item_size
from datamodel.items.key_encoding import encode_key
from proto.wire.messages import PROTOCOL_VERSION, PUT, Action, Hello, Refused, Write, Written
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.environment import LoopEnvironment, tcp_dial
from tests.cluster.harness import LocalCluster

ENTRIES_PER_WRITE = 100


class _Writer:
    def __init__(self, cluster: LocalCluster, loop: asyncio.AbstractEventLoop) -> None:
        hello = Hello(PROTOCOL_VERSION, "", "router", "bench", "bench", "az1")
        self._client = ClusterClient(
            LoopEnvironment(loop, time.monotonic),
            tcp_dial(lambda: hello, loop),
            [each["address"] for each in cluster.processes("storagenode")],
            "az1",
            secrets.token_bytes(8),
        )
        self._catalog = CatalogClient(self._client)

    async def start(self) -> None:
        self._client.start()
        self._catalog.start()
        await self._catalog.ready()

    async def stop(self) -> None:
        await self._catalog.stop()
        self._client.stop()

    async def write(self, first: int, vectors: np.ndarray) -> None:
        client, view = self._client, self._catalog.view
        table = view.tables["items"]
        table_id, number = table.table_id, table.vector_indexes[0].number
        left = []
        for name, vector in enumerate(vectors.astype("<f4"), first):
            entry = {"pk": {"S": str(name)}, "v": {"B": b64encode(vector.tobytes()).decode()}}
            item_key = encode_key(table_id, table.key_schema, entry)
            key = index_entry_key(
                table_id, number, (), (), entry, item_key, secret=table.key_schema.secret
            )
            left.append(Action(PUT, key, encode_item(entry), item_size(entry)))
        while left:
            rows, by_group = view.partitions(table_id, number).rows, defaultdict(list)
            for action in left:
                group = next((row.group for row in rows if row.start <= action.key < row.end), 0)
                by_group[group].append(action)
            left = by_group.pop(0, [])  # the catalog has half of a split
            for group, actions in by_group.items():
                for start in range(0, len(actions), ENTRIES_PER_WRITE):
                    some = actions[start : start + ENTRIES_PER_WRITE]
                    write = Write(0, group, client.next_request_id(), some, 30_000)
                    answer = await client.request(write, 30)
                    assert not isinstance(answer, Refused), answer
                    if not isinstance(answer, Written):
                        left += some
            if left:
                await asyncio.sleep(0.2)


@contextmanager
def entry_writer(cluster: LocalCluster) -> Iterator[Callable[[int, np.ndarray], None]]:
    """Yield a function for any thread, which writes vectors under the keys from a number on."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    writer = _Writer(cluster, loop)

    def run(work) -> None:
        asyncio.run_coroutine_threadsafe(work, loop).result()

    thread.start()
    try:
        run(writer.start())
        yield lambda first, vectors: run(writer.write(first, vectors))
    finally:
        run(writer.stop())
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
