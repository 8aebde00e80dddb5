"""CPU for a request, as a ratio to that of an earlier commit: `python -m tests.bench.before [COMMIT]`.

In each round a new cluster of each version starts, and the two take turns of a tenth of a second. So both meet the
same changes in the machine's speed, and a few per cent can be told apart.
"""

import argparse
import random
import statistics
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

from tests.bench.scaling import started
from tests.bench.systems import UNDIVIDED, Quorate
from tests.bench.watching import in_turns
from tests.upgrade.releases import PREVIOUS, check_out

REQUESTS = "get_strong:16,put:1,put:16,update:16,query:16,batch_write:16,batch_get:16,transact_2:16"


def one_round(source: Path, options: argparse.Namespace) -> dict[str, float]:
    """Return today's CPU divided by that of the checkout in `source`, for each kind of request."""
    flags = ("--storage-nodes", str(options.storage_nodes), *UNDIVIDED)
    pair = [Quorate("today", *flags), Quorate("before", *flags, source=source)]
    ratios = {}
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name, ExitStack() as stack:
        for system in random.sample(pair, 2):
            stack.enter_context(started(system, Path(name)))
            system.fill(options.keys, 1)
            system.fill_transacted()
        for system in pair:
            system.wait_until_shared()
        for number, request in enumerate(options.requests.split(",")):
            operation, in_flight = request.split(":")
            today, before = in_turns(pair, operation, options, int(in_flight), f"t{number}")
            ratios[request] = today / before
    return ratios


def main() -> None:
    """Measure, and print each mean ratio with its standard error."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.before", description=__doc__)
    parser.add_argument(
        "commit", nargs="?", default=PREVIOUS, help="as `git` knows it (the previous release)"
    )
    parser.add_argument("--rounds", type=int, default=5, help="at least 2 (%(default)s)")
    parser.add_argument("--seconds", type=int, default=4, help="of each comparison (%(default)s)")
    parser.add_argument("--requests", default=REQUESTS, help="OPERATION:IN_FLIGHT,...")
    parser.add_argument(
        "--storage-nodes", type=int, default=3, help="in each cluster (%(default)s)"
    )
    parser.set_defaults(keys=2000, text_bytes=40)
    options = parser.parse_args()
    if options.rounds < 2:
        parser.error("an error needs at least two rounds")
    found = defaultdict(list)
    with tempfile.TemporaryDirectory(prefix="quorate-before-") as name:
        source = Path(name) / "source"
        check_out(options.commit, source)
        for _ in range(options.rounds):
            for request, ratio in one_round(source, options).items():
                found[request].append(ratio)
    for request, ratios in found.items():
        error = statistics.stdev(ratios) / len(ratios) ** 0.5
        print(f"{request:16} {statistics.mean(ratios):.3f} ± {error:.3f}")


if __name__ == "__main__":
    main()
