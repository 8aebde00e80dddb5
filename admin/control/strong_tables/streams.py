"""Has the stretch cluster record the streams of a region's replica rows, and gives them their statuses.

`datamodel.catalog.strong_tables.streams` decides. As in `members.py`, the row that may be written is read first,
so a write never rests on anything older than the row that it replaces.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.strong_tables.conversion.handover import Surroundings
from admin.control.strong_tables.members import RETRY_S
from datamodel.catalog.jobs import ending_stream, new_stream, rules_job
from datamodel.catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from datamodel.catalog.rows import StreamRow, stream_key, streams_range
from datamodel.catalog.strong_tables.streams import next_recording, next_stream_row, relabelled
from datamodel.catalog.tables.table_descriptions import TableDescription, stream_arn
from datamodel.policies.moving import UnmovablePolicy, moved_document
from runtime.cluster.catalog import CatalogClient, RowWrite, WriteConflict, insert, update
from runtime.cluster.stretch import StretchConnection

log = logging.getLogger(__name__)

INTERVAL_S: Final = 30.0
"""Seconds between runs while nothing changes. Every change of a table or a stream begins a run at once."""

_DENY_READS: Final = (
    '{"Statement":{"Effect":"Deny","Principal":"*","Action":"dynamodb:GetRecords","Resource":"*"}}'
)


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


async def hand_over_stream(
    around: Surroundings, home: TableDescription, stretch: TableDescription | None, now_ms: int
) -> tuple[TableDescription, list[RowWrite]]:
    """End the home's stream in a conversion, and begin its successor, with its view, tags and policy.

    The streams get their final statuses from the job `apply_rules`, which the caller inserts.

    Args:
        around: Its regional cluster is the home's.
        home: The next version of the home's row: it has just become remote, or has just lost `strong`.
        stretch: The stretch row, which has passed `with_successor` if the table has become strong.
        now_ms: Wall clock.

    Returns:
        The row to write in place of `home`, and the writes that go with it.
    """
    changed = relabelled(home, stretch, now_ms)
    successor = new_stream(changed, now_ms)
    if home.stream is None or successor is None:
        return home, []
    old = await around.regional.catalog.fetch_row(stream_key(home.table_id, home.stream.label))
    if not isinstance(old, StreamRow):
        return changed, [insert(successor)]
    ended = replace(ending_stream(old), successor=successor.label)
    policy = await _successors_policy(around, old, successor)
    # The policy comes first, so that no router learns of the stream without it.
    return changed, [*policy, update(ended), insert(replace(successor, tags=old.tags))]


async def _successors_policy(
    around: Surroundings, old: StreamRow, successor: StreamRow
) -> list[RowWrite]:
    """Return the write that gives a stream's policy to its successor, whose ARN it then names."""
    catalog, region = around.regional.catalog, around.regional.name
    row = await catalog.fetch(ResourcePolicyRow, policy_row_name(old.table_id, old.label))
    if row is None or not row.document:
        return []
    arns = (
        stream_arn(region, around.account_id, old.table_name, s.label) for s in (old, successor)
    )
    try:
        document = moved_document(row.document, *arns)
    except UnmovablePolicy as error:
        # The conversion cannot be refused any more, and a Deny that lapsed would give records away.
        document = _DENY_READS
        log.warning(
            "nobody can read a new stream until it gets a policy",
            extra={"table": old.table_name, "reason": str(error)},
        )
    moved = replace(
        row,
        table_id=successor.table_id,
        table_name=successor.table_name,
        stream_label=successor.label,
        document=document,
        version=1,
    )
    return [insert(moved)]
