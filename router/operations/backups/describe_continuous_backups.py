"""DescribeContinuousBackups: whether a table can be restored to a point in time, and to which."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.recovery import is_on, render_recovery
from catalog.backups.rows import ArchiveRow, row_name
from catalog.backups.wording import no_such_table
from datamodel.api.requests.backups import DescribeContinuousBackupsInput
from router.call import Call
from router.operations.backups.holders import strong_recovery
from router.tables.management import fetch_or_recall, fetch_or_recall_row, named_table, now_ms


async def handle(request: DescribeContinuousBackupsInput, call: Call) -> Mapping[str, Any]:
    """Describe the table's recovery settings; as last known while the catalog is unavailable."""
    name = named_table(request.TableName, call)
    table = await fetch_or_recall(name, call)
    if table is None or table.is_being_filled:
        raise no_such_table(name)
    row = await fetch_or_recall_row(ArchiveRow, row_name(table.table_id), call)
    if table.is_remote and row is not None and is_on(row):
        row = await strong_recovery(table, row, call)
    return {"ContinuousBackupsDescription": render_recovery(row, now_ms(call))}
