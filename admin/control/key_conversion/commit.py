"""The commit point of a key conversion: the one write in which the copy takes the table's place."""

from dataclasses import replace

from catalog.jobs import rules_job
from catalog.tables.key_conversions import hidden_name
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import CatalogClient, RowWrite, insert, remove, update


async def commit_writes(
    catalog: CatalogClient,
    table: TableDescription,
    copy: TableDescription,
    *,
    region: str,
    account_id: str,
    now_ms: int,
) -> list[RowWrite]:
    """Return the writes of the commit point, from the fenced table and its copy as they are stored."""
    rules_version = max(table.rules_version, copy.rules_version) + 1
    old = replace(
        table.with_status("DELETING"),
        name=hidden_name(table.name, table.table_id),
        rules_version=rules_version,
    )
    indexes = tuple(replace(each, is_added=False) for each in table.global_indexes)
    new = replace(
        table,
        table_id=copy.table_id,
        uuid=copy.uuid,
        key_schema=copy.key_schema,
        global_indexes=indexes,
        is_fenced=False,
        converts_to=0,
        converted_from=table.table_id,
        version=table.version + 1,
        rules_version=rules_version,
    )
    return [remove(copy), update(new), insert(old), insert(rules_job(new, now_ms))]
