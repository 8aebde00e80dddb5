"""Repairs what depends on a table, after `quorate recover` has set partitions of it or of its indexes back.

    begin      its point-in-time recovery begins a new window, with new base copies; its erasures are repeated
    configure  its partitions follow the catalog's rules; this waits until all are restarted
    share      a repair is requested, which brings back what other regions have
    link       indexes that are out of step take changes again; else their backlog would stop the table's writes
    settle     each partition is compared with the global indexes, parents before their children

Streams have new shards since the restart, and the partitions end open transactions among themselves.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from admin.control.erasures.eraser import repeat_erasures
from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler, NotYet
from admin.control.recovery.quarantine import Confirmations, Releases
from admin.control.recovery.strong_tables import ConversionRepair
from admin.control.scrubs.replicas import ask_leader
from admin.control.tables.partitions import PartitionLifecycle
from catalog.global_tables.repairs import with_repair_requested
from catalog.job_kinds import RECOVER_TABLE, RELEASE_TABLE, JobKind, Step
from catalog.jobs import change_jobs
from catalog.migrations.m3_stale_copies import after_recovery
from catalog.rows import JobRow
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import RowWrite, insert, remove, update


def recovery_job(
    table: TableDescription, earlier: JobRow | None, now_ms: int, sent_us: int, has_lost_items: bool
) -> JobRow:
    """Return the job for a table, at its first step.

    Args:
        table: The table.
        earlier: Its unfinished job from an earlier `quorate recover`, which this one replaces.
        now_ms: Unix milliseconds.
        sent_us: Other regions have all that was written to the recovered partitions up to then.
        has_lost_items: Whether the table's own partitions were set back, and not only those of its indexes.
    """
    if earlier is not None:
        sent_us = min(sent_us, int(earlier.args["sent_us"]))
        has_lost_items = has_lost_items or bool(earlier.args["items"])
    args = {"sent_us": sent_us, "items": int(has_lost_items)}
    version = 1 if earlier is None else earlier.version + 1
    return RECOVER_TABLE.new(
        (table.table_id,), table.name, table.table_id, now_ms, args, version=version
    )


class RecoveryJobs(Feature):
    """The handler of the jobs that `quorate recover` leaves, and the repair of strong tables."""

    def __init__(
        self,
        context: AdminContext,
        partitions: PartitionLifecycle,
        begin_archive: Callable[[int, str], Awaitable[None]],
    ) -> None:
        """Create; `begin_archive` ends the window of the table with an id, for a reason, and opens another."""
        self._context, self._catalog = context, context.catalog
        self._nodes = context.nodes
        self._wall_clock = context.platform.wall_clock
        self._partitions = partitions
        self._begin_archive = begin_archive
        self._releases = Releases(context, partitions)
        if context.stretch is not None:
            both = context.catalog, context.stretch, context.region, self._wall_clock
            self.reconcilers = (ConversionRepair(*both), Confirmations(*both))

    def handlers(self) -> dict[JobKind, Handler]:
        """Return the handlers, by kind of job."""
        return {RECOVER_TABLE: self.recover, RELEASE_TABLE: self._releases.release}

    async def recover(self, job: JobRow) -> JobRow | None:
        """Take the next step of a table's job. Returns the job as it is then; None if it has ended."""
        table = await self._catalog.fetch_table(job.table_name)
        if table is None or table.table_id != job.table_id or table.status == "DELETING":
            await self._catalog.write([remove(job)])
            return None
        match job.step:
            case Step.BEGIN:
                if job.args["items"]:
                    await repeat_erasures(self._context, table)
                    with suppress(NotYet):  # nothing can be archived now, which ends the window too
                        await self._begin_archive(table.table_id, "partitions were recovered")
                return await self._go_on(replace(job, step=Step.CONFIGURE))
            case Step.CONFIGURE:
                await self._partitions.configure(table)
                return await self._go_on(replace(job, step=Step.SHARE))
            case Step.SHARE:
                writes = self._request_repair(job, table) if job.args["items"] else []
                return await self._go_on(replace(job, step=Step.LINK), *writes)
            case Step.LINK | Step.SETTLE:
                return await self._compare_next(job, table)
            case _:
                raise NotYet(f"this release does not know the step {job.step}")

    async def _go_on(self, job: JobRow, *writes: RowWrite) -> JobRow:
        """Store the job's progress, atomically with these writes."""
        following = replace(job, version=job.version + 1)
        await self._catalog.write([update(following), *writes])
        return following

    def _request_repair(self, job: JobRow, table: TableDescription) -> list[RowWrite]:
        """Return the writes that have the table's replicas in all regions repair one another."""
        now_ms = int(self._wall_clock() * 1000)
        changed = after_recovery(table, self._catalog.view.settings, int(job.args["sent_us"]))
        changed = with_repair_requested(changed, f"recovery:{job.created_ms}", now_ms)
        if changed is table:
            return []
        changed = replace(changed, version=table.version + 1)
        return [update(changed), *map(insert, change_jobs(table, changed, now_ms))]

    async def _compare_next(self, job: JobRow, table: TableDescription) -> JobRow | None:
        """Realign or compare the partition with the next higher number; a child's is higher than its parent's."""
        # The partitions that a replica row still has are only kept for its old stream.
        has_indexes = table.global_indexes and not table.is_remote
        rows = await self._catalog.fetch_partitions(table.table_id) if has_indexes else []
        done = int(job.args.get(job.step, 0))
        group = min((row.group for row in rows if not row.index and row.group > done), default=None)
        if group is None and job.step == Step.LINK:
            return await self._go_on(replace(job, step=Step.SETTLE))
        if group is None:
            await self._catalog.write([remove(job)])
            return None
        compare = partial(
            self._nodes.scrub_indexes, after_recovery=True, only_realigns=job.step == Step.LINK
        )
        answer = await ask_leader(self._nodes, self._catalog.view, group, compare)
        if isinstance(answer, str):
            raise NotYet(f"group {group}: {answer}")
        if any(part.is_cut for part in answer.parts):
            return job
        return await self._go_on(replace(job, args={**job.args, str(job.step): group}))
