"""Importing the objects of a prefix into a new table.

    import_table    begin -> place -> open -> fill -> settle -> done, or from any of these -> close -> done
                    begin:   the bucket can be listed, and has not too many objects
                    place, open:  as for any new table, with as many partitions as the objects need
                    fill:    records are sorted and written in rounds; the row notes how far, with its counters
                    settle:  indexes are whole, and the errors are in one list
                    close:   the bucket has failed; the import ends when its table is gone

Engines take items in the order of keys at a fraction of the cost, the more so the fewer rounds there are. But a
round that is interrupted is done again. So the first one is small, and each is several times all before it.

Records that cannot be taken make the import FAILED, but its table stays with all others.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Final

from admin.control.backups.bucket_failures import REFUSALS, Failure, failure_of, open_bucket
from admin.control.backups.imports.error_lists import ErrorLists, error_line
from admin.control.backups.imports.items import Checked, check_entries, layout_of
from admin.control.backups.loads import Loads
from admin.control.backups.long_steps import CHECKPOINT_S, LongSteps
from admin.control.backups.reading_pace import ReadingPace
from admin.control.backups.sorting import Sorter, next_round
from admin.control.backups.sources import OBJECTS_MAX, Batch, read_batches, survey
from admin.control.jobs import Waits
from catalog.backups.arns import import_arn
from catalog.backups.imports import (
    ERRORS_LISTED_MAX,
    ERRORS_TOLD_MAX,
    ImportRow,
    validation_message,
)
from catalog.job_kinds import Step
from catalog.quotas.checks import why_full
from catalog.rows import JobRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import LimitExceededError
from runtime.cluster.catalog import CatalogClient, RowWrite, remove, update
from runtime.cluster.quotas import quotas_in
from runtime.encryption.store_keys import is_encrypting
from runtime.objects.store import Bucket, ObjectChanged, ObjectStore, StoreUnavailable
from runtime.process.platform import Platform

log = logging.getLogger(__name__)

COMPRESSION_RATIO: Final = 4
"""The compression ratio assumed to choose the number of partitions. A table that gets too few is split later."""


class _Failed(Exception):
    """The import cannot go on."""

    def __init__(self, failure: Failure) -> None:
        self.failure = failure


class ImportJobs:
    """The handler of import jobs (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        loads: Loads,
        long_steps: LongSteps,
        pace: ReadingPace,
        lists: ErrorLists,
        platform: Platform,
        *,
        region: str,
        account_id: str,
    ) -> None:
        self._catalog = catalog
        self._loads = loads
        self._long_steps = long_steps
        self._pace = pace
        self._lists = lists
        self._platform = platform
        self._account_id = account_id
        self._arn: Callable[[str, str], str] = partial(import_arn, region, account_id)

    async def handle(self, job: JobRow) -> JobRow | None:
        """Do one step."""
        row = await self._catalog.fetch(ImportRow, str(job.args["import"]))
        if row is None or row.status != "IN_PROGRESS":
            await self._catalog.write([remove(job)])
            return None
        table = await self._catalog.fetch_table(job.table_name)
        if table is None or table.table_id != job.table_id:
            if not row.failure_code:
                row = _failed(row, Failure("TableNotFound", "The table was deleted"))
            await self._end(job, row, [])
            return None
        if table.status != "CREATING":
            raise Waits("the table is being deleted")
        try:
            return await self._step(job, row, table)
        except _Failed as error:
            failure = error.failure
        except ObjectChanged as error:
            failure = Failure(
                "ObjectModifiedInS3DuringImport",
                f"An object was changed while it was read: {error}",
            )
        except REFUSALS as error:
            failure = failure_of(error)
        return await self._abandon(job, failure)

    async def _step(self, job: JobRow, row: ImportRow, table: TableDescription) -> JobRow | None:
        if job.step == Step.BEGIN:
            return await self._begin(job, row)
        if job.step in (Step.PLACE, Step.OPEN):
            return await self._loads.prepare(job, table, int(job.args["size_bytes"]))
        if job.step == Step.FILL:
            with self._long_steps.turn():
                return await self._fill(job, row, table)
        writes = await self._loads.settle(table)
        if row.error_count:
            key = await self._lists.join(row.import_id, min(row.error_count, ERRORS_LISTED_MAX))
            row = _failed(row, Failure("ItemValidationError", validation_message(row, key)))
        await self._end(job, row, writes)
        return None

    def _source(self, row: ImportRow) -> tuple[ObjectStore, str]:
        """The bucket and the prefix."""
        source = row.request.S3BucketSource
        bucket = Bucket(source.S3Bucket, source.S3BucketOwner or "")
        store = open_bucket(self._platform.buckets, bucket, self._account_id)
        return store, source.S3KeyPrefix or ""

    async def _begin(self, job: JobRow, row: ImportRow) -> JobRow:
        found = await survey(*self._source(row))
        if found.object_count > OBJECTS_MAX:
            message = f"More than {OBJECTS_MAX} objects begin with the prefix"
            raise _Failed(Failure("S3ObjectsCountLimitExceeded", message))
        ratio = 1 if row.request.InputCompressionType == "NONE" else COMPRESSION_RATIO
        args = {**job.args, "size_bytes": found.size_bytes * ratio, "listed": found.size_bytes}
        following = replace(job, step=Step.PLACE, args=args, version=job.version + 1)
        await self._catalog.write([update(following)])
        return following

    async def _fill(self, job: JobRow, row: ImportRow, table: TableDescription) -> JobRow:
        now, request = self._platform.now, row.request
        # The list of errors is plain, in a store that otherwise has nothing readable of such a table.
        is_plain = table.kms_key is None and not is_encrypting(self._catalog.view)
        tally = _Tally(row, self._arn(row.table_name, row.import_id), quotes=is_plain)
        batches = read_batches(
            *self._source(row),
            layout_of(request, table),
            row.position,
            partial(check_entries, table),
        )
        sorter, written_bytes, looked_at = next_round(0), 0, now()
        async with aclosing(batches):
            while True:
                try:
                    batch = await anext(batches, None)
                except StoreUnavailable:
                    if tally.row.position != row.position:  # keep what was read
                        await self._write(job, table, sorter, tally, Step.FILL)
                    raise
                if batch is None:
                    _check_all_read(job, tally.row)
                    return await self._write(job, table, sorter, tally, Step.SETTLE)
                tally.add(batch)
                await asyncio.to_thread(sorter.add, batch.content.items)
                await self._pace.give_way()
                if sorter.is_full:
                    job = await self._write(job, table, sorter, tally, Step.FILL)
                    written_bytes += sorter.size_bytes
                    sorter = next_round(written_bytes)
                elif now() - looked_at >= CHECKPOINT_S:
                    await self._loads.check_table(table)
                    looked_at = now()

    async def _write(
        self, job: JobRow, table: TableDescription, sorter: Sorter, tally: "_Tally", step: Step
    ) -> JobRow:
        """End a round: write its items, and then store the progress."""
        if reason := why_full(table.name, quotas_in(self._catalog.view)):
            raise _Failed(Failure(LimitExceededError.code, reason))
        await self._loads.fill_sorted(table, sorter)
        return await self._note(job, tally, step)

    async def _note(self, job: JobRow, tally: "_Tally", step: Step) -> JobRow:
        """Store the progress. All items that it counts must have been written."""
        row, places = tally.row, tally.places
        lines = tally.lines
        await self._lists.add(row.import_id, tally.stored_count, lines)
        job = replace(job, step=step, version=job.version + 1)
        row = replace(row, version=row.version + 1)
        await self._catalog.write([update(job), update(row)])
        tally.row, tally.lines, tally.stored_count = row, [], tally.stored_count + len(lines)
        tally.places = []
        for place in places:
            log.warning(
                "import error", extra={"table": job.table_name, "error": place.decode().rstrip()}
            )
        return job

    async def _abandon(self, begun: JobRow, failure: Failure) -> JobRow | None:
        """Delete the table, unless another admin has brought the job further."""
        job = await self._catalog.fetch(JobRow, begun.job_id)
        row = await self._catalog.fetch(ImportRow, str(begun.args["import"]))
        table = await self._catalog.fetch_table(begun.table_name)
        if job is None or job.step != begun.step or row is None or table is None:
            return job
        job = replace(job, step=Step.CLOSE, version=job.version + 1)
        row = replace(_failed(row, failure), version=row.version + 1)
        await self._catalog.write([update(job), update(row), *self._loads.abandon(table)])
        return job

    async def _end(self, job: JobRow, row: ImportRow, writes: list[RowWrite]) -> None:
        ended = replace(
            row,
            status="FAILED" if row.failure_code else "COMPLETED",
            ended_ms=max(row.started_ms, int(self._platform.wall_clock() * 1000)),
            version=row.version + 1,
        )
        await self._catalog.write([remove(job), update(ended), *writes])
        if row.failure_code:
            log.warning("import failed", extra={"table": row.table_name, "code": row.failure_code})


def _check_all_read(job: JobRow, row: ImportRow) -> None:
    """Raise `_Failed` if the listing has ended before as much was read as the first listing had shown."""
    read, listed = row.position.stored_bytes, int(job.args.get("listed", 0))
    if read < listed:
        message = f"The prefix had {listed} bytes when the import began, and its listing has ended after {read}"
        raise _Failed(Failure("ObjectModifiedInS3DuringImport", message))


def _failed(row: ImportRow, failure: Failure) -> ImportRow:
    return replace(row, failure_code=failure.code, failure_message=failure.message, first_errors=())


class _Tally:
    """What an import has read.

    Attributes:
        row: The row with the position and counters after the last batch, and the version that is stored.
        stored_count: Errors that are in the store's list.
        lines: The errors that follow, as far as they are listed.
        places: The same without their messages, for the log.
    """

    def __init__(self, row: ImportRow, arn: str, *, quotes: bool) -> None:
        self.row = row
        self.stored_count = min(row.error_count, ERRORS_LISTED_MAX)
        self.lines: list[bytes] = []
        self.places: list[bytes] = []
        self._line_of = partial(error_line, arn, row.request.S3BucketSource.S3Bucket)
        self._quotes = quotes

    def add(self, batch: Batch[Checked]) -> None:
        row, key, faults = self.row, batch.source.key, batch.content.faults
        listed = faults[: max(0, ERRORS_LISTED_MAX - row.error_count)]
        self.lines += [self._line_of(key, fault, quotes=self._quotes) for fault in listed]
        self.places += [self._line_of(key, fault, quotes=False) for fault in listed]
        told = [
            f"{key}, {f'line {each.line}' if each.line else f'record {each.item_index + 1}'}: {each.reason}"
            for each in faults[: ERRORS_TOLD_MAX - len(row.first_errors)]
        ]
        self.row = replace(
            row,
            position=batch.position,
            imported_count=row.imported_count + batch.content.taken_count,
            error_count=row.error_count + len(faults),
            given_up_count=row.given_up_count + sum(each.ends_object for each in faults),
            first_errors=(*row.first_errors, *told),
        )
