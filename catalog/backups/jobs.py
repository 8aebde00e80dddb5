"""The jobs that go with backups and restores, and who may rely on an archive."""

from collections.abc import Iterable
from typing import Final

from catalog.backups.rows import BackupRow, RestoreRow
from catalog.job_kinds import CREATE_BACKUP, RESTORE_TABLE
from catalog.rows import JobRow, NodeRow

READS_ARCHIVE: Final = "reads_archive"
"""The job argument that names a table id. While the job exists, nothing of that table's archive is deleted.

Write such a job together with `unchanged` of the `ArchiveRow` or `BackupRow` that offered its moment.
"""


def backup_id(now_ms: int, suffix: str) -> str:
    """The id of a backup, export, import or bulk operation that was asked for now; `suffix` is 8 hex digits."""
    return f"{now_ms:014d}-{suffix}"


def backup_job(row: BackupRow) -> JobRow:
    """The job that makes a backup."""
    args: dict[str, str | int] = {"backup_id": row.backup_id, READS_ARCHIVE: row.table_id}
    return CREATE_BACKUP.new((row.backup_id,), row.table_name, row.table_id, row.created_ms, args)


def restore_job(row: RestoreRow) -> JobRow:
    """The job that builds and fills a restored table, instead of the one that creates a table."""
    args = {READS_ARCHIVE: row.moment.table_id}
    return RESTORE_TABLE.new((row.table_id,), row.table_name, row.table_id, row.started_ms, args)


def why_no_archives(nodes: Iterable[NodeRow]) -> str:
    """Why the cluster with these current storage nodes cannot archive tables; empty if it can.

    A node without the store would not record changes while it leads, and nobody would notice the gap.
    """
    names = ", ".join(node.name for node in nodes if not node.can_archive)
    return names and f"storage nodes without --backup-store: {names}"
