"""Rows of the catalog for `quorate backup` and `quorate restore`. What is too large for a row lies in the store."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final, Literal, TypeAlias

from catalog.backups.rows import RestoreStatus
from catalog.cluster_backups.omissions import Omission, omissions_in_notes
from catalog.json_rows import json_row_kind
from catalog.row_kinds import RowKind

ClusterBackupStatus: TypeAlias = Literal["CREATING", "AVAILABLE", "FAILED", "DELETING"]

CLUSTER_BACKUPS_MAX: Final = 1000
"""Maximum number of cluster backups. A further one is refused."""
UNREADABLE: Final = "the store cannot be read"
"""Begins a verification's problem that is no damage, so that a new copy of the table would not repair it."""
_NEEDS_OMISSIONS: Final = "An admin of release 0.8.0 would not finish this restore."
"""A note in stored restores. It is left in a completed one only if its admin has skipped the services."""


@dataclass(frozen=True, slots=True)
class ClusterBackupRow:
    """A backup of the cluster. The backups of its tables name it in `BackupRow.cluster_backup`.

    Attributes:
        backup_id: An id of the same form as that of a table's backup.
        name: Unique among the cluster's backups that are CREATING or AVAILABLE.
        created_ms: When it was asked for. Tables that were made later are not in it.
        home: The store prefix of the cluster that made it. A copy of that cluster inherits the row, not the prefix.
        status: A FAILED one keeps nothing in the store.
        at_us: The moment of all its tables; 0 until that is chosen.
        master_key_id: Fingerprint of the master key that decrypts its secrets; empty if it has none. During a
            rotation, KMS keys can need a second one: "A and B".
        trouble: Why it waits, or why it failed.
        notes: Sentences about the tables that it leaves out. They count only without `omissions`.
        omissions: All that it leaves out. Read `left_out`.
        sequence: Its place among the backups of the schedule, from 1. It is 0 if an operator has asked for the
            backup, or an admin without schedules has rewritten the row. Such a backup never expires.
        retention_ms: The schedule's retention period when it was begun; 0 for none, or if it is not known.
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
    omissions: tuple[Omission, ...] = ()
    sequence: int = 0
    retention_ms: int = 0

    @property
    def left_out(self) -> tuple[Omission, ...]:
        """What it leaves out, from either field."""
        return self.omissions or tuple(omissions_in_notes(self.notes))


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
        notes: What follows from the restore, a sentence each.
        omissions: What it does not bring back, besides the tables that fail.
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
    omissions: tuple[Omission, ...] = ()

    @property
    def has_all_tables(self) -> bool:
        """Whether each of its tables is restored or has failed."""
        return set(self.stages) <= {Stage.DONE, Stage.FAILED}


def restored_table_ids(orders: Iterable[RestoreOrderRow], source: str) -> set[int]:
    """Return the ids of the tables that these runs have restored from one source."""
    return {
        table_id
        for order in orders
        if order.source == source
        for stage, table_id in zip(order.stages, order.table_ids, strict=True)
        if stage == Stage.DONE
    }


def _from_stored(order: RestoreOrderRow) -> RestoreOrderRow:
    """Return an order without the note `_NEEDS_OMISSIONS`, and with the omission that it stands for."""
    if _NEEDS_OMISSIONS not in order.notes:
        return order
    order = replace(order, notes=tuple(each for each in order.notes if each != _NEEDS_OMISSIONS))
    if order.status != "COMPLETED":
        return order
    reason = "the admin that ended the restore did not know them"
    skipped = Omission("functions, triggers, DAX clusters, dashboards and more", "", reason)
    return replace(order, omissions=(skipped,))


def _order_rows() -> RowKind[RestoreOrderRow]:
    plain = json_row_kind("restore_order", RestoreOrderRow, lambda row: row.restore_id)
    return replace(plain, parse=lambda item: _from_stored(plain.parse(item)))


CLUSTER_BACKUP_ROWS: Final = json_row_kind(
    "cluster_backup", ClusterBackupRow, lambda row: row.backup_id
)
RESTORE_ORDER_ROWS: Final = _order_rows()
