"""What a write costs in one partition and in many, beside an older commit and three members of etcd (over gRPC).

requests  Gets, puts, batches and transactions, as Markdown tables. All systems run at once and take turns of a
          second. A figure is the median of the rounds. A ratio is the median of the rounds' own ratios, with
          their range. About 6 minutes; `--quick` takes half a minute.
load      A million items are written by BatchWriteItem, in each release after the other. For the tails of a load
          that the disk limits: `--items 50000 --text-bytes 10000 --in-flight 4 --partitions 1`.

CPU is that of all server processes. It needs `wrk` and `etcd` on the PATH (Debian: wrk, etcd-server).
"""

import argparse
import itertools
import math
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from tests.bench.frame import markdown, started
from tests.bench.sizes import bulk_load
from tests.bench.systems import TRANSACTED_KEYS, UNDIVIDED, Etcd, Quorate, System
from tests.bench.wrk.rounds import BATCH, GET, PUT, TITLES, TRANSACTION, measure
from tests.upgrade.releases import PREVIOUS, check_out

NOW = "now"
ETCD = Etcd.name
READ_BACK_KEYS = 8
REST_S = 3
"""After tables were made and filled, so that leaders have settled."""


class Cell(NamedTuple):
    """One thing that is measured. etcd counts as one partition."""

    operation: str
    in_flight: int
    system: str
    partitions: int


Rounds = dict[Cell, list[dict[str, float]]]


def table_of(partitions: int) -> str:
    """The name of the table with so many partitions."""
    return f"parts{partitions}"


def ratio(rounds: Rounds, figure: str, cell: Cell, other: Cell) -> str:
    """A figure of one cell divided by that of another, round by round; a dash if one was not measured."""
    if cell == other or cell not in rounds or other not in rounds:
        return "-"
    each = [
        a[figure] / (b[figure] or math.nan)
        for a, b in zip(rounds[cell], rounds[other], strict=True)
    ]
    return f"{statistics.median(each):.2f} ({min(each):.2f} to {max(each):.2f})"


def figures(rounds: Rounds, operation: str, before: str) -> str:
    """The table of one operation."""
    rows = []
    for cell, taken in rounds.items():
        if cell.operation != operation:
            continue
        cpu, rate, median = (statistics.median(r[f] for r in taken) for f in ("cpu", "ops", "p50"))
        errors = sum(r["errors"] for r in taken)
        rows.append(
            [
                cell.in_flight,
                cell.system,
                "" if cell.system == ETCD else cell.partitions,
                f"{cpu:,.0f} µs",
                f"{rate:,.0f}" + (f" ({errors:.0f} FAILED)" if errors else ""),
                f"{median / 1000:.2f} ms",
                ratio(rounds, "cpu", cell, cell._replace(partitions=1)),
                ratio(rounds, "cpu", cell, cell._replace(system=before))
                if cell.system == NOW
                else "-",
                ratio(rounds, "ops", cell, cell._replace(system=ETCD, partitions=1)),
            ]
        )
    heading = ["In flight", "System", "Partitions", "CPU", "Requests/s", "Median"]
    ratios = ["CPU, of one partition's", f"CPU, of {before}'s", "Rate, of etcd's"]
    return f"{TITLES[operation]}\n\n{markdown(heading + ratios, rows)}"


def aims(alone: Rounds, beside: Rounds, before: str) -> str:
    """The table of the ratios that have an aim."""
    rows: list[tuple[str, int, str, str]] = []

    def add(name: str, aim: str, rounds: Rounds, figure: str, cell: Cell, other: Cell) -> None:
        if other in rounds:
            rows.append((name, cell.in_flight, aim, ratio(rounds, figure, cell, other)))

    for rounds, which in ((alone, "the only partition"), (beside, "one partition among others")):
        for cell in rounds:
            if cell.system != NOW or cell.partitions != 1 or cell.operation not in (GET, PUT):
                continue
            name = f"{TITLES[cell.operation]}, {which}"
            old, etcd = cell._replace(system=before), cell._replace(system=ETCD)
            add(f"{name}: CPU, of {before}'s", "at most 1", rounds, "cpu", cell, old)
            if cell.in_flight == 1:
                add(f"{name}: median, of etcd's", "at most 0.8", rounds, "p50", cell, etcd)
    for cell in (cell for cell in beside if cell.system == NOW and cell.partitions == 16):
        name = f"{TITLES[cell.operation].partition(' (')[0]}, 16 partitions"
        one, etcd = cell._replace(partitions=1), cell._replace(system=ETCD, partitions=1)
        add(f"{name}: CPU, of one partition's", "at most 1.2", beside, "cpu", cell, one)
        if cell.operation == TRANSACTION:
            put = cell._replace(operation=PUT)
            add(f"{name}: median, of a put's", "at most 2", beside, "p50", cell, put)
        if cell.operation == TRANSACTION and cell.in_flight > 1:
            add(f"{name}: rate, of etcd's", "at least 2", beside, "ops", cell, etcd)
    return markdown(["Ratio", "In flight", "Aim", "Measured"], sorted(rows))


class Run:
    """Started systems that take turns."""

    def __init__(self, systems: Sequence[System], options: argparse.Namespace) -> None:
        self._systems = {system.name: system for system in systems}
        self._options = options
        self._tokens = (f"t{number}-" for number in itertools.count())

    def create(self, counts: Sequence[int]) -> None:
        """Create and fill a table for each number of partitions; return when ours are in shared groups."""
        keys = [f"k{n:06}" for n in range(self._options.keys)]
        keys += [f"k{side}-{n:06}" for side in (0, 1) for n in range(TRANSACTED_KEYS)]
        for system in self._systems.values():
            for partitions in counts:
                if system.name != ETCD or partitions == 1:
                    system.create(table_of(partitions), partitions)
                    system.put_keys(table_of(partitions), keys)
        ours = self._systems[NOW]
        assert isinstance(ours, Quorate)
        ours.wait_until_shared()
        time.sleep(REST_S)

    def cells(self, operation: str, in_flight: Iterable[int], counts: Sequence[int]) -> list[Cell]:
        """An operation on each system and each of these tables."""
        return [
            Cell(operation, connections, name, partitions)
            for connections in in_flight
            for name in self._systems
            for partitions in ([1] if name == ETCD else counts)
        ]

    def rounds(self, cells: Sequence[Cell]) -> Rounds:
        """Measure each cell once in each round. Cells with as much in flight follow each other closely.

        Raises:
            SystemExit: A system does not have what it said it wrote.
        """
        taken: Rounds = {cell: [] for cell in cells}
        order = sorted(cells, key=lambda cell: cell.in_flight)
        for number in range(self._options.rounds):
            print(f"round {number + 1}: {len(cells)} measurements", file=sys.stderr, flush=True)
            # Every other round runs backwards, so that nobody always inherits the same system's merges.
            for cell in order[:: -1 if number % 2 else 1]:
                system, table = self._systems[cell.system], table_of(cell.partitions)
                token = next(self._tokens)
                taken[cell].append(
                    measure(system, cell.operation, cell.in_flight, self._options, token, table)
                )
                if number == 0 and cell.operation != GET:
                    prefix = "k0-" if cell.operation == TRANSACTION else "k"
                    if not system.read_back(token, READ_BACK_KEYS, table, prefix):
                        raise SystemExit(f"nothing was written: {cell}")
        return taken


def releases(before: str, directory: Path, *flags: str) -> list[Quorate]:
    """This checkout and, unless `before` is empty, that commit."""
    if not before:
        return [Quorate(NOW, *flags)]
    check_out(before, directory / "source")
    return [Quorate(NOW, *flags), Quorate(before, *flags, source=directory / "source")]


def requests(options: argparse.Namespace, directory: Path) -> None:
    """Measure and print the tables of requests."""
    ours, *older = releases(options.before, directory, *UNDIVIDED)
    systems = [ours, *older, Etcd()]
    in_flight, counts = options.in_flight, sorted({1, *options.partitions})
    few = [connections for connections in in_flight if connections <= 16]
    with ExitStack() as stack:
        for system in systems:
            stack.enter_context(started(system, directory))
        run = Run(systems, options)
        # First without the other tables: what their idle partitions cost would count for this one.
        run.create([1])
        gets = [cell for cell in run.cells(GET, few[-1:], [1]) if cell.system != ETCD]
        alone = run.rounds(gets + run.cells(PUT, few, [1]))
        print("## One partition, and no other table\n")
        for operation in dict.fromkeys(cell.operation for cell in alone):
            print(figures(alone, operation, options.before), flush=True)
        beside: Rounds = {}
        if counts != [1]:
            run.create(counts[1:])
            cells = run.cells(PUT, in_flight, counts)
            if not options.quick:
                cells += run.cells(BATCH, few[-1:], counts[:2])
                cells += run.cells(TRANSACTION, few, counts[:2])
            beside = run.rounds(cells)
            print(f"## Tables of {', '.join(map(str, counts))} partitions in one cluster\n")
            print(f"At the end: {ours.grouping()}.\n")
            for operation in dict.fromkeys(cell.operation for cell in beside):
                print(figures(beside, operation, options.before))
        print(f"## Aims\n\n{aims(alone, beside, options.before)}")


def load(options: argparse.Namespace, directory: Path) -> None:
    """Load a table in each release and print the table of that."""
    columns = {}
    flags = ("--no-restart", *(UNDIVIDED if options.partitions else ()))
    for system in releases(options.before, directory, *flags):
        with started(system, directory):
            system.create(bulk_load.TABLE, options.partitions)
            if system.name == NOW:
                system.wait_until_shared()
            loaded = bulk_load.load(system, options.items, options.text_bytes, options.in_flight)
        shutil.rmtree(system.cluster.data_dir)
        columns[system.name] = bulk_load.rows(loaded)
    rows = [[name, *(column[name] for column in columns.values())] for name in columns[NOW]]
    print(markdown([f"{options.items:,} items", *columns], rows))


def _numbers(text: str) -> list[int]:
    return sorted(map(int, text.split(",")))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.scaling",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    modes = parser.add_subparsers(required=True)
    of_requests, of_load = modes.add_parser("requests"), modes.add_parser("load")
    for mode in (of_requests, of_load):
        mode.add_argument("--before", default=PREVIOUS, help="the older commit; empty: none")
        mode.add_argument(
            "--text-bytes", type=int, default=40, help="of each of an item's two texts"
        )
    of_requests.set_defaults(run=requests, keys=5000)
    of_requests.add_argument("--rounds", type=int, default=5)
    of_requests.add_argument("--seconds", type=int, default=1, help="of each measurement")
    of_requests.add_argument("--in-flight", type=_numbers, default="1,16,64,256")
    of_requests.add_argument("--partitions", type=_numbers, default="1,16,64")
    of_requests.add_argument(
        "--quick",
        action="store_true",
        help="one round of gets and puts, at 1 and 16 in flight, on 1 and 16 partitions",
    )
    of_load.set_defaults(run=load, quick=False)
    of_load.add_argument("--items", type=int, default=1_000_000)
    of_load.add_argument("--in-flight", type=int, default=16)
    of_load.add_argument(
        "--partitions",
        type=int,
        default=0,
        help="that the table has and keeps; 0: it begins with one and splits as it does for users",
    )
    return parser


def main() -> int:
    """Run the mode that the command line names, `requests` if it names none."""
    arguments = sys.argv[1:]
    if not {"requests", "load", "-h", "--help"} & set(arguments[:1]):
        arguments.insert(0, "requests")
    options = _parser().parse_args(arguments)
    if options.quick:
        options.rounds, options.in_flight, options.partitions = 1, [1, 16], [16]
    missing = [tool for tool in ("wrk", "etcd") if shutil.which(tool) is None]
    if missing and options.run is requests:
        print(f"not on the PATH: {', '.join(missing)} (Debian: wrk, etcd-server)", file=sys.stderr)
        return 2
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the systems are stopped
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        options.run(options, Path(directory))
    return 0


if __name__ == "__main__":
    sys.exit(main())
