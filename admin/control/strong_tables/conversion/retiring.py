"""Closes the partitions that a table has left in its source region when it became strong.

    retire_partitions   close -> done

Those of indexes go soon. Those of the table stay for as long as a stream can be read from them, or their archive is
being finished.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from admin.control.conversions.handover import Surroundings
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.tables.partitions import PartitionLifecycle
from catalog.job_kinds import RETIRE_PARTITIONS
from catalog.rows import JobRow, StreamRow
from catalog.strong_tables.conversions import conversion_job
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import insert, remove, update

GRACE_S: Final = 15.0
"""How long the partitions stay in any case. Routers repeat a write for ten seconds, and only its old partition can
say that it was done."""
INTERVAL_S: Final = 5.0
"""Seconds between runs while a table has such partitions. A run looks only at the local copy of the catalog."""

_KEEPS_ITEMS: Final = "keeps_items"


async def close_partitions(
    around: Surroundings, partitions: PartitionLifecycle, job: JobRow, *, keeps_items: bool
) -> None:
    """Close a table's partitions, or only its indexes'."""
    await partitions.wait_for_splits(job.table_id)
    rows = await around.regional.catalog.fetch_partitions(job.table_id)
    # An admin that was deposed long ago may just have read the partitions to which the table has come back.
    await around.confirm(job)
    rows = [row for row in rows if row.index or not keeps_items]
    await partitions.close(rows)


class Retirements(Reconciler):
    """Starts the jobs that close such partitions, and is their handler (`admin.control.jobs`)."""

    name = "retired_partitions"

    def __init__(self, around: Surroundings, partitions: PartitionLifecycle) -> None:
        """Create the reconciler. `partitions` are the region's."""
        self.schedule = Schedule(INTERVAL_S)
        self._around = around
        self._catalog = around.regional.catalog
        self._partitions = partitions
        self._seen_at: Mapping[int, float] = {}
        self._catalog.watch(TableDescription, self.schedule.wake)
        self._catalog.watch(StreamRow, self.schedule.wake)

    def _tables(self) -> list[TableDescription]:
        """Return the strong tables that have left partitions here, and are not coming back to them."""
        view = self._catalog.view
        return [
            table
            for table in view.tables.values()
            if table.strong is not None
            and not table.strong.home
            and table.status != "DELETING"
            and view.table_groups(table.table_id)
        ]

    @property
    def has_work(self) -> bool:
        """Whether a table has left partitions here, or had at the last run."""
        return bool(self._seen_at or self._tables())

    def forget(self) -> None:
        """Let the time of grace begin again."""
        self._seen_at = {}

    async def reconcile(self) -> None:
        """Start the jobs that are due."""
        view, now, tables = self._catalog.view, self._around.now(), self._tables()
        self._seen_at = {each.table_id: self._seen_at.get(each.table_id, now) for each in tables}
        busy = {job.table_id for job in view.jobs.values()}
        read = {row.table_id for row in view.streams.values() if not row.is_remote}
        for table in tables:
            keeps_items = table.table_id in read or bool(table.archive)
            is_due = any(row.index or not keeps_items for row in view.table_groups(table.table_id))
            is_free = table.table_id not in busy and now - self._seen_at[table.table_id] >= GRACE_S
            if is_due and is_free:
                job = conversion_job(RETIRE_PARTITIONS, table, self._around.now_ms())
                job = replace(job, args={_KEEPS_ITEMS: int(keeps_items)})
                await self._catalog.write([insert(job), update(table.with_status(table.status))])

    async def retire(self, job: JobRow) -> None:
        """Close the partitions. A conversion does not begin while this job is there."""
        keeps_items = bool(job.args[_KEEPS_ITEMS])
        await close_partitions(self._around, self._partitions, job, keeps_items=keeps_items)
        await self._catalog.write([remove(job)])
