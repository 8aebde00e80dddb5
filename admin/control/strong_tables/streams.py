"""Has the stretch cluster record the streams of a region's replica rows, and gives them their statuses.

`catalog.strong_tables.streams` decides, and `adoption` if the region's catalog has gone back. As in `members.py`,
the row that may be written is read first, so a write never rests on anything older than the row that it replaces.
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final

from admin.control.conversions.successors import fetch_streams, succeed_stream
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.strong_tables.members import RETRY_S
from catalog.jobs import rules_job
from catalog.rows import SettingRow, StreamRow, stream_key
from catalog.strong_tables.adoption import Adoption, Replica, has_hole, next_adoption
from catalog.strong_tables.quarantine import awaited, is_new_copy
from catalog.strong_tables.recordings import begun
from catalog.strong_tables.streams import next_recording, next_stream_row, relabelled
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import DestinationRow, TriggerState
from runtime.cluster.catalog import CatalogClient, WriteConflict, insert, remove, update
from runtime.cluster.stretch import StretchConnection

log = logging.getLogger(__name__)

INTERVAL_S: Final = 30.0
"""Seconds between runs while nothing changes. Every change of a table or a stream begins a run at once."""


async def fetch_replica(catalog: CatalogClient, name: str) -> Replica | None:
    """Return a region's table with its streams and destinations, as committed now; None if there is none."""
    if (table := await catalog.fetch_table(name)) is None:
        return None
    rows = await catalog.fetch_all(DestinationRow)
    destinations = [row for row in rows if row.table_id == table.table_id]
    found = [await catalog.fetch(TriggerState, row.id) for row in destinations if row.is_enabled]
    states = {each.id: each for each in found if each is not None}
    streams = await fetch_streams(catalog, table)
    return Replica(table, streams, destinations, begun(destinations, states))


def _by_table(rows: Iterable[StreamRow]) -> defaultdict[int, dict[str, StreamRow]]:
    found: defaultdict[int, dict[str, StreamRow]] = defaultdict(dict)
    for row in rows:
        found[row.table_id][row.label] = row
    return found


class ReplicaStreamReconciler(Reconciler):
    """Keeps this region's streams and destinations of strong tables in step with the stretch cluster."""

    name = "strong_table_streams"

    def __init__(
        self,
        catalog: CatalogClient,
        stretch: StretchConnection,
        region: str,
        account_id: str,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create the reconciler. `catalog` is that of `region`."""
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0)
        self._catalog, self._stretch = catalog, stretch
        self._region, self._account_id, self._wall_clock = region, account_id, wall_clock
        for each in (catalog, stretch.catalog):
            each.watch(TableDescription, self.schedule.wake)
            each.watch(StreamRow, self.schedule.wake)
        catalog.watch(DestinationRow, self.schedule.wake)
        catalog.watch(TriggerState, self._wake_at_origin)
        stretch.catalog.watch(SettingRow, self._wake_after_copy)
        self._is_new_copy = False

    def _wake_at_origin(self, old: TriggerState | None, new: TriggerState | None) -> None:
        if new is not None and new.origin != ("" if old is None else old.origin):
            self.schedule.wake()

    def _wake_after_copy(self, *_: object) -> None:
        if self._is_new_copy:
            self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether there is a strong table, or a stream of one that has not ended."""
        tables = self._stretch.catalog.view.tables.values()
        return any(table.strong is not None for table in tables) or bool(self._open_streams())

    async def reconcile(self) -> None:
        """Do what is due. The copies of the catalogs only tell which rows to read."""
        settings = self._stretch.catalog.view.settings
        self._is_new_copy = is_new_copy(self._stretch.client.presumed_id, settings)
        if self._is_new_copy:
            return  # its tables are about to be put into quarantine
        try:
            for name in self._due_tables():
                await self._change_replica(name)
                await self._change_recording(name)
            for row in self._open_streams():
                if self._is_stream_due(row):
                    await self._change_stream(row)
        except WriteConflict:
            self.schedule.run_again()

    def _due_tables(self) -> list[str]:
        view, theirs = self._catalog.view, self._stretch.catalog.view
        streams, recorded = _by_table(view.streams.values()), _by_table(theirs.streams.values())
        destinations = defaultdict(list)
        for row in view.rows(DestinationRow).values():
            destinations[row.table_id].append(row)
        due, states = [], view.rows(TriggerState)
        for name, stretch in sorted(theirs.tables.items()):
            table, rows = view.tables.get(name), recorded[stretch.table_id]
            own = None
            if table is not None:
                mine = destinations[table.table_id]
                own = Replica(table, streams[table.table_id], mine, begun(mine, states))
            if self._must_change(own, stretch, rows) or self._next_recording(own, stretch, rows):
                due.append(name)
        return due

    def _open_streams(self) -> list[StreamRow]:
        rows = self._catalog.view.streams.values()
        return [row for row in rows if row.is_remote and row.status != "DISABLED"]

    # --- what the stretch cluster knows better ---

    def _must_change(
        self, own: Replica | None, stretch: TableDescription, rows: Mapping[str, StreamRow]
    ) -> bool:
        """Return whether the region's rows must change before it may ask for anything."""
        return own is not None and (
            next_adoption(own, stretch, rows, self._now_ms()) is not None
            or self._has_hole(own, stretch, rows)
        )

    def _has_hole(
        self, own: Replica, stretch: TableDescription, rows: Mapping[str, StreamRow]
    ) -> bool:
        return self._region not in awaited(stretch) and has_hole(own, stretch, rows)

    async def _change_replica(self, name: str) -> None:
        own = await fetch_replica(self._catalog, name)
        stretch = None if own is None else await self._stretch.fetch_row_of(own.table)
        if own is None or stretch is None:
            return
        rows = await fetch_streams(self._stretch.catalog, stretch)
        if await self._stretch.catalog.fetch_table(name) != stretch:
            raise WriteConflict(())  # a row that was begun since would look like one that has ended
        if adoption := next_adoption(own, stretch, rows, self._now_ms()):
            await self._adopt(own.table, adoption)
        elif self._has_hole(own, stretch, rows):
            await self._begin_successor(own.table)

    async def _adopt(self, before: TableDescription, adoption: Adoption) -> None:
        table = replace(adoption.table, version=before.version + 1)
        await self._catalog.write(
            [
                update(table),
                *map(insert, adoption.new),
                *map(update, adoption.changed),
                *map(remove, adoption.removed),
            ]
        )
        rows = *adoption.new, *adoption.changed
        log.warning(
            "this region's catalog had gone back; it adopts a strong table's streams and destinations",
            extra={
                "table": table.name,
                "stream": "none" if table.stream is None else table.stream.label,
                "destinations": " ".join(r.arn for r in rows if isinstance(r, DestinationRow)),
            },
        )

    async def _begin_successor(self, before: TableDescription) -> None:
        now_ms = self._now_ms()
        table = replace(relabelled(before, None, {}, now_ms), version=before.version + 1)
        writes = await succeed_stream(
            self._catalog, before, table, self._region, self._account_id, now_ms
        )
        await self._catalog.write([update(table), *writes])
        log.warning(
            "the stretch cluster had gone back, and stopped recording a stream; another one begins",
            extra={"table": table.name, "stream": table.last_stream_label},
        )

    # --- what the region asks for ---

    def _next_recording(
        self, own: Replica | None, stretch: TableDescription, rows: Mapping[str, StreamRow]
    ) -> tuple[TableDescription, list[StreamRow]] | None:
        table, destinations = (None, ()) if own is None else (own.table, own.begun)
        return next_recording(stretch, rows, table, self._region, self._now_ms(), destinations)

    async def _change_recording(self, name: str) -> None:
        catalog = self._stretch.catalog
        if (stretch := await catalog.fetch_table(name)) is None:
            return
        rows = await fetch_streams(catalog, stretch)
        own = await fetch_replica(self._catalog, name)
        if self._must_change(own, stretch, rows):
            self.schedule.run_again()
        elif change := self._next_recording(own, stretch, rows):
            table, streams = change
            writes = [update(row) if row.label in rows else insert(row) for row in streams]
            if table.rules_version != stretch.rules_version:
                writes.append(insert(rules_job(table, self._now_ms())))
            await catalog.write([update(table), *writes])

    # --- statuses ---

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
    is_unplaced = own is not None and own.table_id == row.table_id and not row.stretch_table_id
    if stretch is not None and (is_current or is_unplaced):
        return stretch.table_id
    return row.stretch_table_id
