"""ListTables: names in the order of their bytes, a page at a time."""

from collections.abc import Mapping
from typing import Any

from catalog.rows import table_key, tables_range
from catalog.tables.system_tables import SUBJECTS, users_tables
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.tables import ListTablesInput
from datamodel.limits import LIST_TABLES_LIMIT_MAX
from datamodel.listings import if_more, page_of
from router.call import Call
from router.tables.management import left_s
from runtime.cluster.catalog import CatalogUnavailable


async def handle(request: ListTablesInput, call: Call) -> Mapping[str, Any]:
    """List tables after ExclusiveStartTableName, which need not exist."""
    limit = request.Limit or LIST_TABLES_LIMIT_MAX
    start, end = tables_range()
    if request.ExclusiveStartTableName is not None:
        start = table_key(request.ExclusiveStartTableName) + b"\x00"
    catalog = call.services.catalog
    # The cluster's own tables may all be among the rows, and one further row shows that more follow.
    # The hidden rows of key conversions come last.
    count = limit + len(SUBJECTS) + 1
    try:
        rows = await catalog.fetch_range(start, end, min(1.5, left_s(call)), count)
    except CatalogUnavailable:
        if not catalog.is_ready:
            raise
        rows = list(catalog.view.tables.values())
    tables = users_tables(row for row in rows if isinstance(row, TableDescription))
    names = {table.name: table.name for table in tables}
    page, last = page_of(names, request.ExclusiveStartTableName, limit)
    return {"TableNames": page, **if_more("LastEvaluatedTableName", last)}
