"""Builds the catalog writes that create a table, and checks that the storage nodes can hold it.

Every way of making a table passes through `creation`, and every change that a client or another region asks for
through `check_nodes_can_hold`.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from typing import Final
from uuid import UUID

from datamodel.catalog.job_kinds import CREATE_TABLE
from datamodel.catalog.jobs import new_stream
from datamodel.catalog.kms.encryption_rows import why_no_keys
from datamodel.catalog.rows import FIRST_USER_TABLE_ID, NEXT_TABLE_ID, TIMED_SHARD_IDS, SettingRow
from datamodel.catalog.tables.table_descriptions import TableDescription
from datamodel.errors import ValidationError
from runtime.cluster.catalog import CatalogClient, RowWrite, WriteConflict, insert, update
from runtime.cluster.catalog_view import CatalogView

ATTEMPTS: Final = 4
"""How often the creation of one of the cluster's own tables is tried while other new tables take its number."""


def why_nodes_are_old(view: CatalogView) -> str:
    """Return why the storage nodes cannot hold KMS keys and vector indexes; empty if they can.

    A node without replicas does not count while others have some: its row may be that of a disk that is gone.
    """
    old = [node for node in view.current_nodes() if not node.can_encrypt]
    holders = {each.node_id for row in view.groups() for each in row.replicas} if old else set()
    return why_no_keys(node for node in old if node.node_id in holders or not holders)


def check_nodes_have(feature: str, view: CatalogView) -> None:
    """Raise `ValidationError` while a storage node is too old for a table's feature, or may be downgraded."""
    if reason := why_nodes_are_old(view):
        raise ValidationError(f"A table cannot have {feature} yet: {reason}")


def check_nodes_can_hold(
    table: TableDescription, view: CatalogView, before: TableDescription | None = None
) -> None:
    """Raise `ValidationError` if a table needs a newer format than a storage node may write.

    What the table had `before` a change is not asked about again, so that it can still be changed and deleted.
    """
    had_indexes = set() if before is None else {each.name for each in before.vector_indexes}
    if any(each.name not in had_indexes for each in table.vector_indexes):
        check_nodes_have("a vector index", view)
    if table.kms_key is not None and (before is None or before.kms_key != table.kms_key):
        check_nodes_have("a KMS key", view)
    is_new_replica = table.replication and not (before and before.replication)
    if is_new_replica and not all(node.can_repair for node in view.current_nodes()):
        raise ValidationError(
            "A table cannot have replicas in other regions while a storage node runs with --no-shared-groups or a "
            "--data-format-max below 6"
        )


def numbered(
    draft: TableDescription, counter: SettingRow | None
) -> tuple[TableDescription, list[RowWrite]]:
    """Return a table under the next free number, and the writes that advance the counter of those numbers."""
    if counter is None:
        table_id = FIRST_USER_TABLE_ID
        writes = [
            insert(SettingRow(NEXT_TABLE_ID, {"value": table_id + 1})),
            # A cluster that has never had a table has no shard with an older id.
            insert(SettingRow(TIMED_SHARD_IDS, {"from_ms": 0})),
        ]
    else:
        table_id = int(counter.values["value"])
        writes = [update(SettingRow(NEXT_TABLE_ID, {"value": table_id + 1}, counter.version + 1))]
    return replace(draft, table_id=table_id), writes


def creation(
    draft: TableDescription, counter: SettingRow | None, view: CatalogView
) -> tuple[TableDescription, list[RowWrite]]:
    """Return the table under the next free number, and the rows to write for it.

    Args:
        draft: The table without a number. If it `is_loading`, the caller adds the job that builds and fills it.
        counter: The current counter of table numbers; None before the first table.
        view: Has the storage nodes.

    Raises:
        ValidationError: The storage nodes cannot hold such a table.
    """
    check_nodes_can_hold(draft, view)
    table, count = numbered(draft, counter)
    table_id = table.table_id
    rows = [insert(table)]
    if not table.is_loading:
        rows.append(insert(CREATE_TABLE.new((table_id,), table.name, table_id, table.created_ms)))
    rows += count
    stream = new_stream(table, table.created_ms)
    if stream is not None:
        rows.append(insert(stream))
    return table, rows


async def create_system_table(
    catalog: CatalogClient,
    describe: Callable[[str, int], TableDescription],
    seed: bytes,
    now_s: float,
) -> TableDescription | None:
    """Begin to create one of the cluster's own tables, unless a table has its name; then return that one.

    Args:
        catalog: The cluster's catalog.
        describe: Makes the table from a uuid and the time in milliseconds.
        seed: Unique bytes, from which the uuid is made.
        now_s: Unix seconds.

    Raises:
        CatalogUnavailable: The catalog does not answer.
    """
    draft = describe(str(UUID(bytes=sha256(seed).digest()[:16], version=4)), int(now_s * 1000))
    for _ in range(ATTEMPTS):
        if (existing := await catalog.fetch_table(draft.name)) is not None:
            return existing
        counter = await catalog.fetch(SettingRow, NEXT_TABLE_ID)
        with suppress(WriteConflict):
            await catalog.write(creation(draft, counter, catalog.view)[1])
            break
    return None
