"""What encryption adds to the CPU time of a request, in the router and three storage nodes together.

A plain and an encrypted cluster take turns in short rounds, so a busy machine affects them alike. Items have 1 KB.
"""

import argparse
import asyncio
import json
import re
import statistics
import tempfile
import time
from pathlib import Path
from urllib.parse import urlsplit

import uvloop

from tests.cluster.harness import LocalCluster, running_cluster
from tests.cluster.raw_http import request
from tests.support.keyed_tables import settled
from tests.upgrade.load import create_table, numbers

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


def _cpu_seconds(cluster: LocalCluster) -> float:
    pids = [each["pid"] for each in cluster.processes() if each["role"] != "admin"]
    # The clock of another process, with all its threads (clock_getcpuclockid).
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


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

    before = _cpu_seconds(cluster)
    await asyncio.gather(*(ask(*each) for each in streams))
    return (_cpu_seconds(cluster) - before) / REQUESTS * 1e6


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=31, help="of each operation (31)")
    count = parser.parse_args().rounds
    flags = "--throughput=report", "--split-read-units=0", "--split-write-units=0"
    with (
        tempfile.TemporaryDirectory() as directory,
        running_cluster(Path(directory, "plain"), "--encryption=off", *flags) as plain,
        running_cluster(Path(directory, "encrypted"), *flags) as encrypted,
    ):
        tables = {"plain": plain, "default": encrypted, "kms-key": encrypted}
        for table, cluster in tables.items():
            create_table(cluster.client(), table)
        encrypted.client().update_table(TableName="kms-key", SSESpecification={"Enabled": True})
        settled(encrypted.client(), "kms-key")
        for table, cluster in tables.items():
            uvloop.run(microseconds(cluster, table, "put"))
        for name in OPERATIONS:
            rounds = [
                {
                    table: uvloop.run(microseconds(each, table, name))
                    for table, each in tables.items()
                }
                for _ in range(count)
            ]
            for table in tables:
                cost = statistics.median(each[table] for each in rounds)
                low, middle, high = statistics.quantiles(
                    each[table] / each["plain"] for each in rounds
                )
                print(
                    f"{name:12} {table:8} {cost:5.0f} us  {middle:.2f} of plain (quartiles {low:.2f} to {high:.2f})"
                )


if __name__ == "__main__":
    main()
