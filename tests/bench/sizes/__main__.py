"""What a storage node costs as it fills, what its background work does to others, and how soon space comes back.

One table is loaded with random items by BatchWriteItem. Then these parts run on it, in this order:

gets    strong gets of random keys beside the other put, at 0.1 GB and at the end: CPU, and what the nodes write
restart the storage nodes are stopped and started
split   the partition is split, and its parts are recounted; with --gb 11 it splits by itself during the load
index   the global index of a side table is deleted
expiry  all items of that table expire
delete  the oldest items of the large table are deleted
scrub   its replicas are compared
move    a node is drained onto a new one, and some items are read back
backup  the table is backed up
table   the table is deleted

"Other put" is a small put into another table, fifty times a second, without retries and whether or not earlier
ones were answered. Memory is the resident memory of the largest node. Capitals mark what did not end within its
limit. The exit status is 1 if a put failed.
"""

import argparse
import sys
import time

from admin.control.placing.space import TRANSFER_FACTOR
from runtime.settings.general import SPLIT_BYTES
from tests.bench.sizes.parts import Parts, say
from tests.bench.sizes.scratch_cluster import add_arguments, positive, run, scratch_cluster
from tests.cluster.harness import LocalCluster

PARTS = (
    "gets",
    "restart",
    "split",
    "index",
    "expiry",
    "delete",
    "scrub",
    "move",
    "backup",
    "table",
)


def parse() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.sizes",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add_arguments(parser, 10)
    add = parser.add_argument
    add(
        "--parts",
        nargs="*",
        choices=PARTS,
        default=PARTS,
        metavar="PART",
        help="after the load (all)",
    )
    add("--deleted-gb", type=positive, default=0.5, help="at most half of --gb (0.5)")
    add("--side-gb", type=positive, default=0.25, help="at most half of --gb (0.25)")
    add("--split-bytes", type=int, default=SPLIT_BYTES.default, help="as of `quorate up` (10 GiB)")
    add("--get-seconds", type=positive, default=10, help="of reading, at each size (10)")
    add("--load-seconds", type=positive, default=3600, help="limit of the load (3600)")
    add("--rest-seconds", type=positive, default=60, help="limit of a wait for idle nodes (60)")
    add("--work-seconds", type=positive, default=900, help="limit of each part's work (900)")
    add("--space-seconds", type=positive, default=180, help="limit of a wait for space (180)")
    options = parser.parse_args()
    if options.split_bytes <= 0:
        parser.error("--split-bytes must be above 0")
    options.deleted_gb = min(options.deleted_gb, options.gb / 2)
    options.side_gb = min(options.side_gb, options.gb / 2)
    return options


async def measure(cluster: LocalCluster, options: argparse.Namespace) -> int:
    """Load, and run the chosen parts."""
    parts = Parts(cluster, options)
    try:
        await parts.load()
        for name in PARTS:
            if name in options.parts:
                await getattr(parts, name)()
    finally:
        await parts.close()
    return 1 if parts.failed_puts else 0


def main() -> int:
    """Run, and return the exit status."""
    options, began = parse(), time.monotonic()
    copy_gb = options.gb + 2 * options.side_gb
    stored_gb = copy_gb * options.storage_nodes
    if "backup" in options.parts:
        stored_gb += copy_gb
    elif "move" in options.parts:
        # Where space is short, one partition moves at a time, and its source frees the disk for the next.
        stored_gb += min(copy_gb, TRANSFER_FACTOR * options.split_bytes / 1e9)
    with scratch_cluster(options, stored_gb, "--split-bytes", str(options.split_bytes)) as cluster:
        say(
            f"{options.gb:g} GB of items of {options.item_bytes} bytes,"
            f" storage nodes: {options.storage_nodes}"
        )
        status = run(cluster, lambda: measure(cluster, options))
    say(f"all of it took {time.monotonic() - began:.0f} s")
    return status


if __name__ == "__main__":
    sys.exit(main())
