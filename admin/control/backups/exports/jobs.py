"""The job of an export. It reads only the archive, so it costs the table nothing.

    BEGIN  write `_started`, which shows that the bucket takes objects
    OPEN   wait until the archive has the export's time
    COPY   write the data files, and note each in the row
    CLOSE  write the manifests

The row fixes the content of an object before it is written, so a step that is done twice writes the same. If an
erasure has come by the time of CLOSE, the data files are deleted, and COPY begins again.
"""

import logging
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Any, Final

from admin.control.backups.bucket_failures import (
    REFUSALS,
    Failure,
    failure_of,
    open_bucket,
    own_store,
)
from admin.control.backups.cuts import Cuts, Lost
from admin.control.backups.exports.data_files import DataFiles, EntryT
from admin.control.backups.long_steps import LongSteps
from admin.control.jobs import Handler
from catalog.backups.exports import ExportRow, selection_of, summary_manifest
from catalog.backups.rows import Moment
from catalog.backups.times import end_of_millisecond_us
from catalog.job_kinds import EXPORT, JobKind, Step
from catalog.rows import JobRow
from datamodel.files.export_layout import DataFile, ExportLayout
from datamodel.files.export_lines import ExportLines
from datamodel.items.items import decode_item, item_size
from runtime.archive.erasures import Erased
from runtime.archive.formats import ArchivedItem
from runtime.cluster.catalog import CatalogClient, remove, update
from runtime.objects.store import Bucket, Buckets, ObjectStore, StoreError

log = logging.getLogger(__name__)

ARCHIVE_DAMAGED: Final = "ArchiveDamaged"
"""The FailureCode, unknown to AWS, of an export whose items the archive cannot give."""
FAILURE_LENGTH_MAX: Final = 4000
_ERASURES: Final = "erasures"
"""The job's argument: how many erasures applied when COPY began."""


class ExportJobs:
    """Handles the jobs of exports."""

    def __init__(
        self,
        catalog: CatalogClient,
        cuts: Cuts,
        long_steps: LongSteps,
        buckets: Buckets | None,
        region: str,
        account_id: str,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create. Without `buckets` every export fails, and says why."""
        self._catalog = catalog
        self._cuts = cuts
        self._long_steps = long_steps
        self._buckets = buckets
        self._region = region
        self._account_id = account_id
        self._wall_clock = wall_clock

    def handlers(self) -> dict[JobKind, Handler]:
        """The handler, by its kind of job."""
        return {EXPORT: self._advance}

    async def _advance(self, job: JobRow) -> JobRow | None:
        row = await self._catalog.fetch(ExportRow, str(job.args["export"]))
        if row is None or row.status != "IN_PROGRESS":
            await self._catalog.write([remove(job)])
            return None
        try:
            store = self._open(row)
            match job.step:
                case Step.BEGIN:
                    await store.put(_layout(row).key("_started"), b"")
                    return await self._go_to(Step.OPEN, job, row)
                case Step.OPEN:
                    return await self._begin_copy(job, await self._fixed(row))
                case Step.COPY:
                    with self._long_steps.turn():
                        row = await self._copy(row, store)
                    return await self._go_to(Step.CLOSE, job, replace(row, ended_ms=self._now(row)))
                case _ if len((await self._erased(row)).rows) != job.args.get(_ERASURES, 0):
                    await store.delete([_layout(row).data_key(n) for n in range(len(row.files))])
                    empty = replace(row, files=(), after=b"", item_count=0, size_bytes=0)
                    return await self._begin_copy(job, empty)
                case _:
                    await self._close(job, row, store)
        except Lost as lost:
            await self._fail(job, Failure(ARCHIVE_DAMAGED, str(lost)))
        except REFUSALS as error:
            await self._fail(job, failure_of(error))
        return None

    def _open(self, row: ExportRow) -> ObjectStore:
        bucket = Bucket(row.bucket, row.bucket_owner, row.sse_algorithm, row.sse_key_id)
        return open_bucket(self._buckets, bucket, row.account_id or self._account_id)

    def _now(self, row: ExportRow) -> int:
        return max(int(self._wall_clock() * 1000), row.started_ms)

    async def _go_to(self, step: Step, job: JobRow, row: ExportRow) -> JobRow:
        following = replace(job, step=step, version=job.version + 1)
        await self._catalog.write(
            [update(following), update(replace(row, version=row.version + 1))]
        )
        return following

    async def _erased(self, row: ExportRow) -> Erased:
        first = row.moment if row.period is None else row.period.since
        with own_store():
            return await self._cuts.erased(first, await self._cuts.source(first, row.table_name))

    async def _begin_copy(self, job: JobRow, row: ExportRow) -> JobRow:
        args = {**job.args, _ERASURES: len((await self._erased(row)).rows)}
        return await self._go_to(Step.COPY, replace(job, args=args), row)

    async def _fixed(self, row: ExportRow) -> ExportRow:
        with own_store():
            moment = await self._cuts.fix(row.moment, row.started_ms)
            if row.period is None:
                if not row.moment.at_us:
                    moment = await self._rounded_up(moment, row.started_ms)
                return replace(row, moment=moment, time_ms=(moment.at_us + 1) // 1000)
            since = await self._cuts.fix(row.period.since, row.started_ms)
        return replace(row, moment=moment, period=replace(row.period, since=since))

    async def _rounded_up(self, moment: Moment, asked_ms: int) -> Moment:
        """Move the fixed moment of a call to the end of its millisecond, unless the router has done so.

        The next incremental export starts at this one's time, which the API gives in milliseconds. If it began
        before this moment, it would take an item that was put in between and deleted later for one that came and
        went. It would have no line for that item, and a copy would keep it.
        """
        end_us = end_of_millisecond_us(moment.at_us)
        if moment.at_us == end_us:
            return moment
        try:
            return await self._cuts.fix(Moment(moment.table_id, call_us=end_us), asked_ms)
        except Lost:
            return moment  # the archive ends here, so no incremental export can follow

    async def _copy(self, row: ExportRow, store: ObjectStore) -> ExportRow:
        """Write the data files that the row does not have yet; returns the row with all of them."""
        period, selection = row.period, selection_of(row)
        bounds = None if selection is None else selection.key_range(row.schema)
        has_old_images = period is not None and period.view == "NEW_AND_OLD_IMAGES"
        lines = ExportLines(row.schema, row.export_format == "ION", has_old_images, selection)
        after = row.after or (bounds[0][:-1] if bounds else b"")
        erased = await self._erased(row)
        files: DataFiles[Any]
        batches: AsyncGenerator[list[Any], None]
        if period is None:
            batches = _within(self._cuts.items(row.moment, erased, after), bounds)
            files = DataFiles(batches, after, lambda item: lines.of_item(item.body), _item_sizes)
        else:
            changes = self._cuts.differences(
                period.since, row.moment, erased, after, tells_deletions=True
            )
            batches = _within(changes, bounds)
            files = DataFiles(
                batches,
                after,
                lambda change: lines.of_change(change.old, change.new, change.time_us),
                lambda change: _change_sizes(change.old, change.new),
            )
        layout, size_before = _layout(row), row.size_bytes
        async with aclosing(batches):
            while await files.has_more() or not row.files:
                number = len(row.files)
                file = await files.write(store, layout.data_key(number), number)
                row = replace(
                    row,
                    files=(*row.files, file),
                    after=files.after,
                    item_count=row.item_count + file.item_count,
                    size_bytes=size_before + files.size_bytes,
                    version=row.version + 1,
                )
                await self._catalog.write([update(row)])
        return row

    async def _close(self, job: JobRow, row: ExportRow, store: ObjectStore) -> None:
        layout = _layout(row)
        owner = row.region or self._region, row.account_id or self._account_id
        summary = summary_manifest(row, *owner, layout.key("manifest-files.json"))
        for key, content in layout.manifests([DataFile(*file) for file in row.files], summary):
            await store.put(key, content)
        done = replace(row, status="COMPLETED", manifest=layout.key("manifest-summary.json"))
        await self._end(job, done)

    async def _fail(self, job: JobRow, failure: Failure) -> None:
        row = self._catalog.view.rows(ExportRow)[str(job.args["export"])]
        failed = replace(
            row,
            status="FAILED",
            ended_ms=self._now(row),
            failure_code=failure.code,
            failure=failure.message[:FAILURE_LENGTH_MAX],
        )
        await self._end(job, failed)
        log.warning(
            "export failed",
            extra={"job": job.job_id, "table": job.table_name, "reason": failed.failure},
        )
        if row.files:
            # Whoever reads the folder without a manifest would take a part for the whole. This comes last: an
            # admin that lost its lease has failed above, and must not delete the files of its successor.
            with suppress(StoreError):
                keys = [_layout(row).data_key(number) for number in range(len(row.files) + 1)]
                await self._open(row).delete(keys)

    async def _end(self, job: JobRow, row: ExportRow) -> None:
        ended = replace(row, files=(), after=b"", version=row.version + 1)
        await self._catalog.write([update(ended), remove(job)])


def _layout(row: ExportRow) -> ExportLayout:
    return ExportLayout(
        row.prefix, row.export_id, row.export_format == "ION", row.period is not None
    )


async def _within(
    batches: AsyncIterator[list[EntryT]], bounds: tuple[bytes, bytes] | None
) -> AsyncGenerator[list[EntryT], None]:
    """The entries with keys in [start, end). The archive is read no further."""
    try:
        with own_store():
            async for batch in batches:
                if bounds is None:
                    yield batch
                    continue
                yield [entry for entry in batch if bounds[0] <= entry.key < bounds[1]]
                if batch and batch[-1].key >= bounds[1]:
                    return
    finally:
        if isinstance(batches, AsyncGenerator):
            await batches.aclose()


def _item_sizes(item: ArchivedItem) -> tuple[int, int]:
    return len(item.body), item.size


def _change_sizes(old: bytes | None, new: bytes | None) -> tuple[int, int]:
    latest = new or old or b"{}"
    return len(old or b"") + len(new or b"") or len(latest), item_size(decode_item(latest))
