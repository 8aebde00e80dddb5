"""DescribeTable: the table's row, and its size and its indexes' as their partitions know it."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.restores import render_summary
from catalog.backups.rows import RestoreRow, row_name
from catalog.tables.table_descriptions import table_not_found
from datamodel.api.requests.tables import DescribeTableInput
from router.call import Call
from router.routing.table_sizes import NO_SIZE
from router.tables.management import (
    fetch_or_recall,
    fetch_or_recall_row,
    holder_of,
    named_table,
    show,
)
from router.tables.stretch_rows import recall_settings


async def handle(request: DescribeTableInput, call: Call) -> Mapping[str, Any]:
    """Describe the table; as last known while the catalog is unavailable."""
    name = named_table(request.TableName, call)
    table = await fetch_or_recall(name, call)
    if table is None:
        raise table_not_found(name)
    table = await recall_settings(table, call)
    sizes = NO_SIZE
    if table.status != "CREATING":
        cluster, stored = holder_of(table, call)
        sizes = await cluster.size_of(stored)
    shown = show(table, call, sizes)
    if table.is_loading and table.status == "CREATING":
        restore = await fetch_or_recall_row(RestoreRow, row_name(table.table_id), call)
        if restore is not None:
            shown["RestoreSummary"] = render_summary(restore)
    return {"Table": shown}
