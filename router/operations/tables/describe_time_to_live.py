"""DescribeTimeToLive: whether and by which attribute items expire, from the table's row."""

from collections.abc import Mapping
from typing import Any

from catalog.tables.table_descriptions import check_is_filled, table_not_found
from catalog.tables.time_to_live_requests import render_time_to_live
from datamodel.api.requests.tables import DescribeTimeToLiveInput
from router.call import Call
from router.tables.management import fetch_or_recall, named_table
from router.tables.stretch_rows import recall_settings


async def handle(request: DescribeTimeToLiveInput, call: Call) -> Mapping[str, Any]:
    """Describe the time to live; as last known while the catalog is unavailable."""
    name = named_table(request.TableName, call)
    table = await fetch_or_recall(name, call)
    if table is None:
        raise table_not_found(name)
    check_is_filled(table)
    table = await recall_settings(table, call)
    return {"TimeToLiveDescription": render_time_to_live(table)}
