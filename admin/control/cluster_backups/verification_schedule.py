"""Verifies each backup and each table with recovery on periodically.

One subject is read at a time, at the rate that the due work needs (`verification_pace.py`), in a task
beside the admin's reconcilers. New subjects come first, and then the one whose turn has been due longest.
"""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

from admin.control.backups.composition import Backups
from admin.control.cluster_backups.context import BackupContext
from admin.control.cluster_backups.evidence import Evidence, unreadable
from admin.control.cluster_backups.subjects import Subject, failed_subjects, subject_key, subjects
from admin.control.cluster_backups.verification_pace import needed_rate, pace, sizes_of
from admin.control.cluster_backups.verifying import Verifier
from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.backups.rows import ArchiveRow, BackupRow
from catalog.backups.verifications import VerificationRow
from catalog.cluster_backups.rows import UNREADABLE
from datamodel.stored_times import is_in_future
from proto import admin_pb2
from runtime.cluster.catalog import CatalogUnavailable, WriteConflict, remove
from runtime.objects.store import StoreError, StoreUnavailable

log = logging.getLogger(__name__)

POLL_S: Final = 10.0
"""Interval for polling which subjects are due."""
AGAIN_S: Final = 3600.0
"""Delay before a failed verification is repeated, unless the regular interval is shorter."""
RETRY_S: Final = (5.0, 30.0, 120.0)
"""Pauses before a subject is read again while the store is unavailable. After the last, the verification fails."""
OBJECT_BYTES_MIN: Final = 16 << 10
"""What an object counts for at least, so that the rate also limits the requests to the store."""
ROWS_PER_WRITE: Final = 25


def due_subjects(
    offered: Mapping[str, Subject],
    rows: Mapping[str, VerificationRow],
    interval_s: float,
    now_ms: int,
) -> list[str]:
    """Return the keys of the subjects that are to be verified now, the most overdue first. Pure.

    Of new cluster backups, one that is partly verified comes first, and then the newest. So some are verified
    whole, and let older ones expire, even if they are made faster than they can be read.
    """
    begun = {_whole_of(subject) for key, subject in offered.items() if key in rows}

    def due_ms(key: str) -> float:
        return _due_ms(rows.get(key), interval_s, now_ms)

    def urgency(key: str) -> tuple[float, bool, bool, str]:
        whole = _whole_of(offered[key])
        return -due_ms(key), not whole, whole in begun, whole

    return sorted((key for key in offered if due_ms(key) <= now_ms), key=urgency, reverse=True)


def _due_ms(row: VerificationRow | None, interval_s: float, now_ms: int) -> float:
    """Return when a subject is to be verified again; 0 for a new one."""
    if row is None or is_in_future(row.verified_ms, now_ms):
        return 0
    return row.verified_ms + 1000 * (min(interval_s, AGAIN_S) if row.problems else interval_s)


def _whole_of(subject: Subject) -> str:
    """Return the id of the cluster backup that a subject is or belongs to; empty if there is none."""
    if isinstance(subject, ArchiveRow):
        return ""
    return subject.cluster_backup if isinstance(subject, BackupRow) else subject.backup_id


class VerificationSchedule(Reconciler):
    """The reconciler that starts verifications, and keeps the gauge of failures."""

    name = "backup_verifications"

    def __init__(
        self,
        context: BackupContext,
        verifier: Verifier,
        evidence: Evidence,
        tables: Backups,
        *,
        interval_s: float,
        backup_interval_s: float,
        rate_bytes: int | None,
        registry: CollectorRegistry,
    ) -> None:
        """Create. An `interval_s` of 0 verifies nothing. A `rate_bytes` of 0 is no limit; None follows the work."""
        self.schedule = Schedule(lambda: min(POLL_S, self._every_s or POLL_S))
        self._context = context
        self._verifier = verifier
        self._evidence = evidence
        self._tables = tables
        self._every_s = interval_s
        self._backup_interval_s = backup_interval_s
        self._rate_bytes = rate_bytes
        self._pace = 0.0
        self._reading, self._read_bytes = "", 0  # the subject's key, and how far it is
        self._task: asyncio.Task[None] | None = None
        self._failures = Gauge(
            "quorate_backup_verification_failures",
            "Tables and backups whose latest verification or read-back failed.",
            registry=registry,
        )

    async def reconcile(self) -> None:
        """Count the failures, begin to verify what is due, and remove the rows of subjects that are gone."""
        self._count_failures()
        catalog = self._context.catalog
        offered, rows = subjects(catalog.view), catalog.view.rows(VerificationRow)
        if self._task is not None and self._task.done():
            ended, self._task = self._task, None
            ended.result()
        if self._every_s and not self._tables.store_prefix.why_not:
            due = due_subjects(offered, rows, self._every_s, self._context.now_ms())
            if self._rate_bytes is None:
                self._pace = self._pace_for(due, offered)
            if due and self._task is None:
                self._task = asyncio.create_task(self._verify_each(due))
        gone = [row for key, row in rows.items() if key not in offered]
        if gone:
            await catalog.write([remove(row) for row in gone[:ROWS_PER_WRITE]])

    def too_slow(self) -> tuple[int, int] | None:
        """Return the configured and the needed bytes a second, if verifications cannot keep up."""
        if not (self._rate_bytes and self._every_s):
            return None
        offered = subjects(self._context.catalog.view)
        needed = needed_rate(offered, self._every_s, self._backup_interval_s)
        return (self._rate_bytes, needed) if needed > self._rate_bytes else None

    def _pace_for(self, due: Sequence[str], offered: Mapping[str, Subject]) -> float:
        """Return the rate that ends each verification within half an interval. The other half is for mishaps."""
        rows, now_ms = self._context.catalog.view.rows(VerificationRow), self._context.now_ms()
        sizes, work = sizes_of(offered), []
        for key in sorted(due, key=lambda key: key != self._reading):
            subject, size = offered[key], sizes[key]
            if key == self._reading:
                # A subject with many changes is larger than it has seemed. Expect as much again.
                size = size - self._read_bytes if size >= self._read_bytes else self._read_bytes
            made_ms = subject.enabled_ms if isinstance(subject, ArchiveRow) else subject.created_ms
            due_ms = _due_ms(rows.get(key), self._every_s, now_ms) or made_ms
            work.append((size, (now_ms - due_ms) / 1000))
        return pace(work, min(self._every_s, self._backup_interval_s or self._every_s) / 2)

    def forget(self) -> None:
        """Stop verifying, because another admin does it now."""
        self._failures.set(0)
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def stop(self) -> None:
        """End the verification that is under way."""
        task = self._task
        self.forget()
        if task is not None:
            await asyncio.gather(task, return_exceptions=True)

    def _count_failures(self) -> None:
        failed = {
            subject.table_id if isinstance(subject, ArchiveRow) else row.subject
            for subject, row in failed_subjects(self._context.catalog.view)
        }
        self._failures.set(len(failed | self._tables.publisher.unreadable))

    async def _verify_each(self, keys: Sequence[str]) -> None:
        """Verify subjects for a while. The next run then chooses again, so that new subjects get their turn."""
        now = asyncio.get_running_loop().time
        began_s, offered = now(), subjects(self._context.catalog.view)
        for key in keys:
            if key in offered:
                await self._verify(offered[key])
                self._count_failures()
            if now() - began_s >= POLL_S:
                break

    async def _verify(self, subject: Subject) -> None:
        view = self._context.catalog.view
        self._reading, self._read_bytes = subject_key(subject), 0
        before = view.rows(VerificationRow).get(subject_key(subject))
        had_failed = before is not None and bool(before.problems)
        record, found = self._evidence.begin_scheduled(subject), None
        try:
            try:
                read = await self._read(subject)
            except StoreError as error:
                found = unreadable(error)
                await self._verifier.record(subject, found.problems)
                return
            if read.problems and subject_key(subject) not in subjects(view):
                record.problems.append("it has expired, or was deleted, while it was being read")
                return
            found = read
            await self._verifier.record(subject, found.problems)
            if found.problems and before is not None and had_failed:
                await self._copy_anew(subject, before, found.problems)
        except (CatalogUnavailable, WriteConflict, NotYet) as error:
            log.debug("verification ended early", extra={"reason": str(error)})
        finally:
            self._reading = ""
            if found is None:
                self._evidence.end(record)
            else:
                self._evidence.end_scheduled(record, subject, found, had_failed=had_failed)

    async def _read(self, subject: Subject) -> admin_pb2.Verified:
        for pause_s in RETRY_S:
            try:
                return await self._verifier.read(subject, self._throttle)
            except StoreUnavailable:
                await asyncio.sleep(pause_s)
        return await self._verifier.read(subject, self._throttle)

    async def _copy_anew(
        self, subject: Subject, before: VerificationRow, problems: Sequence[str]
    ) -> None:
        """Give a table a new window if its archive is still broken: later times and backups would be lost too."""
        if not isinstance(subject, ArchiveRow) or before.problems[0].startswith(UNREADABLE):
            return
        # A window that has no times yet is the new copy.
        if subject.windows[-1].latest_us:
            await self._tables.reconciler.begin_anew(subject.table_id, problems[0])

    async def _throttle(self, objects: int, size_bytes: int) -> None:
        self._read_bytes += size_bytes
        if rate := self._rate_bytes or self._pace:
            await asyncio.sleep(max(size_bytes, objects * OBJECT_BYTES_MIN) / rate)
