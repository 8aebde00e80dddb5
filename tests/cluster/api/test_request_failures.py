"""On real processes, a request that no storage node can read fails once, and the tests' own check sees it."""

import asyncio
import secrets
import time

from catalog.rows import CATALOG_GROUP
from datamodel.items.key_encoding import table_range
from proto.wire.messages import PROTOCOL_VERSION, Hello, Query
from runtime.cluster.catalog import SYSTEM_TABLE_ID
from runtime.cluster.client import ClusterClient
from runtime.cluster.environment import LoopEnvironment, tcp_dial
from tests.cluster.harness import http_get
from tests.support import serving
from tests.support.waiting import wait_until


def total(cluster, metric):
    texts = [http_get(each["metrics"], 30)[1] for each in cluster.processes("storagenode")]
    return sum(
        float(text.split(f"\nquorate_storagenode_{metric} ")[1].split()[0]) for text in texts
    )


async def ask(cluster, request):
    """Send a request to any replica, as a router does."""
    argv = cluster.processes("router")[0]["argv"]
    seeds = argv[argv.index("--catalog") + 1].split(",")
    loop, hello = (
        asyncio.get_running_loop(),
        Hello(PROTOCOL_VERSION, "", "router", "test", "test", "az1"),
    )
    environment, dial = LoopEnvironment(loop, time.monotonic), tcp_dial(lambda: hello, loop)
    client = ClusterClient(environment, dial, seeds, "az1", secrets.token_bytes(8))
    client.start()
    try:
        return await client.request(request, 30, leader=False)
    finally:
        client.stop()
        await asyncio.sleep(0)  # closed links leave the loop


def test_values_that_are_no_json_cost_one_request(cluster):
    before = total(cluster, "request_handler_failures_total")
    query = Query(
        0, CATALOG_GROUP, *table_range(SYSTEM_TABLE_ID), False, filter="v = :v", values=b"{"
    )
    assert asyncio.run(ask(cluster, query)).code == "InternalServerError"
    assert "request handler failed" in wait_until(serving.take_alarms, 30, "the log's line")[0]
    assert total(cluster, "request_handler_failures_total") == before + 1
    assert total(cluster, "replicas_out_of_service") == 0
