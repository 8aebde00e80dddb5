"""Adds and deletes global indexes, by jobs that routers store in the catalog.

    create_index   place -> open -> link -> fill -> done
                   place:  groups and replicas of the index's partitions are chosen and written
                   open:   replicas are opened, leaders elected; the table is ACTIVE again
                   link:   every partition of the table learns of the index, and sends it changes from now on
                   fill:   their leaders send the existing items
                   settle: the index is ACTIVE when all have done so, including the children of splits meanwhile
    delete_index   unlink -> close -> done
                   unlink: every partition of the table learns that the index is gone; the table is ACTIVE again
                   close:  replicas are closed, and the rows are removed

The backfill's state is in the partitions (`storagenode.workers.global_indexes`), and the job only waits for it.
Deleting an index meanwhile ends the job that creates it.
"""

from dataclasses import replace

from admin.control.jobs import Handler, NotYet, Waits
from admin.control.tables.backfills import STATS_TIMEOUT_S, backfill, is_filled
from admin.control.tables.partitions import PartitionLifecycle
from admin.control.tables.table_jobs import index_partitions
from catalog.job_kinds import CREATE_INDEX, DELETE_INDEX, JobKind, Step
from catalog.rows import JobRow, PartitionRow
from catalog.tables.global_index_updates import with_indexes
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.global_indexes import GlobalIndex
from proto.wire.messages import Stats, StatsReply
from runtime.cluster.catalog import CatalogClient, remove, update
from runtime.cluster.client import ClusterClient


class IndexJobs:
    """Handlers of the jobs on global indexes (`admin.control.jobs`)."""

    def __init__(
        self, catalog: CatalogClient, client: ClusterClient, partitions: PartitionLifecycle
    ) -> None:
        """Create the handlers.

        Args:
            catalog: The desired state.
            client: Asks the index's partitions how far they are filled.
            partitions: The operations on partitions.
        """
        self._catalog = catalog
        self._client = client
        self._partitions = partitions

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {CREATE_INDEX: self.create, DELETE_INDEX: self.delete}

    async def _find(self, job: JobRow) -> tuple[TableDescription, GlobalIndex] | None:
        """The table and the index that the job is about; None if one of them is gone."""
        table = await self._catalog.fetch_table(job.table_name)
        if table is None or table.table_id != job.table_id or table.status == "DELETING":
            return None
        number = int(job.args["number"])
        index = next((i for i in table.global_indexes if i.number == number), None)
        return None if index is None else (table, index)

    async def _rows(self, job: JobRow, index: int) -> list[PartitionRow]:
        rows = await self._catalog.fetch_partitions(job.table_id)
        return [row for row in rows if row.index == index]

    # --- create ---

    async def create(self, job: JobRow) -> JobRow | None:
        """Do one step of adding an index."""
        found = await self._find(job)
        if found is None or found[1].status != "CREATING":
            await self._catalog.write([remove(job)])
            return None
        table, index = found
        following = replace(job, version=job.version + 1)
        match job.step:
            case Step.PLACE:
                counts = {index.number: index_partitions(table, index)}
                return await self._partitions.place_next(job, table, counts, Step.OPEN)
            case Step.OPEN:
                await self._partitions.open(job, await self._rows(job, index.number))
                following = replace(following, step=Step.LINK)
                writes = [update(following)]
                if table.status == "UPDATING":
                    writes.append(update(table.with_status("ACTIVE")))
            case Step.LINK:
                await self._partitions.configure(table)
                following = replace(following, step=Step.FILL)
                changed = table.with_global_index(replace(index, is_backfilling=True))
                writes = [
                    update(following),
                    update(replace(changed, version=table.version + 1)),
                ]
            case Step.FILL:
                lacks = await self._lacks(job, index)
                if lacks:
                    raise Waits(lacks)
                following = replace(following, step=Step.SETTLE)
                writes = [update(following)]
            case Step.SETTLE:
                # Again, now that no split begins: what a partition was split into meanwhile may still be behind.
                if await self._lacks(job, index):
                    following = replace(following, step=Step.FILL)
                    await self._catalog.write([update(following)])
                    return following
                active = replace(index, status="ACTIVE", is_backfilling=False)
                changed = table.with_global_index(active)
                await self._catalog.write(
                    [remove(job), update(replace(changed, version=table.version + 1))]
                )
                return None
            case _:
                raise NotYet(f"this release does not know the step {job.step}")
        await self._catalog.write(writes)
        return following

    async def _lacks(self, job: JobRow, index: GlobalIndex) -> str:
        """What a partition of the index still lacks of what was in the table's partitions; empty when none does.

        Raises:
            NotYet: Nobody can say now.
        """
        rows = await self._catalog.fetch_partitions(job.table_id)
        sources = {row.group for row in rows if not row.index}
        targets = [row for row in rows if row.index == index.number]
        for row in targets:
            answer = await self._client.request(Stats(0, row.group), STATS_TIMEOUT_S)
            if not isinstance(answer, StatsReply):
                raise NotYet(f"group {row.group}: no leader")
            if not is_filled(answer, sources):
                return f"group {row.group}: {backfill([answer]).scanned} items so far"
        if job.step == Step.SETTLE:
            asked = [row for row in rows if row.index in (0, index.number)]
            await self._partitions.check_not_splitting(job.table_id, asked)
        return ""

    # --- delete ---

    async def delete(self, job: JobRow) -> JobRow | None:
        """Do one step of deleting an index."""
        found = await self._find(job)
        if found is None:
            # With its table, whose own job closes all there is.
            await self._catalog.write([remove(job)])
            return None
        table, index = found
        if job.step == Step.UNLINK:
            await self._partitions.configure(table)
            following = replace(job, step=Step.CLOSE, version=job.version + 1)
            writes = [update(following)]
            if table.status == "UPDATING":
                writes.append(update(table.with_status("ACTIVE")))
            await self._catalog.write(writes)
            return following
        await self._partitions.wait_for_splits(job.table_id, index.number)
        await self._partitions.close(await self._rows(job, index.number))
        kept = tuple(i for i in table.global_indexes if i.number != index.number)
        changed = replace(with_indexes(table, kept), version=table.version + 1)
        await self._catalog.write([remove(job), update(changed)])
        return None
