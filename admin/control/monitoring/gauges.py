"""Metrics that are looked up, not counted: capacities, quotas, sizes of tables, and the load of nodes.

A cluster without tables records none. One at rest records them every five minutes, as DynamoDB does.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, TypeAlias

from admin.control.monitoring.usage.keeper import UsageKeeper
from admin.control.node_reports import RATE_MIN, Report
from admin.control.nodes import StorageNodes, fetch_statuses, leaders
from admin.control.reconcilers import Reconciler, over_all_partitions
from admin.control.schedule import Schedule
from admin.control.strong_tables.sizes import fetch_strong_sizes
from admin.control.tables.backfills import Backfill, fetch_backfills
from catalog.insight_rows import InsightRow
from catalog.quotas import rows as quota_rows
from catalog.tables.system_tables import users_tables
from catalog.tables.table_descriptions import Provisioned, TableDescription
from datamodel.items.key_encoding import index_of_key
from runtime.cluster.catalog import CatalogClient, remove
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient
from runtime.cluster.quotas import quotas_in
from runtime.cluster.stretch import StretchConnection
from runtime.history.history import History
from services.metrics.series import (
    BYTES,
    CLUSTER,
    COUNT,
    DYNAMODB,
    HOUR_S,
    MINUTE_S,
    NO_UNIT,
    PERCENT,
    USAGE,
    Series,
    of_table,
    series_of,
)

SLOW_S: Final = 300
SLICE_VALUES: Final = 200
"""Number of values recorded before yielding to the event loop."""
REMOVED_TOGETHER: Final = 25

Value: TypeAlias = tuple[Series, float, str]
Place: TypeAlias = tuple[int, int]
"""A table's number, and that of its global index or 0."""
Sizes: TypeAlias = dict[Place, tuple[int, int]]
"""Items and bytes."""


class Gauges(Reconciler):
    """The reconciler that records these metrics in the history."""

    name = "gauges"

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        nodes: StorageNodes,
        history: History,
        wall_clock: Callable[[], float],
        stretch: StretchConnection | None,
    ) -> None:
        self.schedule = Schedule(self._interval_s)
        self._catalog = catalog
        self._client = client
        self._stretch = stretch
        self._nodes = nodes
        self._history = history
        self._wall_clock = wall_clock
        self._usage = UsageKeeper(catalog.view, history)
        self._slow_period = -1
        self._sizes: dict[Place, tuple[int, int, int]] = {}  # as recorded last, with the hour

    def _interval_s(self) -> float:
        """Seconds until one second into the next minute."""
        return MINUTE_S + 1 - self._wall_clock() % MINUTE_S

    def forget(self) -> None:
        """Drop what was recorded last, because another admin records now."""
        self._sizes.clear()
        self._usage.forget()

    async def reconcile(self) -> None:
        """Record what is due in this minute."""
        await self._forget_insights()
        view, now_s = self._catalog.view, self._wall_clock()
        tables = users_tables(view.tables.values())
        if not self._history.retention_s:
            return
        sizes = await self._record(tables, now_s) if tables else {}
        await self._usage.observe(tables, _table_bytes(tables, sizes), int(now_s))

    async def _record(self, tables: Sequence[TableDescription], now_s: float) -> Sizes:
        """Record the metrics, and return the sizes if they were due."""
        view, sizes = self._catalog.view, Sizes()
        answers = await fetch_statuses(self._nodes, view.current_nodes())
        reports = [each for each in answers.values() if not isinstance(each, str)]
        is_slow_due = self._slow_period != now_s // SLOW_S
        values = list(await self._backfills(tables, reports))
        if is_slow_due or await over_all_partitions(view, lambda _: _is_in_use(reports, tables)):
            values += await over_all_partitions(view, lambda _: list(of_nodes(reports)))
        if is_slow_due:
            self._slow_period = int(now_s // SLOW_S)
            sizes = await self._sizes_of(tables, reports)
            values += (
                *of_settings(tables, quotas_in(view)),
                *self._changed_sizes(tables, sizes, now_s),
            )
        for number, (series, value, unit) in enumerate(values, 1):
            self._history.recorder.count(series, value, unit, now_s)
            if number % SLICE_VALUES == 0:
                await asyncio.sleep(0)
        return sizes

    def _changed_sizes(
        self, tables: Sequence[TableDescription], sizes: Sizes, now_s: float
    ) -> Iterator[Value]:
        """Yield the sizes that have changed, and all sizes once an hour."""
        before, self._sizes = self._sizes, {}
        for table in tables:
            for number, index in ((0, ""), *((i.number, i.name) for i in table.global_indexes)):
                place = table.table_id, number
                if place not in sizes:
                    continue
                self._sizes[place] = (*sizes[place], int(now_s // HOUR_S))
                if self._sizes[place] != before.get(place):
                    named = {"TableName": table.name, "GlobalSecondaryIndexName": index}
                    yield series_of(CLUSTER, "ItemCount", **named), sizes[place][0], COUNT
                    yield series_of(CLUSTER, "TableSizeBytes", **named), sizes[place][1], BYTES

    async def _sizes_of(
        self, tables: Sequence[TableDescription], reports: Sequence[Report]
    ) -> Sizes:
        sizes = await over_all_partitions(self._catalog.view, partial(_whole_sizes, reports))
        # The partitions that a table has left here when it became strong do not count.
        strong = {table.table_id for table in tables if table.is_remote}
        own = {place: size for place, size in sizes.items() if place[0] not in strong}
        return own | await fetch_strong_sizes(self._stretch, tables)

    async def _backfills(
        self, tables: Sequence[TableDescription], reports: Sequence[Report]
    ) -> list[Value]:
        backfills = await fetch_backfills(self._client, self._catalog.view, "")
        backfills |= await self._strong_backfills(tables)
        sizes = await self._sizes_of(tables, reports) if backfills else {}
        return [
            (of_table(name, table.name, index.name), value, COUNT)
            for table in tables
            for index in table.global_indexes
            if (backfill := backfills.get((table.table_id, index.number))) is not None
            and (table.table_id, 0) in sizes
            for name, value in _of_backfill(backfill.scanned, sizes[table.table_id, 0][0]).items()
        ]

    async def _strong_backfills(self, tables: Sequence[TableDescription]) -> dict[Place, Backfill]:
        """Return the progress of the indexes that the stretch cluster fills, under the ids of this region."""
        if (stretch := self._stretch) is None:
            return {}
        rows = ((stretch.row_of(table), table) for table in tables if table.is_remote)
        ids = {row.table_id: table.table_id for row, table in rows if row is not None}
        found = await fetch_backfills(stretch.client, stretch.catalog.view) if ids else {}
        return {(ids[of], number): each for (of, number), each in found.items() if of in ids}

    async def _forget_insights(self) -> None:
        """Remove the settings of Contributor Insights whose table or index is gone."""
        view = self._catalog.view
        gone = [
            row for row in view.rows(InsightRow).values() if row.table_in(view.tables_by_id) is None
        ]
        for row in gone[:REMOVED_TOGETHER]:
            # The copy of the catalog may have the row before it has the table or the index.
            table = await self._catalog.fetch_table(row.table_name)
            if table is None or row.table_in({table.table_id: table}) is None:
                await self._catalog.write([remove(row)])


def _whole_sizes(reports: Sequence[Report], view: CatalogView) -> Sizes:
    """The sizes of the tables and indexes all of whose partitions have a leader."""
    found: Sizes = {}
    led: Counter[Place] = Counter()
    for _, status in leaders(reports).values():
        place = status.partition.table_id, index_of_key(status.partition.start)
        items, size = found.get(place, (0, 0))
        found[place] = items + status.item_count, size + status.size_bytes
        led[place] += 1
    return {at: size for at, size in found.items() if led[at] >= len(view.partitions(*at))}


def _table_bytes(tables: Sequence[TableDescription], sizes: Sizes) -> dict[int, int]:
    """Return the bytes of each table with its global indexes, by its id, if all of them are known."""
    found = {}
    for table in tables:
        places = [(table.table_id, n) for n in (0, *(each.number for each in table.global_indexes))]
        if all(place in sizes for place in places):
            found[table.table_id] = sum(sizes[place][1] for place in places)
    return found


def _of_backfill(scanned: int, items: int) -> dict[str, float]:
    return {
        "OnlineIndexPercentageProgress": min(100 * scanned / max(items, 1), 100),
        # A backfill has a rate of its own. It neither uses the index's capacity nor is throttled by it.
        "OnlineIndexConsumedWriteCapacity": 0,
        "OnlineIndexThrottleEvents": 0,
    }


def _is_in_use(reports: Sequence[Report], tables: Sequence[TableDescription]) -> bool:
    numbers = {table.table_id for table in tables}
    return any(
        status.read_units_s + status.write_units_s >= RATE_MIN
        and status.partition.table_id in numbers
        for report in reports
        for status in report.replicas
    )


def of_nodes(reports: Sequence[Report]) -> Iterator[Value]:
    """Load and disk of each node that answered."""
    for report in reports:
        stored = sum(status.size_bytes for status in report.replicas)
        yield series_of(CLUSTER, "StoredBytes", Node=report.name), stored, BYTES
        yield series_of(CLUSTER, "BusyRatio", Node=report.name), report.busy, NO_UNIT
        if report.HasField("free_bytes"):
            yield series_of(CLUSTER, "FreeBytes", Node=report.name), report.free_bytes, BYTES


def of_settings(tables: Sequence[TableDescription], quotas: quota_rows.Quotas) -> Iterator[Value]:
    """What tables and the account may use."""
    usage = {"Service": "DynamoDB", "Type": "Resource", "Class": "None"}
    yield series_of(USAGE, "ResourceCount", Resource="TableCount", **usage), len(tables), COUNT
    limits = quotas.of(quota_rows.CLUSTER)
    for kind in ("Read", "Write"):
        of_all = limits[quota_rows.UNITS[kind.lower()]]
        of_each = limits[quota_rows.TABLE_UNITS[kind.lower()]]
        provisioned = [0]
        for table in tables:
            described: list[Provisioned] = [table, *table.global_indexes]
            for each in described:
                index = "" if each is table else each.name
                units = each.read_units if kind == "Read" else each.write_units
                cap = each.max_read_units if kind == "Read" else each.max_write_units
                if table.billing_mode == "PROVISIONED":
                    provisioned.append(units)
                    name = f"Provisioned{kind}CapacityUnits"
                    yield of_table(name, table.name, index), units, COUNT
                elif cap is not None and cap > 0:
                    yield of_table(f"OnDemandMax{kind}RequestUnits", table.name, index), cap, COUNT
        of_account = 100 * sum(provisioned) / of_all
        of_largest = 100 * max(provisioned) / of_each
        resource = f"AccountProvisioned{kind}CapacityUnits"
        yield series_of(USAGE, "ResourceCount", Resource=resource, **usage), sum(provisioned), COUNT
        yield Series(DYNAMODB, f"AccountProvisioned{kind}CapacityUtilization"), of_account, PERCENT
        yield Series(DYNAMODB, f"MaxProvisionedTable{kind}CapacityUtilization"), of_largest, PERCENT
        yield Series(DYNAMODB, f"AccountMax{kind}s"), of_all, COUNT
        yield Series(DYNAMODB, f"AccountMaxTableLevel{kind}s"), of_each, COUNT
