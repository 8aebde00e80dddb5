"""ListExports: the exports of the last 90 days, the newest first."""

from collections.abc import Iterable, Mapping
from typing import Any

from catalog.backups.bucket_jobs import newest_first
from catalog.backups.export_requests import exported_table
from catalog.backups.exports import ExportRow, render_export_summary
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.bulk import ListExportsInput
from router.call import Call
from router.operations.backups.holders import stretch_rows
from router.tables.lookup import fetch_table
from router.tables.management import left_s


async def handle(request: ListExportsInput, call: Call) -> Mapping[str, Any]:
    """List a page. `TableArn` means the table that has the name now, and none if that was deleted."""
    services = call.services
    await services.catalog.catch_up(left_s(call))
    rows = dict(services.catalog.view.rows(ExportRow))
    strong = await stretch_rows(ExportRow, None, call)
    rows |= {row.export_id: row for row in strong if row.region == services.region}
    ids: Iterable[str] = rows
    if request.TableArn is not None:
        name = exported_table(request.TableArn, services.region, services.account_id)
        table = await fetch_table(name, call, left_s(call))
        ids = [key for key, row in rows.items() if table and _is_of(row, table)]
    page, more = newest_first(ids, request.NextToken, request.MaxResults)
    shown = [render_export_summary(rows[key], services.region, services.account_id) for key in page]
    return {"ExportSummaries": shown, **more}


def _is_of(row: ExportRow, table: TableDescription) -> bool:
    """Whether an export is of this table, which had another TableId before its key conversion."""
    was_before = table.created_ms <= row.started_ms <= (table.keys_converted_ms or 0)
    return row.table_uuid == table.shown_uuid or (was_before and row.table_name == table.name)
