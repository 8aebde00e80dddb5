"""A read of 1 KB from DAX's cache, beside one that misses it and one over HTTP. Three nodes, one in flight."""

import json
import socket
import statistics
import tempfile
import time
from pathlib import Path

import boto3

from services.dax.wire.cbor import encode
from services.dax.wire.methods import MAGIC
from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.conformance.tables import create_request
from tests.support.dax import create_cluster
from tests.support.ports import free_ports

KEYS = [f"key{number}" for number in range(500)]
ROUNDS = 21


def _over_http(key: str) -> bytes:
    body = json.dumps({"TableName": "items", "Key": {"pk": {"S": key}}})
    head = "POST / HTTP/1.1\r\nX-Amz-Target: DynamoDB_20120810.GetItem\r\nContent-Type: application/x-amz-json-1.0"
    return f"{head}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def _cpu_us(cluster) -> float:
    files = (
        each
        for one in cluster.processes()
        for each in Path(f"/proc/{one['pid']}/task").glob("*/schedstat")
    )
    return sum(int(each.read_text().split()[0]) for each in files) / 1000


def _measure(cluster, connection: socket.socket, requests: list[bytes]) -> tuple[float, float]:
    waits, before = [], _cpu_us(cluster)
    for request in requests:
        began = time.perf_counter()
        connection.sendall(request)
        assert len(connection.recv(1 << 16)) > 1000
        waits.append(1e6 * (time.perf_counter() - began))
    return (_cpu_us(cluster) - before) / len(requests), statistics.median(waits)


def main() -> None:
    (port,) = free_ports(1)
    with (
        tempfile.TemporaryDirectory() as folder,
        running_cluster(
            Path(folder, "data"), f"--dax-ports={port}", "--throughput=report"
        ) as cluster,
        socket.create_connection(("127.0.0.1", port)) as dax,
        socket.create_connection(("127.0.0.1", int(cluster.http.rpartition(":")[2]))) as http,
    ):
        client, control = (
            cluster.client(),
            boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS),
        )
        client.create_table(**create_request("items", "S"))
        for key in KEYS:
            client.put_item(
                TableName="items",
                Item={"pk": {"S": key}} | {name: {"S": "x" * 100} for name in "abcdefghij"},
            )
        create_cluster(control)
        dax.sendall(encode(MAGIC, 0, None, {}, 0))
        gets = [encode(1, 263244906, b"items", key.encode(), None) for key in KEYS]
        ways = {
            "HTTP": (http, list(map(_over_http, KEYS))),
            "DAX, a miss": (dax, gets),
            "DAX, a hit": (dax, gets),
        }
        rounds = []
        for _ in range(ROUNDS):
            control.reboot_node(ClusterName="cache", NodeId="cache-a")
            rounds.append({name: _measure(cluster, *way) for name, way in ways.items()})
    found = {
        name: [statistics.median(each[name][at] for each in rounds) for at in (0, 1)]
        for name in ways
    }
    base_cpu, base_wait = found["HTTP"]
    for name, (cpu, wait) in found.items():
        print(
            f"{name:12} CPU {cpu:4.0f} us, {cpu / base_cpu:.2f}; median {wait:4.0f} us, {wait / base_wait:.2f}"
        )


if __name__ == "__main__":
    main()
