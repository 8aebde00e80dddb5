"""Where the CPU of a request goes, in microseconds by part of the code: `python -m tests.bench.profiles`.

A case is OPERATION:IN_FLIGHT:PARTITIONS, or `idle` for a second with a thousand partitions and no request.
The kernel says how long each thread ran. The time of a main thread is divided as samples found it (`sampler/`):
a function counts with the C and the system calls that it makes itself.

It needs `wrk` on the PATH.
"""

import argparse
import json
import os
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from tests.bench.compare import measure
from tests.bench.resources import idle
from tests.bench.scaling import NOW, Run, markdown, started, table_of
from tests.bench.systems import UNDIVIDED, Quorate
from tests.cluster.harness import wait_until

IDLE = "idle"
IDLE_PARTITIONS = 1000
CASES = (
    "put:1:1",
    "batch_write:16:1",
    "batch_write:16:16",
    "transact_2_spread:16:1",
    "transact_2_spread:16:16",
)
SAMPLER = Path(__file__).with_name("sampler")
LOOP, THREADS, REST = "event loop: waking, reading sockets", "other threads", "the rest"
# The first part whose text is in a function's path has it.
PARTS = (
    ("raft/files.py", "writing and syncing the log"),
    ("raft/", "Raft"),
    ("pysyncobj/", "Raft"),
    ("storagenode/groups/", "shared groups"),
    ("storagenode/engines/", "LevelDB"),
    ("storagenode/", "partitions"),
    ("proto/wire/", "links: encoding, writing sockets"),
    ("router/transports/", "HTTP"),
    ("router/", "router and data model"),
    ("datamodel/", "router and data model"),
    ("catalog/", "router and data model"),
    ("services/", "router and data model"),
    ("runtime/cluster/", "router and data model"),
    ("asyncio/runners.py", LOOP),
)
ROWS = (*dict.fromkeys(part for _, part in PARTS), REST, THREADS)


class Times(NamedTuple):
    """Nanoseconds that a process has run."""

    main: int
    others: int


def times_of(pid: int) -> Times:
    """Of the threads that live."""
    ran = {
        task.name: int((task / "schedstat").read_text().split()[0])
        for task in Path(f"/proc/{pid}/task").iterdir()
    }
    return Times(ran.pop(str(pid)), sum(ran.values()))


def part_of(function: str) -> str:
    """The row of the table that a function belongs to."""
    return next((part for text, part in PARTS if text in function), REST)


def samples_of(pid: int, out: Path) -> Counter[str]:
    """End the sampling of a process, and return how often it was found in each function."""
    path = out / str(pid)
    os.kill(pid, signal.SIGWINCH)
    wait_until(path.exists, 30, f"the samples of process {pid}")
    found = Counter(json.loads(path.read_text()))
    path.unlink()
    return found or Counter([REST])


def profile(system: Quorate, case: str, options: argparse.Namespace, out: Path) -> Counter[str]:
    """Microseconds of each function for one request, or for one second of rest."""
    pids = [process["pid"] for process in system.cluster.processes()]
    for pid in pids:
        os.kill(pid, signal.SIGWINCH)
    before = [times_of(pid) for pid in pids]
    if case == IDLE:
        time.sleep(options.seconds)
        count = options.seconds
    else:
        operation, in_flight, partitions = case.split(":")
        table = table_of(int(partitions))
        count = measure(system, operation, int(in_flight), options, case, table)["requests"]
    after = [times_of(pid) for pid in pids]
    spent: Counter[str] = Counter()
    for pid, first, last in zip(pids, before, after, strict=True):
        found = samples_of(pid, out)
        for function, times in found.items():
            spent[function] += (last.main - first.main) / 1000 / count * times / found.total()
        spent[THREADS] += (last.others - first.others) / 1000 / count
    return spent


def prepare(system: Quorate, options: argparse.Namespace) -> None:
    """Make the tables that the cases need."""
    counts = sorted({int(case.split(":")[2]) for case in options.cases if case != IDLE})
    if IDLE in options.cases:
        for number in range(IDLE_PARTITIONS // idle.TABLE_PARTITIONS):
            system.create(f"idle{number}", idle.TABLE_PARTITIONS)
        time.sleep(idle.SETTLE_S)
    Run([system], options).create(counts)


def table(profiles: dict[str, Counter[str]]) -> str:
    """A column for each case, a row for each part."""
    by_part = {case: Counter[str]() for case in profiles}
    for case, spent in profiles.items():
        for function, microseconds in spent.items():
            by_part[case][THREADS if function == THREADS else part_of(function)] += microseconds
    rows = [[row, *(f"{spent[row]:,.0f}" for spent in by_part.values())] for row in ROWS]
    rows.append(["all", *(f"{spent.total():,.0f}" for spent in by_part.values())])
    return markdown(["µs", *profiles], rows)


def main() -> int:
    """Profile the cases of the command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.profiles",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("cases", nargs="*", default=CASES)
    parser.add_argument("--seconds", type=int, default=20, help="of each case")
    parser.add_argument(
        "--functions", type=int, default=0, help="list so many of the most expensive"
    )
    parser.set_defaults(keys=5000, text_bytes=40)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cluster is stopped
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name:
        directory, system = Path(name), Quorate(NOW, *UNDIVIDED)
        os.environ.update(PYTHONPATH=str(SAMPLER), SAMPLES_DIR=name)
        with started(system, directory):
            prepare(system, options)
            profiles = {case: profile(system, case, options, directory) for case in options.cases}
    print(table(profiles))
    for case, spent in profiles.items():
        for function, microseconds in spent.most_common(options.functions):
            print(f"{case} {microseconds:8.1f} µs  {function}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
