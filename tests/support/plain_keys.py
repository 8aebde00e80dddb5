"""Tables with plain keys, as release 1.0.0rc1 makes them, and their conversion by 1.0.0rc2, in this process."""

import os
from contextlib import AbstractContextManager
from unittest import mock
from uuid import uuid4

from admin.control.key_conversion import jobs
from admin.control.key_conversion.requests import starting_writes
from catalog.global_tables.key_secrets import wanted_secret
from catalog.rows import NEXT_TABLE_ID, SettingRow
from catalog.tables.table_descriptions import TableDescription
from router.tables import management
from runtime.cluster.catalog import CatalogClient, WritePlan


def plain_keys() -> AbstractContextManager[object]:
    """Return a context in which CreateTable gives no table a secret."""
    return mock.patch.object(management, "new_secret", return_value=b"")


def finishing_conversions() -> AbstractContextManager[object]:
    """Return a context in which admins finish the key conversion of a regional table, as those of 1.0.0rc2 do.

    So the job that replicas need is tried without a second region, and leaves a table as that release does.
    """
    return mock.patch.object(
        jobs, "wanted_secret", lambda table: wanted_secret(table) if table.replication else mock.ANY
    )


async def begin_conversion(catalog: CatalogClient, name: str, now_s: float) -> TableDescription:
    """Write what `convert-keys` of 1.0.0rc2 does for a regional table, and return its row from before."""

    async def plan() -> WritePlan[TableDescription]:
        table = await catalog.fetch_table(name)
        assert table is not None
        counter = await catalog.fetch(SettingRow, NEXT_TABLE_ID)
        uuid, secret, now_ms = str(uuid4()), os.urandom(32), int(now_s * 1000)
        return starting_writes(
            catalog.view, table, counter, uuid=uuid, secret=secret, now_ms=now_ms
        ), table

    return await catalog.change(plan, 10)


async def convert_keys(catalog: CatalogClient, name: str, now_s: float) -> TableDescription:
    """Convert a regional table, and return its old row as soon as it is ACTIVE under its new id."""
    with finishing_conversions():
        old = await begin_conversion(catalog, name, now_s)
        assert await catalog.wait_for(
            lambda view: bool((new := view.tables[name]).converted_from and new.status == "ACTIVE"),
            120,
        )
    return old
