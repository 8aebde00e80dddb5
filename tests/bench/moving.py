"""`quorate copy --follow` and `quorate compare` between two clusters, for tables of growing size.

The source has one storage node, because it stands for a service that runs elsewhere. The target has three. Both
commands run as processes with their default flags, except that scans are not paced. For each size:

1. The follower loads a table, and is stopped when it is ready.
2. One change for every four items piles up. A new follower applies them as fast as it can.
3. Changes are made at a steady rate. Probes among them give the lag: the time from the source's acknowledgement
   of a new item until a read of the target finds it.
4. One digit of one item is changed at the target, and the tables are compared while changes go on. The run fails
   unless that digit is the only difference, which also shows that the follower has lost nothing.

Items have six attributes and about 200 bytes. Of ten changes, eight replace an item, one adds and one deletes one.
"""

import argparse
import asyncio
import contextlib
import itertools
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import uvloop

from runtime.settings.flags import whole_number
from tests.bench.frame import cpu_seconds
from tests.bench.sizes.clients import BATCH_ITEMS, BatchWriter, Client, key
from tests.bench.sizes.scratch_cluster import positive
from tests.cluster.harness import ROOT, LocalCluster, http_get, running_cluster

FLAGS = "--throughput=report", "--split-read-units=0", "--split-write-units=0"
UNPACED = "--read-units=1000000"
STEP_CHANGES = 10 * BATCH_ITEMS
"""Changes are made in steps of ten batches."""
COMPARED_RATE = 500
"""Changes a second while the tables are compared."""
POLL_S = 0.05
WAIT_S_MAX = 1800
NEEDLE = 999_999_999
"""The number of the item that gets a wrong digit. No change touches it, or the probes, which count down from it."""
_ITEM = (
    b'{"pk":{"S":"k%09d"},"version":{"N":"%d"},"total":{"N":"%d.%029d"},"tags":{"SS":["new","t%d"]},'
    b'"address":{"M":{"city":{"S":"Lisbon"},"zip":{"N":"1100"}}},"text":{"S":"%b"}}'
)
_TEXT = b"0123456789" * 10


def item(number: int, version: int = 0, fraction: int = 1) -> bytes:
    """Return an item as JSON. Its `total` has up to 38 digits, and `fraction` is the last of them."""
    return _ITEM % (number, version, number, fraction, number % 7, _TEXT)


class Application:
    """Changes the source's table so that its size stays the same, and every write has a record.

    Attributes:
        changes: The changes that the source has acknowledged.
    """

    def __init__(self, client: Client, table: str, items: int) -> None:
        self.changes = 0
        self._client, self._table, self._items = client, table, items
        self._writer = BatchWriter(client, table)
        self._steps = 0

    async def fill(self) -> None:
        """Create the table, without a stream."""
        await self._client.call(
            "CreateTable",
            TableName=self._table,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )
        while await self._status() != "ACTIVE":  # noqa: ASYNC110 - another process has no event
            await asyncio.sleep(POLL_S)
        await self._writer.put(range(self._items - 1), item)
        await self._client.put(self._table, item(NEEDLE))

    async def step(self) -> None:
        """Make `STEP_CHANGES` changes: delete the oldest items, add as many, and replace some in between."""
        oldest, version = self._steps * BATCH_ITEMS, self._steps + 1
        new, replaced = oldest + self._items - 1, STEP_CHANGES - 2 * BATCH_ITEMS
        first = oldest + BATCH_ITEMS + self._steps * replaced % (self._items - STEP_CHANGES)
        await asyncio.gather(
            self._writer.delete(range(oldest, oldest + BATCH_ITEMS)),
            self._writer.put(range(new, new + BATCH_ITEMS), item),
            self._writer.put(range(first, first + replaced), lambda number: item(number, version)),
        )
        self._steps += 1
        self.changes += STEP_CHANGES

    async def write_until(self, is_over: Callable[[], bool], rate: float) -> None:
        """Make `rate` changes a second, or as many as the source takes."""
        began = time.monotonic()
        for steps in itertools.count(1):
            await self.step()
            await asyncio.sleep(began + steps * STEP_CHANGES / rate - time.monotonic())
            if is_over():
                return

    async def _status(self) -> str:
        answer = await self._client.call("DescribeTable", TableName=self._table)
        return answer["Table"]["TableStatus"]


class Command:
    """A running `quorate` command.

    Attributes:
        peak_mb: The most resident memory that it had until the last `is_running`.
        cpu_s: The CPU time that it had used by then.
    """

    def __init__(self, process: subprocess.Popen[bytes], output: Path) -> None:
        self.process = process
        self.output = output
        self.peak_mb = self.cpu_s = 0.0

    def is_running(self) -> bool:
        """Return whether it runs, and note what it has used."""
        if self.process.poll() is not None:
            return False
        # The figure of wait4 would not do: it includes the memory of this process, before the exec.
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        if peak := re.search(r"VmHWM:\s*(\d+)", status):
            self.peak_mb, self.cpu_s = int(peak[1]) * 1024 / 1e6, cpu_seconds([self.process.pid])
        return True

    async def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        """Wait for a condition. Raises `SystemExit` if the command ends first, or takes far too long."""
        deadline = time.monotonic() + WAIT_S_MAX
        while self.is_running() and time.monotonic() < deadline:
            if condition():
                return
            await asyncio.sleep(POLL_S)
        sys.exit(f"waited in vain for {what}:\n{self.output.read_text()}")

    def metrics_url(self) -> str:
        """Return where a follower serves its metrics; empty until it does."""
        found = re.search(r"http://\S+/metrics", self.output.read_text())
        return found[0] if found else ""

    def metric(self, name: str) -> float:
        """Return one of a follower's metrics; 0 until it has that."""
        text = http_get(self.metrics_url())[1]
        found = re.search(rf"^quorate_follow_{name}\{{.*\}} (\S+)$", text, re.MULTILINE)
        return float(found[1]) if found else 0.0


class Run:
    """The measurements at one size.

    Attributes:
        rows: The figures as text, by their names.
    """

    def __init__(
        self, source: LocalCluster, target: LocalCluster, folder: Path, items: int
    ) -> None:
        self.rows: dict[str, str] = {}
        self._folder, self._items, self._table = folder, items, f"items-{items}"
        self._pids = [each["pid"] for side in (source, target) for each in side.processes()]
        self._sides = "--from", source.http, "--to", target.http
        self._source, self._target = Client(source.http), Client(target.http)
        self._application = Application(self._source, self._table, items)

    async def measure(self, rate: float, seconds: float) -> None:
        """Take all steps. The lag is measured for so many seconds, at `rate` changes a second."""
        with contextlib.closing(self._source), contextlib.closing(self._target):
            await self._application.fill()
            with self._follower() as follower:
                await self._load(follower)
            while self._application.changes < self._items / 4:
                await self._application.step()
            with self._follower() as follower:
                await self._catch_up(follower)
                await self._lag(follower, rate, seconds)
                self.rows["memory of the follower, following"] = f"{follower.peak_mb:.0f} MB"
                await self._compare()

    async def _load(self, follower: Command) -> None:
        await follower.wait_for("its metrics", follower.metrics_url)
        began = time.monotonic()
        await follower.wait_for("the load", lambda: follower.metric("ready"))
        self.rows["load, until ready"] = f"{self._items / (time.monotonic() - began):,.0f} items/s"
        self.rows["memory of the follower, loading"] = f"{follower.peak_mb:.0f} MB"

    async def _catch_up(self, follower: Command) -> None:
        changes = self._application.changes
        await follower.wait_for("its metrics", follower.metrics_url)
        began, cpu_s, clusters_s = time.monotonic(), follower.cpu_s, cpu_seconds(self._pids)
        await follower.wait_for("the backlog", lambda: follower.metric("changes_total") >= changes)
        self.rows["a backlog is followed"] = (
            f"{changes / (time.monotonic() - began):,.0f} changes/s"
        )
        cpu_us = (follower.cpu_s - cpu_s) / changes * 1e6
        self.rows["CPU of the follower for a change"] = f"{cpu_us:.0f} µs"
        cpu_us = (cpu_seconds(self._pids) - clusters_s) / changes * 1e6
        self.rows["CPU of both clusters for it"] = f"{cpu_us:.0f} µs"

    async def _lag(self, follower: Command, rate: float, seconds: float) -> None:
        await follower.wait_for("readiness", lambda: follower.metric("ready"))
        began, before = time.monotonic(), self._application.changes
        acknowledged: dict[int, float] = {}
        lags: list[float] = []

        async def write() -> None:
            await self._application.write_until(lambda: time.monotonic() >= began + seconds, rate)
            made = (self._application.changes - before) / (time.monotonic() - began)
            self.rows["steady changes"] = f"{made:,.0f} changes/s"

        writing = asyncio.create_task(write())
        probes = itertools.count(NEEDLE - 1, -1)
        while not (writing.done() and lags and not acknowledged):
            if not writing.done():
                await self._source.put(self._table, item(number := next(probes)))
                acknowledged[number] = time.monotonic()
            await asyncio.sleep(POLL_S)
            if not follower.is_running() or time.monotonic() > began + seconds + WAIT_S_MAX:
                sys.exit(f"waited in vain for the probes:\n{follower.output.read_text()}")
            arrived = await self._arrived(list(acknowledged)[:100])
            lags += (time.monotonic() - acknowledged.pop(number) for number in arrived)
        await writing
        self.rows["their lag, median; longest"] = (
            f"{statistics.median(lags):.2f}; {max(lags):.2f} s"
        )

    async def _arrived(self, numbers: list[int]) -> list[int]:
        """Return those of the items that the target has."""
        if not numbers:
            return []
        read = {"Keys": [json.loads(key(each)) for each in numbers], "ConsistentRead": True}
        answer = await self._target.call("BatchGetItem", RequestItems={self._table: read})
        return [int(each["pk"]["S"][1:]) for each in answer["Responses"].get(self._table, ())]

    async def _compare(self) -> None:
        await self._target.put(self._table, item(NEEDLE, fraction=2))
        began = time.monotonic()
        with self._command("compare", "--json", UNPACED) as compare:
            await self._application.write_until(lambda: not compare.is_running(), COMPARED_RATE)
        seconds = time.monotonic() - began
        text = compare.output.read_text()
        tables = json.loads(text[text.index("{\n") :])["tables"] if "{\n" in text else []
        found = [(it["key"], it["attributes"]) for each in tables for it in each["findings"]]
        if compare.process.returncode != 1 or found != [(json.loads(key(NEEDLE)), ["total"])]:
            sys.exit(f"compare did not find just the changed digit:\n{text}")
        self.rows["compare finds the changed digit among"] = f"{tables[0]['compared']:,} keys"
        self.rows["compare takes"] = f"{seconds:.0f} s"
        self.rows["CPU of compare for an item"] = f"{compare.cpu_s / self._items * 1e6:.0f} µs"
        self.rows["memory of compare"] = f"{compare.peak_mb:.0f} MB"

    def _follower(self) -> contextlib.AbstractContextManager[Command]:
        flags = "--follow", "--enable-stream", UNPACED, "--metrics=127.0.0.1:0"
        return self._command("copy", *flags)

    @contextlib.contextmanager
    def _command(self, *words: str) -> Iterator[Command]:
        """Run a command on the table during the block, without the caller's keys and profiles."""
        output = self._folder / f"{words[0]}.log"
        environment = {
            name: text
            for name, text in os.environ.items()
            if not name.startswith(("AWS_", "QUORATE_"))
        } | {
            "HOME": str(self._folder),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ACCESS_KEY_ID": "bench",
            "AWS_SECRET_ACCESS_KEY": "bench",
        }
        command = [sys.executable, "-m", "admin", *words, *self._sides, self._table]
        with (
            output.open("wb") as file,
            subprocess.Popen(command, cwd=ROOT, env=environment, stdout=file, stderr=file) as run,
        ):
            try:
                yield Command(run, output)
            finally:
                run.terminate()


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    sizes = whole_number(1000, 10**8)
    add("--items", type=sizes, nargs="+", default=[10**5, 10**6], help="(100,000 and a million)")
    add("--rate", type=positive, default=5000, help="steady changes a second (5,000)")
    add("--seconds", type=positive, default=20, help="for which they go on (20)")
    add("--storage-nodes", choices=("1", "3"), default="3", help="of the target (3)")
    flags = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix="quorate-moving-") as folder,
        running_cluster(Path(folder, "source"), *FLAGS, "--storage-nodes=1") as source,
        running_cluster(
            Path(folder, "target"), *FLAGS, f"--storage-nodes={flags.storage_nodes}"
        ) as target,
    ):
        for items in dict.fromkeys(flags.items):
            run = Run(source, target, Path(folder), items)
            try:
                uvloop.run(run.measure(flags.rate, flags.seconds))
            finally:
                print(f"{items:,} items")
                for name, text in run.rows.items():
                    print(f"  {name:<40}{text:>20}", flush=True)


if __name__ == "__main__":
    main()
