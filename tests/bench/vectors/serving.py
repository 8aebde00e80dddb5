"""Searches through a router on one storage node, and another table's gets while they saturate it."""

import json
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from tests.bench.vectors.recall import DIMENSIONS, clustered
from tests.cluster.harness import running_cluster, wait_until
from tests.support.vectors import index, item, search, table

FLAGS = "--throughput=report", "--split-read-units=0", "--split-write-units=0"
SEARCHERS = 8


def _send(connection: HTTPConnection, operation: str, body: str) -> dict | None:
    headers = {
        "X-Amz-Target": f"DynamoDB_20120810.{operation}",
        "Content-Type": "application/x-amz-json-1.0",
    }
    connection.request("POST", "/", body.encode(), headers)
    response = connection.getresponse()
    answer = json.load(response)
    assert response.status in (200, 503), answer
    return answer if response.status == 200 else None


def _repeat(
    address: str, operation: str, requests: list[dict], seconds: float, pause_s: float = 0
) -> list[float]:
    bodies, waits, end = list(map(json.dumps, requests)), [], time.monotonic() + seconds
    with closing(HTTPConnection(address)) as connection:
        while (began := time.monotonic()) < end:
            assert _send(connection, operation, bodies[len(waits) % len(bodies)])
            waits.append(1000 * (time.monotonic() - began))
            time.sleep(pause_s)
    return waits


def _shown(waits: list[float]) -> str:
    return f"median {statistics.median(waits):.1f} ms, p99 {sorted(waits)[int(0.99 * len(waits))]:.1f} ms"


def _fill(connection: HTTPConnection, vectors) -> None:
    for start in range(0, len(vectors), 25):
        some = enumerate(vectors[start : start + 25].tolist(), start)
        left = {"items": [{"PutRequest": {"Item": item(str(n), each)}} for n, each in some]}
        while left:
            left = _send(connection, "BatchWriteItem", json.dumps({"RequestItems": left}))[
                "UnprocessedItems"
            ]


def measure(count: int, seconds: float) -> None:
    vectors = clustered(count + 50, 1).astype(float).round(6)
    searches = [search(each, TopK=10) for each in vectors[count:].tolist()]
    gets = [{"TableName": "other", "Key": item("a"), "ConsistentRead": True}]
    with (
        tempfile.TemporaryDirectory() as folder,
        running_cluster(Path(folder, "data"), *FLAGS, "--storage-nodes=1") as cluster,
    ):
        client, address = cluster.client(), cluster.http.removeprefix("http://")
        client.create_table(**table(index(function="COSINE", dimensions=DIMENSIONS)))
        client.create_table(**table(name="other"))
        client.put_item(TableName="other", Item=item("a"))
        with closing(HTTPConnection(address)) as connection:
            began = time.monotonic()
            _fill(connection, vectors[:count])
            filled = time.monotonic()
            wait_until(
                lambda: _send(connection, "SearchVectors", json.dumps(searches[0])), 600, "a search"
            )
        print(
            f"{count:,} items put in {filled - began:.0f} s; first search: {time.monotonic() - filled:.1f} s"
        )
        with ThreadPoolExecutor(SEARCHERS) as pool:
            running = [
                pool.submit(_repeat, address, "SearchVectors", searches, seconds)
                for _ in range(SEARCHERS)
            ]
            beside = _repeat(address, "GetItem", gets, seconds, 0.005)
        rate = sum(len(each.result()) for each in running) / seconds
        print(
            f"  {rate:.0f} searches/s with {SEARCHERS} in flight; another table's get: {_shown(beside)}"
        )
        print(f"  a get alone: {_shown(_repeat(address, 'GetItem', gets, seconds / 4, 0.005))}")
        print(
            f"  a search alone: {_shown(_repeat(address, 'SearchVectors', searches, seconds / 4))}"
        )
