"""DescribeContributorInsights: the setting of a table or a global index, with the names of its rules."""

from collections.abc import Mapping
from typing import Any

from datamodel.api.requests.tables import DescribeContributorInsightsInput
from router.call import Call
from router.operations.insights.settings import fetch_named_table, fetch_setting


async def handle(request: DescribeContributorInsightsInput, call: Call) -> Mapping[str, Any]:
    """Describe the current setting."""
    table = await fetch_named_table(request.TableName, call)
    row = await fetch_setting(table, request.IndexName, call)
    shown = row.summary()
    if row.version:
        shown["LastUpdateDateTime"] = row.updated_ms / 1000
    if row.kinds:
        shown["ContributorInsightsRuleList"] = [row.rule_name(kind) for kind in row.kinds]
    return shown
