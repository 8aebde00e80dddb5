"""Replication between two regions of one storage node each: `python -m tests.bench region_links MEASURE`.

drain    A backlog is written while the link is down, to a table of one partition and to one of many. How long does
         each take over a thin link with a round trip of 60 ms, and how many bytes cross it?
before   A put to a global table, as a ratio to an earlier commit: the CPU of both regions, the put's latency, and
         the time until the other region reads it. The two versions run side by side and take turns.
"""

import argparse
import asyncio
import random
import statistics
import tempfile
import threading
import time
from collections import defaultdict
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import grpc

from proto.control_pb2 import NodeStatusRequest
from proto.control_pb2_grpc import StorageControlStub
from tests.bench.regions import NAMES, PAUSE_S, replicate
from tests.bench.systems import UNDIVIDED
from tests.bench.watching import in_turns
from tests.cluster.harness import ROOT, http_get, wait_until
from tests.cluster.regions import ONE_NODE, Region
from tests.cluster.workload import WireClient
from tests.upgrade.releases import check_out

ONE_WAY_S = 0.03
PACKET_BYTES = 8192
ITEM_BYTES = 10_000
TABLE = "bench"


class ThinLink:
    """A proxy on loopback, in a thread. All its connections share one rate in each direction."""

    def __init__(self, rate_bytes: float) -> None:
        self.is_down = False
        self.carried_bytes = [0, 0]  # towards each region
        self._rate_bytes = rate_bytes
        self._free_at = [0.0, 0.0]
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def route(self, side: int, address: str) -> str:
        """Return an address that leads over the link to that of the region on one side."""

        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(OSError):
                answers, far = await asyncio.open_connection(*address.rsplit(":", 1))
                await asyncio.gather(
                    self._carry(reader, far, side), self._carry(answers, writer, 1 - side)
                )

        starting = asyncio.start_server(accept, "127.0.0.1", 0)
        server = asyncio.run_coroutine_threadsafe(starting, self._loop).result()
        return f"127.0.0.1:{server.sockets[0].getsockname()[1]}"

    async def _carry(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, side: int
    ) -> None:
        with closing(writer), suppress(OSError):
            while (data := await reader.read(PACKET_BYTES)) and not self.is_down:
                now = self._loop.time()
                self.carried_bytes[side] += len(data)
                self._free_at[side] = max(self._free_at[side], now) + len(data) / self._rate_bytes
                self._loop.call_at(self._free_at[side] + ONE_WAY_S, writer.write, data)
                # The next packet is read a little early, so that a late timer leaves no gap.
                await asyncio.sleep(self._free_at[side] - now - ONE_WAY_S)


class Pair:
    """Two running regions that know each other, with a global table."""

    def __init__(
        self,
        stack: ExitStack,
        source: Path = ROOT,
        link: ThinLink | None = None,
        partitions: int = 1,
    ) -> None:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        self.regions = [
            Region(directory / name, name, (*ONE_NODE, *UNDIVIDED), source) for name in NAMES[:2]
        ]
        for region in self.regions:
            region.start()
            stack.callback(region.stop)
        for side, region in enumerate(self.regions):
            address = region.grpc if link is None else link.route(side, region.grpc)
            done = self.regions[1 - side].run("regions", "add", region.name, address)
            assert done.returncode == 0, done.stderr
        self.endpoint = self.regions[0].http
        self.here, self.there = (
            stack.enter_context(closing(WireClient(each.http, 60, each.name)))
            for each in self.regions
        )
        self.here.call(
            "CreateTable",
            TableName=TABLE,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            Tags=[{"Key": "quorate:partitions", "Value": str(partitions)}],
        )
        self.regions[0].region_client().get_waiter("table_exists").wait(
            TableName=TABLE, WaiterConfig={"Delay": 1}
        )
        replicate(self.regions, TABLE)

    def pids(self) -> list[int]:
        """Return the processes of both regions."""
        return [process["pid"] for region in self.regions for process in region.processes()]

    def partitions(self) -> int:
        """Return how many partitions the table has in the first region."""
        with grpc.insecure_channel(self.regions[0].processes("storagenode")[0]["grpc"]) as channel:
            status = StorageControlStub(channel).NodeStatus(NodeStatusRequest(), timeout=30)
        return sum(bool(each.partition.group) for each in status.replicas)

    def pending(self) -> float:
        """Return how many changes the first region has yet to send."""
        lines = http_get(self.regions[0].processes("storagenode")[0]["metrics"])[1].splitlines()
        [line] = (
            x for x in lines if x.startswith("quorate_storagenode_replication_pending_changes")
        )
        return float(line.split()[-1])

    def timed_put(self, number: int) -> tuple[float, float]:
        """Return the seconds until a put is answered, and until the other region reads it."""
        key, began = {"pk": {"S": f"timed{number}"}}, time.perf_counter()
        self.here.call("PutItem", TableName=TABLE, Item=key)
        answered = time.perf_counter()
        while "Item" not in self.there.call("GetItem", TableName=TABLE, Key=key):
            pass
        return answered - began, time.perf_counter() - began


def drain(partitions: int, options: argparse.Namespace) -> float:
    """Print and return the seconds in which a backlog crosses the link."""
    link, items = ThinLink(options.mbit * 125_000), int(options.mb * 1e6 / ITEM_BYTES)
    with ExitStack() as stack:
        pair = Pair(stack, link=link, partitions=partitions)
        found = pair.partitions()
        link.is_down = True
        for number in range(items):
            item = {"pk": {"S": f"k{number}"}, "v": {"S": random.randbytes(ITEM_BYTES // 2).hex()}}
            pair.here.call("PutItem", TableName=TABLE, Item=item)
        assert pair.pending() == items
        link.is_down, link.carried_bytes, began = False, [0, 0], time.perf_counter()
        wait_until(
            lambda: not pair.pending(),
            60 + 80 * options.mb / options.mbit,
            "the backlog is sent",
            0.25,
        )
        seconds = time.perf_counter() - began
        for number in range(items):
            assert pair.there.call("GetItem", TableName=TABLE, Key={"pk": {"S": f"k{number}"}})[
                "Item"
            ]
    print(
        f"{found:3} partitions: {options.mb:g} MB in {seconds:.1f} s, {link.carried_bytes[1] / 1e6:.1f} MB sent",
        flush=True,
    )
    return seconds


def one_round(source: Path, options: argparse.Namespace) -> dict[str, list[float]]:
    """Return today's microseconds and those of the checkout in `source`, by what was measured."""
    with ExitStack() as stack:
        started = {each: Pair(stack, each) for each in random.sample([ROOT, source], 2)}
        pairs: list[Any] = [started[ROOT], started[source]]
        found = {}
        for in_flight in (16, 1):
            found[f"CPU, {in_flight} in flight"] = in_turns(
                pairs, "put", options, in_flight, f"t{in_flight}"
            )
            wait_until(lambda: not any(each.pending() for each in pairs), 60, "all is sent")
        times = defaultdict(list)
        for number in range(options.count):
            for pair in random.sample(pairs, 2):
                times[pair].append(pair.timed_put(number))
                time.sleep(PAUSE_S)
        for place, name in enumerate(("median latency", "median until read there")):
            found[name] = [
                statistics.median(each[place] for each in times[pair]) * 1e6 for pair in pairs
            ]
    return found


def before(options: argparse.Namespace) -> None:
    """Print each mean ratio with its standard error."""
    with tempfile.TemporaryDirectory(prefix="quorate-before-") as directory:
        check_out(options.commit, source := Path(directory) / "source")
        rounds = [one_round(source, options) for _ in range(options.rounds)]
    for name in rounds[0]:
        ratios = [each[name][0] / each[name][1] for each in rounds]
        error = f" ± {statistics.stdev(ratios) / len(ratios) ** 0.5:.3f}" if ratios[1:] else ""
        today = statistics.mean(each[name][0] for each in rounds)
        print(f"{name:24} {statistics.mean(ratios):.3f}{error}   (today {today:,.0f} µs)")


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.region_links",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    measures = parser.add_subparsers(dest="measure", required=True)
    thin = measures.add_parser("drain")
    thin.add_argument("--mbit", type=float, default=8, help="the link's Mbit/s (%(default)s)")
    thin.add_argument("--mb", type=float, default=24, help="of the backlog (%(default)s)")
    thin.add_argument(
        "--partitions", type=int, default=48, help="of the second table (%(default)s)"
    )
    cost = measures.add_parser("before")
    cost.add_argument("commit", help="as `git` knows it")
    cost.add_argument("--rounds", type=int, default=5, help="each with new regions (%(default)s)")
    cost.add_argument("--seconds", type=int, default=6, help="of each load (%(default)s)")
    cost.add_argument("--count", type=int, default=150, help="puts that are timed (%(default)s)")
    cost.set_defaults(keys=5000, text_bytes=40)
    options = parser.parse_args()
    if options.measure == "before":
        before(options)
    else:
        one, many = drain(1, options), drain(options.partitions, options)
        print(f"ratio {many / one:.2f}")


if __name__ == "__main__":
    main()
