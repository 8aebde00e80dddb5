"""Restoring a moment into a new table.

    restore_table   begin -> place -> open -> fill -> settle -> done
                    begin:   the store has the moment, and no object of it is missing
                    place, open:  as for any new table, with as many partitions as the items need
                    fill:    items are written in the order of keys; the job notes the last one
                    settle:  the table holds exactly as much as was read, and its indexes are whole

A restore that cannot be right fails: its table is deleted, and its row says why. If the source is in the stretch
cluster, `begin` has a staging table filled there, and `fill` reads that (`strong_tables/staging.py`).
"""

import logging
from collections.abc import Callable
from dataclasses import replace

from admin.control.backups.cuts import Cuts, Lost, lost, told
from admin.control.backups.loads import Loads
from admin.control.backups.long_steps import CHECKPOINT_S, LongSteps
from admin.control.backups.strong_tables.staging import Staging
from admin.control.jobs import NotYet
from catalog.backups.rows import RestoreRow, row_name
from catalog.job_kinds import Step
from catalog.rows import JobRow
from catalog.tables.table_descriptions import TableDescription
from runtime.archive.formats import ArchivedItem
from runtime.cluster.catalog import CatalogClient, RowWrite, remove, update
from runtime.encryption.objects import KeyMissing

log = logging.getLogger(__name__)


class RestoreJobs:
    """The handler of table restore jobs (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        cuts: Cuts,
        loads: Loads,
        long_steps: LongSteps,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        staging: Staging | None = None,
    ) -> None:
        """Create; `now` is monotonic seconds, `wall_clock` Unix seconds. `staging` needs `--stretch-catalog`."""
        self._staging = staging
        self._catalog = catalog
        self._cuts = cuts
        self._loads = loads
        self._long_steps = long_steps
        self._now = now
        self._wall_clock = wall_clock

    async def restore(self, job: JobRow) -> JobRow | None:
        """Do one step."""
        row = await self._catalog.fetch(RestoreRow, row_name(job.table_id))
        table = await self._catalog.fetch_table(job.table_name)
        if row is None or row.status != "IN_PROGRESS":
            await self._catalog.write([remove(job)])
            return None
        if table is None or (table.table_id, table.status) != (job.table_id, "CREATING"):
            await self._end(job, row, "The table was deleted", [])
            return None
        try:
            if job.step == Step.BEGIN:
                return await self._begin(job, row, table)
            if job.step in (Step.PLACE, Step.OPEN):
                return await self._loads.prepare(job, table, int(job.args["size_bytes"]))
            if job.step == Step.FILL:
                with self._long_steps.turn(is_restore=True):
                    return await self._fill(job, row, table)
            await self._settle(job, row, table)
        except (Lost, KeyMissing) as error:
            await self._fail(job.job_id, row.table_id, str(error))
        return None

    async def _begin(self, job: JobRow, row: RestoreRow, table: TableDescription) -> JobRow:
        if row.stretch_moment is None:
            moment = await self._cuts.fix(row.moment, row.started_ms)
            plan = await self._cuts.plan(moment)
            if plan.losses and not moment.accepts_loss:
                raise lost(plan.losses)
            moment, size_bytes = replace(moment, at_us=plan.at_us), plan.size_bytes
        else:
            staged = await self._stretch_staging().fill(row, table)
            moment, size_bytes = replace(row.moment, at_us=staged.moment.at_us), staged.size_bytes
        args = {**job.args, "size_bytes": size_bytes}
        following = replace(job, step=Step.PLACE, args=args, version=job.version + 1)
        fixed = replace(row, moment=moment, version=row.version + 1)
        await self._catalog.write([update(following), update(fixed)])
        return following

    def _stretch_staging(self) -> Staging:
        if self._staging is None:
            raise NotYet("this admin was started without --stretch-catalog")
        return self._staging

    async def _fill(self, job: JobRow, row: RestoreRow, table: TableDescription) -> JobRow:
        after = bytes.fromhex(str(job.args.get("after", "")))
        item_count, size_bytes, losses = row.item_count, row.size_bytes, list(row.losses)
        noted_at = self._now()

        async def note(step: Step) -> None:
            nonlocal job, row
            args = {**job.args, "after": after.hex()}
            job = replace(job, step=step, args=args, version=job.version + 1)
            row = replace(
                row,
                item_count=item_count,
                size_bytes=size_bytes,
                losses=told(losses),
                version=row.version + 1,
            )
            await self._catalog.write([update(job), update(row)])

        async def count(items: list[ArchivedItem]) -> None:
            nonlocal after, item_count, size_bytes, noted_at
            after = items[-1].key
            item_count += len(items)
            size_bytes += sum([item.size for item in items])
            if self._now() - noted_at >= CHECKPOINT_S:
                await note(Step.FILL)
                noted_at = self._now()

        if row.stretch_moment is None:
            await self._loads.fill(table, self._cuts.items(row.moment, after, losses.append), count)
        else:
            staging = self._stretch_staging()
            staged = await staging.fill(row, table)
            await self._loads.fill(table, staging.items(table, staged.table_id, after), count)
            if item_count != staged.item_count:
                raise Lost(f"The staging table gave {item_count} of {staged.item_count} items")
        await note(Step.SETTLE)
        return job

    async def _settle(self, job: JobRow, row: RestoreRow, table: TableDescription) -> None:
        writes = await self._loads.settle(table)
        found = await self._loads.measure(table)
        if found != (row.item_count, row.size_bytes):
            raise Lost(
                f"The table holds {found[0]} items of {found[1]} bytes, but the archive gave "
                f"{row.item_count} of {row.size_bytes}"
            )
        await self._end(job, row, "", writes)

    async def _fail(self, job_id: str, table_id: int, failure: str) -> None:
        """Fail a restore at whatever step it is, unless another admin has ended it."""
        job = await self._catalog.fetch(JobRow, job_id)
        row = await self._catalog.fetch(RestoreRow, row_name(table_id))
        if job is None or row is None:
            return
        table = await self._catalog.fetch_table(job.table_name)
        is_ours = table is not None and (table.table_id, table.status) == (table_id, "CREATING")
        await self._end(job, row, failure, self._loads.abandon(table) if table and is_ours else [])

    async def _end(
        self, job: JobRow, row: RestoreRow, failure: str, writes: list[RowWrite]
    ) -> None:
        ended = replace(
            row,
            status="FAILED" if failure else "COMPLETED",
            failure=failure,
            ended_ms=int(self._wall_clock() * 1000),
            version=row.version + 1,
        )
        await self._catalog.write([remove(job), update(ended), *writes])
        if failure:
            log.warning("restore failed", extra={"table": row.table_name, "reason": failure})
