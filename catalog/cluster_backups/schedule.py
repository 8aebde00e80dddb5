"""Decides when a scheduled cluster backup is due, which ones expire, and whether the schedule fails. Pure.

Backups are ordered by their sequence numbers. Their times cannot order them, since a wrong clock may have set one.
"""

from collections.abc import Iterator, Sequence, Set
from dataclasses import dataclass
from typing import Final, NamedTuple

from catalog.cluster_backups.omissions import DELETED, TABLE, Omission
from catalog.cluster_backups.rows import ClusterBackupRow
from datamodel.stored_times import is_in_future
from datamodel.wording import some, time_text

RETRY_MS: Final = 600_000
"""The time from the start of a backup that has failed to the next attempt, unless the next interval comes first."""
OVERDUE_INTERVALS: Final = 2
"""The age at which the last verified backup is too old. Its successor has had a whole interval by then."""


@dataclass(frozen=True, slots=True)
class ScheduledBackup:
    """A cluster backup that the schedule has begun.

    Attributes:
        row: Its row.
        is_verified: Whether it is finished, and it and all its tables were whole at their latest verifications.
        table_ids: Those of its tables that a backup made now should have too.
    """

    row: ClusterBackupRow
    is_verified: bool
    table_ids: Set[int]

    @property
    def missing(self) -> list[Omission]:
        """What the backup should have, and lacks."""
        return [each for each in self.row.left_out if not each.is_accepted]

    def replaces(self, older: "ScheduledBackup") -> bool:
        """Return whether this backup is verified, and has left out nothing that an older one has."""
        if not (self.is_verified and older.table_ids <= self.table_ids):
            return False
        lacked = {(each.kind, each.name) for each in older.missing}
        return all(each.kind == TABLE or (each.kind, each.name) in lacked for each in self.missing)


class Expiry(NamedTuple):
    """A backup that is to be deleted, and the later one that must still be there at that moment."""

    row: ClusterBackupRow
    successor: ClusterBackupRow


@dataclass(frozen=True, slots=True)
class BackupPolicy:
    """How often a cluster is backed up, and how long those backups are kept. A retention of 0 keeps them all.

    Each method takes all scheduled backups, the newest first.

    Attributes:
        is_retroactive: Whether the retention period also applies to backups that were begun under another. The
            default period does not, so that a start without the setting deletes nothing early.
    """

    interval_ms: int
    retention_ms: int
    is_retroactive: bool = True

    def is_due(self, backups: Sequence[ScheduledBackup], now_ms: int) -> bool:
        """Return whether a backup is to begin. Intervals count from the Unix epoch, so they do not drift."""
        last = next((each.row for each in backups if each.row.status != "DELETING"), None)
        if last is None or is_in_future(last.created_ms, now_ms):
            return True
        if last.status == "CREATING":
            return False
        if last.status == "FAILED" and now_ms - last.created_ms >= RETRY_MS:
            return True
        return last.created_ms // self.interval_ms < now_ms // self.interval_ms

    def expired(self, backups: Sequence[ScheduledBackup], now_ms: int) -> Iterator[Expiry]:
        """Yield the backups that are past retention and replaced, and unfinished ones that a later one outdates."""
        kept: list[ScheduledBackup] = []
        made_ms = now_ms
        for backup in backups:
            row = backup.row
            # A backup from the future is at least as old as the one that was made after it.
            made_ms = made_ms if is_in_future(row.created_ms, now_ms) else row.created_ms
            if row.status == "DELETING":
                continue
            successor = None
            retention_ms = self.retention_ms if self.is_retroactive else row.retention_ms
            if row.status != "AVAILABLE":
                successor = next((each for each in kept if each.row.status != "CREATING"), None)
            elif 0 < retention_ms <= now_ms - made_ms:
                successor = next((each for each in kept if each.replaces(backup)), None)
            if successor is None:
                kept.append(backup)
            else:
                yield Expiry(row, successor.row)

    def why_failing(self, backups: Sequence[ScheduledBackup], now_ms: int) -> str:
        """Return why the schedule does not do its work, for people; empty if it does."""
        ended = [each for each in backups if each.row.status in ("AVAILABLE", "FAILED")]
        if ended and (last := ended[0].row).status == "FAILED":
            return f"{last.name} has failed: {last.trouble}"
        for row in (each.row for each in backups):
            if row.trouble and row.status in ("CREATING", "DELETING"):
                return f"{row.name} stays {row.status}: {row.trouble}"
        if ended and (lacked := _lasting_omissions(*ended[:2])):
            return f"{ended[0].row.name} has left out {some(each.text for each in lacked)}"
        since_ms = now_ms
        for backup in backups:
            if not is_in_future(backup.row.created_ms, now_ms):
                since_ms = min(since_ms, backup.row.created_ms)
                if backup.is_verified:
                    break
        if now_ms - since_ms > OVERDUE_INTERVALS * self.interval_ms:
            return f"no backup begun after {time_text(since_ms)} is finished and verified"
        return ""


def _lasting_omissions(
    last: ScheduledBackup, before: ScheduledBackup | None = None
) -> list[Omission]:
    """Return what a backup lacks, apart from tables that came or went while it was made, which is no fault."""
    known = {*before.table_ids, *(each.table_id for each in before.missing)} if before else set()
    return [
        each
        for each in last.missing
        if each.kind != TABLE or (each.table_id in known and each.reason != DELETED)
    ]
