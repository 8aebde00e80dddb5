"""DescribeGlobalTable: the tables that are tied together, of version 2017.11.29 only."""

from collections.abc import Mapping
from typing import Any

from catalog.global_tables.legacy import no_global_table, render_global_table
from datamodel.api.requests.global_tables import DescribeGlobalTableInput
from router.call import Call
from router.operations.global_tables.replicas import is_legacy
from router.tables.management import fetch_or_recall


async def handle(request: DescribeGlobalTableInput, call: Call) -> Mapping[str, Any]:
    """Describe the global table as this region knows it. This region must have a replica."""
    table = await fetch_or_recall(request.GlobalTableName, call)
    if table is None or not is_legacy(table):
        raise no_global_table(request.GlobalTableName)
    return {"GlobalTableDescription": render_global_table(table, call.services.account_id)}
