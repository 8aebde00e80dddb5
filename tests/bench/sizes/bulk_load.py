"""A load by BatchWriteItem: what an item costs at first and later, and how long the slowest batches take.

`python -m tests.bench.scaling load` runs it. Clients send new keys as fast as they are taken. The CPU of the whole
includes what the nodes still merge after the last answer.
"""

import asyncio
import json
import statistics
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from tests.bench.frame import cpu_seconds
from tests.bench.systems import Quorate
from tests.cluster.workload import AUTHORIZATION

TABLE = "loaded"
BATCH_ITEMS = 25
STAGES = 10
SETTLING_S_MAX = 30
_ITEM = b'{"PutRequest":{"Item":{"pk":{"S":"k%09d"},"f0":{"S":"%b"},"f1":{"S":"%b"}}}}'
_HEAD = (
    "POST / HTTP/1.1\r\nHost: bench\r\nContent-Type: application/x-amz-json-1.0\r\n"
    "X-Amz-Target: DynamoDB_20120810.BatchWriteItem\r\nX-Amz-Date: 20260101T000000Z\r\n"
    f"Authorization: {AUTHORIZATION}\r\nContent-Length: %d\r\n\r\n"
).encode()


@dataclass
class Loaded:
    """What a load took.

    Attributes:
        stages: Items written, seconds and CPU seconds since the start, after each tenth of the items.
        batches: Of each batch, the seconds until all of it was written and the second at which it began.
        repeated: Requests that failed or left items unprocessed.
        settling_cpu_s: CPU after the last answer, beyond that of the cluster at rest.
        grouping: The table's partitions and their Raft groups, at the end.
        node_bytes: The most memory that a storage node ever had.
    """

    stages: list[tuple[int, float, float]] = field(default_factory=list)
    batches: list[tuple[float, float]] = field(default_factory=list)
    repeated: int = 0
    settling_cpu_s: float = 0.0
    grouping: str = ""
    node_bytes: int = 0


def load(system: Quorate, items: int, text_bytes: int, in_flight: int) -> Loaded:
    """Write so many items into `TABLE`, each with two texts of `text_bytes`.

    Raises:
        AssertionError: A batch was refused as wrong, or the partitions do not count that many items afterwards.
    """
    pids = system.pids()
    resting_s = _cpu_of_a_second(pids)
    loaded = asyncio.run(_load(system.endpoint, pids, items, b"x" * text_bytes, in_flight))
    for _ in range(SETTLING_S_MAX):
        extra_s = _cpu_of_a_second(pids) - resting_s
        loaded.settling_cpu_s += max(extra_s, 0)
        if extra_s < 0.1:
            break
    (table,) = (each for each in system.cluster.status()["tables"] if each["name"] == TABLE)
    counts = {int(partition["group"]): 0 for partition in table["partitions"]}
    for replica in system.replicas():
        if (group := replica.partition.group) in counts:
            counts[group] = max(counts[group], replica.item_count)
    assert sum(counts.values()) == items, f"{items} items were written, the table has {counts}"
    loaded.grouping = system.grouping()
    nodes = system.cluster.processes("storagenode")
    loaded.node_bytes = max(_most_memory_bytes(node["pid"]) for node in nodes)
    return loaded


def _cpu_of_a_second(pids: list[int]) -> float:
    before = cpu_seconds(pids)
    time.sleep(1)
    return cpu_seconds(pids) - before


def _most_memory_bytes(pid: int) -> int:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024


async def _load(endpoint: str, pids: list[int], items: int, text: bytes, in_flight: int) -> Loaded:
    loaded = Loaded()
    address = urlsplit(endpoint)
    began, cpu_before = time.monotonic(), cpu_seconds(pids)
    written = 0

    async def client(firsts: Iterator[int]) -> None:
        nonlocal written
        reader, writer = await asyncio.open_connection(address.hostname, address.port)
        for first in firsts:
            numbers = range(first, min(first + BATCH_ITEMS, items))
            puts = b",".join([_ITEM % (number, text, text) for number in numbers])
            sent_at = time.monotonic()
            loaded.repeated += await _write(reader, writer, b'{"%b":[%b]}' % (TABLE.encode(), puts))
            now = time.monotonic()
            loaded.batches.append((now - sent_at, sent_at - began))
            written += len(numbers)
            if written * STAGES >= items * (len(loaded.stages) + 1):
                loaded.stages.append((written, now - began, cpu_seconds(pids) - cpu_before))
        writer.close()

    firsts = iter(range(0, items, BATCH_ITEMS))
    await asyncio.gather(*(client(firsts) for _ in range(in_flight)))
    return loaded


async def _write(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, tables: bytes) -> int:
    """Send a batch until all of it is written. Returns how often something was sent again."""
    repeated = 0
    while True:
        body = b'{"RequestItems":%b}' % tables
        writer.write(_HEAD % len(body) + body)
        head = (await reader.readuntil(b"\r\n\r\n")).lower()
        answer = await reader.readexactly(int(head.partition(b"content-length:")[2].split()[0]))
        status = int(head.split()[1])
        if status == 200:
            left = json.loads(answer)["UnprocessedItems"]
            if not left:
                return repeated
            tables = json.dumps(left).encode()
        else:
            assert status >= 500, answer
        repeated += 1
        await asyncio.sleep(0.05)


def rows(loaded: Loaded) -> dict[str, str]:
    """The figures of a load as text, by their names."""
    first_items, _, first_cpu_s = loaded.stages[0]
    items, took_s, cpu_s = loaded.stages[-1]
    first_us = first_cpu_s / first_items * 1e6
    whole_us = (cpu_s + loaded.settling_cpu_s) / items * 1e6
    tenths = [
        f"{(cpu_s - cpu_before_s) / (count - count_before) * 1e6:.0f}"
        for (count_before, _, cpu_before_s), (count, _, cpu_s) in zip(
            [(0, 0.0, 0.0), *loaded.stages], loaded.stages, strict=False
        )
    ]
    batches = sorted(loaded.batches)
    return {
        "CPU per item, first tenth": f"{first_us:.0f} µs",
        "CPU per item, whole load": f"{whole_us:.0f} µs",
        "whole, of the first tenth (aim: 1.3)": f"{whole_us / first_us:.2f}",
        "CPU per item, each tenth": " ".join(tenths),
        "items/s": f"{items / took_s:,.0f}",
        "batch, median": f"{statistics.median(s for s, _ in batches) * 1e3:,.0f} ms",
        "batch, p99": f"{batches[len(batches) * 99 // 100][0] * 1e3:,.0f} ms",
        "slowest batches": ", ".join(
            f"{s * 1e3:,.0f} ms at {at:.0f} s" for s, at in _slowest(batches)
        ),
        "requests sent again": str(loaded.repeated),
        "at the end": loaded.grouping,
        "memory of a storage node, at most": f"{loaded.node_bytes / 1e6:.0f} MB",
    }


def _slowest(batches: list[tuple[float, float]]) -> list[tuple[float, float]]:
    """The three slowest of sorted batches. Of those that waited at the same time only one counts."""
    found: list[tuple[float, float]] = []
    for took_s, at in reversed(batches):
        if all(at > other_at + other_s or at + took_s < other_at for other_s, other_at in found):
            found.append((took_s, at))
            if len(found) == 3:
                break
    return found
