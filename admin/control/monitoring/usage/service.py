"""The call `Usage`. It sums a month in memory, and sends the rows in several messages."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import grpc

from catalog.strong_tables.regions import stretch_regions
from datamodel.formatting import iso_time
from proto import admin_pb2
from runtime.cluster.catalog import CatalogClient
from runtime.history.history import History
from runtime.history.table import HistoryUnavailable
from services.metrics.series import HOUR_S, MINUTE_S
from services.usage.holdings import Life, life_of
from services.usage.months import KEPT_MONTHS, Month, month_of, parse_month
from services.usage.totals import Total, Totals

MESSAGE_ROWS: Final = 1000
START_S: Final = 2 * MINUTE_S
"""Seconds from the creation of the history until an admin must have begun to count."""


class UsageReader:
    """Implements `Usage` for `AdminApi`. Calls take turns, so that only one month is being read at a time."""

    def __init__(
        self, catalog: CatalogClient, history: History, wall_clock: Callable[[], float]
    ) -> None:
        self._catalog = catalog
        self._history = history
        self._wall_clock = wall_clock
        self._turn = asyncio.Lock()

    async def usage(
        self, request: admin_pb2.UsageRequest, context: Any
    ) -> AsyncIterator[admin_pb2.UsageResponse]:
        """Yield a month's usage. A failure aborts the gRPC call."""
        now_s = int(self._wall_clock())
        try:
            month = parse_month(request.month) if request.month else month_of(now_s)
        except ValueError as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
            return
        if (refusal := self._refusal(month, now_s)) is not None:
            await context.abort(*refusal)
        totals = Totals()
        try:
            async with self._turn:
                async for record in self._history.usage.sums_of(month):
                    totals.add(record)
                # Tags are read last, so that those of a record that was written meanwhile are there.
                rows = totals.rows(request.tag_key, await self._history.usage.tags_of(month))
        except HistoryUnavailable as error:
            await context.abort(grpc.StatusCode.UNAVAILABLE, f"the history: {error}")
            return
        answer = head = self._head(month, totals, now_s)
        tables = self._catalog.view.tables.values()
        living = {life_of(each) for each in tables if each.status != "DELETING"}
        for subject in sorted(rows, key=lambda each: (each is None, each)):
            if len(answer.rows) == MESSAGE_ROWS:
                yield answer
                answer = admin_pb2.UsageResponse()
            answer.rows.append(_row(subject, rows[subject], head.counted_seconds, living))
        yield answer

    def _refusal(self, month: Month, now_s: int) -> tuple[grpc.StatusCode, str] | None:
        if not self._catalog.is_ready:
            return grpc.StatusCode.UNAVAILABLE, "the catalog is not loaded yet"
        if regions := stretch_regions(self._catalog.view.settings):
            reason = f"each region counts its own use of strong tables: ask {', '.join(regions)}"
            return grpc.StatusCode.FAILED_PRECONDITION, reason
        if not self._history.retention_s:
            reason = "usage needs the history, which is switched off (--history-days 0)"
            return grpc.StatusCode.FAILED_PRECONDITION, reason
        if month.start_s > now_s:
            return grpc.StatusCode.OUT_OF_RANGE, f"{month} has not begun"
        if month.expires_s <= now_s:
            oldest = month_of(now_s).later(-KEPT_MONTHS)
            reason = f"usage is kept for {KEPT_MONTHS} months, so the oldest month is {oldest}"
            return grpc.StatusCode.OUT_OF_RANGE, reason
        return None

    def _head(self, month: Month, totals: Totals, now_s: int) -> admin_pb2.UsageResponse:
        begun_s = int(self._history.table.created_s or now_s)
        # A month that ended before the history began has no data, rather than no use.
        since_s = begun_s + START_S if begun_s < month.end_s else month.start_s
        return admin_pb2.UsageResponse(
            month=str(month),
            history_since_ms=begun_s * 1000,
            counted_seconds=totals.counted_s,
            gaps=[
                admin_pb2.UsageGap(
                    day=iso_time(gap.day_s)[:10], seconds=gap.seconds, is_whole=gap.is_whole
                )
                for gap in totals.gaps(month, since_s, now_s)
            ],
        )


def _row(
    subject: Life | str | None, total: Total, counted_s: int, living: set[Life]
) -> admin_pb2.UsageRow:
    row = admin_pb2.UsageRow(
        tables=len(total.tables),
        deleted_tables=len(total.tables - living),
        consumed_read_units=total.read_units,
        consumed_write_units=total.write_units,
        provisioned_read_unit_hours=total.read_unit_seconds / HOUR_S,
        provisioned_write_unit_hours=total.write_unit_seconds / HOUR_S,
        byte_hours=total.byte_seconds / HOUR_S,
        mean_bytes=total.byte_seconds / (counted_s or 1),
    )
    if isinstance(subject, Life):
        row.table_name, row.created_ms = subject
    elif subject is not None:
        row.tag_value = subject
    return row
