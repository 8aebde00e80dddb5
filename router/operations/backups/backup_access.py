"""What operations on backups share: a backup's row, the moment of a call, and whether the cluster can make one."""

from catalog.backups.arns import Arn, backup_arn, backup_not_found
from catalog.backups.descriptions import is_there
from catalog.backups.jobs import why_no_archives
from catalog.backups.recovery import is_on
from catalog.backups.rows import ArchiveRow, BackupRow, row_name
from catalog.backups.wording import invalid_request
from catalog.strong_tables.archives import is_converting, is_shown_in
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ContinuousBackupsUnavailableError
from router.call import Call
from router.routing.clusters import Cluster
from router.tables.management import holder_of, left_s, now_ms
from runtime.archive.rounds import PRESENT_TIMEOUT_S, Rounds


def why_no_store(cluster: Cluster, call: Call) -> str:
    """Why a cluster can neither write archives nor restore them; empty if it can."""
    reason = why_no_archives(cluster.catalog.view.current_nodes())
    return (
        reason
        if cluster is call.services.regional
        else reason and f"in the stretch cluster, {reason}"
    )


def check_can_archive(table_name: str, cluster: Cluster, call: Call) -> None:
    """Raise `ContinuousBackupsUnavailableError` if a cluster cannot write archives, or must not yet."""
    if reason := why_no_store(cluster, call) or call.services.backup_hold():
        raise ContinuousBackupsUnavailableError(
            f"Backups are not available for the table: {table_name}: {reason}"
        )


async def check_can_keep_recovery(table: TableDescription, target: Cluster, call: Call) -> None:
    """Raise `ValidationError` if a conversion into a cluster would end a table's point-in-time recovery."""
    if reason := why_no_store(target, call):
        row = await call.services.catalog.fetch(ArchiveRow, row_name(table.table_id), left_s(call))
        if is_on(row):
            raise invalid_request(
                f"Table {table.name} would lose its point-in-time recovery, so switch that off first: {reason}"
            )


async def fetch_call_us(table: TableDescription, call: Call, rounds_up: bool = False) -> int:
    """Return the present moment of a table with recovery on; 0 if the call's job must choose it.

    The job may run much later, as when no admin is there. With `rounds_up` the moment ends a millisecond.
    """
    cluster, stored = holder_of(table, call)
    view = cluster.catalog.view
    if is_converting(table) or not is_on(view.rows(ArchiveRow).get(row_name(stored.table_id))):
        return 0
    return await Rounds(cluster.client).present_us(
        view, stored, min(PRESENT_TIMEOUT_S, left_s(call) / 2), rounds_up
    )


def arn_text(arn: Arn, call: Call) -> str:
    """A backup's ARN in its one spelling."""
    return backup_arn(arn.region, call.services.account_id, arn.table_name, arn.id)


def named_backup(row: BackupRow | None, arn: Arn, call: Call) -> BackupRow:
    """The row that has an ARN's id. Raises `BackupNotFoundError` unless it is that backup, and clients see it."""
    if row is not None and row.table_name == arn.table_name and row.failure:
        raise backup_not_found(f"{arn_text(arn, call)}. It has failed: {row.failure}")
    if row is None or row.table_name != arn.table_name or not is_there(row, now_ms(call)):
        raise backup_not_found(arn_text(arn, call))
    return row


def if_shown_here(row: BackupRow | None, stretch: Cluster, call: Call) -> BackupRow | None:
    """A backup of the stretch cluster if this region sees it; else None."""
    is_shown = row is not None and is_shown_in(call.services.region, row, stretch.catalog.view)
    return row if is_shown else None


async def fetch_backup(arn: Arn, call: Call) -> tuple[Cluster, BackupRow]:
    """A backup of this region as it is now, whatever region its ARN has, and the cluster that keeps it.

    Raises:
        BackupNotFoundError: The region has none.
    """
    cluster = call.services.regional
    row = await cluster.catalog.fetch(BackupRow, arn.id, left_s(call))
    if row is None and call.services.stretch is not None:
        cluster = call.services.stretch
        row = await cluster.catalog.fetch(BackupRow, arn.id, left_s(call))
        row = if_shown_here(row, cluster, call)
    return cluster, named_backup(row, arn, call)
