"""The measured clients. They have a process of their own, so that the polls of a job do not delay them."""

import gc
import itertools
import math
import multiprocessing
import os
import random
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from multiprocessing.connection import Connection
from typing import NamedTuple
from urllib.parse import urlsplit

from tests.bench.capacity.load import Pool, http_body_in, send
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


class Sample(NamedTuple):
    """One request. The latency of a failed one is infinite."""

    kind: str
    due: float
    late_s: float
    latency_s: float


class Arrival(NamedTuple):
    """A request, and the answer that it must get."""

    after_s: float
    kind: str
    request: bytes
    answer: bytes


def moments(rate: float, seconds: float) -> list[float]:
    """Return the times of a Poisson process."""
    times = itertools.accumulate(random.expovariate(rate) for _ in itertools.count())
    return list(itertools.takewhile(lambda each: each < seconds, times))


def _send(
    parent: Connection, port: int, greeting: bytes, arrivals: Sequence[Arrival], sends_all: bool
) -> None:
    after_s, _, requests, _ = zip(*arrivals, strict=True)
    with closing(Pool((connected(port) for _ in range(CONNECTIONS)), http_body_in)) as pool:
        # A router soon closes a connection that has never been used.
        send(pool, [greeting] * CONNECTIONS, CONNECTIONS)
        parent.send("sending")
        results = send(pool, requests, CONNECTIONS, after_s, stop=None if sends_all else parent)
    parent.recv()
    parent.send(
        [
            Sample(
                due.kind,
                got.due,
                got.late_s,
                got.latency_s if got.answer == due.answer else math.inf,
            )
            for due, got in zip(arrivals, results, strict=False)
        ]
    )


def _serve(parent: Connection) -> None:
    os.setsid()  # Linux shares the CPU by session
    gc.disable()  # a collection would delay arrivals
    with suppress(EOFError, BrokenPipeError):
        while True:
            _send(parent, *parent.recv())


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
        self, store: Api, arrivals: Sequence[Arrival], *, sends_all: bool = False
    ) -> Iterator[list[Sample]]:
        """Send the requests that are due while the block runs, or all. Their samples are in the list afterwards."""
        greeting = store.request("DescribeEndpoints")
        self._pipe.send((urlsplit(store.cluster.local.http).port, greeting, arrivals, sends_all))
        self._pipe.recv()
        samples: list[Sample] = []
        try:
            yield samples
        finally:
            self._pipe.send("stop")
            samples += self._pipe.recv()


class SmallTable:
    """Strong gets of one half of a table, and puts of the other."""

    def __init__(self, store: Api, generator: Generator) -> None:
        self._store, self._generator = store, generator
        self._table: Table = store.new_table(ITEMS, SMALL_COUNT)
        numbers = self._table.shuffled
        read, self._written = numbers[::2], numbers[1::2]
        gets = [store.get_strong(self._table, [each]) for each in read]
        answers = store.ask(gets)
        store.check(self._table, (store.items_in(each)[0] for each in answers), read)
        self._gets = list(zip(gets, answers, strict=True))
        self._versions = itertools.count(1)

    @contextmanager
    def load(self) -> Iterator[list[Sample]]:
        """Send while the block runs. Afterwards the list has the samples, and the table is checked."""
        table, before = self._table, dict(self._table.versions)
        # Two versions alternate, since a put that changes nothing is cheaper.
        writes = list(itertools.product(itertools.islice(self._versions, 2), self._written))
        puts = []
        for version, number in writes:
            table.versions[number] = version
            puts.append((self._store.put(table, [number]), b"{}"))
        arrivals = sorted(
            Arrival(after_s, kind, *each)
            for kind, requests in ((GET, self._gets), (PUT, puts))
            for after_s, each in zip(moments(RATES[kind], LOAD_S_MAX), itertools.cycle(requests))
        )
        with self._generator.sending(self._store, arrivals) as samples:
            yield samples
        assert len(samples) < len(arrivals), f"the job took over {LOAD_S_MAX} s: give fewer --items"
        sent = [each for each in samples if each.kind == PUT]
        table.versions = before
        for sample, (version, number) in zip(sent, itertools.cycle(writes)):
            if sample.latency_s < math.inf:
                table.versions[number] = version
        self._store.check_table(table)


def indexed_puts(
    store: Api, generator: Generator, table: Table, rate: float, seconds: float
) -> list[Sample]:
    """Send puts of new versions at random moments."""
    arrivals = [
        Arrival(each, PUT, store.put(table, table.advance(1)), b"{}")
        for each in moments(rate, seconds)
    ]
    with generator.sending(store, arrivals, sends_all=True) as samples:
        pass
    return samples
