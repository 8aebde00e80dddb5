"""Reads what no client is told: a table's secret, with which a test can compute where an item lies.

The cluster's links must be plain.
"""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from datamodel.items.key_encoding import KeySchema
from proto.wire.messages import PROTOCOL_VERSION, Hello
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.environment import LoopEnvironment, tcp_dial
from tests.cluster.harness import LocalCluster

TIMEOUT_S = 30
T = TypeVar("T")


def _ask(cluster: LocalCluster, question: Callable[[CatalogClient], Awaitable[T]]) -> T:
    async def ask() -> T:
        loop = asyncio.get_running_loop()
        # Without an id, it counts as no process of the cluster.
        hello = Hello(PROTOCOL_VERSION, "", "router", "", "test", "az1")
        seeds = [each["address"] for each in cluster.processes("storagenode")]
        environment, dial = LoopEnvironment(loop, time.monotonic), tcp_dial(lambda: hello, loop)
        client = ClusterClient(environment, dial, seeds, "az1", secrets.token_bytes(8))
        client.start()
        try:
            return await question(CatalogClient(client))
        finally:
            client.stop()

    return asyncio.run(ask())


def stored_schema(cluster: LocalCluster, name: str) -> KeySchema:
    """Return a table's key schema as the catalog has it."""
    table = _ask(cluster, lambda catalog: catalog.fetch_table(name, TIMEOUT_S))
    assert table is not None, f"there is no table {name}"
    return table.key_schema
