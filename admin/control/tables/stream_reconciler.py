"""Removes streams that can no longer be read, and with the last one the remains of a deleted table.

A stream's row goes when it was disabled for longer than its records are kept, and its mappings have stored where
it ended. A deleted table's own partitions stay for as long as it has such a row; then a job closes them.
"""

import logging
from collections.abc import Callable
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.job_kinds import DELETE_TABLE
from catalog.rows import StreamRow, streams_range
from catalog.triggers.rows import MappingRow, TriggerState, needs_stream
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    WriteConflict,
    insert,
    remove,
    unchanged,
)
from runtime.settings.general import ADMIN_STREAM_RETENTION

log = logging.getLogger(__name__)

INTERVAL_S: Final = 5.0
"""Seconds between runs. It can be short, because a run looks only at the local copy of the catalog."""


class StreamReconciler(Reconciler):
    """The reconciler that removes expired streams."""

    name = "streams"

    def __init__(
        self,
        catalog: CatalogClient,
        deletion_clock: Callable[[], float],
        retention_s: float = ADMIN_STREAM_RETENTION.default,
    ) -> None:
        """Create the reconciler.

        Args:
            catalog: What there is.
            deletion_clock: Unix seconds; 0 while deletions are paused.
            retention_s: How long a disabled stream can be read.
        """
        self.schedule = Schedule(self._interval_s)
        self._catalog = catalog
        self._deletion_clock = deletion_clock
        self._retention_ms = retention_s * 1000

    def _interval_s(self) -> float:
        """Seconds between runs; fewer where streams expire soon."""
        return min(INTERVAL_S, max(self._retention_ms / 4000, 0.1))

    async def reconcile(self) -> None:
        """Remove the streams that have expired."""
        now_ms = int(self._deletion_clock() * 1000)
        for row in list(self._catalog.view.streams.values()):
            if row.disabled_ms is None or now_ms - row.disabled_ms < self._retention_ms:
                continue
            if self._is_needed(row):
                continue
            try:
                await self._let_go(row, now_ms)
            except (CatalogUnavailable, WriteConflict) as error:
                reason = str(error)
                log.info(
                    "cannot remove an expired stream yet",
                    extra={"stream": row.label, "reason": reason},
                )

    def _is_needed(self, stream: StreamRow) -> bool:
        rows = self._catalog.view.rows
        return any(
            (each.table_id, each.label) == (stream.table_id, stream.label)
            and needs_stream(each, rows(TriggerState).get(each.id))
            for each in rows(MappingRow).values()
        )

    async def _let_go(self, row: StreamRow, now_ms: int) -> None:
        """Remove a stream's row.

        With the last stream of a deleted table, the same write adds the job that closes the table's remains. Its
        conditions keep another writer from taking a different stream for the last one.
        """
        found = await self._catalog.fetch_range(*streams_range(row.table_id))
        others = [r for r in found if isinstance(r, StreamRow) and r.label != row.label]
        writes = [remove(row)]
        if others:
            writes.append(unchanged(others[-1]))
        else:
            table = await self._catalog.fetch_table(row.table_name)
            if table is not None and table.table_id == row.table_id:
                writes.append(unchanged(table))
            else:
                job = DELETE_TABLE.new((row.table_id,), row.table_name, row.table_id, now_ms)
                writes.append(insert(job))
        await self._catalog.write(writes)
        log.info(
            "an expired stream was removed", extra={"table": row.table_name, "stream": row.label}
        )
