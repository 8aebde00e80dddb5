"""Whether memory, disk and latency stay flat under a long mixed load: `python -m tests.bench.sizes.soak`.

A table is loaded. Then, at a fixed rate, six of ten requests are strong gets, three overwrite an item, and one puts
an item that soon expires. A reader follows the table's stream. Every item that a get or the stream returns is
compared with what was written. The exit status is 1 if one differs, a record is missing, or a request failed.
"""

import argparse
import asyncio
import math
import random
import statistics
import sys
import time
from collections import Counter
from contextlib import closing
from dataclasses import astuple, dataclass

from tests.bench.sizes.clients import BatchWriter, Client, Items, Latencies, open_loop
from tests.bench.sizes.meters import Meters
from tests.bench.sizes.parts import say, until
from tests.bench.sizes.scratch_cluster import add_arguments, positive, run, scratch_cluster
from tests.chaos.stream_reader import ReaderThread
from tests.cluster.fault_table import create_table
from tests.cluster.harness import LocalCluster
from tests.cluster.workload import WireClient
from tests.support.clients.environment import Json

TABLE = "soak"
MIX = ("get", "overwrite", "get", "overwrite", "get", "brief", "get", "overwrite", "get", "get")
REST_S_MAX = 60
CATCH_UP_S_MAX = 30
SHOWN_MAX = 10


@dataclass(frozen=True)
class Line:
    """The figures of one interval that should stay flat."""

    memory_mb: float
    disk_mb: float
    get_p99_ms: float
    put_p99_ms: float
    cpu_cores: float


NAMES = ("memory", "disk", "p99 of gets", "p99 of puts", "CPU")


class Soak:
    """The clients, and what they know. It is the ledger of the stream's reader too.

    Attributes:
        violations: What was read and should not have been, in words.
    """

    def __init__(self, cluster: LocalCluster, options: argparse.Namespace) -> None:
        self.violations: list[str] = []
        self._cluster, self._options = cluster, options
        self._client = Client(cluster.http)
        self._items = Items(options.item_bytes)
        self._meters = Meters.of(cluster)
        self._chance = random.Random(1)
        self._loaded = range(self._items.count(options.gb))
        self._next_brief = len(self._loaded)
        # The version of each overwritten item: as last sent, as last acknowledged, as last seen in the stream.
        self._sent: Counter[int] = Counter()
        self._acknowledged: Counter[int] = Counter()
        self._streamed: Counter[int] = Counter()
        self._overwritten: list[int] = []
        self._written: Counter[str] = Counter()
        self._records: Counter[str] = Counter()
        self._gets, self._puts = Latencies(), Latencies()
        self._failures: Counter[str] = Counter()

    async def run(self) -> int:
        """Load, soak and report. Return the exit status."""
        await self._load()
        with ReaderThread(self._cluster.endpoints, TABLE, self, 1):
            async with open_loop(self._options.rate, self._request):
                lines = await self._watch()
            try:
                await asyncio.wait_for(until(self._has_all_records), CATCH_UP_S_MAX)
            except TimeoutError:
                self.violations.append(f"written {self._written}, in the stream {self._records}")
        self._client.close()
        self._failures += self._gets.failures + self._puts.failures
        say(f"last third, of the first: {ratios(lines)}")
        say(
            f"{len(self.violations)} wrong, {self._failures.total()} failed {dict(self._failures) or ''}"
        )
        for violation in self.violations[:SHOWN_MAX]:
            say(f"  {violation}")
        return 1 if self.violations or self._failures else 0

    async def _load(self) -> None:
        create_table(self._cluster, 1, TABLE)
        ttl = {"Enabled": True, "AttributeName": "ttl"}
        await self._client.call("UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=ttl)
        began = time.monotonic()
        await BatchWriter(self._client, TABLE).put(self._loaded, self._items.item)
        say(f"{len(self._loaded):,} items loaded in {time.monotonic() - began:.0f} s")
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        changed = await self._client.call(
            "UpdateTable", TableName=TABLE, StreamSpecification=stream
        )

        async def is_enabled() -> bool:
            arn = changed["TableDescription"]["LatestStreamArn"]
            described = await asyncio.to_thread(self._describe_stream, arn)
            return described["StreamStatus"] == "ENABLED"

        await asyncio.wait_for(until(is_enabled), REST_S_MAX)
        await self._meters.rest(REST_S_MAX)

    def _describe_stream(self, arn: str) -> Json:
        with closing(WireClient(self._cluster.http)) as client:
            return client.call("DescribeStream", StreamArn=arn)["StreamDescription"]

    async def _watch(self) -> list[Line]:
        """Print a line after each interval, until the time is over."""
        lines, before = [], self._meters.usage()
        began, interval_s = before.seconds, self._options.minutes * 60 / self._options.lines
        for number in range(1, self._options.lines + 1):
            await asyncio.sleep(began + number * interval_s - time.monotonic())
            gets, puts = self._gets.take(), self._puts.take()
            self._failures += gets.failures + puts.failures
            now = self._meters.usage()
            used, before = now - before, now
            line = Line(
                self._meters.memory_mb(),
                await self._meters.data_bytes() / 1e6,
                gets.percentile_ms(99),
                puts.percentile_ms(99),
                used.cpu_s / used.seconds,
            )
            lines.append(line)
            say(
                f"{(now.seconds - began) / 60:5.1f} min: memory {line.memory_mb:.0f} MB, data"
                f" {line.disk_mb:,.0f} MB, logs {self._meters.log_bytes() / 1e6:.0f} MB, nodes' CPU"
                f" {line.cpu_cores:.0%}, stolen {used.stolen_s / used.seconds:.0%},"
                f" {used.written_bytes / used.seconds / 1e6:.1f} MB/s written;"
                f" gets {gets}; puts {puts}; {self._records.total():,} records so far,"
                f" {self._records['REMOVE']:,} of expired items; {len(self.violations)} wrong"
            )
        return lines

    async def _request(self, number: int, due: float) -> None:
        kind = MIX[number % len(MIX)]
        if kind == "get":
            await self._gets.time(due, self._get())
        else:
            await self._puts.time(due, self._brief() if kind == "brief" else self._overwrite())

    async def _get(self) -> None:
        """Read any item, or as often one that was overwritten."""
        is_overwritten = self._overwritten and self._chance.random() < 0.5
        number = self._chance.choice(self._overwritten if is_overwritten else self._loaded)
        oldest = self._acknowledged[number]
        answer = await self._client.get(TABLE, number)
        versions = range(oldest, self._sent[number] + 1)
        if not any(self._items.text(number, version) in answer for version in versions):
            self.violations.append(f"item {number} has no version of {versions}: {answer[:100]!r}")

    async def _overwrite(self) -> None:
        number = self._chance.choice(self._loaded)
        if self._sent[number] != self._acknowledged[number]:
            # A write is under way, or may still take effect: the order of the two would be unknown.
            await self._brief()
            return
        version = self._sent[number] = self._sent[number] + 1
        if version == 1:
            self._overwritten.append(number)
        await self._client.put(TABLE, self._items.item(number, version))
        self._acknowledged[number] = version
        self._written["MODIFY"] += 1

    async def _brief(self) -> None:
        number, self._next_brief = self._next_brief, self._next_brief + 1
        expiry = math.ceil(time.time() + self._options.ttl_seconds)
        await self._client.put(TABLE, self._items.item(number, expiry=expiry))
        self._written["INSERT"] += 1

    def take(self, shard: str, record: Json) -> None:
        """Check a record of the stream: an item's versions come once each, in order. It runs in a thread."""
        kind, change = record["eventName"], record["dynamodb"]
        number = int(change["Keys"]["pk"]["S"][1:])
        versions = {"NewImage" if kind == "INSERT" else "OldImage": self._streamed[number]}
        if kind == "MODIFY":
            versions["NewImage"] = self._streamed[number] = self._streamed[number] + 1
        if (kind == "MODIFY") != (number in self._loaded):
            self.violations.append(f"{shard}: {kind} of item {number}")
        for image, version in versions.items():
            if change[image]["v"]["S"].encode() != self._items.text(number, version):
                self.violations.append(
                    f"{shard}: {image} of item {number} is not version {version}"
                )
        self._records[kind] += 1

    async def _has_all_records(self) -> bool:
        return all(self._records[kind] >= count for kind, count in self._written.items())


def ratios(lines: list[Line]) -> str:
    """Compare the means of the last third of the lines with those of the first."""
    third = len(lines) // 3
    first, last = (
        map(statistics.fmean, zip(*map(astuple, some), strict=True))
        for some in (lines[:third], lines[-third:])
    )
    return ", ".join(f"{name} {b / a:.2f}" for name, a, b in zip(NAMES, first, last, strict=True))


def main() -> int:
    """Run, and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.sizes.soak", description=__doc__)
    add_arguments(parser, 5)
    add = parser.add_argument
    add("--minutes", type=positive, default=60, help="of mixed load (60)")
    add("--rate", type=positive, default=500, help="requests in a second (500)")
    add("--lines", type=int, default=21, help="of figures, at equal intervals (21)")
    add("--ttl-seconds", type=positive, default=60, help="for which the brief items live (60)")
    add("--retention-seconds", type=positive, default=120, help="of the stream's records (120)")
    options = parser.parse_args()
    if options.lines < 3:
        parser.error("--lines must be 3 or more")
    # Up to as much garbage as data, and the stream's records, each with two images.
    stream_gb = options.rate * options.retention_seconds * options.item_bytes / 1e9
    stored_gb = 2 * (options.gb + stream_gb) * options.storage_nodes
    retention = str(math.ceil(options.retention_seconds))
    flags = ("--stream-retention", retention, "--stream-shard-age", retention)
    with scratch_cluster(options, stored_gb, *flags) as cluster:
        return run(cluster, lambda: Soak(cluster, options).run())


if __name__ == "__main__":
    sys.exit(main())
