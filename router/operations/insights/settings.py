"""Finding the setting of Contributor Insights that a request names."""

from catalog.insight_rows import InsightRow, insight_row_name
from catalog.tables.table_descriptions import TableDescription, check_is_filled, table_not_found
from datamodel.errors import ResourceNotFoundError
from router.call import Call
from router.tables.lookup import fetch_table
from router.tables.management import left_s, named_table


async def fetch_named_table(reference: str, call: Call) -> TableDescription:
    """The table as it is now. Raises `ResourceNotFoundError` if there is none."""
    name = named_table(reference, call)
    table = await fetch_table(name, call, left_s(call))
    if table is None:
        raise table_not_found(name)
    check_is_filled(table)
    return table


async def fetch_setting(table: TableDescription, index_name: str | None, call: Call) -> InsightRow:
    """The row of a table or of its global index as it is now; one of version 0 if there is none.

    Raises:
        ResourceNotFoundError: There is no such global index.
    """
    number, has_sort_key = 0, table.key_schema.sort_name is not None
    if index_name is not None:
        index = table.global_secondary_index(index_name)
        if index is None:
            raise ResourceNotFoundError(
                f"Requested resource not found: Index: {index_name} not found for table: {table.name}"
            )
        number, has_sort_key = index.number, bool(index.sort_keys)
    name = insight_row_name(table.table_id, number)
    stored = await call.services.catalog.fetch(InsightRow, name, left_s(call))
    return stored or InsightRow(table.table_id, number, table.name, index_name or "", has_sort_key)
