"""The latency of a strong table from each of three regions, in round trips.

Three regions and their stretch cluster run as real processes, and a proxy delays what passes between them. The
first region is the preferred one, and leads. One client sends one request at a time, in turns with a bare echo over
the same links, so each ratio compares figures of the same moments.
"""

import argparse
import socket
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from runtime.settings.flags import whole_number
from runtime.settings.placement import ROUND_TRIP_MS_MAX
from tests.chaos.stretch.installation import BACK_S, PAIRS, ROUND_TRIPS_MS, Installation, far_apart
from tests.cluster.harness import wait_until
from tests.cluster.workload import WireClient
from tests.support.strong_tables import REGIONS, make_strong

TABLE: Final = "strong"
LEADER: Final = REGIONS[0]
WRITE_ROUND_TRIPS_MAX: Final = 1.3
"""The target for a write from the leader's region, in round trips to its nearest neighbour."""


def echo_over(
    installation: Installation, stack: ExitStack, pair: tuple[str, str]
) -> Callable[[], object]:
    """Return a function that sends a byte from one region to another, and waits until it is back."""
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    port = installation.ask_proxy("route", pair[0], listener.getsockname()[1], pair[1])
    near = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
    far = stack.enter_context(listener.accept()[0])

    def answer() -> None:
        with suppress(OSError):
            while data := far.recv(1):
                far.sendall(data)

    threading.Thread(target=answer, daemon=True).start()
    return lambda: (near.sendall(b"."), near.recv(1))


def requests_from(endpoint: str, region: str) -> dict[str, Callable[[], object]]:
    """Return the requests that are measured, by name."""
    call = partial(WireClient(endpoint).call, TableName=TABLE)
    keys = [{"pk": {"S": f"{region}-{number}"}} for number in range(5)]
    puts = [{"Put": {"TableName": TABLE, "Item": key}} for key in keys[1:]]
    return {
        "write": partial(call, "PutItem", Item=keys[0]),
        "strong read": partial(call, "GetItem", Key=keys[0], ConsistentRead=True),
        "eventual read": partial(call, "GetItem", Key=keys[0]),
        "transaction": partial(call.func, "TransactWriteItems", TransactItems=puts),
    }


def measure(installation: Installation, count: int) -> dict[object, float]:
    """Return median milliseconds: of the echo by pair of regions, and of each request by region and name."""
    taken: defaultdict[object, list[float]] = defaultdict(list)
    with ExitStack() as stack:
        work: dict[object, Callable[[], object]] = {
            pair: echo_over(installation, stack, pair) for pair in PAIRS if LEADER in pair
        }
        for region, endpoint in installation.endpoints.items():
            work |= {(region, name): send for name, send in requests_from(endpoint, region).items()}
        for _ in range(count):
            for name, send in work.items():
                began = time.perf_counter()
                send()
                taken[name].append(1000 * (time.perf_counter() - began))
    return {name: median(values) for name, values in taken.items()}


def report(ms: dict[object, float]) -> None:
    """Print the latencies, each beside what the network alone takes."""
    to_leader = {region: ms.get((LEADER, region), 0.0) for region in REGIONS}
    nearest = min(to_leader[region] for region in REGIONS[1:])
    print(f"{LEADER} leads; the round trip to its nearest neighbour is {nearest:.1f} ms\n")
    print(
        f"{'from':10} {'request':14} {'median':>9} {'network':>9} {'in round trips to the nearest':>30}"
    )
    for region, way in to_leader.items():
        network = {
            "write": way + nearest,
            "transaction": way + nearest,
            "strong read": way,
            "eventual read": 0.0,
        }
        for name, least in network.items():
            took = ms[region, name]
            print(f"{region:10} {name:14} {took:6.1f} ms {least:6.1f} ms {took / nearest:30.2f}")
    write, read = (ms[LEADER, name] / nearest for name in ("write", "strong read"))
    print(
        f"\nfrom the leader's region, a write takes {write:.2f} round trips (target: at most"
        f" {WRITE_ROUND_TRIPS_MAX}), and a strong read {read:.2f} (target: none)"
    )


def main(argv: list[str]) -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench stretch", description=__doc__)
    parser.add_argument(
        "--count", type=whole_number(1, 10_000), default=30, help="of each request (30)"
    )
    parser.add_argument(
        "--round-trips",
        type=whole_number(1, ROUND_TRIP_MS_MAX),
        nargs=len(PAIRS),
        default=ROUND_TRIPS_MS,
        metavar="MS",
        help="from the first region to the second and to the third, and between those two (%(default)s)",
    )
    options = parser.parse_args(argv)
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        far_apart(Path(directory), options.round_trips, {}) as installation,
    ):
        installation.create(TABLE, LEADER, 2)
        make_strong(installation.clients, TABLE)
        wait_until(
            lambda: set(installation.leaderships()) == {LEADER}, BACK_S, f"{LEADER} leads", 1.0
        )
        report(measure(installation, options.count))


if __name__ == "__main__":
    main(sys.argv[1:])
