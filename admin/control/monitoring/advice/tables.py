"""Gathers what is known of one table. It reads one series at a time, and lets the loop run between them."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from itertools import product
from typing import Final

from admin.control.node_reports import Report
from admin.control.strong_tables.sizes import fetch_strong_sizes
from catalog.insight_rows import PKT, InsightRow, insight_row_name
from catalog.quotas.checks import spare_units
from catalog.scaling.rows import TARGETS, read_target
from catalog.scaling.targets import Place, Side
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.quotas import quotas_in
from runtime.cluster.stretch import StretchConnection
from runtime.history.history import History
from services.advice import problems
from services.advice.commands import Commands
from services.advice.costs import Cost
from services.advice.findings import Finding
from services.advice.hot_keys import KeyLoad
from services.advice.prices import PriceList
from services.advice.problems import THROTTLE_CAUSES, ThrottledKeys, Throttles
from services.advice.replay import Capacity
from services.advice.savings import savings
from services.advice.usage import Span, TableUsage, part_usage
from services.metrics.series import (
    CLUSTER,
    CONSUMED_READS,
    CONSUMED_WRITES,
    DAY_S,
    INDEX_NAME,
    MINUTE_S,
    TABLE_NAME,
    Series,
    of_table,
    series_of,
)
from services.scaling.capacity import capacity_of

KEYS_MAX: Final = 5
"""Maximum number of most throttled keys that a finding names."""

_SIDES: Final[tuple[Side, Side]] = ("read", "write")


class TableReader:
    """Reads the usage of one page's tables. Every coroutine may raise `HistoryUnavailable`."""

    def __init__(
        self,
        view: CatalogView,
        history: History,
        reports: Mapping[str, Report | str],
        commands: Commands,
        may_read_rule: Callable[[str], bool],
        stretch: StretchConnection | None,
    ) -> None:
        self._stretch = stretch
        self._view = view
        self._history = history
        self._commands = commands
        self._may_read_rule = may_read_rule
        self._sizes: dict[int, tuple[int, int]] = {}  # bytes and items, by partition
        for report in reports.values():
            for replica in () if isinstance(report, str) else report.replicas:
                group, figures = replica.partition.group, (replica.size_bytes, replica.item_count)
                self._sizes[group] = max(self._sizes.get(group, figures), figures)

    async def usage(self, table: TableDescription, covered: Span) -> TableUsage:
        """What the table has used in the part of the span in which it was there."""
        span, parts = covered.since(table.created_ms / 1000), []
        indexes = [
            each.name for each in table.global_secondary_indexes if each.status != "DELETING"
        ]
        for name in ("", *indexes):
            reads = await self._sums(of_table(CONSUMED_READS, table.name, name), span)
            writes = await self._sums(of_table(CONSUMED_WRITES, table.name, name), span)
            parts.append(part_usage(name, span, (reads, writes), self._capacities(table, name)))
        sizes = [
            self._sizes.get(row.group, (0, 0))
            for number in (0, *(index.number for index in table.global_indexes))
            for row in self._view.partitions(table.table_id, number).rows
        ]
        if table.is_remote:
            found = await fetch_strong_sizes(self._stretch, [table])
            sizes = [(size_bytes, items) for items, size_bytes in found.values()]
        return TableUsage(
            table,
            span,
            parts,
            sum(s[0] for s in sizes),
            sum(s[1] for s in sizes),
            quotas_in(self._view).ceilings(table.name),
        )

    async def _sums(self, series: Series, span: Span) -> list[float]:
        await asyncio.sleep(0)
        return await self._history.metrics.sums(series, *span)

    def _capacities(self, table: TableDescription, index: str) -> tuple[Capacity, Capacity] | None:
        if table.billing_mode != "PROVISIONED":
            return None

        def capacity(side: Side) -> Capacity:
            place = Place(table.name, index or None, side)
            row = self._view.scaling.get(TARGETS + place.key)
            if row is not None and (target := read_target(row)).policy is not None:
                return target
            return capacity_of(table.global_index(index) or table, place)

        return capacity("read"), capacity("write")

    async def findings(
        self,
        usage: TableUsage,
        costs: Sequence[Cost],
        prices: PriceList,
        loads: Mapping[str, Sequence[KeyLoad]],
    ) -> list[Finding]:
        """Throttles, large items and savings. A table that throttles is not told how to pay less.

        `loads` has the samples of keys by the name of their index, which is empty for the table itself.
        """
        table, found = usage.table, list[Finding]()
        tables, quotas = self._view.tables.values(), quotas_in(self._view)
        reads, writes = (spare_units(table, side, tables, quotas) for side in _SIDES)
        spare = reads, writes
        if any(side.consumed for side in usage.sides):
            for part, side in product(usage.parts, _SIDES):
                name = part.index_name
                for each in await self._throttles(
                    table, name, side, usage.span, loads.get(name, ())
                ):
                    keys = await self._keys(table, each)
                    found += problems.throttling(usage, each, keys, self._commands, spare)
        if not found:
            found += savings(usage, costs, prices, self._commands, spare)
        if usage.parts[0].writes.consumed:
            series = series_of(CLUSTER, "LargeItemWrites", TableName=table.name)
            for points in (await self._history.metrics.read(series, *usage.span)).values():
                count = sum(each.count for each in points.values())
                largest = max(each.maximum for each in points.values())
                found.append(problems.large_items(table, count, largest, self._commands))
        return found

    async def _throttles(
        self, table: TableDescription, index: str, side: Side, span: Span, loads: Sequence[KeyLoad]
    ) -> list[Throttles]:
        async def events(cause: str) -> dict[int, float]:
            name = f"{side.capitalize()}{cause}ThrottleEvents"
            sums = await self._sums(of_table(name, table.name, index), span)
            if not any(sums):
                return {}
            return {span.start_s + MINUTE_S * at: count for at, count in enumerate(sums) if count}

        if not await events(""):
            return []
        by_cause = {cause: await events(cause) for cause in THROTTLE_CAUSES}
        found = table.global_index(index)
        rows = self._view.partitions(table.table_id, 0 if found is None else found.number)
        partitions = 0 if table.is_remote else len(rows)
        return [
            Throttles(index, side, cause, each, partitions, loads)
            for cause, each in by_cause.items()
            if each
        ]

    async def _keys(self, table: TableDescription, throttles: Throttles) -> ThrottledKeys | None:
        """Return the most throttled keys of the last day of the throttles."""
        index = table.global_index(throttles.index_name)
        name = insight_row_name(table.table_id, 0 if index is None else index.number)
        row = self._view.rows(InsightRow).get(name)
        if row is None or PKT not in row.kinds:
            return None
        if not self._may_read_rule(row.rule_name(PKT)):
            return ThrottledKeys(None)
        end_s = max(throttles.events) + MINUTE_S
        start_s = max(min(throttles.events), end_s - DAY_S)
        found = await self._history.contributors.read(row, PKT, start_s, end_s)
        return ThrottledKeys([", ".join(keys) for keys, _ in found.values.most_common(KEYS_MAX)])

    async def unused(self, usage: TableUsage, asked: Span) -> list[Finding]:
        """Return the findings of `problems.unused`. An index's age is taken from its first stored size."""
        table, seen_s = usage.table, dict[str, int]()
        for part in usage.parts[1:]:
            index = table.global_index(part.index_name)
            if index is None or not index.is_added or part.reads.consumed:
                continue
            dimensions = {TABLE_NAME: table.name, INDEX_NAME: index.name}
            series = series_of(CLUSTER, "TableSizeBytes", **dimensions)
            for points in (await self._history.metrics.read(series, *usage.span)).values():
                seen_s[index.name] = min(points)
        return list(problems.unused(usage, asked, seen_s, self._commands))
