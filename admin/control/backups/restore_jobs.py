"""Restoring a moment into a new table.

    restore_table   begin -> place -> open -> fill -> settle -> done
                    begin:   the store has the moment, and no object of it is missing
                    place, open:  as for any new table, with as many partitions as the items need
                    fill:    items are written in the order of keys; the job notes the last one
                    settle:  the table holds exactly as much as was read, and its indexes are whole

The new table has its source's secret, so the items come in its own order. Those with plain keys get new keys, and
are sorted in rounds (`sorting.py`). The job then notes the last old key of each round.

A restore that cannot be right fails: its table is deleted, and its row says why. If the source is in the stretch
cluster, `begin` has a staging table filled there, and `fill` reads that (`strong_tables/staging.py`).
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from typing import NamedTuple, TypeAlias

from admin.control.backups.cuts import Cuts, Lost, lost, told
from admin.control.backups.loads import Loads
from admin.control.backups.long_steps import CHECKPOINT_S, LongSteps
from admin.control.backups.sorting import next_round, sorted_pages
from admin.control.backups.strong_tables.staging import Staging
from admin.control.jobs import NotYet
from catalog.backups.rows import RestoreRow, row_name
from catalog.job_kinds import Step
from catalog.rows import JobRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import KEYSPACE_SIZE, encode_key
from runtime.archive.formats import ArchivedItem
from runtime.cluster.catalog import CatalogClient, RowWrite, remove, update
from runtime.encryption.objects import KeyMissing

log = logging.getLogger(__name__)


class _Read(NamedTuple):
    """Consecutive items of a source: the last key that they have there, their number and their size."""

    last_key: bytes = b""
    item_count: int = 0
    size_bytes: int = 0

    def plus(self, page: list[ArchivedItem]) -> "_Read":
        size_bytes = sum([item.size for item in page])
        return _Read(page[-1].key, self.item_count + len(page), self.size_bytes + size_bytes)


_Pages: TypeAlias = AsyncIterator[list[ArchivedItem]]
_Count: TypeAlias = Callable[[_Read], Awaitable[None]]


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

        async def count(written: _Read) -> None:
            nonlocal after, item_count, size_bytes, noted_at
            after = written.last_key
            item_count += written.item_count
            size_bytes += written.size_bytes
            if self._now() - noted_at >= CHECKPOINT_S:
                await note(Step.FILL)
                noted_at = self._now()

        if row.stretch_moment is None:
            await self._write(table, self._cuts.items(row.moment, after, losses.append), count)
        else:
            staging = self._stretch_staging()
            staged = await staging.fill(row, table)
            await self._write(table, staging.items(table, staged.table_id, after), count)
            if item_count != staged.item_count:
                raise Lost(f"The staging table gave {item_count} of {staged.item_count} items")
        await note(Step.SETTLE)
        return job

    async def _write(self, table: TableDescription, pages: _Pages, count: _Count) -> None:
        """Write a source's items. Its first key shows whether they were made with the table's secret."""
        first = await anext(pages, None)
        if first is None:
            return
        pages = _following(first, pages)
        if _rekeyed(table, first[:1]) == first[:1]:
            await self._loads.fill(table, pages, lambda page: count(_Read().plus(page)))
        else:
            await self._write_rekeyed(table, pages, count)

    async def _write_rekeyed(self, table: TableDescription, pages: _Pages, count: _Count) -> None:
        sorter, sorted_bytes, read, looked_at = next_round(0), 0, _Read(), self._now()
        async for page in pages:
            await asyncio.to_thread(sorter.add, await asyncio.to_thread(_rekeyed, table, page))
            read = read.plus(page)
            if sorter.is_full:
                await self._loads.fill(table, sorted_pages(sorter))
                await count(read)
                sorted_bytes += sorter.size_bytes
                sorter, read = next_round(sorted_bytes), _Read()
            elif self._now() - looked_at >= CHECKPOINT_S:
                await self._loads.check_table(table)
                looked_at = self._now()
        if read.item_count:
            await self._loads.fill(table, sorted_pages(sorter))
            await count(read)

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


async def _following(first: list[ArchivedItem], rest: _Pages) -> _Pages:
    yield first
    async for page in rest:
        yield page


def _rekeyed(table: TableDescription, items: list[ArchivedItem]) -> list[ArchivedItem]:
    """Return items with the keys that they have in a table."""
    schema = table.key_schema
    return [
        ArchivedItem(encode_key(0, schema, decode_item(e.body))[KEYSPACE_SIZE:], e.body, e.size)
        for e in items
    ]
