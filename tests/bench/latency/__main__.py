"""The latency of small requests at random arrivals, quiet and beside each job, and what the jobs take.

A small table gets 400 strong gets and 200 puts a second, of items of 1 KB. They never wait for an answer, and their
latency counts from when they were due. The cluster has the default settings, but does not split by load.

quiet          no job; each other row has its ratios to quiet rounds of its own, since a machine's speed drifts
JOB            only the requests count that were due while the job was seen to run; its result is checked
scan           a reader of pages of 1 MB instead of a job
indexed_puts   instead of the small table, puts with two indexes, a stream and recovery, at half their capacity
JOB.alone      the job's duration without clients, in turns with an earlier commit
capacity.KIND  the rate of saturating clients, in turns with an earlier commit

A latency is the median of the rounds' percentiles. Turns are those of all rounds: a turn is what an event loop does
between two looks at its sockets, and its length is the CPU time of that thread. It needs `cc`.
"""

import argparse
import gc
import itertools
import re
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from statistics import median
from typing import TypeVar

from tests.bench.frame import markdown
from tests.bench.latency import report
from tests.bench.latency.jobs import JOBS, scan
from tests.bench.latency.rounds import CAPACITIES, Bench, Round
from tests.bench.latency.turns import Recorder, recording
from tests.bench.systems import ROOT
from tests.upgrade.releases import PREVIOUS, check_out

QUIET, SCAN, INDEXED = "quiet", "scan", "indexed_puts"
# Rows that need another cluster come last in their table.
LATENCY_ROWS = sorted(
    [QUIET, *JOBS, SCAN, INDEXED], key=lambda name: name in JOBS and JOBS[name].nodes > 3
)
CAPACITY_ROWS = [f"capacity.{name}" for name in CAPACITIES]
DURATION_ROWS = [f"{name}.alone" for name in JOBS]
ROWS = [*LATENCY_ROWS, *CAPACITY_ROWS, *DURATION_ROWS]
_T = TypeVar("_T")


class Clusters:
    """A cluster of each source. They are replaced when a row needs another number of nodes, or has failed."""

    def __init__(self, sources: Sequence[Path], options: argparse.Namespace) -> None:
        self._sources, self._options = sources, options
        self._stack, self._nodes, self._benches = ExitStack(), 0, []

    def of(self, row: str) -> list[Bench]:
        job = JOBS.get(row.removesuffix(".alone"))
        if (nodes := job.nodes if job else 3) != self._nodes:
            self.close()
            self._benches = [
                Bench(self._stack, each, nodes, self._options) for each in self._sources
            ]
            self._nodes = nodes
        return self._benches

    def close(self) -> None:
        self._nodes = 0
        self._stack.close()


class Session:
    """Measures rows, and keeps what later ones are compared with."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._beside_s: dict[str, float] = {}
        self.failed: list[str] = []

    def table(
        self,
        heading: Sequence[str],
        rows: Iterable[str],
        clusters: Clusters,
        measure: Callable[[str, list[Bench]], Iterator[str]],
    ) -> None:
        """Print each of the chosen rows as it ends."""
        if rows := [each for each in rows if each in self._options.selected]:
            print(f"\n{markdown(heading, ())}", end="", flush=True)
        for row in rows:
            try:
                for line in measure(row, clusters.of(row)):
                    print(line, flush=True)
            except Exception:  # noqa: BLE001 - the other rows still tell something
                print(f"{row} FAILED\n{traceback.format_exc()}", flush=True)
                self.failed.append(row)
                clusters.close()
            gc.collect()

    def _take(self, rounds: Iterable[Round]) -> list[Round]:
        return list(itertools.islice(rounds, self._options.rounds))

    def latency(self, recorder: Recorder, row: str, benches: list[Bench]) -> Iterator[str]:
        (bench,), title = benches, row
        if row == QUIET:
            quiet, rounds = [], self._take(bench.quiet())
        elif row == INDEXED:
            quiet = self._take(bench.quiet())
            capacity, rounds = bench.indexed_puts()
            title = f"{row}, half of {capacity:,.0f} a second"
        else:
            beside = bench.beside(scan if row == SCAN else JOBS[row].work)
            quiet, rounds = self._in_turns([bench.quiet(), beside])
        spans = [span for each in rounds for span in each.spans]
        self._beside_s[row] = report.job_seconds(rounds)
        loops = {name: recorder.loop_of(pid, spans) for name, pid in bench.loops.items()}
        yield _line(report.latency_line(title, rounds, report.latencies_of(quiet), loops))
        if self._options.stacks:
            yield from report.profile(loops, self._options.stacks)

    def _in_turns(self, sides: list[Iterator[_T]]) -> tuple[list[_T], list[_T]]:
        """Return the rounds of one or two sides, such as two commits. Which side goes first alternates."""
        found: tuple[list[_T], list[_T]] = [], []
        order = list(zip(found, sides, strict=False))
        for _ in range(self._options.rounds):
            for kept, each in order:
                kept.append(next(each))
            order.reverse()
        return found

    def capacity(self, row: str, benches: list[Bench]) -> Iterator[str]:
        name = row.removeprefix("capacity.")
        rates = self._in_turns([each.capacity(name) for each in benches])
        yield _line([name, *report.compared(*rates, 0)])

    def duration(self, row: str, benches: list[Bench]) -> Iterator[str]:
        name = row.removesuffix(".alone")
        today, before = self._in_turns([each.alone(JOBS[name].work) for each in benches])
        alone, *rest = report.compared(today, before, 2)
        beside_s = self._beside_s.get(name)
        beside = f"{beside_s:.2f} ({beside_s / median(today):.1f}×)" if beside_s else ""
        yield _line([name, alone, beside, *rest])


def _line(cells: Iterable[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench latency",
        description=__doc__,
        epilog=f"The rows: {' '.join(ROWS)}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add(
        "--rows", default="", metavar="PATTERN", help="a regular expression that names must contain"
    )
    add("--rounds", type=int, default=5, help="of each row (%(default)s)")
    add("--seconds", type=float, default=3, help="of a round; a job takes its own (%(default)s)")
    add("--items", type=int, default=20_000, help="in a job's table (%(default)s)")
    add("--before", default=PREVIOUS, metavar="COMMIT", help="or none (the previous release)")
    add("--commit", help="measure its servers instead of the checkout's")
    add(
        "--stacks", type=int, nargs="?", const=5, default=0, metavar="TURNS",
        help="show what the longest turns ran (5); the sampling makes them a little longer",
    )  # fmt: skip
    options = parser.parse_args(arguments)
    if min(options.rounds, options.seconds) <= 0 or options.items < 400:
        parser.error("rounds and seconds must be above 0, and items at least 400")
    options.selected = {row for row in ROWS if re.search(options.rows, row)}
    if not options.selected:
        parser.error(f"no row matches {options.rows}; --help names them")
    return options


def main(arguments: list[str]) -> int:
    """Measure and print. Return 1 if a row has failed."""
    options = parse(arguments)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    gc.disable()  # a collection would delay the polls that time a job
    session = Session(options)
    with tempfile.TemporaryDirectory(prefix="quorate-commits-") as folder:
        sources = [ROOT]
        if options.commit:
            sources = [Path(folder, "today")]
            check_out(options.commit, sources[0])
        with (
            recording(has_stacks=bool(options.stacks)) as recorder,
            closing(Clusters(sources, options)) as clusters,
        ):
            measure = partial(session.latency, recorder)
            session.table(report.LATENCY_HEADING, LATENCY_ROWS, clusters, measure)
        if options.before != "none" and options.selected.difference(LATENCY_ROWS):
            sources.append(Path(folder, "before"))
            check_out(options.before, sources[-1])
        # New clusters, so that both commits have the same tables.
        with closing(Clusters(sources, options)) as clusters:
            session.table(report.CAPACITY_HEADING, CAPACITY_ROWS, clusters, session.capacity)
            session.table(report.DURATION_HEADING, DURATION_ROWS, clusters, session.duration)
    if session.failed:
        print(f"Failed: {' '.join(session.failed)}")
    return 1 if session.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
