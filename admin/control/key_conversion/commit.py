"""The commit point of a key conversion: the one write in which the copy takes the table's place.

`catalog.fates.IN_CONVERSION` says what becomes of each kind of row.

A process may have only the first rows of a write for a while. So policies come before what they protect, and each
table id has a row at every moment. The write checks what it has read, also that a row is absent. Whoever changes a
setting under a table's id must in turn check the table's row.

The write has two rows for each index and one for each destination, so at most 90. Mappings have no such limit.
They stay with the stream's old part until they have finished it, and then move on (`admin.triggers.owner`).
"""

from dataclasses import replace

from catalog.backups.key_conversions import converted_archives
from catalog.backups.recovery import is_on
from catalog.backups.rows import ArchiveRow, row_name
from catalog.erasures.rows import pasts_of
from catalog.global_tables.key_secrets import is_joining
from catalog.insight_rows import InsightRow
from catalog.jobs import rules_job
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.rows import StreamRow, stream_key
from catalog.stream_parts import continued
from catalog.tables.key_conversions import hidden_name
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import DestinationRow
from runtime.cluster.catalog import (
    CatalogClient,
    RowWrite,
    absent,
    insert,
    remove,
    supersede,
    unchanged,
    update,
)


async def commit_writes(
    catalog: CatalogClient,
    table: TableDescription,
    copy: TableDescription,
    *,
    recoveries: int,
    now_ms: int,
) -> list[RowWrite]:
    """Return the writes of the commit point, from the fenced table and its copy as they are stored.

    `recoveries` is the highest count among the table's shards.
    """
    new = _converted_row(table, copy, now_ms)
    old = replace(
        table.with_status("DELETING"),
        name=hidden_name(table.name, table.table_id),
        rules_version=new.rules_version,
        replication=None,
        deleted_ms=now_ms,
    )
    return [
        *await _policy_writes(catalog, table, new),
        *await _stream_writes(catalog, table, new, recoveries),
        insert(old),
        supersede(table.version, new),
        remove(copy),
        insert(rules_job(new, now_ms)),
        *await _archive_writes(catalog, table, new),
        *await _insight_writes(catalog, table, new),
        *await _destination_writes(catalog, table, new),
    ]


def _converted_row(
    table: TableDescription, copy: TableDescription, now_ms: int
) -> TableDescription:
    """Return the row of the table's name: all its settings, on the copy's partitions.

    A table that joins was empty, so its clients need no sign of the new order (`router.paging.converted_order`).
    """
    joins = is_joining(table)
    return replace(
        table,
        table_id=copy.table_id,
        uuid=copy.uuid,
        key_schema=copy.key_schema,
        global_indexes=tuple(replace(each, is_added=False) for each in table.global_indexes),
        status="UPDATING",
        archive="",
        is_fenced=False,
        converts_to=0,
        converted_from=table.table_id,
        keys_converted_ms=now_ms,
        former_uuid=table.former_uuid if joins else table.shown_uuid,
        kept_uuid=table.shown_uuid if joins else "",
        lineage=replace(table.lineage, former=tuple(pasts_of(table))),
        may_have_old_scans=table.may_have_old_scans or not joins,
        version=max(table.version, copy.version) + 1,
        rules_version=max(table.rules_version, copy.rules_version) + 1,
    )


async def _policy_writes(
    catalog: CatalogClient, table: TableDescription, new: TableDescription, label: str = ""
) -> list[RowWrite]:
    """Copy the policy of the table, or of its stream with this label.

    The old one stays for routers that are behind, until `policy_reconciler` removes it.
    """
    row = await catalog.fetch(ResourcePolicyRow, policy_row_name(table.table_id, label))
    if row is None:
        return [absent(ResourcePolicyRow(table.table_id, table.name, label))]
    moved = replace(row, table_id=new.table_id, table_name=new.name, version=1)
    return [unchanged(row), insert(moved)]


async def _stream_writes(
    catalog: CatalogClient, table: TableDescription, new: TableDescription, recoveries: int
) -> list[RowWrite]:
    """Continue the stream. The new part comes first, so that no router takes the old one's end for the stream's."""
    old = table.stream and await catalog.fetch_row(stream_key(table.table_id, table.stream.label))
    if not isinstance(old, StreamRow):
        return []
    ended, begun = continued(old, new, recoveries)
    return [*await _policy_writes(catalog, table, new, old.label), insert(begun), update(ended)]


async def _archive_writes(
    catalog: CatalogClient, table: TableDescription, new: TableDescription
) -> list[RowWrite]:
    row = await catalog.fetch(ArchiveRow, row_name(table.table_id))
    if row is None:
        return [absent(ArchiveRow(table.table_id, table.name, table.uuid))]
    if not is_on(row):
        return [unchanged(row)]
    ended, begun = converted_archives(row, new)
    return [insert(begun), update(ended)]


async def _insight_writes(
    catalog: CatalogClient, table: TableDescription, new: TableDescription
) -> list[RowWrite]:
    stored = await catalog.fetch_all(InsightRow, f"{table.table_id:020d}#")
    rows = {row.index: row for row in stored}
    writes = []
    for number in (0, *(index.number for index in table.global_secondary_indexes)):
        if (row := rows.get(number)) is None:
            writes.append(absent(InsightRow(table.table_id, number, table.name, "", False)))
        else:
            writes += [remove(row), insert(replace(row, table_id=new.table_id, version=1))]
    return writes


async def _destination_writes(
    catalog: CatalogClient, table: TableDescription, new: TableDescription
) -> list[RowWrite]:
    """Move the destinations. One that is enabled from now on changes the table's row, so none is missed."""
    writes = []
    for row in await catalog.fetch_all(DestinationRow):
        if row.table_id == table.table_id:
            former_id = table.table_id if row.is_enabled and table.feed_label else 0
            moved = replace(
                row, table_id=new.table_id, former_table_id=former_id, version=row.version + 1
            )
            writes.append(update(moved))
    return writes
