"""The work of rows that are requests. Each function runs on every `Store`."""

import math
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain, cycle, islice
from typing import Any

from tests.bench.features.items import Has, Table, View
from tests.bench.features.store import IN_FLIGHT, Run, in_groups


def _repeated(
    run: Run,
    requests: list[Any],
    items: int,
    check: Callable[[list[Any]], None],
    in_flight: int = IN_FLIGHT,
) -> Iterator[None]:
    """Send requests that read so many items, as often in each turn as its amount needs."""
    times = max(1, round(run.amount / items))
    # A slot of PostgreSQL has one reader at a time.
    in_flight = min(in_flight, len(requests))
    checked = run.store.ask(requests, IN_FLIGHT)
    check(checked)
    yield
    for _ in range(run.turns):
        with run.meter.turn(times * items):
            answers = run.store.ask(requests * times, in_flight)
        for each in in_groups(answers, len(requests)):
            if each != checked:  # decoding costs the client more than the turn costs the servers
                check(each)
        yield


def _check(
    run: Run, table: Table, view: View, numbers: Sequence[int], answers: Sequence[Any]
) -> None:
    if view is View.COUNT:
        assert sum(map(run.store.count_in, answers)) == len(numbers), "a count is wrong"
    else:
        run.store.check(table, chain(*map(run.store.items_in, answers)), numbers, view)


def _in_groups(
    run: Run,
    table: Table,
    groups: list[Sequence[int]],
    request: Callable,
    view: View = View.WHOLE,
    in_flight: int = IN_FLIGHT,
) -> Iterator[None]:
    """Read each group of items with one request."""
    groups = list(islice(cycle(groups), min(math.ceil(run.amount / len(groups[0])), 200)))

    def check(answers: list[Any]) -> None:
        for numbers, answer in zip(groups, answers, strict=True):
            _check(run, table, view, numbers, [answer])

    return _repeated(run, list(map(request, groups)), sum(map(len, groups)), check, in_flight)


def read(operation: str, group: int, run: Run, in_flight: int = IN_FLIGHT) -> Iterator[None]:
    """Read items by their keys, so many in a request."""
    table = run.store.table(run.items, run.count)
    groups = in_groups(table.shuffled, min(group, max(2, 800_000 // run.items.size)))
    request = partial(getattr(run.store, operation), table)
    yield from _in_groups(run, table, groups, request, in_flight=in_flight)


def query(limit: int, view: View, run: Run) -> Iterator[None]:
    """Read the first items of each collection, or all of one that has fewer."""
    table = run.store.table(run.items, run.count)
    groups = [each[:limit] for each in in_groups(range(table.count), run.items.collection)]
    yield from _in_groups(run, table, groups, lambda each: run.store.query(table, each, view), view)


def query_anywhere(limit: int, run: Run) -> Iterator[None]:
    """Read so many items from random places of a table that is one collection."""
    table = run.store.table(run.items, run.count)
    limit = min(limit, table.count)
    groups = [range(each, each + limit) for each in table.shuffled if each + limit <= table.count]
    yield from _in_groups(run, table, groups, lambda each: run.store.query(table, each, View.WHOLE))


def get_once(run: Run) -> Iterator[None]:
    """Get other items in each turn, so that no cache has them from an earlier one."""
    store, table = run.store, run.store.table(run.items, run.count, use="written")
    numbers = cycle(reversed(table.shuffled))
    yield
    for _ in range(run.turns):
        wanted = list(islice(numbers, run.amount))
        requests = [store.get(table, [each]) for each in wanted]
        with run.meter.turn(len(wanted)):
            answers = store.ask(requests)
        for number, answer in zip(wanted, answers, strict=True):
            _check(run, table, View.WHOLE, [number], [answer])
        yield


def insert(operation: str, group: int, run: Run) -> Iterator[None]:
    """Put new items in random order, so many in a request, into a table that was filled in random order."""
    store, table = run.store, run.store.new_table(run.items, 0)
    table.count = run.count + run.amount * run.turns
    for some in in_groups(in_groups(table.advance(run.count), 25), 200):
        store.ask([store.batch_write(table, each) for each in some], 8)
    yield
    for turn in range(run.turns):
        groups = in_groups(table.advance(run.amount), group)
        requests = [getattr(store, operation)(table, each) for each in groups]
        run.meter.begin(run.amount)
        store.ask(requests)
        if turn < run.turns - 1:
            yield
    run.meter.settle()
    run.meter.end()
    yield
    store.check_table(table)


def query_index(run: Run) -> Iterator[None]:
    table = run.store.table(run.items, run.count, Has.INDEXES, use="written")
    groups = in_groups(table.shuffled, 1)
    yield from _in_groups(run, table, groups, lambda each: run.store.by_index(table, *each))


def scan(view: View, run: Run) -> Iterator[None]:
    table = run.store.table(run.items, run.count)
    check = partial(_check, run, table, view, range(table.count))
    yield from _repeated(run, run.store.scan(table, view), table.count, check)


def changes(run: Run) -> Iterator[None]:
    table = run.store.table(run.items, run.count, Has.STREAM)
    check = partial(_check, run, table, View.WHOLE, range(table.count))
    yield from _repeated(run, run.store.changes(table), table.count, check)


def write(
    operation: str, group: int, run: Run, has: Has = Has.NOTHING, in_flight: int = IN_FLIGHT
) -> Iterator[None]:
    """Write items, so many in a request. The CPU counts until nothing is left to do, and then all are read."""
    store, is_deletion = run.store, operation == "delete"
    if is_deletion:
        table = store.new_table(run.items, run.amount * (run.turns + 1), has)
    else:
        table = store.table(run.items, max(run.count, run.amount), has, use="written")
    group = min(group, max(2, 400_000 // run.items.size))

    def prepared(amount: int) -> tuple[list[int], list[Any]]:
        numbers = table.advance(amount)
        if is_deletion:
            table.versions.update(dict.fromkeys(numbers))
        return numbers, [
            getattr(store, operation)(table, each) for each in in_groups(numbers, group)
        ]

    # The first transaction with a token creates a table, and PostgreSQL plans a statement anew five times.
    numbers, requests = prepared(max(1, run.amount // 2))
    store.ask(requests, in_flight)
    store.plain.catch_up(table, has, numbers)
    yield
    for turn in range(run.turns):
        numbers, requests = prepared(run.amount)
        run.meter.begin(run.amount)
        store.ask(requests, in_flight)
        if turn < run.turns - 1:
            yield
    store.plain.catch_up(table, has, numbers)
    run.meter.settle()
    run.meter.end()
    yield
    for index in ("", "by_a", "by_b") if Has.INDEXES in has else ("",):
        store.check_table(table, index)
