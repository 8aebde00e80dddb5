"""The measured clients. They have a process of their own, so that the polls of a job do not delay them."""

import gc
import itertools
import math
import multiprocessing
import os
import random
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from multiprocessing.connection import Connection
from typing import NamedTuple
from urllib.parse import urlsplit

from tests.bench.capacity.load import Pool, Result, http_body_in, send
from tests.bench.capacity.system import connected
from tests.bench.features.items import Items, Table
from tests.bench.features.on_quorate import Api

GET, PUT = "get", "put"
RATES = {GET: 400, PUT: 200}
CONNECTIONS = 400
"""Enough for a pause of over half a second. Beyond that a request waits for one, which counts as lateness too."""
LOAD_S_MAX = 110
"""After two minutes the router would close the connections that were not needed."""
ITEMS = Items("text", 1000)
SMALL_COUNT = 1000
_WRITTEN = b"{}"


class Sample(NamedTuple):
    """One request. The latency of a failed one is infinite."""

    kind: str
    due: float
    late_s: float
    latency_s: float


def moments(rate: float, seconds: float) -> list[float]:
    """Return the times of a Poisson process."""
    times = itertools.accumulate(random.expovariate(rate) for _ in itertools.count())
    return list(itertools.takewhile(lambda each: each < seconds, times))


def sample_of(kind: str, result: Result, answer: bytes) -> Sample:
    """Assert that a request has failed or got this answer."""
    assert result.answer in (answer, b""), f"a {kind} was answered wrongly: {result.answer[:300]}"
    return Sample(kind, result.due, result.late_s, result.latency_s if result.answer else math.inf)


def _serve(parent: Connection) -> None:
    os.setsid()  # Linux shares the CPU by session
    gc.disable()  # a collection would delay arrivals
    with suppress(EOFError, BrokenPipeError):
        while True:
            port, greeting, requests, arrivals, sends_all = parent.recv()
            sockets = (connected(port) for _ in range(CONNECTIONS))
            with closing(Pool(sockets, http_body_in)) as pool:
                # So the router has accepted them all before anything is measured.
                send(pool, [greeting] * CONNECTIONS, CONNECTIONS)
                parent.send("sending")
                results = send(
                    pool, requests, CONNECTIONS, arrivals, stop=None if sends_all else parent
                )
            parent.recv()
            parent.send(results)


class Generator:
    """The process that sends."""

    def __init__(self) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, far = context.Pipe()
        self._process = context.Process(target=_serve, args=(far,))
        self._process.start()
        far.close()

    def close(self) -> None:
        self._process.kill()
        self._process.join()
        self._pipe.close()

    @contextmanager
    def sending(
        self, store: Api, requests: list[bytes], arrivals: list[float], *, sends_all: bool = False
    ) -> Iterator[list[Result]]:
        """Send the requests that are due while the block runs, or all. Afterwards the list has their results."""
        port = urlsplit(store.cluster.local.http).port
        self._pipe.send((port, store.request("DescribeEndpoints"), requests, arrivals, sends_all))
        self._pipe.recv()
        results: list[Result] = []
        try:
            yield results
        finally:
            self._pipe.send("stop")
            results += self._pipe.recv()


def _check(store: Api, table: Table, puts: Iterable[tuple[int, Sample]]) -> None:
    """Check a table, but for the items whose last put has failed, since that may have been applied."""
    unknown = {number for number, each in dict(puts).items() if each.latency_s == math.inf}
    number_of = partial(table.items.number_of, is_typed=True)
    found = (each for each in store.everything(table) if number_of(each) not in unknown)
    store.check(table, found, set(table.numbers()) - unknown)


class SmallTable:
    """Strong gets of one half of a table, and puts of the other."""

    def __init__(self, store: Api, generator: Generator) -> None:
        self._store, self._generator = store, generator
        self._table = store.new_table(ITEMS, SMALL_COUNT)
        read, self._written = self._table.shuffled[::2], self._table.shuffled[1::2]
        self._gets = [store.get_strong(self._table, [each]) for each in read]
        self._answers = store.ask(self._gets)
        store.check(self._table, (store.items_in(each)[0] for each in self._answers), read)
        self._versions = itertools.count(1)
        self._last_puts: dict[int, Sample] = {}

    @contextmanager
    def load(self) -> Iterator[list[Sample]]:
        """Send while the block runs. Afterwards the list has the samples, and the table is checked."""
        store, table = self._store, self._table
        # Two versions alternate, since a put that changes nothing is cheaper.
        writes = list(itertools.product(itertools.islice(self._versions, 2), self._written))
        puts = [
            store.put(replace(table, versions={each: version}), [each]) for version, each in writes
        ]
        arrivals = moments(sum(RATES.values()), LOAD_S_MAX)
        kinds = random.choices(list(RATES), list(RATES.values()), k=len(arrivals))
        cycles = {GET: itertools.cycle(self._gets), PUT: itertools.cycle(puts)}
        samples: list[Sample] = []
        with self._generator.sending(
            store, [next(cycles[each]) for each in kinds], arrivals
        ) as results:
            yield samples
        assert len(results) < len(arrivals), f"the job took over {LOAD_S_MAX} s: give fewer --items"
        answers, written = itertools.cycle(self._answers), itertools.cycle(writes)
        for kind, result in zip(kinds, results, strict=False):
            samples.append(sample_of(kind, result, next(answers) if kind == GET else _WRITTEN))
            if kind == PUT:
                version, number = next(written)
                table.versions[number], self._last_puts[number] = version, samples[-1]
        _check(store, table, self._last_puts.items())


def puts_at(store: Api, generator: Generator, table: Table, arrivals: list[float]) -> list[Sample]:
    """Put new versions of a table's items, and check it."""
    numbers, requests = [], []
    for _ in arrivals:
        numbers += table.advance(1)
        requests.append(store.put(table, numbers[-1:]))
    with generator.sending(store, requests, arrivals, sends_all=True) as results:
        pass
    samples = [sample_of(PUT, each, _WRITTEN) for each in results]
    _check(store, table, zip(numbers, samples, strict=True))
    return samples
