"""ListImports: the imports of the last 90 days, the newest first."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.export_requests import exported_table
from catalog.backups.import_requests import import_page
from catalog.backups.imports import ImportRow, render_import_summary
from datamodel.api.requests.bulk import ListImportsInput
from router.call import Call
from router.tables.management import left_s


async def handle(request: ListImportsInput, call: Call) -> Mapping[str, Any]:
    """List a page. `TableArn` means all tables that have had the name: a failed import may have left none."""
    services = call.services
    here = services.region, services.account_id
    name = None if request.TableArn is None else exported_table(request.TableArn, *here)
    await services.catalog.catch_up(left_s(call))
    rows = services.catalog.view.rows(ImportRow)
    ids = (key for key, row in rows.items() if name in (None, row.table_name))
    page, more = import_page(ids, request.NextToken, request.PageSize)
    return {"ImportSummaryList": [render_import_summary(rows[key], *here) for key in page], **more}
