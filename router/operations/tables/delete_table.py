"""DeleteTable: the table goes out of service, its stream ends, and a job takes it apart."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from catalog.backups.rows import STUCK_MS
from catalog.global_tables.key_secrets import must_convert_first
from catalog.global_tables.replica_updates import is_protected, keys_in_conversion
from catalog.job_kinds import DELETE_TABLE
from catalog.quotas.checks import check_can_begin
from catalog.strong_tables.refusals import check_can_delete_replica, check_is_not_converting
from catalog.strong_tables.set_back import is_before_commit_point
from catalog.tables.shortened_descriptions import deleted_part
from catalog.tables.table_descriptions import TableDescription, table_not_found
from catalog.tables.table_updates import check_can_delete
from datamodel.api.requests.tables import DeleteTableInput
from datamodel.errors import ValidationError
from router.call import Call
from router.tables.management import (
    change_table,
    hold,
    last_sizes,
    named_table,
    now_ms,
    show,
    stream_writes,
)
from router.tables.stretch_rows import fetch_if_strong, fetch_stretch_row
from runtime.cluster.catalog import RowWrite, insert


async def handle(request: DeleteTableInput, call: Call) -> Mapping[str, Any]:
    """Delete the table, and answer when it is gone or the wait times out. The answer always says DELETING."""
    name = named_table(request.TableName, call)
    orphan = await _orphaned_replica(name, call)

    def begin(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        is_filling = table.is_loading and table.status == "CREATING"
        is_stuck = is_filling and abs(now_ms(call) - table.created_ms) >= STUCK_MS
        if table != orphan:
            if not is_stuck:
                check_can_delete(table)
            check_can_delete_replica(table)
        if must_convert_first(table) and not table.key_refusal:
            raise keys_in_conversion(table.name)
        if table.deletion_protection and table.replication is not None:
            raise is_protected(table.name, call.services.region)
        if table.deletion_protection:
            raise ValidationError(
                "Resource cannot be deleted as it is currently protected against deletion. "
                "Disable deletion protection first."
            )
        check_can_begin(call.services.catalog.view.tables.values())
        return begin_deletion(table, call)

    table = await change_table(name, call, lambda: table_not_found(name), begin, with_stream=True)
    sizes = last_sizes(table, call)
    await hold(call, lambda: table.table_id not in call.services.catalog.view.tables_by_id)
    return {"TableDescription": deleted_part(show(table, call, sizes))}


async def _orphaned_replica(name: str, call: Call) -> TableDescription | None:
    """Return this region's row of a strong table if the stretch cluster does not have its items.

    Nothing else removes such a row, and nothing would ever make it ACTIVE. The stretch row is read after it, so a
    conversion that has ended meanwhile has changed the row, which is then no longer the one returned.

    Raises:
        ResourceInUseError: The table is being converted. Terraform repeats its DeleteTable on this error only.
    """
    replica = await fetch_if_strong(name, call)
    if replica is None or not replica.is_remote or replica.status == "DELETING":
        return None
    stretch = await fetch_stretch_row(replica, call)
    if stretch is None or is_before_commit_point(replica, stretch):
        return replica
    check_is_not_converting(stretch)
    return None


def begin_deletion(
    table: TableDescription, call: Call
) -> tuple[TableDescription, Sequence[RowWrite]]:
    """Return the table in status DELETING, and the other rows that are written with it."""
    job = DELETE_TABLE.new((table.table_id,), table.name, table.table_id, now_ms(call))
    gone = replace(table.with_status("DELETING"), deleted_ms=job.created_ms)
    return gone, [insert(job), *stream_writes(table, gone, call)]
