"""What a cluster offers to restore and therefore verifies, and how the latest verification of each ended. Pure."""

from collections import defaultdict
from collections.abc import Iterable
from typing import TypeAlias

from catalog.backups.recovery import has_begun
from catalog.backups.rows import ArchiveRow, BackupRow
from catalog.backups.verifications import VerificationRow
from catalog.cluster_backups.rows import ClusterBackupRow
from proto import admin_pb2
from runtime.cluster.catalog_view import CatalogView

Subject: TypeAlias = ArchiveRow | BackupRow | ClusterBackupRow


def subject_key(subject: Subject) -> str:
    """Return the name of a subject's `VerificationRow`. Recovery that is switched on again is a new subject."""
    if isinstance(subject, ArchiveRow):
        return f"table/{subject.table_id}/{subject.enabled_ms}"
    kind = "backup" if isinstance(subject, BackupRow) else "cluster_backup"
    return f"{kind}/{subject.backup_id}"


def subjects(view: CatalogView) -> dict[str, Subject]:
    """Return the tables with times to restore, the finished backups and the finished cluster backups, by key."""
    found: list[Subject] = [
        row
        for row in view.rows(ArchiveRow).values()
        if row.period_days and row.table_id in view.tables_by_id and has_begun(row)
    ]
    found += (row for row in view.rows(BackupRow).values() if row.status == "AVAILABLE")
    found += (row for row in view.rows(ClusterBackupRow).values() if row.status == "AVAILABLE")
    return {subject_key(each): each for each in found}


def verified_ms(view: CatalogView, subject: Subject | None) -> int:
    """Return when a subject was found whole; 0 if it was not verified yet, or its latest verification failed."""
    row = None if subject is None else view.rows(VerificationRow).get(subject_key(subject))
    return 0 if row is None or row.problems else row.verified_ms


def parts_by_whole(rows: Iterable[BackupRow]) -> defaultdict[str, list[BackupRow]]:
    """Group the backups of tables by the id of their cluster backup, which is empty for those without one."""
    parts = defaultdict(list)
    for row in sorted(rows, key=lambda row: row.backup_id):
        if row.status != "DELETED":
            parts[row.cluster_backup].append(row)
    return parts


def whole_verified_ms(view: CatalogView, row: ClusterBackupRow, parts: Iterable[BackupRow]) -> int:
    """Return the earliest `verified_ms` of a cluster backup and the backups of its tables."""
    return min([verified_ms(view, row), *(verified_ms(view, each) for each in parts)])


def failed_subjects(view: CatalogView) -> list[tuple[Subject, VerificationRow]]:
    """Return the subjects whose latest verification failed, the most recent first."""
    rows = [row for row in view.rows(VerificationRow).values() if row.problems]
    rows.sort(key=lambda row: -row.verified_ms)
    offered = subjects(view) if rows else {}
    return [(offered[row.subject], row) for row in rows if row.subject in offered]


def failed_verifications(view: CatalogView) -> list[admin_pb2.FailedVerification]:
    """Return the failed verifications as messages of the admin service."""
    shown = []
    for subject, row in failed_subjects(view):
        table_name = "" if isinstance(subject, ClusterBackupRow) else subject.table_name
        shown.append(
            admin_pb2.FailedVerification(
                subject=title_of(subject),
                target=table_name if isinstance(subject, ArchiveRow) else subject.backup_id,
                table_name=table_name,
                verified_ms=row.verified_ms,
                problems=row.problems,
            )
        )
    return shown


def title_of(subject: Subject) -> str:
    """Name a subject in a sentence."""
    if isinstance(subject, ArchiveRow):
        return f"the continuous backup of {subject.table_name}"
    if isinstance(subject, BackupRow):
        return f"the backup {subject.name} of {subject.table_name}"
    return f"the cluster backup {subject.name}"
