"""The record of a verification: which backup of which cluster, when, and with what result."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from admin.control.cluster_backups.context import BackupContext
from admin.control.cluster_backups.listings import shown_omissions
from admin.control.cluster_backups.subjects import Subject, subject_key
from catalog.backups.rows import ArchiveRow, BackupRow
from catalog.backups.verifications import VerificationRow
from catalog.cluster_backups.rows import UNREADABLE, ClusterBackupRow
from datamodel.formatting import iso_time_ms
from proto import admin_pb2
from runtime.archive.formats import Damaged
from runtime.archive.verifications import INTERRUPTED, result_of, shortcomings
from runtime.objects.store import StoreError

PROBLEMS_RECORDED: Final = 10


class Evidence:
    """Makes records, and hands each one that has ended to `keep`, which writes it into the audit trail."""

    def __init__(
        self, context: BackupContext, keep: Callable[[admin_pb2.Verification], None]
    ) -> None:
        self._context = context
        self._keep = keep
        self._kept_ms: dict[str, int] = {}  # when the schedule last judged each cluster backup

    def begin(
        self, cluster: str, subject: Subject | None, *, is_scheduled: bool = False
    ) -> admin_pb2.Verification:
        """Return the record of a reading that begins now. It counts as interrupted until `judge` has seen it."""
        record = admin_pb2.Verification(
            cluster=cluster,
            started=iso_time_ms(self._context.now_ms()),
            result=INTERRUPTED,
            is_scheduled=is_scheduled,
        )
        if isinstance(subject, ArchiveRow):
            record.kind, record.table_name = "continuous backup", subject.table_name
        elif subject is not None:
            record.kind = "cluster backup"
            record.backup_id, record.backup_name = subject.backup_id, subject.name
            record.backup_time = iso_time_ms(subject.at_us // 1000)
            if isinstance(subject, BackupRow):
                record.kind, record.table_name = "table backup", subject.table_name
        return record

    @contextmanager
    def kept(self, record: admin_pb2.Verification) -> Iterator[None]:
        """Keep a record when the block ends, however it ends."""
        try:
            yield
        except (StoreError, Damaged) as error:
            judge(record, [unreadable(error)])
            raise
        except Exception as error:
            record.problems.append(str(error))
            raise
        finally:
            self.end(record)

    def end(self, record: admin_pb2.Verification) -> None:
        """Keep a record as it is."""
        record.ended = iso_time_ms(self._context.now_ms())
        self._keep(record)

    def begin_scheduled(self, subject: Subject) -> admin_pb2.Verification:
        """Begin the record of a scheduled reading. That of a table of a cluster backup names the cluster backup."""
        whole = self._whole_of(subject)
        return self.begin(self._context.store_prefix, whole or subject, is_scheduled=True)

    def end_scheduled(
        self,
        record: admin_pb2.Verification,
        subject: Subject,
        found: admin_pb2.Verified,
        *,
        had_failed: bool,
    ) -> None:
        """Keep the record of a scheduled reading that has ended.

        The schedule reads a cluster backup in pieces. It gets a record when one fails or heals, and when all have
        been read since its last record. That record begins with the oldest of their readings.
        """
        results = [found]
        if (whole := self._whole_of(subject)) is not None:
            view = self._context.catalog.view
            parts = (
                r for r in view.rows(BackupRow).values() if r.cluster_backup == whole.backup_id
            )
            pieces: list[Subject] = [whole, *parts]
            others = [each for each in pieces if subject_key(each) != subject_key(subject)]
            rows = [view.rows(VerificationRow).get(subject_key(each)) for each in others]
            now_ms = self._context.now_ms()
            oldest_ms = min((row.verified_ms if row else 0 for row in rows), default=now_ms)
            if not found.problems:
                if oldest_ms <= (0 if had_failed else self._kept_ms.get(whole.backup_id, 0)):
                    return
                record.started = min(record.started, iso_time_ms(oldest_ms))
            wholes = view.rows(ClusterBackupRow)
            self._kept_ms = {key: ms for key, ms in self._kept_ms.items() if key in wholes}
            self._kept_ms[whole.backup_id] = now_ms
            results += (
                admin_pb2.Verified(
                    table_name=getattr(each, "table_name", ""), problems=row.problems
                )
                for each, row in zip(others, rows, strict=True)
                if row is not None
            )
            results.append(admin_pb2.Verified(omissions=shown_omissions(whole.left_out)))
        judge(record, results)
        self.end(record)

    def _whole_of(self, subject: Subject) -> ClusterBackupRow | None:
        if isinstance(subject, BackupRow):
            return self._context.catalog.view.rows(ClusterBackupRow).get(subject.cluster_backup)
        return subject if isinstance(subject, ClusterBackupRow) else None


def judge(record: admin_pb2.Verification, results: Sequence[admin_pb2.Verified]) -> None:
    """Give a record the result of a reading that has ended."""
    record.result = result_of(results)
    record.problems.extend(shortcomings(results)[:PROBLEMS_RECORDED])
    if not record.backup_time and (at_ms := max((each.at_ms for each in results), default=0)):
        record.backup_time = iso_time_ms(at_ms)


def unreadable(error: StoreError | Damaged) -> admin_pb2.Verified:
    """Return the result of a reading that the store has ended."""
    return admin_pb2.Verified(problems=[f"{UNREADABLE}: {error}"])
