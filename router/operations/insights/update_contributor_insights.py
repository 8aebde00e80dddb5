"""UpdateContributorInsights: whether routers count the keys of a table or a global index."""

from collections.abc import Mapping
from typing import Any

from catalog.insight_rows import RULES_MAX, InsightRow
from catalog.tables.encryption import check_is_accessible
from datamodel.api.requests.tables import UpdateContributorInsightsInput
from datamodel.errors import LimitExceededError
from router.call import Call
from router.operations.insights.settings import fetch_named_table, fetch_setting
from router.tables.management import change_catalog, now_ms
from runtime.cluster.catalog import WritePlan, insert, unchanged, update


async def handle(request: UpdateContributorInsightsInput, call: Call) -> Mapping[str, Any]:
    """Change the setting. The answer says ENABLING or DISABLING, like the service's, though it is done."""
    is_enabled = request.ContributorInsightsAction == "ENABLE"

    async def plan() -> WritePlan[Mapping[str, Any]]:
        table = await fetch_named_table(request.TableName, call)
        row = await fetch_setting(table, request.IndexName, call)
        check_is_accessible(table.encryption)
        changed = row.changed(
            is_enabled=is_enabled, mode=request.ContributorInsightsMode, now_ms=now_ms(call)
        )
        if changed is row:
            return [], row.summary()
        rows = {**call.services.catalog.view.rows(InsightRow), row.name: changed}
        if is_enabled and sum(len(each.kinds) for each in rows.values()) > RULES_MAX:
            raise LimitExceededError(f"There is a limit of {RULES_MAX} Contributor Insights rules")
        write = update(changed) if row.version else insert(changed)
        # A key conversion may change the table's id.
        return [write, unchanged(table)], changed.summary("ENABLING" if is_enabled else "DISABLING")

    return await change_catalog(call, plan)
