"""CreateGlobalTable: links empty tables of several regions. A job notifies the other regions."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

from catalog.global_tables.legacy import (
    check_alike,
    check_regions,
    check_table,
    new_global_table,
    no_table,
    render_global_table,
)
from catalog.global_tables.members import members_of
from catalog.jobs import change_jobs
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.global_tables import CreateGlobalTableInput
from datamodel.errors import ServiceUnavailableError
from router.call import Call
from router.tables.lookup import fetch_table
from router.tables.management import change_table, hold, left_s, now_ms
from router.tables.other_regions import RegionUnavailable, describe_new_member, regions
from runtime.cluster.catalog import RowWrite, insert


async def handle(request: CreateGlobalTableInput, call: Call) -> Mapping[str, Any]:
    """Link the tables. The status is CREATING until each region has the others' items."""
    name = request.GlobalTableName
    services = call.services
    names = [each.RegionName or "" for each in request.ReplicationGroup]
    check_regions(names, services.region, tuple(regions(services)))
    table = await fetch_table(name, call, left_s(call))
    if table is None:
        raise no_table(name, services.region)
    new_global_table(table, names, services.region, now_ms(call))
    sizes = await services.regional.size_of(table)
    check_table(table, sizes.item_count, services.region)
    await check_members([each for each in names if each != services.region], table, call)

    def change(found: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        now = now_ms(call)
        changed = new_global_table(found, names, services.region, now)
        return changed, [insert(job) for job in change_jobs(found, changed, now)]

    made = await change_table(name, call, lambda: no_table(name, services.region), change)
    await hold_until_joined(name, call)
    return {"GlobalTableDescription": render_global_table(made, services.account_id)}


async def hold_until_joined(name: str, call: Call) -> None:
    """Wait, `HOLD_S` at most, until the other regions' tables have joined. They must be empty until then."""
    tables = call.services.catalog.view.tables

    def is_done() -> bool:
        replication = tables[name].replication if name in tables else None
        members = {} if replication is None else members_of(replication)
        return all(each.incarnation or each.has_ended for each in members.values())

    await hold(call, is_done)


async def check_members(names: Sequence[str], table: TableDescription, call: Call) -> None:
    """See that other regions have a table that can be a replica of this one.

    Raises:
        TableNotFoundError: One has none.
        ValidationError: One has another kind of table, or one with items.
        ServiceUnavailableError: One does not answer.
    """
    try:
        answers = await asyncio.gather(
            *(describe_new_member(region, table, call) for region in names)
        )
    except RegionUnavailable as error:
        raise ServiceUnavailableError from error
    for region, found in zip(names, answers, strict=True):
        if found is None:
            raise no_table(table.name, region)
        check_alike(found.table, table, region)
        check_table(found.table, found.item_count, region)
