"""ListBulkOperations: the bulk puts of the last 90 days, the newest first."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.bucket_jobs import newest_first
from catalog.backups.bulk_puts import BulkRow, render_bulk_summary
from datamodel.api.requests.bulk import ListBulkOperationsInput
from router.call import Call
from router.tables.management import left_s


async def handle(request: ListBulkOperationsInput, call: Call) -> Mapping[str, Any]:
    """List a page."""
    services = call.services
    await services.catalog.catch_up(left_s(call))
    rows = services.catalog.view.rows(BulkRow)
    page, more = newest_first(rows, request.NextToken, request.MaxResults)
    shown = [render_bulk_summary(rows[key], services.region, services.account_id) for key in page]
    return {"BulkOperationsSummaryList": shown, **more}
