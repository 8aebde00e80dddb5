"""What TLS adds to the CPU time of a strong GetItem, in router and storage node together.

Three clusters of one storage node take turns in short rounds, so a busy machine affects them alike.
"""

import asyncio
import json
import os
import ssl
import statistics
import tempfile
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import uvloop

from cli.main import main as command
from tests.cluster.harness import LocalCluster, running_cluster
from tests.cluster.raw_http import request
from tests.upgrade.load import create_table, numbers

ROUNDS = 41
REQUESTS = {1: 200, 16: 1200}
"""In a round, by the number of connections."""
KEY = numbers(pk=1, sk=1)
GET = request(json.dumps({"TableName": "bench", "Key": KEY, "ConsistentRead": True}).encode())


def _cpu_seconds(pids: list[int]) -> float:
    """Of the main threads, which serve reads. The clock ticks of /proc/PID/stat are too coarse for a round."""
    return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in pids) / 1e9


async def _microseconds(cluster: LocalCluster, connections: int, trust: ssl.SSLContext) -> float:
    url = urlsplit(cluster.http)
    tls = trust if url.scheme == "https" else None
    streams = [
        await asyncio.open_connection(url.hostname, url.port, ssl=tls) for _ in range(connections)
    ]

    async def ask(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for _ in range(REQUESTS[connections] // connections):
            writer.write(GET)
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")
            await reader.readuntil(b"}}}")
        writer.close()

    pids = [each["pid"] for each in cluster.processes() if each["role"] != "admin"]
    before = _cpu_seconds(pids)
    await asyncio.gather(*(ask(*each) for each in streams))
    return (_cpu_seconds(pids) - before) / REQUESTS[connections] * 1e6


def main() -> None:
    """Measure and print."""
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        certs = Path(directory, "certs")
        command(["certs", "create", str(certs)])
        os.environ["AWS_CA_BUNDLE"] = str(certs / "ca.crt")
        trust = ssl.create_default_context(cafile=certs / "ca.crt")
        clusters = {}
        for name, flags in {
            "plain": (),
            "inside": (f"--cluster-tls={certs}",),
            "inside+https": (f"--cluster-tls={certs}", f"--tls={certs}"),
        }.items():
            running = running_cluster(Path(directory, name), "--storage-nodes=1", *flags)
            clusters[name] = stack.enter_context(running)
            client = clusters[name].client()
            create_table(client, "bench")
            client.put_item(TableName="bench", Item=KEY | {"text": {"S": "x" * 500}})
        for connections in REQUESTS:
            rounds = [
                {
                    name: uvloop.run(_microseconds(each, connections, trust))
                    for name, each in clusters.items()
                }
                for _ in range(ROUNDS)
            ]
            for name in clusters:
                cost = statistics.median(each[name] for each in rounds)
                ratios = statistics.quantiles(each[name] / each["plain"] for each in rounds)
                print(
                    f"{connections:2} connections  {name:13} {cost:5.0f} us  "
                    f"{ratios[1]:.2f} of plain (quartiles {ratios[0]:.2f} to {ratios[-1]:.2f})"
                )


if __name__ == "__main__":
    main()
