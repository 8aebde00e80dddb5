"""ListBackups: this region's backups and those of its strong tables, from the router's copies of the catalogs."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.descriptions import list_backups
from catalog.backups.rows import BackupRow
from datamodel.api.requests.backups import ListBackupsInput
from router.call import Call
from router.operations.backups.backup_access import if_shown_here
from router.operations.backups.holders import stretch_rows
from router.tables.management import TIMEOUT_S, left_s, named_table, now_ms
from runtime.cluster.catalog import CatalogUnavailable


async def handle(request: ListBackupsInput, call: Call) -> Mapping[str, Any]:
    """List the backups; as last known while the catalog is unavailable."""
    services = call.services
    name = None if request.TableName is None else named_table(request.TableName, call)
    try:
        await services.catalog.catch_up(min(TIMEOUT_S, left_s(call)))
    except CatalogUnavailable:
        if not services.catalog.is_ready:
            raise
    strong = await stretch_rows(BackupRow, name, call)
    backups = list(services.catalog.view.rows(BackupRow).values())
    if services.stretch is not None:
        asked = (row for row in strong if name in (None, row.table_name))
        backups += (row for row in asked if if_shown_here(row, services.stretch, call))
    return list_backups(
        request,
        name,
        backups,
        region=services.region,
        account_id=services.account_id,
        now_ms=now_ms(call),
    )
