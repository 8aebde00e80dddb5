"""How fast backups must be read for their verifications to end in time. Pure."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final

from admin.control.cluster_backups.subjects import Subject
from catalog.backups.rows import ArchiveRow, BackupRow

RATE_BYTES_MIN: Final = 4 << 20
"""Bytes a second that are read even if less would do."""
HURRY: Final = 10
"""What is late gets this fraction of the usual time, so that a backlog does not lift the limit altogether."""


def sizes_of(offered: Mapping[str, Subject]) -> dict[str, int]:
    """Return about how many bytes each subject has. An archive counts as its table's newest backup."""
    backups = [each for each in offered.values() if isinstance(each, BackupRow)]
    newest = {row.table_id: row.size_bytes for row in sorted(backups, key=lambda r: r.created_ms)}

    def size(subject: Subject) -> int:
        if isinstance(subject, ArchiveRow):
            return newest.get(subject.table_id, 0)
        return subject.size_bytes if isinstance(subject, BackupRow) else 0

    return {key: size(subject) for key, subject in offered.items()}


def pace(work: Iterable[tuple[int, float]], allowed_s: float) -> float:
    """Return the bytes a second with which each subject is verified within `allowed_s` of becoming due.

    Args:
        work: In the order of reading, each subject's unread bytes, and for how many seconds it has been due.
        allowed_s: More than 0.
    """
    rate, size_bytes = float(RATE_BYTES_MIN), 0
    for unread_bytes, due_s in work:
        size_bytes += unread_bytes
        rate = max(rate, size_bytes / max(allowed_s - max(due_s, 0), allowed_s / HURRY))
    return rate


def needed_rate(offered: Mapping[str, Subject], interval_s: float, backup_interval_s: float) -> int:
    """Return the bytes a second below which verifications fall behind for good.

    Every subject is read in each `interval_s`, and a scheduled backup before the next one is due.
    """
    sizes, wholes = sizes_of(offered), Counter[str]()
    for subject in offered.values():
        if isinstance(subject, BackupRow) and subject.cluster_backup:
            wholes[subject.cluster_backup] += subject.size_bytes
    for_new = wholes[max(wholes)] / backup_interval_s if wholes and backup_interval_s else 0
    return int(max(sum(sizes.values()) / interval_s, for_new))
