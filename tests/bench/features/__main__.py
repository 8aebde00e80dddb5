"""What each feature costs in CPU for an item, beside a peer or floor and beside an earlier commit.

A cluster of this checkout, one of the earlier commit, and PostgreSQL with two standbys run side by side. In each
row they take turns at the same work, so all meet the same changes in the machine's speed. Every answer or result
is compared with a model of the table.

A figure is microseconds of CPU for an item that is read or written, in all of a system's processes and in the
command, if the row is one. Some rows have a second line for one event loop, where that bounds the rate. The
ratio to the earlier commit has its standard error, from the differences between the turns.

A row's name begins with its interface: http, grpc, pipeline and pipeline_json (of gRPC), partiql, dax, cached
(a hit in DAX's cache), command, or one of the libraries boto3, client and async_client. A name with `_alone` has
one request in flight.
"""

import argparse
import gc
import importlib.util
import json
import math
import re
import signal
import statistics
import sys
import tempfile
import time
import traceback
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from tests.bench.capacity.on_postgresql import PROGRAMS
from tests.bench.features.items import SHAPES, Items
from tests.bench.features.meters import ALL, Meter, Turn, of_this_process, ratio_of
from tests.bench.features.on_postgresql import PostgreSQL
from tests.bench.features.on_quorate import Cluster
from tests.bench.features.rows import LARGE_BYTES, POSTGRESQL, ROWS, SMALL_BYTES, Row
from tests.bench.features.store import Run
from tests.bench.systems import ROOT
from tests.support.tools import INSTALLED
from tests.upgrade.releases import PREVIOUS, check_out

TODAY, BEFORE = "today", "before"
ITEMS_MIN = 4
"""The fewest items in a table: a filter keeps the fourth."""
Turns = dict[str, list[Turn]]
"""Of one row, by the name of the system."""


def lack_of(row: Row) -> str:
    """Return what a row needs and this machine does not have, if anything."""
    if row.interface in ("dax", "cached") and not (INSTALLED / "dax-python").exists():
        return "AWS's DAX client, which .ci/install-tools installs"
    if "DuckDB" in row.peers and importlib.util.find_spec("duckdb") is None:
        return "the extra quorate[sql]"
    return ""


def measure(row: Row, systems: dict[str, Any], items: Items, options: argparse.Namespace) -> Turns:
    """Let the systems and floors take their turns at a row."""
    # Larger items than usual come in smaller numbers, so that a run takes no longer.
    scale = options.scale * min(1, (LARGE_BYTES if row.is_large else SMALL_BYTES) / items.size)
    count, amount = max(ITEMS_MIN, round(row.count * scale)), math.ceil(row.amount * scale)
    turns = math.ceil(row.turns * options.turns)
    works = {name: row.work for name in systems if name != POSTGRESQL}
    if options.peers:
        works |= {
            name: each for name, each in row.peers.items() if name != POSTGRESQL or name in systems
        }
    with ExitStack() as stack:
        runs = {}
        for name in works:
            store = systems[name].open(stack, row.interface) if name in systems else None
            meter = Meter(store.read_cpu if store else of_this_process)
            # A peer differs by a factor, which fewer turns tell.
            own_turns = turns if name in (TODAY, BEFORE) else math.ceil(turns / 4)
            runs[name] = Run(store, meter, items, count, amount, own_turns)
        steps = [stack.enter_context(closing(works[name](run))) for name, run in runs.items()]
        with ThreadPoolExecutor() as threads:  # nothing is measured while they prepare
            list(threads.map(next, steps))
            list(threads.map(Meter.settle, [run.meter for run in runs.values() if run.store]))
        while steps := [each for each in steps if next(each, StopIteration) is None]:
            pass
    return {name: run.meter.turns for name, run in runs.items()}


def figures_of(row: Row, turns: Turns) -> list[dict[str, Any]]:
    """Return the figures of each line of a row."""
    lines = []
    for counted in row.counted:
        names = [name for name in turns if counted == ALL or name in (TODAY, BEFORE)]
        each_turn = {name: [each.microseconds(counted) for each in turns[name]] for name in names}
        line = {"row": row.name, "counted": counted}
        line["microseconds"] = {name: statistics.mean(each) for name, each in each_turn.items()}
        if BEFORE in turns:
            line["ratio"], error = ratio_of(each_turn[TODAY], each_turn[BEFORE])
            line["error"] = None if math.isnan(error) else error
        lines.append(line)
    return lines


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 1 else f"{value:.2f}"


def text_of(line: dict[str, Any]) -> str:
    others = dict(line["microseconds"])
    name = line["row"] + ("" if line["counted"] == ALL else f", {line['counted']}")
    today = others.pop(TODAY)
    text = f"{name:36} {_number(today):>9}"
    if BEFORE in others:
        error = "" if line["error"] is None else f"± {line['error']:.2f}"
        text += f" {_number(others.pop(BEFORE)):>9} {line['ratio']:6.2f} {error:6}"
    peers = (  # an idle peer can spend no CPU at all
        f"{peer} {_number(each)}" + (f" ({_number(today / each)}×)" if each else "")
        for peer, each in others.items()
    )
    return f"{text}  {', '.join(peers)}".rstrip()


def one_round(
    rows: list[Row], sources: dict[str, Path], options: argparse.Namespace, found: dict[str, Turns]
) -> list[str]:
    """Measure on new systems, add the turns to `found`, and print the figures so far. Return the failed rows."""
    failed, items = [], [Items(options.shape, round(each * 1000)) for each in options.size]
    with ExitStack() as stack:

        def new_folder() -> Path:
            return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))

        clusters = {name: Cluster(stack, new_folder(), each) for name, each in sources.items()}
        systems: dict[str, Any] = dict(clusters)
        if options.peers and any(POSTGRESQL in row.peers for row in rows):
            if (PROGRAMS / "postgres").exists():
                systems[POSTGRESQL] = PostgreSQL(stack, new_folder())
            else:
                print(
                    "PostgreSQL is missing, so rows lack that peer: .ci/install-tools installs it"
                )
        beside = f" {'before':>9} {'ratio':>6} {'':6}" if BEFORE in sources else ""
        print(f"{'µs of CPU for an item':36} {TODAY:>9}{beside}  peer or floor (today ÷ it)")
        for row in rows:
            began = time.monotonic()
            try:
                turns = measure(row, systems, items[row.is_large], options)
            except Exception:  # noqa: BLE001 - the other rows still tell something
                print(f"{row.name:36} FAILED\n{traceback.format_exc()}", flush=True)
                failed.append(row.name)
                continue
            for name, each in turns.items():
                found[row.name].setdefault(name, []).extend(each)
            print(*map(text_of, figures_of(row, found[row.name])), sep="\n", flush=True)
            for name, cluster in clusters.items():
                if cluster.http.repeated:
                    print(f"  {name}: {cluster.http.repeated} refused requests were sent again")
                    cluster.http.repeated = 0
            if options.verbose:
                print(f"  the row took {time.monotonic() - began:.1f} s")
            gc.collect()
    return failed


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench features",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add(
        "--rows", default="", metavar="PATTERN", help="a regular expression that names must contain"
    )
    add("--list", action="store_true", help="only name the rows")
    add("--before", default=PREVIOUS, metavar="COMMIT", help="or none (the previous release)")
    add(
        "--no-peers", dest="peers", action="store_false", help="leave out PostgreSQL and the floors"
    )
    add("--shape", choices=SHAPES, default="nested", help="of the items (%(default)s)")
    add(
        "--size", type=float, nargs=2, default=[SMALL_BYTES / 1000, LARGE_BYTES / 1000],
        metavar=("SMALL", "LARGE"), help="of the items, in KB (1 100)",
    )  # fmt: skip
    add(
        "--scale", type=float, default=1, metavar="FACTOR", help="for the items in tables and turns"
    )
    add("--turns", type=float, default=1, metavar="FACTOR", help="for the number of turns")
    add("--rounds", type=int, default=1, help="each on new clusters; the last table has all (1)")
    add("--output", type=Path, metavar="FILE", help="write the figures there too, as JSON")
    add("--verbose", action="store_true", help="say how long each row took")
    options = parser.parse_args(arguments)
    if min(*options.size, options.scale, options.turns, options.rounds) <= 0:
        parser.error("sizes, factors and rounds must be above 0")
    options.selected = [row for row in ROWS if re.search(options.rows, row.name)]
    if not options.selected:
        parser.error(f"no row matches {options.rows}; --list names them")
    return options


def main(arguments: list[str]) -> int:
    """Measure and print. Return 1 if a row has failed."""
    options = parse(arguments)
    if options.list:
        print(*(row.name for row in options.selected), sep="\n")
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    gc.disable()  # collections would take longer than the turns
    for row in filter(lack_of, options.selected):
        print(f"{row.name} is left out: it needs {lack_of(row)}")
    rows = [row for row in options.selected if not lack_of(row)]
    found, failed = defaultdict(dict), []
    with tempfile.TemporaryDirectory(prefix="quorate-before-") as folder:
        sources = {TODAY: ROOT}
        if options.before != "none":
            sources[BEFORE] = Path(folder, "source")
            check_out(options.before, sources[BEFORE])
        small, large = options.size
        print(f"{options.shape} items of {small:g} KB and {large:g} KB; before: {options.before}")
        for _ in range(options.rounds):
            failed += one_round(rows, sources, options, found)
            sources = dict(reversed(sources.items()))
    if options.output:
        lines = [
            line for row in rows if row.name in found for line in figures_of(row, found[row.name])
        ]
        options.output.write_text(json.dumps(lines, indent=1))
    if failed:
        print(f"Failed: {' '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
