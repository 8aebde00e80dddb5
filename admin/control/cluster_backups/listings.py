"""Archives, backups and restores as the admin service shows them. Pure."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from admin.control.cluster_backups.backup_jobs import archived_from_us
from admin.control.cluster_backups.choice import Holdings
from admin.control.cluster_backups.stored import PlannedTable
from admin.control.cluster_backups.subjects import (
    failed_verifications,
    parts_by_whole,
    verified_ms,
    whole_verified_ms,
)
from catalog.backups.key_conversions import KEYS_CONVERTED
from catalog.backups.rows import ArchiveRow, BackupRow, RestoreRow, row_name
from catalog.backups.times import restorable
from catalog.cluster_backups.omissions import Omission
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow, Stage
from catalog.strong_tables.archives import ITEMS_MOVED
from catalog.tables.system_tables import is_system
from datamodel.wording import some
from proto import admin_pb2
from runtime.cluster.catalog_view import CatalogView

PART_BYTES: Final = 1 << 20
"""A listing is sent in parts of about this size."""
STATUS_FAILURES_MAX: Final = 20
"""Maximum number of failed verifications in the cluster's status. A listing has all."""


def archive_state(name: str, row: ArchiveRow | None, now_ms: int) -> admin_pb2.ArchiveState:
    """Return the state of a local table's archive. The times are those of DescribeContinuousBackups."""
    state = admin_pb2.ArchiveState(table_name=name)
    if row is not None:
        state.period_days, state.trouble = row.period_days, row.trouble
        if row.period_days and any(window.latest_us for window in row.windows):
            state.earliest_ms, state.latest_ms = restorable(row, now_ms)
            state.lag_ms = max(now_ms - state.latest_ms, 0)
    return state


def troubled_archives(view: CatalogView, now_ms: int) -> list[admin_pb2.ArchiveState]:
    """Return the archives that make no progress, for `quorate status`."""
    rows = view.rows(ArchiveRow).values()
    return [
        archive_state(row.table_name, row, now_ms)
        for row in sorted(rows, key=lambda row: row.table_name)
        if row.trouble not in ("", ITEMS_MOVED, KEYS_CONVERTED)
        and row.table_id in view.tables_by_id
    ]


def shown_omissions(omissions: Iterable[Omission]) -> list[admin_pb2.Omission]:
    """Return omissions as messages of the admin service."""
    return [
        admin_pb2.Omission(
            kind=each.kind, name=each.name, reason=each.reason, is_accepted=each.is_accepted
        )
        for each in omissions
    ]


def cluster_backup(
    row: ClusterBackupRow, parts: Sequence[BackupRow], troubles: Iterable[str] = ()
) -> admin_pb2.ClusterBackup:
    """A cluster backup with the backups of its tables, and what holds their archives up."""
    return admin_pb2.ClusterBackup(
        backup_id=row.backup_id,
        name=row.name,
        status=row.status,
        at_ms=row.at_us // 1000,
        tables=len(parts),
        tables_done=sum(part.status == "AVAILABLE" for part in parts),
        item_count=sum(part.item_count for part in parts),
        size_bytes=sum(part.size_bytes for part in parts),
        master_key_id=row.master_key_id,
        trouble=row.trouble or some(troubles),
        notes=row.notes,
        omissions=shown_omissions(row.left_out),
    )


def own_cluster_backups(
    view: CatalogView, rows: Iterable[ClusterBackupRow]
) -> Iterator[admin_pb2.ClusterBackup]:
    """Cluster backups of this cluster."""
    parts, archives = parts_by_whole(view.rows(BackupRow).values()), view.rows(ArchiveRow)
    for row in rows:
        waiting = [each for each in parts[row.backup_id] if each.status == "CREATING"]
        found = (archives.get(row_name(each.table_id)) for each in waiting)
        troubles = [f"{each.table_name}: {each.trouble}" for each in found if each and each.trouble]
        shown = cluster_backup(row, parts[row.backup_id], troubles)
        shown.tables_done += sum(archived_from_us(view, each.table_id) > 0 for each in waiting)
        shown.verified_ms = whole_verified_ms(view, row, parts[row.backup_id])
        yield shown


def restore(order: RestoreOrderRow) -> admin_pb2.Restore:
    """Describe a run of `quorate restore`."""
    return admin_pb2.Restore(
        restore_id=order.restore_id,
        source=order.source,
        status=order.status if order.restore_id else "PLANNED",
        started_ms=order.started_ms,
        tables=len(order.stages),
        tables_done=order.stages.count(Stage.DONE),
        tables_failed=order.stages.count(Stage.FAILED),
        trouble=order.trouble or "; ".join(order.failures),
        notes=order.notes,
        omissions=shown_omissions(order.omissions),
    )


def restore_listing(
    view: CatalogView, order: RestoreOrderRow, planned: Sequence[PlannedTable] = ()
) -> admin_pb2.BackupListing:
    """One restore, with its tables as they are planned, or else as far as they have begun."""
    rows = (view.rows(RestoreRow).get(row_name(table_id)) for table_id in order.table_ids)
    tables = [
        admin_pb2.TableRestore(
            table_name=each.name,
            source=each.backup_arn or each.source_arn,
            status="WAITING",
            at_ms=each.at_ms,
        )
        for each in planned
    ] or [_table_restore(row) for row in rows if row is not None]
    return admin_pb2.BackupListing(restores=[restore(order)], table_restores=tables)


def own_listing(view: CatalogView, now_ms: int) -> admin_pb2.BackupListing:
    """List the archives, backups and restores in this cluster's catalog."""
    archives = []
    for name, table in sorted(view.tables.items()):
        if not is_system(table):
            row = view.rows(ArchiveRow).get(row_name(table.table_id))
            if table.is_remote:
                days = 0 if row is None else row.period_days
                archives.append(
                    admin_pb2.ArchiveState(table_name=name, period_days=days, is_strong=True)
                )
                continue
            archives.append(archive_state(name, row, now_ms))
            archives[-1].verified_ms = verified_ms(view, row)
    backups = parts_by_whole(view.rows(BackupRow).values())[""]
    return admin_pb2.BackupListing(
        archives=archives,
        backups=[_table_backup(row, verified_ms(view, row)) for row in backups],
        problems=[
            f"backup {row.name} ({row.backup_id}) of {row.table_name} FAILED: {row.failure}"
            for _, row in sorted(view.rows(BackupRow).items())
            if row.failure
        ],
        failed_verifications=failed_verifications(view),
        cluster_backups=own_cluster_backups(
            view, (row for _, row in sorted(view.rows(ClusterBackupRow).items()))
        ),
        restores=[restore(order) for _, order in sorted(view.rows(RestoreOrderRow).items())],
        table_restores=[_table_restore(row) for _, row in sorted(view.rows(RestoreRow).items())],
    )


def foreign_listing(holdings: Holdings, now_ms: int) -> admin_pb2.BackupListing:
    """List what the store has of another cluster. The times of a table are those of its newest window."""
    parts, archives = parts_by_whole(holdings.backups), []
    for row, table in sorted(holdings.archives, key=lambda each: each.table.name):
        state = admin_pb2.ArchiveState(table_name=table.name, period_days=row.period_days)
        if windows := [window for window in row.windows if window.latest_us]:
            state.earliest_ms = -(-windows[-1].earliest_us // 1000)
            state.latest_ms = windows[-1].latest_us // 1000
            state.lag_ms = max(now_ms - state.latest_ms, 0)
        archives.append(state)
    wholes = [cluster_backup(row, parts.pop(row.backup_id, [])) for row in holdings.cluster_backups]
    return admin_pb2.BackupListing(
        archives=archives,
        # The parts of a cluster backup that was never finished are backups of their tables all the same.
        backups=[_table_backup(row) for rows in parts.values() for row in rows],
        cluster_backups=wholes,
        problems=holdings.problems,
    )


def in_parts(listing: admin_pb2.BackupListing) -> Iterator[admin_pb2.BackupListing]:
    """Split a listing into messages that gRPC carries whatever the size of the whole."""
    part, size = admin_pb2.BackupListing(cluster=listing.cluster), 0
    for field, values in listing.ListFields():
        for value in () if isinstance(values, str) else values:
            getattr(part, field.name).append(value)
            size += len(value) if isinstance(value, str) else value.ByteSize()
            if size >= PART_BYTES:
                yield part
                part, size = admin_pb2.BackupListing(), 0
    yield part


def _table_backup(row: BackupRow, whole_at_ms: int = 0) -> admin_pb2.TableBackup:
    return admin_pb2.TableBackup(
        backup_id=row.backup_id,
        name=row.name,
        table_name=row.table_name,
        backup_type=row.backup_type,
        status=row.status,
        at_ms=row.at_us // 1000,
        expires_ms=row.expires_ms,
        verified_ms=whole_at_ms,
        item_count=row.item_count,
        size_bytes=row.size_bytes,
    )


def _table_restore(row: RestoreRow) -> admin_pb2.TableRestore:
    return admin_pb2.TableRestore(
        table_name=row.table_name,
        source=row.source_backup_arn or row.source_table_arn,
        status=row.status,
        at_ms=row.moment.at_us // 1000,
        started_ms=row.started_ms,
        item_count=row.item_count,
        size_bytes=row.size_bytes,
        failure=row.failure,
        losses=row.losses,
        left_out=row.left_out,
    )
