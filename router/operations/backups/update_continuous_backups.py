"""UpdateContinuousBackups: switches recovery to a point in time, in the table's `ArchiveRow`.

The acting admin's reconciler does what follows from that. Each replica of a global table has a row of its own.
For a strong table the region's admin passes the setting on to the stretch cluster, which archives the items.
"""

from collections.abc import Mapping
from typing import Any

from catalog.backups.recovery import check_switch, has_begun, is_on, render_recovery, switched
from catalog.backups.rows import ArchiveRow, row_name
from catalog.backups.wording import no_such_table
from catalog.strong_tables.archives import period_in
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.backups import UpdateContinuousBackupsInput
from router.call import Call
from router.operations.backups.backup_access import check_can_archive
from router.operations.backups.holders import strong_recovery
from router.tables.lookup import fetch_table
from router.tables.management import change_catalog, hold, left_s, named_table, now_ms
from router.tables.own_settings import with_recovery_version
from runtime.cluster.catalog import WritePlan, insert, unchanged, update


async def handle(request: UpdateContinuousBackupsInput, call: Call) -> Mapping[str, Any]:
    """Switch recovery on or off, and answer when the archive has its first moment or the wait times out."""
    name = named_table(request.TableName, call)
    asked = request.PointInTimeRecoverySpecification
    check_switch(asked)
    catalog = call.services.catalog

    async def plan() -> WritePlan[tuple[TableDescription, ArchiveRow | None]]:
        table = await fetch_table(name, call, left_s(call))
        if table is None or table.is_being_filled:
            raise no_such_table(name)
        row = await catalog.fetch(ArchiveRow, row_name(table.table_id), left_s(call))
        changed = switched(row, table, asked, now_ms(call))
        versioned = with_recovery_version(table, call)
        if changed is None or changed is row:
            return [] if versioned is table else [update(versioned)], (table, row)
        if is_on(changed) and not is_on(row):
            if not table.for_clients.serves_items:
                raise no_such_table(name)
            _check_can_switch_on(table, call)
        known = unchanged(table) if versioned is table else update(versioned)
        return [insert(changed) if row is None else update(changed), known], (table, changed)

    table, written = await change_catalog(call, plan)
    if written is not None and is_on(written):
        if table.is_remote:
            written = await _hold_until_stretch_has_begun(table, written, call)
        else:
            written = await _hold_until_begun(written, call)
    return {"ContinuousBackupsDescription": render_recovery(written, now_ms(call))}


def _check_can_switch_on(table: TableDescription, call: Call) -> None:
    """Refuse unless the cluster that has the items can archive them, and also one that is about to get them."""
    services = call.services
    cluster, stored = services.tables.locate(table)
    check_can_archive(table.name, cluster, call)
    if (strong := stored.strong) is None:
        return
    if strong.phase == "ENTERING" and services.stretch is not None:
        check_can_archive(table.name, services.stretch, call)
    elif strong.phase == "LEAVING" and strong.home == services.region:
        check_can_archive(table.name, services.regional, call)


async def _hold_until_begun(written: ArchiveRow, call: Call) -> ArchiveRow:
    """Return the row with the times that the reconciler has noted meanwhile."""
    rows = call.services.catalog.view.rows(ArchiveRow)

    def newest() -> ArchiveRow | None:
        """Return the newest row; None if another request has switched recovery since."""
        row = rows.get(row_name(written.table_id))
        setting = (written.period_days, written.enabled_ms)
        return row if row is not None and (row.period_days, row.enabled_ms) == setting else None

    await hold(call, lambda: (row := newest()) is None or has_begun(row))
    return newest() or written


async def _hold_until_stretch_has_begun(
    table: TableDescription, written: ArchiveRow, call: Call
) -> ArchiveRow:
    """Return the row with the times that the stretch cluster offers, once it has this region's period."""
    cluster, stored = call.services.tables.locate(table)
    rows = cluster.catalog.view.rows(ArchiveRow)

    def is_done() -> bool:
        row = rows.get(row_name(stored.table_id))
        period = period_in(row, call.services.region)
        is_told = period is not None and period.days == written.period_days
        return is_told and row is not None and has_begun(row)

    await hold(call, is_done, cluster)
    return await strong_recovery(table, written, call)
