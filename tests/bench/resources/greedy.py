"""What others notice, and what memory it takes, while some clients want all they can get:
`python -m tests.bench.resources.greedy`.

Each greedy client wants 100 items of 400 KB, again and again, in one of these ways:

batches       BatchGetItem of all keys, then of the `UnprocessedKeys`, until all items are there
gets          100 GetItem at once, strongly consistent, each on a connection of its own
scans         Scans of the whole table, eight at once
unread        as `gets`, but nobody takes the answers until the end
puts          100 PutItem of 400 KB at once

Ordinary clients get and put small items of another table meanwhile. For each way and each of three phases (before,
meanwhile, after): how their requests ended, and p50, p99 and the longest in milliseconds. Then what the greedy ones
were told, and each process's memory: before, and its peak.
"""

import argparse
import asyncio
import json
import multiprocessing
import statistics
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from functools import cache
from pathlib import Path
from typing import Any, Final

from tests.bench.frame import create
from tests.bench.raw_connection import TIMEOUT_S, Raw, Tally
from tests.bench.systems import UNDIVIDED, Quorate
from tests.cluster.workload import Answer, Clients, WireClient

ITEMS: Final = 100
ITEM_BYTES: Final = 400_000
PARTITIONS: Final = 4
ORDINARY: Final = 4
SCANS_AT_ONCE: Final = 8
UNPROCESSED: Final = b'"UnprocessedKeys":'


def key_of(number: int) -> dict[str, Any]:
    """Of a large item."""
    return {"pk": {"S": f"large-{number}"}}


# --- greedy clients, in a process of their own --------------------------------------------------------------


def _encode(members: Mapping[str, Any]) -> bytes:
    return json.dumps(members).encode()


async def batches(endpoint: str, until: float, tally: Tally) -> None:
    """All keys at once, then those that were left out."""
    connection = Raw(endpoint)
    wanted = {"large": {"Keys": [key_of(n) for n in range(ITEMS)], "ConsistentRead": True}}
    while time.monotonic() < until:
        left: Any = wanted
        while left and time.monotonic() < until:
            end = await connection.call(tally, "BatchGetItem", _encode({"RequestItems": left}))
            if end is not None:
                left = json.loads(end.rpartition(UNPROCESSED)[2][:-1])
        tally["whole"] += not left
    connection.close()


async def _each(
    endpoint: str, until: float, tally: Tally, operation: str, bodies: list[bytes], at_once: int
) -> None:
    """Send all of these, so many at once, until each was answered; then again."""

    async def one(connection: Raw, mine: list[bytes]) -> None:
        for body in mine:
            while time.monotonic() < until:
                if await connection.call(tally, operation, body) is not None:
                    break

    connections = [Raw(endpoint) for _ in range(at_once)]
    while time.monotonic() < until:
        await asyncio.gather(*(one(c, bodies[n::at_once]) for n, c in enumerate(connections)))
        tally["whole"] += time.monotonic() < until
    for connection in connections:
        connection.close()


async def gets(endpoint: str, until: float, tally: Tally) -> None:
    """One GetItem for each item, all at once."""
    bodies = [
        _encode({"TableName": "large", "Key": key_of(n), "ConsistentRead": True})
        for n in range(ITEMS)
    ]
    await _each(endpoint, until, tally, "GetItem", bodies, ITEMS)


async def scans(endpoint: str, until: float, tally: Tally) -> None:
    """A page of each of eight segments, again and again."""
    bodies = [
        _encode({"TableName": "large", "Segment": n, "TotalSegments": SCANS_AT_ONCE})
        for n in range(SCANS_AT_ONCE)
    ]
    await _each(endpoint, until, tally, "Scan", bodies, SCANS_AT_ONCE)


async def unread(endpoint: str, until: float, tally: Tally) -> None:
    """Ask, and look at the answers at the end only."""
    connections = [Raw(endpoint) for _ in range(ITEMS)]
    for number, connection in enumerate(connections):
        await connection.send("GetItem", _encode({"TableName": "large", "Key": key_of(number)}))
    await asyncio.sleep(max(0.0, until - time.monotonic()))

    async def take(connection: Raw) -> None:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                status, length, _ = await connection.receive()
            tally[str(status)] += 1
            tally["bytes"] += length
        except (OSError, EOFError, TimeoutError) as error:
            tally[type(error).__name__] += 1
        connection.close()

    await asyncio.gather(*map(take, connections))


@cache
def large_puts() -> list[bytes]:
    """One PutItem for each item."""
    pad = {"S": "y" * ITEM_BYTES}
    return [_encode({"TableName": "large", "Item": key_of(n) | {"f": pad}}) for n in range(ITEMS)]


async def puts(endpoint: str, until: float, tally: Tally) -> None:
    """All of those at once."""
    bodies = large_puts()
    await _each(endpoint, until, tally, "PutItem", bodies, ITEMS)


WAYS: Final[dict[str, Callable[[str, float, Tally], Awaitable[None]]]] = {
    "batches": batches, "gets": gets, "scans": scans, "unread": unread, "puts": puts,
}  # fmt: skip


def be_greedy(endpoint: str, way: str, clients: int, seconds: float, told: Any) -> None:
    """So many clients for so long; sends a `Tally`. Runs in a process of its own."""
    large_puts()

    async def run() -> Tally:
        tally: Tally = Counter()
        until = time.monotonic() + seconds
        await asyncio.gather(*(WAYS[way](endpoint, until, tally) for _ in range(clients)))
        return tally

    told.send(dict(asyncio.run(run())))


# --- ordinary clients ---------------------------------------------------------------------------------------


class Ordinary(Clients):
    """Clients that get and put small items in turns, each some 200 a second at most.

    Attributes:
        ended: When each request was sent, how long it took, and how it ended.
    """

    def __init__(self, endpoint: str) -> None:
        super().__init__(ORDINARY)
        self._endpoint = endpoint
        self.ended: list[tuple[float, float, str]] = []

    def run(self, number: int) -> None:
        """One client, until `is_over`."""
        client = WireClient(self._endpoint)
        count = 0
        while not self.is_over.wait(0.005):
            count += 1
            key = {"pk": {"S": f"small-{number}-{count % 100}"}}
            sent = time.monotonic()
            try:
                if count % 2:
                    client.call("PutItem", TableName="small", Item=key | {"f": {"S": "x" * 100}})
                else:
                    client.call("GetItem", TableName="small", Key=key, ConsistentRead=True)
                how = "200"
            except Answer as answer:
                how = f"{answer.status} {answer.code}"
            except Exception as error:  # noqa: BLE001 - whatever it was is counted
                how = type(error).__name__
            self.ended.append((sent, time.monotonic() - sent, how))
        client.close()

    def report(self, phase: str, first: float, last: float) -> None:
        """Print a line of what was sent between two moments."""
        within = [each for each in self.ended if first <= each[0] < last]
        took = sorted(seconds * 1e3 for _, seconds, _ in within) or [0.0]
        how = dict(Counter(how for _, _, how in within).most_common())
        print(
            f"  others {phase:10} p50 {statistics.median(took):7.1f}  "
            f"p99 {took[int(len(took) * 0.99)]:7.1f}  longest {took[-1]:7.1f} ms  {how}",
            flush=True,
        )


# --- memory -------------------------------------------------------------------------------------------------


def _memory(pid: int, what: str) -> float:
    """A line of /proc/PID/status in MB."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(what):
            return int(line.split()[1]) / 1024
    return 0.0


def _forget_peak(pid: int) -> None:
    Path(f"/proc/{pid}/clear_refs").write_text("5")


# --- a run --------------------------------------------------------------------------------------------------


def fill(endpoint: str, partitions: int) -> None:
    """Make both tables and the large items."""
    client = WireClient(endpoint, timeout_s=60)
    for name in ("large", "small"):
        create(client, name, units=(40_000, 1000 * partitions))
    for number in range(ITEMS):
        client.call(
            "PutItem", TableName="large", Item=key_of(number) | {"f": {"S": "x" * ITEM_BYTES}}
        )
    client.close()


def measure(system: Quorate, way: str, options: argparse.Namespace) -> None:
    """One way of being greedy."""
    processes = {p["name"]: p["pid"] for p in system.cluster.processes()}
    idle = {name: _memory(pid, "VmRSS") for name, pid in processes.items()}
    for pid in processes.values():
        _forget_peak(pid)
    ordinary = Ordinary(system.endpoint)
    context = multiprocessing.get_context("spawn")
    told, tell = context.Pipe(duplex=False)
    arguments = (system.endpoint, way, options.clients, options.seconds, tell)
    greedy = context.Process(target=be_greedy, args=arguments)
    with ordinary:
        began = time.monotonic()
        time.sleep(options.before)
        greedy.start()
        meanwhile = time.monotonic()
        tally = told.recv()
        greedy.join()
        after = time.monotonic()
        time.sleep(options.after)
    size = tally.pop("bytes", 0)
    print(f"\n{way}: {options.clients} clients, {after - meanwhile:.0f} s")
    print(f"  greedy: {size / 1e6:,.0f} MB, {size / 1e6 / (after - meanwhile):,.0f} MB/s, {tally}")
    ordinary.report("before", began, meanwhile)
    ordinary.report("meanwhile", meanwhile, after)
    ordinary.report("after", after, time.monotonic())
    sizes = (f"{n} {idle[n]:.0f} -> {_memory(p, 'VmHWM'):.0f}" for n, p in processes.items())
    print(f"  MB: {', '.join(sizes)}", flush=True)


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.resources.greedy", description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )  # fmt: skip
    parser.add_argument("--ways", default=",".join(WAYS), help="comma-separated")
    parser.add_argument("--clients", type=int, default=20)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--before", type=float, default=3, help="seconds")
    parser.add_argument("--after", type=float, default=10, help="seconds")
    parser.add_argument("--partitions", type=int, default=PARTITIONS, help="of each table")
    parser.add_argument("--keep-limits", action="store_true", help="partitions serve 3000 units")
    parser.add_argument("--source", type=Path, help="another checkout to measure")
    options = parser.parse_args()
    # (The limits of partitions would hide what the cluster itself does.)
    flags = (
        ()
        if options.keep_limits
        else ("--partition-read-units", "0", "--partition-write-units", "0")
    )
    source = {} if options.source is None else {"source": options.source}
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        system = Quorate("quorate", *UNDIVIDED, *flags, **source)
        system.start(Path(directory))
        try:
            fill(system.endpoint, options.partitions)
            for way in options.ways.split(","):
                measure(system, way, options)
        finally:
            system.stop()
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
