"""The job that spreads a change of a global table's shared settings to all of its regions.

    share_settings   share -> done    this region's table gets the settings, and the other regions are told

The job runs in the region where the change was made. A region that receives something new runs one too, and one
that receives nothing new does not, so the spreading ends. The job does not wait for a region that is away, because
heartbeats show what that one lacks. Of several jobs the newest does the work of all.

A reconciler begins the job for a table that differs from its settings although nothing has changed, as after an
upgrade from a release that let them contradict each other.
"""

import logging
from collections.abc import Callable
from typing import Final

from admin.control.jobs import Handler, Waits
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.tables.exchanges import Exchanges
from catalog.global_tables.membership import live_members
from catalog.global_tables.shared_settings import aligned, is_aligned, overruled_changes
from catalog.job_kinds import SHARE_SETTINGS, JobKind
from catalog.jobs import change_jobs, sharing_job, sharing_prefix
from catalog.rows import JobRow, jobs_range
from runtime.cluster.catalog import CatalogClient, insert, remove, update

log = logging.getLogger(__name__)

INTERVAL_S: Final = 30.0
"""Seconds between the reconciler's runs. Changes do not wait for it, because each comes with its job."""


class SettingsJobs:
    """The handler of the jobs that share settings (`admin.control.jobs`)."""

    def __init__(
        self, catalog: CatalogClient, exchanges: Exchanges, wall_clock: Callable[[], float]
    ) -> None:
        self._catalog, self._exchanges, self._wall_clock = catalog, exchanges, wall_clock

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {SHARE_SETTINGS: self.share}

    async def share(self, job: JobRow) -> JobRow | None:
        """Apply the settings to the table, then tell the other regions."""
        table = await self._catalog.fetch_table(job.table_name)
        if (
            table is None
            or table.table_id != job.table_id
            or table.replication is None
            or await is_outdone(self._catalog, job)
        ):
            await self._catalog.write([remove(job)])
            return None
        now_ms = int(self._wall_clock() * 1000)
        changed = aligned(table, now_ms)
        if changed is not table:
            changed = changed.with_status(changed.status)
            jobs = change_jobs(table, changed, now_ms)
            await self._catalog.write([update(changed), *map(insert, jobs)])
            return job
        await self._exchanges.exchange_all(table, live_members(table.replication))
        if table.status != "DELETING" and not is_aligned(table):
            raise Waits("an index is in the way of another one")
        await self._catalog.write([remove(job)])
        return None


class SettingsReconciler(Reconciler):
    """The reconciler that keeps global tables as their settings say, and logs the changes that were overruled."""

    name = "shared_settings"

    def __init__(self, catalog: CatalogClient, wall_clock: Callable[[], float]) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog, self._wall_clock = catalog, wall_clock
        self._logged: set[str] = set()

    async def reconcile(self) -> None:
        """Begin the job of each table that needs it and has none."""
        view, now_ms = self._catalog.view, int(self._wall_clock() * 1000)
        tables = [each for each in view.tables.values() if each.replication and each.serves_items]
        overruled = {text for table in tables for text in overruled_changes(table)}
        for text in sorted(overruled - self._logged):
            log.warning("a change of a global table was overruled", extra={"change": text})
        self._logged = overruled
        for table in tables:
            if aligned(table, now_ms) is table:
                continue
            if not any(name.startswith(sharing_prefix(table.table_id)) for name in view.jobs):
                await self._catalog.write([insert(sharing_job(table, now_ms))])


async def is_outdone(catalog: CatalogClient, job: JobRow) -> bool:
    """Return whether a job's table has a newer job of the same kind. Their ids end with a number that grows."""
    prefix, _, number = job.job_id.rpartition("-")
    rows = await catalog.fetch_range(*jobs_range(f"{prefix}-"))
    ids = (row.job_id for row in rows if isinstance(row, JobRow))
    return any(int(each.rpartition("-")[2]) > int(number) for each in ids)
