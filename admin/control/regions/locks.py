"""Tells the other regions when the KMS key of a replica here cannot be used, and when it is back."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.global_tables.locked_replicas import with_own_lock
from catalog.jobs import sharing_job
from catalog.rows import TableRow
from runtime.cluster.catalog import CatalogClient, insert, update

INTERVAL_S: Final = 10.0
"""A change of a table wakes the reconciler, so this only bounds the delay after a failed write."""


class LockSharing(Reconciler):
    """The reconciler that keeps each global table's setting `locked@<this region>` true."""

    name = "replica_locks"

    def __init__(self, catalog: CatalogClient, wall_clock: Callable[[], float]) -> None:
        self.schedule = Schedule(INTERVAL_S, settle_s=0.0)
        self._catalog, self._wall_clock = catalog, wall_clock

        def handle(_old: TableRow | None, new: TableRow | None) -> None:
            if new is not None and with_own_lock(new, 0) is not new:
                self.schedule.wake()

        catalog.watch(TableRow, handle)

    async def reconcile(self) -> None:
        """Write each setting that is out of date, together with the job that sends it."""
        now_ms = int(self._wall_clock() * 1000)
        for table in list(self._catalog.view.tables.values()):
            if table.serves_items and (noted := with_own_lock(table, now_ms)) is not table:
                noted = replace(noted, version=table.version + 1)
                await self._catalog.write([update(noted), insert(sharing_job(noted, now_ms))])
