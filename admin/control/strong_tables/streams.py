"""Has the stretch cluster record the streams of a region's replica rows, and gives them their statuses.

`catalog.strong_tables.streams` decides. As in `members.py`, the row that may be written is read first,
so a write never rests on anything older than the row that it replaces.
"""

import logging
from collections.abc import Callable
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.strong_tables.members import RETRY_S
from catalog.jobs import rules_job
from catalog.rows import StreamRow, stream_key, streams_range
from catalog.strong_tables.streams import next_recording, next_stream_row
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import CatalogClient, WriteConflict, insert, update
from runtime.cluster.stretch import StretchConnection

log = logging.getLogger(__name__)

INTERVAL_S: Final = 30.0
"""Seconds between runs while nothing changes. Every change of a table or a stream begins a run at once."""


class ReplicaStreamReconciler(Reconciler):
    """Keeps this region's streams of strong tables in step with the stretch cluster."""

    name = "strong_table_streams"

    def __init__(
        self,
        catalog: CatalogClient,
        stretch: StretchConnection,
        region: str,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create the reconciler. `catalog` is that of `region`."""
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0)
        self._catalog, self._stretch = catalog, stretch
        self._region, self._wall_clock = region, wall_clock
        for each in (catalog, stretch.catalog):
            each.watch(TableDescription, self.schedule.wake)
            each.watch(StreamRow, self.schedule.wake)

    @property
    def has_work(self) -> bool:
        """Whether there is a strong table, or a stream of one that has not ended."""
        tables = self._stretch.catalog.view.tables.values()
        return any(table.strong is not None for table in tables) or bool(self._open_streams())

    async def reconcile(self) -> None:
        """Do what is due. The copies of the catalogs only tell which rows to read."""
        own, view, now_ms = self._catalog.view.tables, self._stretch.catalog.view, self._now_ms()
        rows: dict[int, dict[str, StreamRow]] = {}
        for row in view.streams.values():
            rows.setdefault(row.table_id, {})[row.label] = row
        due = [
            name
            for name, table in sorted(view.tables.items())
            if next_recording(
                table, rows.get(table.table_id, {}), own.get(name), self._region, now_ms
            )
        ]
        try:
            for name in due:
                await self._change_recording(name)
            for row in self._open_streams():
                if self._is_stream_due(row):
                    await self._change_stream(row)
        except WriteConflict:
            self.schedule.run_again()

    def _open_streams(self) -> list[StreamRow]:
        rows = self._catalog.view.streams.values()
        return [row for row in rows if row.is_remote and row.status != "DISABLED"]

    async def _change_recording(self, name: str) -> None:
        catalog = self._stretch.catalog
        if (stretch := await catalog.fetch_table(name)) is None:
            return
        found = await catalog.fetch_range(*streams_range(stretch.table_id))
        rows = {row.label: row for row in found if isinstance(row, StreamRow)}
        own = await self._catalog.fetch_table(name)
        if change := next_recording(stretch, rows, own, self._region, self._now_ms()):
            table, streams = change
            writes = [update(row) if row.label in rows else insert(row) for row in streams]
            await catalog.write([update(table), insert(rules_job(table, self._now_ms())), *writes])

    def _is_stream_due(self, row: StreamRow) -> bool:
        own = self._catalog.view.tables.get(row.table_name)
        table_id = _holder(row, own, None if own is None else self._stretch.row_of(own))
        recorded = self._stretch.catalog.view.streams.get((table_id, row.stretch_label))
        return next_stream_row(row, own, recorded, self._now_ms()) is not row

    async def _change_stream(self, row: StreamRow) -> None:
        own = await self._catalog.fetch_table(row.table_name)
        table_id = _holder(row, own, None if own is None else await self._stretch.fetch_row_of(own))
        found = await self._stretch.catalog.fetch_row(stream_key(table_id, row.stretch_label))
        recorded = found if isinstance(found, StreamRow) else None
        if (changed := next_stream_row(row, own, recorded, self._now_ms())) is not row:
            await self._catalog.write([update(changed)])

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)


def _holder(row: StreamRow, own: TableDescription | None, stretch: TableDescription | None) -> int:
    """Return the id of the stretch table that records a stream. `stretch` is the stretch row of `own`."""
    is_current = own is not None and own.stream is not None and own.stream.label == row.label
    return stretch.table_id if stretch is not None and is_current else row.stretch_table_id
