"""Rows of the catalog about archives, backups and restores. They are stored as JSON (`json_rows`).

Times that end in `_ms` are Unix milliseconds of a wall clock. Those that end in `_us` are microseconds of the
partitions' hybrid logical clocks, which order changes.
"""

from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

from catalog.json_rows import json_row_kind

SCHEDULED_PREFIX: Final = "scheduled-"
"""Begins the names of scheduled cluster backups, and of their parts."""

BackupType: TypeAlias = Literal["USER", "SYSTEM"]
BackupStatus: TypeAlias = Literal["CREATING", "AVAILABLE", "DELETED"]
RestoreStatus: TypeAlias = Literal["IN_PROGRESS", "COMPLETED", "FAILED"]

STUCK_MS: Final = 600_000
"""The age from which an unfinished backup, or a table being filled, can be deleted: the store may be gone."""
RECOVERY_DAYS_MAX: Final = 35
"""The longest recovery period, which is the default too, and the life of a system backup."""


@dataclass(frozen=True, slots=True)
class Window:
    """A time in which a table was archived without a gap.

    Attributes:
        folder: The folder of its objects in the store.
        earliest_us: The first moment that can be restored; 0 while a partition still lacks its first base copy.
        latest_us: The last moment that can be restored; 0 while `earliest_us` is.
        positions: A hash of the partitions' feed positions at `latest_us`. While they stay the same, the store's
            progress holds up to `latest_us` without being written again. Empty if they are not known.
        former_id: If the window is from before a key conversion, the id that the table had then; else 0.
        secret: The secret from which its keys were made; empty for plain keys.
    """

    folder: str
    earliest_us: int = 0
    latest_us: int = 0
    positions: str = ""
    former_id: int = 0
    secret: bytes = field(default=b"", repr=False)


@dataclass(frozen=True, slots=True)
class Span:
    """The times in (`after_us`, `until_us`], which a wrong clock has spoiled (`wrong_clocks.py`).

    Attributes:
        after_us: The last time that is right.
        until_us: The last one that is not.
        right_us: Stamps up to this one are from before the fault; 0 in a span of 1.0.0rc2.
        is_narrowed: Whether `after_us` is as late as the changes in the store allow.
        stood_us: While it is undecided whether the clock is behind: the latest time before it fell. Else 0.
        fall_us: By how much it fell then.
    """

    after_us: int
    until_us: int
    right_us: int = 0
    is_narrowed: bool = False
    stood_us: int = 0
    fall_us: int = 0


@dataclass(frozen=True, slots=True)
class Leap:
    """Two stamps of a table with no round between them: the cluster was stopped, or its clock has jumped ahead."""

    from_us: int
    to_us: int

    @property
    def length_us(self) -> int:
        """The time between the two."""
        return self.to_us - self.from_us


@dataclass(frozen=True, slots=True)
class RegionPeriod:
    """The recovery period that one region has set for a strong table, and the TableId of its replica.

    `version` is the replica row's `recovery_version`.
    """

    region: str
    table_uuid: str
    days: int
    version: int = 0


@dataclass(frozen=True, slots=True)
class ArchiveRow:
    """A table's archive in the store. The row stays, also beyond the table, until the store has nothing of it.

    Routers set `period_days` and `enabled_ms`; the acting admin does the rest.

    Attributes:
        table_id: The table's id.
        table_name: Its name.
        table_uuid: Its TableId.
        period_days: How far back it can be restored; 0: recovery to a point in time is off.
        enabled_ms: When that was last switched on.
        windows: The oldest first. The table's own row names the one that is being written.
        trouble: Why the newest window does not move on; empty while it does.
        periods: In the stretch cluster, what each region has set. `period_days` is the longest of them.
        spoiled: The times that cannot be restored because a clock was wrong.
        successor_id: After a key conversion, the table's new id, whose row offers the windows (`key_conversions`).
        leaps: The recent leaps of its stamps, the oldest first.
        clock_us: While a span is undecided, the cluster's time at the last round; else 0.
    """

    table_id: int
    table_name: str
    table_uuid: str
    period_days: int = 0
    enabled_ms: int = 0
    windows: tuple[Window, ...] = ()
    trouble: str = ""
    version: int = 1
    periods: tuple[RegionPeriod, ...] = ()
    spoiled: tuple[Span, ...] = ()
    successor_id: int = 0
    leaps: tuple[Leap, ...] = ()
    clock_us: int = 0

    def window(self, folder: str) -> Window | None:
        """Return the window with this folder, if the row has it."""
        return next((each for each in self.windows if each.folder == folder), None)


@dataclass(frozen=True, slots=True)
class BackupRow:
    """A backup: a moment of a table, whose objects stay for as long as this row.

    Attributes:
        backup_id: The last part of its ARN.
        name: As the client gave it; not unique.
        table_id: The table's id.
        table_name: Its name.
        table: Its description when the backup was asked for (`json_rows.table_text`).
        created_ms: When it was asked for.
        backup_type: SYSTEM for the one that a deleted table leaves.
        status: A DELETED backup is gone for clients; the row goes when its manifest has.
        expires_ms: When it is deleted by itself; 0: never.
        at_us: The moment; 0 until that is chosen. Later writes are not in the backup.
        item_count: The table's approximate item count at that moment.
        size_bytes: Its approximate size, by DynamoDB's rule.
        manifest: Key of its manifest, once it is AVAILABLE. In a copy of a cluster that lies under the original's
            store prefix.
        cluster_backup: Id of the cluster backup that it belongs to, and that alone deletes it; empty: none.
        failure: Why it is DELETED without ever having been AVAILABLE. The row then stays until `expires_ms`.
    """

    backup_id: str
    name: str
    table_id: int
    table_name: str
    table: str
    created_ms: int
    backup_type: BackupType = "USER"
    status: BackupStatus = "CREATING"
    expires_ms: int = 0
    at_us: int = 0
    item_count: int = 0
    size_bytes: int = 0
    manifest: str = ""
    version: int = 1
    cluster_backup: str = ""
    failure: str = ""

    @property
    def is_scheduled(self) -> bool:
        """Whether the schedule has made it."""
        return bool(self.cluster_backup) and self.name.startswith(SCHEDULED_PREFIX)

    @property
    def shown_type(self) -> str:
        """The API's `BackupType`. As on AWS, what a schedule makes and deletes is not listed among a user's."""
        return "AWS_BACKUP" if self.is_scheduled else self.backup_type


@dataclass(frozen=True, slots=True)
class Moment:
    """A reference to the state of a table that is to be read from the store.

    Attributes:
        table_id: The table's id, if this cluster archives it; 0 for another cluster's.
        at_us: The moment; 0: that of the call, which has every write that was acknowledged before.
        folder: The window's folder; empty until that is known.
        backup: Key of a backup's manifest, instead of a folder.
        accepts_loss: Whether to go on with what is there when objects are missing or damaged.
        call_us: The moment of the call, if the partitions have named it during the call.
    """

    table_id: int
    at_us: int = 0
    folder: str = ""
    backup: str = ""
    accepts_loss: bool = False
    call_us: int = 0

    @property
    def is_fixed(self) -> bool:
        """Whether the store is known to have this moment."""
        return bool(self.backup or (self.folder and self.at_us))


@dataclass(frozen=True, slots=True)
class RestoreRow:
    """A restore into a new table, while it runs and for some time after.

    Attributes:
        table_id: The new table's id.
        table_name: Its name.
        moment: What it is to hold.
        source_table_arn: The ARN of the source table.
        started_ms: When it was asked for.
        source_backup_arn: The ARN of the source backup; empty for a point in time.
        status: After FAILED the new table is deleted.
        ended_ms: When it ended; 0 before.
        item_count: Items written so far.
        size_bytes: Their size, by DynamoDB's rule.
        failure: Why it failed.
        losses: Which items and seconds the store lacks, a sentence each.
        stretch_moment: If the source is in the stretch cluster, its moment there. `moment` then has only the time.
        left_out: The source's items that erasures have kept out of the table so far.
    """

    table_id: int
    table_name: str
    moment: Moment
    source_table_arn: str
    started_ms: int
    source_backup_arn: str = ""
    status: RestoreStatus = "IN_PROGRESS"
    ended_ms: int = 0
    item_count: int = 0
    size_bytes: int = 0
    failure: str = ""
    losses: tuple[str, ...] = ()
    version: int = 1
    stretch_moment: Moment | None = None
    left_out: int = 0

    @property
    def source_name(self) -> str:
        """The name of the source table."""
        return self.source_table_arn.rpartition("/")[2]


def row_name(table_id: int) -> str:
    """The sort key of a table's `ArchiveRow`, and of its `RestoreRow`."""
    return f"{table_id:020d}"


ARCHIVE_ROWS: Final = json_row_kind("archive", ArchiveRow, lambda row: row_name(row.table_id))
BACKUP_ROWS: Final = json_row_kind("backup", BackupRow, lambda row: row.backup_id)
RESTORE_ROWS: Final = json_row_kind("restore", RestoreRow, lambda row: row_name(row.table_id))
