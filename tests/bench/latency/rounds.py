"""Takes the rounds of the rows, on clusters that they share."""

import argparse
import itertools
import math
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from tests.bench.features.items import Has, Table
from tests.bench.features.meters import settle
from tests.bench.features.on_quorate import Api, Cluster
from tests.bench.features.store import IN_FLIGHT_MAX, Run, Work
from tests.bench.latency import clients, jobs
from tests.bench.latency.clients import Generator, Sample, SmallTable
from tests.bench.latency.turns import Span

# Filling tables and saturating them would split them, in the middle of some later row.
FLAGS = ("--split-read-units=0", "--split-write-units=0")
LEAD_S = 0.1
"""The clients begin so long before a job, which therefore finds them there."""
CONSUMERS = Has.INDEXES | Has.STREAM | Has.RECOVERY
CAPACITIES = {
    "get": (Api.get_strong, IN_FLIGHT_MAX),
    "put": (Api.put, IN_FLIGHT_MAX),
    "one_writer": (Api.put, 1),
}
"""The request, and how many are in flight."""


class Round(NamedTuple):
    """The times in which a job was seen to run, and the requests that were due in them."""

    spans: list[Span]
    samples: list[Sample]


class Watch:
    """The meter of a job. It lets the clients send during each of the job's turns, and keeps what they saw."""

    def __init__(self, store: Api, small: SmallTable | None) -> None:
        self._store, self._small = store, small
        self._began = 0.0
        self.round = Round([], [])

    def settle(self) -> None:
        """Do nothing: a turn begins on a cluster at rest, and clients never let it come to rest."""

    def has_not_begun(self) -> float:
        """Leave out this turn until now, and return that time."""
        self._began = time.monotonic()
        return self._began

    @contextmanager
    def turn(self, _items: int) -> Iterator[None]:
        settle(self._store.read_cpu)
        with self._small.load() if self._small else nullcontext([]) as samples:
            time.sleep(LEAD_S)
            self._began = time.monotonic()
            yield
            span = Span(self._began, time.monotonic())
        self.round.spans.append(span)
        self.round.samples.extend(each for each in samples if span.began <= each.due < span.ended)


class Bench:
    """One cluster, with the tables that its rows share."""

    def __init__(
        self, stack: ExitStack, source: Path, nodes: int, options: argparse.Namespace
    ) -> None:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        cluster = Cluster(stack, directory, source, (*FLAGS, f"--storage-nodes={nodes}"))
        self.store, self._stack, self._options = Api(cluster, cluster.http), stack, options
        roles = (cluster.local.processes(each) for each in ("storagenode", "router"))
        self.loops = {each["name"]: each["pid"] for each in itertools.chain(*roles)}

    @cached_property
    def _generator(self) -> Generator:
        return self._stack.enter_context(closing(Generator()))

    @cached_property
    def _small(self) -> SmallTable:
        return SmallTable(self.store, self._generator)

    def _steps(self, work: Work, watch: Watch) -> Iterator[None]:
        steps = work(Run(self.store, watch, jobs.ITEMS, self._options.items, 0, sys.maxsize))
        next(steps)
        return steps

    def quiet(self) -> Iterator[Round]:
        """Yield rounds without a job."""
        while True:
            watch = Watch(self.store, self._small)
            with watch.turn(0):
                time.sleep(self._options.seconds)
            yield watch.round

    def beside(self, work: Work) -> Iterator[Round]:
        """Yield rounds in which a job runs beside the clients.

        A short job is repeated until the round's seconds have passed, with its preparation and check.
        """
        watch = Watch(self.store, self._small)
        steps = self._steps(work, watch)
        while True:
            deadline = time.monotonic() + self._options.seconds
            watch.round = Round([], [])
            while not watch.round.samples or time.monotonic() < deadline:
                next(steps)
            yield watch.round

    def alone(self, work: Work) -> Iterator[float]:
        """Yield the seconds that a job takes without clients."""
        watch = Watch(self.store, None)
        for _ in self._steps(work, watch):
            yield watch.round.spans[-1].seconds

    def _saturate(
        self, table: Table, request: Callable[..., Any], in_flight: int, count: int, has: Has
    ) -> float:
        """Return the rate at which requests are served, until the indexes have caught up."""
        store, numbers, requests = self.store, [], []
        for number in itertools.islice(itertools.cycle(table.shuffled), count):
            numbers += table.advance(1) if request is Api.put else [number]
            requests.append(request(store, table, numbers[-1:]))
        settle(store.read_cpu)
        began = time.monotonic()
        answers = store.ask(requests, in_flight)
        store.catch_up(table, has & Has.INDEXES, numbers)
        seconds = time.monotonic() - began
        if request is not Api.put:
            found = (store.items_in(each)[0] for each in answers[: table.count])
            store.check(table, found, numbers[: table.count])
        return count / seconds

    def capacity(self, name: str) -> Iterator[float]:
        """Yield the requests that are served in a second. Each turn takes a third of a round's seconds."""
        table = self.store.table(clients.ITEMS, 4 * clients.SMALL_COUNT, use="saturated")
        request, in_flight = CAPACITIES[name]
        rate = self._saturate(table, request, in_flight, 20 * in_flight, Has.NOTHING)
        while True:
            count = math.ceil(rate * self._options.seconds / 3)
            rate = self._saturate(table, request, in_flight, count, Has.NOTHING)
            self.store.check_table(table)
            yield rate

    def indexed_puts(self) -> tuple[float, Sequence[Round]]:
        """Return the sustained capacity of a table with consumers, and rounds at half of it, without pauses."""
        store, options = self.store, self._options
        table = store.new_table(
            clients.ITEMS, max(options.items // 2, clients.CONNECTIONS), CONSUMERS
        )
        rate = self._saturate(table, Api.put, IN_FLIGHT_MAX, table.count // 5, CONSUMERS)
        seconds = options.rounds * options.seconds
        rate = self._saturate(table, Api.put, IN_FLIGHT_MAX, math.ceil(rate * seconds), CONSUMERS)
        samples = clients.puts_at(store, self._generator, table, clients.moments(rate / 2, seconds))
        edges = [samples[0].due + each * options.seconds for each in range(options.rounds + 1)]
        rounds = [
            Round([Span(began, ended)], [each for each in samples if began <= each.due < ended])
            for began, ended in itertools.pairwise(edges)
        ]
        return rate, rounds
