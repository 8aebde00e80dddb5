"""Serves `quorate encryption allow-scans`, which ends the refusals of `router.paging.converted_order`."""

from dataclasses import replace
from typing import Any, Final

import grpc

from catalog.global_tables.key_secrets import is_changing_keys
from catalog.tables.system_tables import is_system
from datamodel.api.table_names import table_name_fault
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WritePlan, update

ATTEMPTS_MAX: Final = 10
"""Attempts to write, while others change the table's row."""


async def allow_scans(catalog: CatalogClient, name: str, context: Any) -> None:
    """Take a table's mark away, if it has one. A failure aborts the gRPC call."""

    async def plan() -> WritePlan[str]:
        table = None if table_name_fault(name) else await catalog.fetch_table(name)
        if table is None or is_system(table):
            return [], "there is no such table"
        if is_changing_keys(table):
            return [], "its keys are being converted, so a Scan can still begin in the old order"
        if not table.may_have_old_scans:
            return [], ""
        if table.is_remote:
            return [], "it is a strong table: give --admin an admin of the stretch cluster"
        return [update(replace(table, may_have_old_scans=False, version=table.version + 1))], ""

    try:
        if refusal := await catalog.change(plan, ATTEMPTS_MAX):
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, f"table {name}: {refusal}")
    except CatalogUnavailable as error:
        await context.abort(grpc.StatusCode.UNAVAILABLE, f"the catalog: {error}")
