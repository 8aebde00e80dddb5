"""Measures the bytes of the prefixes that have a quota of them, and notes in the catalog which are full.

Routers follow that note, so a request never adds up sizes. A cluster without such a quota measures nothing.
"""

import asyncio
import logging
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from prometheus_client import Gauge

from admin.control.features import AdminContext
from admin.control.reconcilers import Reconciler, pause_after_all_partitions
from admin.control.schedule import Schedule
from admin.control.tables.backfills import CALLS_MAX, STATS_TIMEOUT_S
from catalog.quotas.checks import tables_of
from catalog.quotas.rows import BYTES, Quotas
from catalog.tables.table_descriptions import TableDescription
from proto.wire.messages import Stats, StatsReply
from runtime.cluster.catalog import update
from runtime.cluster.client import ClusterClient
from runtime.cluster.quotas import quotas_in

log = logging.getLogger(__name__)

INTERVAL_S: Final = 10.0
"""The time between two measurements. Tables can pass their quota by what is written in it."""


class Size(NamedTuple):
    """The bytes of items and index entries. Unless it `is_whole`, a partition did not answer and counts nothing."""

    size_bytes: int
    is_whole: bool


def with_sizes(quotas: Quotas, sizes: Mapping[str, Size]) -> Quotas:
    """Return the quotas with those prefixes full that these sizes show to be. A partial size frees none. Pure."""
    full = set(quotas.full)
    for prefix, size in sizes.items():
        limit = quotas.of(prefix).get(BYTES)
        if limit is not None and size.size_bytes >= limit:
            full.add(prefix)
        elif size.is_whole:
            full.discard(prefix)
    return replace(quotas, full=tuple(sorted(full)))


async def fetch_sizes(context: AdminContext, prefixes: Collection[str]) -> dict[str, Size]:
    """Ask the partitions of the tables of these prefixes for their bytes, each once."""
    tables = context.catalog.view.tables.values()
    members = {prefix: tables_of(prefix, tables) for prefix in prefixes}
    counted = {table.name: table for each in members.values() for table in each}
    places = {name: _partitions(context, table) for name, table in counted.items()}
    asked = [place for each in places.values() for place in each or ()]
    answers: dict[tuple[ClusterClient, int], int] = {}
    for first in range(0, len(asked), CALLS_MAX):
        some = asked[first : first + CALLS_MAX]
        replies = await asyncio.gather(
            *(client.request(Stats(0, group), STATS_TIMEOUT_S) for client, group in some)
        )
        for place, reply in zip(some, replies, strict=True):
            if isinstance(reply, StatsReply):
                answers[place] = reply.size_bytes + sum(reply.index_sizes[1::2])
    sizes = {}
    for prefix, own in members.items():
        found = [answers.get(place) for table in own for place in places[table.name] or ()]
        is_whole = None not in found and all(places[table.name] is not None for table in own)
        sizes[prefix] = Size(sum(filter(None, found)), is_whole)
    return sizes


def _partitions(
    context: AdminContext, table: TableDescription
) -> list[tuple[ClusterClient, int]] | None:
    """Return the partitions of a table and its indexes; None if the stretch cluster has them and is unknown."""
    client, view, stretch = context.client, context.catalog.view, context.stretch
    if table.status == "DELETING":
        return []
    if table.is_remote:
        if stretch is None or (stored := stretch.row_of(table)) is None:
            return None
        client, view, table = stretch.client, stretch.catalog.view, stored
    numbers = (0, *(index.number for index in table.global_indexes if index.status != "DELETING"))
    return [(client, row.group) for n in numbers for row in view.partitions(table.table_id, n)]


class QuotaSizes(Reconciler):
    """The reconciler that keeps `Quotas.full` and the gauge of bytes."""

    name = "quotas"

    def __init__(self, context: AdminContext) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._context = context
        self._has_reported = False
        self._used = Gauge(
            "quorate_admin_quota_bytes_used_ratio",
            "The share of a quota of bytes that is used, by prefix of table names with a final *. "
            "At 1, writes that can add bytes are refused.",
            ["prefix"],
            registry=context.platform.registry,
        )
        context.catalog.watch(Quotas, self.schedule.wake)

    def _limits(self) -> dict[str, int]:
        limits = quotas_in(self._context.catalog.view).limits
        return {prefix: each[BYTES] for prefix, each in limits.items() if BYTES in each}

    @property
    def has_work(self) -> bool:
        """Whether there is a quota of bytes, or a gauge of one that is gone."""
        return self._has_reported or bool(self._limits())

    def forget(self) -> None:
        """Report nothing, because another admin does it now."""
        self._used.clear()
        self._has_reported = False

    async def reconcile(self) -> None:
        """Measure, and store what has changed."""
        catalog = self._context.catalog
        quotas, limits = quotas_in(catalog.view), self._limits()
        self.schedule.pause(pause_after_all_partitions(catalog.view))
        sizes = await fetch_sizes(self._context, limits)
        measured = with_sizes(quotas, sizes)
        self._used.clear()
        self._has_reported = bool(sizes)
        for prefix, size in sizes.items():
            at_least = float(prefix in measured.full)
            self._used.labels(f"{prefix}*").set(max(size.size_bytes / limits[prefix], at_least))
        if measured != quotas:
            await catalog.write([update(replace(measured, version=quotas.version + 1))])
            for prefix in sorted({*measured.full} - {*quotas.full}):
                log.warning("a quota of bytes is reached", extra={"prefix": prefix})
