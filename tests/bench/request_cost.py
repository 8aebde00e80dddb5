"""The CPU that routers and storage nodes take for a get, a Query or a put of 1 KB, in one short round."""

import asyncio
import json
import re
from urllib.parse import urlsplit

from tests.bench.frame import cpu_seconds
from tests.cluster.harness import LocalCluster
from tests.cluster.raw_http import request
from tests.upgrade.load import numbers

CONNECTIONS = 16
REQUESTS = 800
"""In a round."""
TEXT = {"text": {"S": "x" * 1000}}
OPERATIONS = {
    "get": ("GetItem", lambda n: {"Key": numbers(pk=n // 20, sk=n % 20), "ConsistentRead": True}),
    "query of 20": (
        "Query",
        lambda n: {
            "KeyConditionExpression": "pk = :pk",
            "ExpressionAttributeValues": {":pk": {"N": str(n // 20)}},
        },
    ),
    # Last: a Query would step over as many overwritten values as each engine happens to have left.
    "put": ("PutItem", lambda n: {"Item": numbers(pk=n // 20, sk=n % 20) | TEXT}),
}


async def microseconds(cluster: LocalCluster, table: str, name: str) -> float:
    url, (operation, members) = urlsplit(cluster.http), OPERATIONS[name]
    bodies = (json.dumps({"TableName": table, **members(n)}).encode() for n in range(REQUESTS))
    requests = iter([request(body, f"DynamoDB_20120810.{operation}") for body in bodies])
    streams = [await asyncio.open_connection(url.hostname, url.port) for _ in range(CONNECTIONS)]

    async def ask(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for each in requests:
            writer.write(each)
            head = await reader.readuntil(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 200"), head
            await reader.readexactly(int(re.search(rb"(?i)content-length: (\d+)", head)[1]))
        writer.close()

    pids = [each["pid"] for each in cluster.processes() if each["role"] != "admin"]
    before = cpu_seconds(pids)
    await asyncio.gather(*(ask(*each) for each in streams))
    return (cpu_seconds(pids) - before) / REQUESTS * 1e6
