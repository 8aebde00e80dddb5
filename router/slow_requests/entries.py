"""Makes the entry of a slow request. Every field is picked by name, and no text of the request is copied."""

import heapq
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import chain
from typing import Final

from catalog.tables.system_tables import TOKENS_TABLE
from router.context import Caller
from runtime.audit.items import table_name_in
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.timeline import Cause, Timeline, Wait
from runtime.inspection.slow_requests import AskedPartition, LongWait, SlowRequest, Spent

PARTITIONS_MAX: Final = 5
WAITS_MAX: Final = 10
"""With `PARTITIONS_MAX`, this keeps the entry of a batch or a scan to about two kilobytes."""


def entry_of(caller: Caller, started: float, code: str, references: Iterable[str]) -> SlowRequest:
    """Return the entry of a call that ends now. `references` are names or ARNs of tables, as it has them."""
    services, context = caller.services, caller.context
    view, ended = services.catalog.view, services.now()
    stalls = [Wait(Cause.ROUTER, *stall) for stall in services.client.stalls_since(started)]
    # The waits and attempts in each cluster, since partitions of two clusters may have the same number.
    timelines: dict[CatalogView, Timeline] = {view: context.timeline}
    if services.stretch is not None:
        nested = (each for each in context.timeline if isinstance(each, list))
        timelines[services.stretch.catalog.view] = list(chain.from_iterable(nested))
    placed = [(view, wait) for wait in within(stalls, started, ended)]
    attempts: Counter[tuple[CatalogView, int]] = Counter()
    for where, timeline in timelines.items():
        noted = (each for each in timeline if isinstance(each, Wait))
        placed += [(where, wait) for wait in within(noted, started, ended)]
        attempts.update((where, each) for each in timeline if isinstance(each, int))
    waited_s = defaultdict(float, dict.fromkeys(attempts, 0.0))
    for where, wait in placed:
        if wait.group is not None:
            waited_s[where, wait.group] += wait.ended - wait.began
    slowest = heapq.nlargest(PARTITIONS_MAX, waited_s, key=waited_s.__getitem__)
    partitions = [_partition(*each, attempts[each]) for each in slowest]
    # A reader needs a permission on each of the entry's tables, so a token partition is listed only among its
    # partitions.
    asked = (each.table for each in partitions if each.table != TOKENS_TABLE)
    names = [*map(table_name_in, references), *asked]
    return SlowRequest(
        time_s=services.wall_clock(),
        request_id=context.request_id.decode(),
        transport=context.transport,
        operation=caller.operation.rpartition(".")[2],
        tables=[name for name in dict.fromkeys(names) if name in view.tables],
        caller="" if context.principal is None else context.principal.arn,
        source_ip=context.source_ip(),
        error=code,
        duration_ms=_ms(ended - started),
        spent=spent_on([wait for _, wait in placed], started, ended),
        attempts=attempts.total(),
        partition_count=len(waited_s),
        partitions=partitions,
        waits=_longest(placed, started),
    )


def within(waits: Iterable[Wait], started: float, ended: float) -> list[Wait]:
    """Return the parts of waits that lie between two times."""
    return [
        replace(wait, began=max(wait.began, started), ended=min(wait.ended, ended))
        for wait in waits
        if wait.began <= ended and wait.ended >= started
    ]


def spent_on(waits: Sequence[Wait], started: float, ended: float) -> list[Spent]:
    """Divide a duration among causes, the largest part first. Overlapping waits count once, as `Cause` says."""
    spans: list[tuple[float, float]] = []
    spent, counted_ms = [], 0
    for cause in Cause:
        spans += [(wait.began, wait.ended) for wait in waits if wait.cause is cause]
        covered_ms = _ms(ended - started if cause is Cause.OTHER else _covered_s(spans, started))
        if covered_ms > counted_ms:
            spent.append(Spent(cause.value, covered_ms - counted_ms))
            counted_ms = covered_ms
    return sorted(spent, key=lambda part: -part.ms)


def _covered_s(spans: list[tuple[float, float]], started: float) -> float:
    """Return the length of the union of spans."""
    covered_s, reached = 0.0, started
    for began, ended in sorted(spans):
        if ended > reached:
            covered_s += ended - max(began, reached)
            reached = ended
    return covered_s


def _partition(view: CatalogView, group: int, attempts: int) -> AskedPartition:
    row = view.group(group)
    table = None if row is None else view.tables_by_id.get(row.table_id)
    if row is None or table is None:
        return AskedPartition(group, "", "", attempts)
    index = next((each.name for each in table.global_indexes if each.number == row.index), "")
    return AskedPartition(group, table.name, index, attempts)


def _longest(waits: Sequence[tuple[CatalogView, Wait]], started: float) -> list[LongWait]:
    # An attempt is worth showing however short it was, because its outcome explains the next one.
    told = [wait for _, wait in waits if wait.outcome or _ms(wait.ended - wait.began)]
    told.sort(key=lambda wait: wait.began)
    longest = heapq.nlargest(WAITS_MAX, enumerate(told), key=lambda it: it[1].ended - it[1].began)
    nodes = (node for view in {view for view, _ in waits} for node in view.current_nodes())
    node_names = {node.address: node.name for node in nodes if node.address}
    return [
        LongWait(
            at_ms=_ms(wait.began - started),
            ms=_ms(wait.ended - wait.began),
            cause=wait.cause.value,
            group=wait.group or 0,
            node=node_names.get(wait.address, wait.address),
            outcome=wait.outcome,
        )
        for _, wait in sorted(longest, key=lambda it: it[0])
    ]


def _ms(seconds: float) -> int:
    return round(seconds * 1000)
