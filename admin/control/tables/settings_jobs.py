"""The job that spreads a change of a global table's shared settings to all of its regions.

    share_settings   share -> done    this region's table gets the settings, and the other regions are told

The job runs in the region where the change was made. A region that receives something new runs one too, and one
that receives nothing new does not, so the spreading ends. The job does not wait for a region that is away, because
heartbeats show what that one lacks. Of several jobs the newest does the work of all.
"""

from collections.abc import Callable

from admin.control.jobs import Handler, Waits
from admin.control.tables.exchanges import Exchanges
from datamodel.catalog.global_tables.membership import live_members
from datamodel.catalog.global_tables.shared_settings import aligned, is_aligned
from datamodel.catalog.job_kinds import SHARE_SETTINGS, JobKind
from datamodel.catalog.jobs import change_jobs
from datamodel.catalog.rows import JobRow, jobs_range
from runtime.cluster.catalog import CatalogClient, insert, remove, update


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


async def is_outdone(catalog: CatalogClient, job: JobRow) -> bool:
    """Return whether a job's table has a newer job of the same kind. Their ids end with a number that grows."""
    prefix, _, number = job.job_id.rpartition("-")
    rows = await catalog.fetch_range(*jobs_range(f"{prefix}-"))
    ids = (row.job_id for row in rows if isinstance(row, JobRow))
    return any(int(each.rpartition("-")[2]) > int(number) for each in ids)
