"""ListContributorInsights: the tables and global indexes for which they are on, each table before its indexes."""

from collections.abc import Mapping
from typing import Any, Final

from catalog.insight_rows import InsightRow
from datamodel.api.requests.tables import ListContributorInsightsInput
from datamodel.errors import ValidationError
from datamodel.listings import Listing, if_more
from router.call import Call
from router.operations.insights.settings import fetch_named_table
from router.tables.management import left_s

RESULTS_MAX: Final = 100
_LISTING: Final = Listing("ListContributorInsights", lambda: ValidationError("Invalid NextToken"))


async def handle(request: ListContributorInsightsInput, call: Call) -> Mapping[str, Any]:
    """List a page, of one table or of all."""
    catalog = call.services.catalog
    tables = catalog.view.tables_by_id
    if request.TableName is not None:
        table = await fetch_named_table(request.TableName, call)
        tables = {table.table_id: table}
    found = {
        row.name: row.summary()
        for row in await catalog.fetch_all(InsightRow, timeout_s=left_s(call))
        if row.enabled_ms and row.table_in(tables) is not None
    }
    limit = max(request.MaxResults or 0, 0) or RESULTS_MAX
    page, token = _LISTING.page(found, request.NextToken or None, limit)
    return {"ContributorInsightsSummaries": page, **if_more("NextToken", token)}
