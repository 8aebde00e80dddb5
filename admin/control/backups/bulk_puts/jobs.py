"""The steps of a bulk put.

    BEGIN  list the input, and check it against the limits
    FILL   write the items (`filling.py`)
    CLOSE  write reports and manifest (`output.py`)

Each attempt at the first two begins a run by writing its number into the job. An earlier run, of an admin that has
lost its lease, finds that at its next checkpoint and stops. Nobody knows the request ids of its last puts, so its
successor waits until these cannot arrive any more.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from admin.control.backups.bucket_failures import (
    KEY_INACCESSIBLE,
    REFUSALS,
    Failure,
    failure_of,
    open_bucket,
)
from admin.control.backups.bulk_puts.filling import CANCELLED, VERDICTS, Filling, Run
from admin.control.backups.bulk_puts.notes import Notes, NotesLost
from admin.control.backups.bulk_puts.output import write_manifest, write_report
from admin.control.backups.loads import Loads
from admin.control.backups.long_steps import LongSteps
from admin.control.backups.sources import OBJECTS_MAX
from admin.control.backups.store_prefix import StorePrefix
from admin.control.jobs import Handler
from catalog.backups.bulk_puts import BulkRow, BulkStatus, Place, Tally
from catalog.job_kinds import BULK_PUT, JobKind, Step
from catalog.rows import JobRow
from datamodel.files.bulk_reports import CONDITION_CHECK_FAILURE, operation_folder
from runtime.cluster.catalog import (
    CatalogClient,
    RowWrite,
    WriteConflict,
    remove,
    unchanged,
    update,
)
from runtime.cluster.key_gate import key_refusal
from runtime.objects.store import Bucket, Buckets, Listed, ObjectStore, StoreUnavailable

log = logging.getLogger(__name__)

OBJECT_BYTES_MAX: Final = 5 << 30
INPUT_BYTES_MAX: Final = {"STANDARD": 100 << 30, "ACCELERATED": 1 << 40}
"""DynamoDB's limits on the stored size of the input. Above them nothing is written."""
WRITE_ATTEMPTS_MAX: Final = 5
"""Maximum attempts to write the row. Besides the job, only one cancellation writes it."""


class BulkPutJobs:
    """Handles the jobs of bulk puts."""

    def __init__(
        self,
        catalog: CatalogClient,
        loads: Loads,
        long_steps: LongSteps,
        prefix: StorePrefix,
        buckets: Buckets | None,
        account_id: str,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
    ) -> None:
        """Create. Without `buckets` every bulk put fails, and says why."""
        self._catalog = catalog
        self._loads = loads
        self._long_steps = long_steps
        self._prefix = prefix
        self._buckets = buckets
        self._account_id = account_id
        self._now = now
        self._wall_clock = wall_clock

    def handlers(self) -> dict[JobKind, Handler]:
        """The handler, by its kind of job."""
        return {BULK_PUT: self._advance}

    async def _advance(self, job: JobRow) -> JobRow | None:
        row = await self._catalog.fetch(BulkRow, str(job.args["operation"]))
        if row is None or row.ended_ms:
            await self._catalog.write([remove(job)])
            return None
        try:
            if job.step == Step.BEGIN:
                return await self._list(await self._begin_run(job), row)
            if job.step == Step.CLOSE:
                await self._close(job, row)
                return None
            if row.status == "CANCELLING":  # it needs no turn to stop
                job = await self._take_over(job)
                return await self._go_to(Step.CLOSE, job, lambda row: _failed(row, CANCELLED))
            with self._long_steps.turn():
                return await self._fill(await self._take_over(job))
        except NotesLost as lost:
            text = f"Manifest is not available. The backup store has lost the progress: {lost}"
            await self._end(job, Failure("InternalServerError", text))
            return None

    # --- steps ---

    async def _list(self, job: JobRow, row: BulkRow) -> JobRow | None:
        objects: list[Listed] = []
        failure = CANCELLED if row.status == "CANCELLING" else None
        try:
            if failure is None:
                async for each in self._open(row.source).objects(row.source.prefix):
                    objects.append(each)
                    if len(objects) > OBJECTS_MAX:
                        break
                failure = _above_limits(row, objects)
        except REFUSALS as error:
            failure = failure_of(error)
        if failure is not None:
            await self._end(job, failure)
            return None
        run = int(job.args["run"])
        await Notes(self._prefix, row.operation_id).write_listing(run, objects)
        total = sum(each.size_bytes for each in objects)
        listed = replace(job, args={**job.args, "listing": run})
        return await self._go_to(Step.FILL, listed, lambda row: replace(row, total_bytes=total))

    async def _fill(self, job: JobRow) -> JobRow:
        # Read after the run has begun: until then the earlier one may have stored a tally.
        row = await self._row(job)
        notes = Notes(self._prefix, row.operation_id)
        objects = await notes.listing(int(job.args["listing"]))
        run = Run(int(job.args["run"]), notes, partial(self._commit, job))
        filling = Filling(row, run, self._catalog.view, self._loads, self._now)
        failure: Failure | None
        try:
            store = self._open(row.source)
        except REFUSALS as error:
            failure = failure_of(error)
        else:
            failure = await filling.fill(store, objects)
        return await self._go_to(Step.CLOSE, job, lambda row: _failed(row, failure))

    async def _close(self, job: JobRow, row: BulkRow) -> None:
        refusal = key_refusal(self._catalog.view, row.table_id)
        if refusal and CONDITION_CHECK_FAILURE in row.output_types:
            # That report shows items of the table.
            await self._end(job, Failure(KEY_INACCESSIBLE, f"Manifest is not available. {refusal}"))
            return
        notes = Notes(self._prefix, row.operation_id)
        folder = operation_folder(row.output.prefix, self._account_id, row.operation_id)
        objects = await notes.listing(int(job.args["listing"]))
        failure = None
        try:
            store = self._open(row.output)
            for output_type in row.output_types:
                await write_report(store, folder, output_type, row, notes)
            await write_manifest(store, folder, row, notes, objects)
        except REFUSALS as error:
            code, message = failure_of(error)
            failure = Failure(code, f"Manifest is not available. {message}")
        await self._end(job, failure)

    def _open(self, place: Place) -> ObjectStore:
        bucket = Bucket(place.bucket, place.owner, place.sse_algorithm, place.sse_key_id)
        return open_bucket(self._buckets, bucket, self._account_id)

    # --- the rows ---

    async def _begin_run(self, job: JobRow) -> JobRow:
        version = job.version + 1
        claimed = replace(job, args={**job.args, "run": version}, version=version)
        await self._catalog.write([update(claimed)])
        return claimed

    async def _take_over(self, job: JobRow) -> JobRow:
        """Begin a run of `Step.FILL`, once the puts of earlier runs can no longer arrive."""
        claimed = await self._begin_run(job)
        if job.args["run"] != job.args["listing"]:
            await self._loads.wait_out()
        return claimed

    async def _commit(self, job: JobRow, tally: Tally) -> None:
        await self._change(job, unchanged(job), lambda row: replace(row, tally=tally))

    async def _go_to(self, step: Step, job: JobRow, change: Callable[[BulkRow], BulkRow]) -> JobRow:
        following = replace(job, step=step, version=job.version + 1)
        await self._change(job, update(following), change)
        return following

    async def _end(self, job: JobRow, failure: Failure | None) -> None:
        now_ms = int(self._wall_clock() * 1000)
        row = await self._change(
            job, remove(job), lambda row: _ended(_failed(row, failure), now_ms)
        )
        if row.status == "FAILED":
            log.warning(
                "bulk put failed", extra={"table": row.table_name, "code": row.failure_code}
            )
        if job.step != Step.BEGIN:
            with suppress(StoreUnavailable):  # `OldRecords` deletes them later
                await Notes(self._prefix, row.operation_id).delete()

    async def _change(
        self, job: JobRow, job_write: RowWrite, change: Callable[[BulkRow], BulkRow]
    ) -> BulkRow:
        """Change the row as it is now. Raises `WriteConflict` if the job is no longer as given."""
        for _ in range(WRITE_ATTEMPTS_MAX):
            row = await self._row(job)
            changed = replace(change(row), version=row.version + 1)
            try:
                await self._catalog.write([job_write, update(changed)])
            except WriteConflict as conflict:
                if 0 in conflict.failed:
                    raise
            else:
                return changed
        raise WriteConflict([1])

    async def _row(self, job: JobRow) -> BulkRow:
        row = await self._catalog.fetch(BulkRow, str(job.args["operation"]))
        if row is None:
            raise WriteConflict([1])
        return row


def _above_limits(row: BulkRow, objects: list[Listed]) -> Failure | None:
    if len(objects) > OBJECTS_MAX:
        return Failure(
            "S3ObjectsCountLimitExceeded",
            "You have reached the maximum number of objects allowed in a single bulk operation for the "
            f"specified prefix {row.source.prefix}, which is {OBJECTS_MAX}.",
        )
    if any(each.size_bytes > OBJECT_BYTES_MAX for each in objects):
        return Failure(
            "InputObjectTooLarge",
            "This bulk operation contains one or more input objects larger than the allowed per-object "
            f"size of {OBJECT_BYTES_MAX / 2**30:.1f} GB. Split those objects into smaller parts and retry.",
        )
    limit = INPUT_BYTES_MAX[row.tier]
    if sum(each.size_bytes for each in objects) > limit:
        return Failure(
            "SizeLimitExceeded",
            f"The input objects have more than {limit / 2**30:.1f} GB, the limit of the tier {row.tier}.",
        )
    return None


def _failed(row: BulkRow, failure: Failure | None) -> BulkRow:
    return (
        row if failure is None else replace(row, failure_code=failure.code, failure=failure.message)
    )


def _ended(row: BulkRow, now_ms: int) -> BulkRow:
    status: BulkStatus
    if row.status == "CANCELLING":
        status = "CANCELLED"
        if not row.failure_code:
            row = _failed(row, CANCELLED)
    elif row.failure_code:
        status = "FAILED"
    elif row.tally.verdict:
        status, row = (
            "FAILED",
            _failed(row, Failure(row.tally.verdict, VERDICTS[row.tally.verdict])),
        )
    else:
        status = "COMPLETED_WITH_ERRORS" if row.tally.failed_count else "COMPLETED"
    return replace(row, status=status, ended_ms=max(now_ms, row.started_ms))
