"""What a repair costs, between two regions of one storage node each: `python -m tests.bench region_repairs`.

It fills a new replica, repairs it when no item differs, and again when a few do. In a repair each region
pulls from the other, so the figures are those of two passes. A proxy with a round trip of 60 ms counts all bytes
in both directions, heartbeats too. The differing items are written as if a third region had sent them, so no
sender passes them on.
"""

import argparse
import asyncio
import random
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from datamodel.items.items import Item, encode_item, item_size
from datamodel.items.key_encoding import encode_key
from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.messages import PROTOCOL_VERSION, PUT, Action, Hello, Write, Written
from proto.wire.region_messages import Version
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.environment import LoopEnvironment, tcp_dial
from tests.bench.partitions import create
from tests.bench.region_links import TABLE, ThinLink
from tests.bench.regions import NAMES, pids, replicate
from tests.bench.systems import UNDIVIDED, cpu_seconds
from tests.cluster.harness import http_get
from tests.cluster.regions import ONE_NODE, Region
from tests.cluster.workload import WireClient

FLAGS = (*ONE_NODE, *UNDIVIDED, "--region-copy-rate", "0", "--region-repair-interval", "0")
WAIT_S = 1800
BATCH_ITEMS = 2000
IDLE_S = 5
LINK_BYTES_PER_S = 1e9


def item_of(number: int, letter: str, size_bytes: int) -> Item:
    """Return an item of exactly that size, whose key is as long as a UUID."""
    return {"pk": {"S": f"{number:036}"}, "v": {"S": letter * (size_bytes - 39)}}


async def plant(region: Region, items: Iterable[Item], version: Version | None = None) -> None:
    """Write items in large batches, past the routers. With a version, they count as another region's."""
    loop, hello = (
        asyncio.get_running_loop(),
        Hello(PROTOCOL_VERSION, "", "admin", "", "bench", "az1"),
    )
    seeds = [each["address"] for each in region.processes("storagenode")]
    environment, dial = LoopEnvironment(loop, time.monotonic), tcp_dial(lambda: hello, loop)
    client = ClusterClient(environment, dial, seeds, "az1", random.randbytes(8))
    catalog, left = CatalogClient(client), iter(items)
    client.start()
    catalog.start()
    try:
        await catalog.ready()
        table_id = catalog.view.tables[TABLE].table_id
        partitions = catalog.view.partitions(table_id)
        while batch := list(islice(left, BATCH_ITEMS)):
            groups = defaultdict(list)
            for item in batch:
                key = encode_key(table_id, catalog.view.tables[TABLE].key_schema, item)
                action = Action(PUT, key, encode_item(item), item_size(item))
                groups[partitions.find(key).group].append(action)
            for group, actions in groups.items():
                write = Write(0, group, b"", actions)
                if version is not None:
                    write = replace(write, cause=CAUSE_REGION, versions=[version] * len(actions))
                answer = await client.request(write, WAIT_S)
                assert isinstance(answer, Written), answer
    finally:
        await catalog.stop()
        client.stop()
        await asyncio.sleep(0)  # closed links leave the loop


def counted(region: Region, name: str) -> float:
    """Return a counter of a region's storage node."""
    lines = http_get(region.processes("storagenode")[0]["metrics"])[1].splitlines()
    [line] = (x for x in lines if x.startswith(f"quorate_storagenode_region_{name}_total"))
    return float(line.split()[-1])


@contextmanager
def measured(name: str, regions: Sequence[Region], link: ThinLink, size: int) -> Iterator[None]:
    """Print the time, the bytes and the CPU that the block takes."""
    cpu = [cpu_seconds(pids(each)) for each in regions]
    read_s = counted(regions[0], "repair_read_seconds")
    link.carried_bytes, began = [0, 0], time.perf_counter()
    yield
    seconds, carried = time.perf_counter() - began, sum(link.carried_bytes)
    first, second = (cpu_seconds(pids(r)) - before for r, before in zip(regions, cpu, strict=True))
    read_s = counted(regions[0], "repair_read_seconds") - read_s
    print(
        f"{name:12} {seconds:6.1f} s {carried / 1e6:8.3f} MB = {carried / size:7.2%} of the table;"
        f" CPU of the regions {first:.2f} and {second:.2f} s; the first has read for {read_s:.2f} s",
        flush=True,
    )


def repair(region: Region) -> None:
    """Request a repair, and wait for its proof."""
    done = region.run("regions", "repair", TABLE, timeout_s=WAIT_S)
    assert done.returncode == 0, done.stdout + done.stderr


def measure(regions: Sequence[Region], link: ThinLink, options: argparse.Namespace) -> None:
    """Fill the second region's replica, and repair it twice."""
    first, second = regions
    size = options.items * options.item_bytes
    with closing(WireClient(first.http, 60, first.name)) as client:
        create(client, TABLE)
    asyncio.run(plant(first, (item_of(n, "x", options.item_bytes) for n in range(options.items))))
    with measured("fill", regions, link, size):
        replicate(regions, TABLE)
    filled = counted(second, "repair_items")
    assert filled >= options.items
    repair(first)  # no pass that follows the fill is left over
    with measured("idle", regions, link, size):
        time.sleep(IDLE_S)
    with measured("equal", regions, link, size):
        repair(first)

    numbers = random.Random(1).sample(range(options.items), options.differing)
    changed = [item_of(n, "y", options.item_bytes) for n in numbers]
    asyncio.run(plant(first, changed, (int(time.time() * 1e6), 1)))
    with measured(f"{len(changed)} differ", regions, link, size):
        repair(first)
    assert counted(second, "repair_items") == filled + len(changed)
    with closing(WireClient(second.http, 60, second.name)) as client:
        for item in changed:
            assert client.call("GetItem", TableName=TABLE, Key={"pk": item["pk"]})["Item"] == item


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.region_repairs",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--items", type=int, default=1_000_000, help="in the table (%(default)s)")
    parser.add_argument("--differing", type=int, default=100, help="of them (%(default)s)")
    parser.add_argument("--item-bytes", type=int, default=100, help="of each (%(default)s)")
    parser.add_argument("--partitions", type=int, default=4, help="of the table (%(default)s)")
    options, link = parser.parse_args(), ThinLink(LINK_BYTES_PER_S)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        flags = (*FLAGS, "--on-demand-partitions", str(options.partitions))
        regions = [Region(directory / name, name, flags) for name in NAMES[:2]]
        for region in regions:
            region.start()
            stack.callback(region.stop)
        for side, region in enumerate(regions):
            done = regions[1 - side].run(
                "regions", "add", region.name, link.route(side, region.grpc)
            )
            assert done.returncode == 0, done.stderr
        measure(regions, link, options)


if __name__ == "__main__":
    main()
