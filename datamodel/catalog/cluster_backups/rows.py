"""Rows of the catalog for `quorate backup` and `quorate restore`. What is too large for a row lies in the store."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Literal, TypeAlias

from datamodel.catalog.backups.rows import RestoreStatus
from datamodel.catalog.json_rows import json_row_kind

ClusterBackupStatus: TypeAlias = Literal["CREATING", "AVAILABLE", "FAILED", "DELETING"]


@dataclass(frozen=True, slots=True)
class ClusterBackupRow:
    """A backup of the cluster. The backups of its tables name it in `BackupRow.cluster_backup`.

    Attributes:
        backup_id: An id of the same form as that of a table's backup.
        name: Unique among the cluster's backups that are CREATING or AVAILABLE.
        created_ms: When it was asked for. Tables that were made later are not in it.
        home: The folder of the cluster that made it. A copy of that cluster inherits the row, but not the folder.
        status: A FAILED one keeps nothing in the store.
        at_us: The moment of all its tables; 0 until that is chosen.
        master_key_id: Fingerprint of the master key that decrypts its secrets; empty if it has none. During a
            rotation, KMS keys can need a second one: "A and B".
        trouble: Why it waits, or why it failed.
        notes: What it leaves out, a sentence each.
    """

    backup_id: str
    name: str
    created_ms: int
    home: str
    status: ClusterBackupStatus = "CREATING"
    at_us: int = 0
    master_key_id: str = ""
    trouble: str = ""
    notes: tuple[str, ...] = ()
    version: int = 1


class Stage(StrEnum):
    """The progress of one table of a restore. The letters are stored."""

    WAITING = "w"
    LOADING = "l"
    SETTLING = "s"
    """The table has its items, and its settings are being sent to its partitions."""
    DONE = "d"
    FAILED = "f"


@dataclass(frozen=True, slots=True)
class RestoreOrderRow:
    """One run of `quorate restore`. Its plan lies in the store, and each of its tables gets a `RestoreRow`.

    Attributes:
        restore_id: An id of the same form as that of a backup.
        source: What is restored, for people. Two orders for the same thing have the same text.
        started_ms: When it was asked for.
        stages: A `Stage` for each table of the plan, in its order.
        table_ids: The id of each; 0 while it has none.
        status: FAILED if the identities or any table failed. The other tables stay.
        options: The flags that it was given, to tell a repeated command from another one.
        trouble: Why it waits.
        failures: The first reasons why it failed, besides those in its tables' `RestoreRow`s.
        notes: What is not restored, and what follows from what is; a sentence each.
    """

    restore_id: str
    source: str
    started_ms: int
    stages: str
    table_ids: tuple[int, ...]
    status: RestoreStatus = "IN_PROGRESS"
    options: str = ""
    trouble: str = ""
    failures: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    version: int = 1


CLUSTER_BACKUP_ROWS: Final = json_row_kind(
    "cluster_backup", ClusterBackupRow, lambda row: row.backup_id
)
RESTORE_ORDER_ROWS: Final = json_row_kind(
    "restore_order", RestoreOrderRow, lambda row: row.restore_id
)
