"""`quorate regions replace`: gives a region's place in the stretch cluster to another region.

The setting is changed first, so that no new table names the old region, and its routers stop serving strong tables.
Then each table's member is replaced, the old region's staging tables are deleted, and its storage nodes are
decommissioned, which moves their replicas to the new region. Every step can be done twice, so an operator whose
command was interrupted runs it again.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from admin.control.moves.drain_orders import OrderRefused, UnknownNode, give_order
from admin.control.nodes import StorageNodes, fetch_statuses
from admin.control.placing.drains import order_for
from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.order_names import DECOMMISSION, LEFT
from catalog.job_kinds import DELETE_TABLE
from catalog.rows import SettingRow
from catalog.strong_tables.archives import staging_prefix
from catalog.strong_tables.regions import STRETCH, stretch_regions, stretch_setting
from catalog.strong_tables.replacing import with_region_replaced
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import CatalogClient, WritePlan, insert, update
from runtime.time_bounds import DEADLINE_S

ATTEMPTS_MAX: Final = 10
"""Attempts to write one row. The two other regions write to a table's row a few times each."""
LAST_WRITES_S: Final = DEADLINE_S + 6.0
"""How long the old region's streams and destinations go on recording after the setting has changed.

In this time its routers hear of the change, and the requests that they had begun reach their deadline.
"""


async def replace_region(
    catalog: CatalogClient, nodes: StorageNodes, old: str, new: str
) -> tuple[list[str], list[str]]:
    """Replace a region, and return the names of the tables that were changed and of the nodes that leave.

    Raises:
        OrderRefused: It cannot be done; the message says why.
        CatalogUnavailable: The catalog did not answer.
    """
    plan_setting = partial(_plan_setting, catalog, nodes, old, new)
    await catalog.change(plan_setting, ATTEMPTS_MAX)
    members = (table.strong.member(old) for table in catalog.view.tables.values() if table.strong)
    if any(member and member.streams for member in members):
        await asyncio.sleep(LAST_WRITES_S)
        await catalog.change(plan_setting, ATTEMPTS_MAX)  # a conversion may have begun meanwhile
    tables = [
        table.name
        for table in await catalog.fetch_all(TableDescription)
        if await catalog.change(partial(_plan_table, catalog, table.name, old, new), ATTEMPTS_MAX)
    ]
    view = catalog.view
    leaving = sorted((row for row in view.current_nodes() if row.az == old), key=lambda r: r.name)
    for row in leaving:
        if order_for(view, row.node_id) not in (DECOMMISSION, LEFT):
            with suppress(UnknownNode):  # it has left meanwhile
                await give_order(catalog, nodes, row.name, leaves=True, domain=FailureDomain.ZONE)
    return tables, [row.name for row in leaving]


async def _plan_setting(
    catalog: CatalogClient, nodes: StorageNodes, old: str, new: str
) -> WritePlan[None]:
    setting = await catalog.fetch(SettingRow, STRETCH)
    if setting is None:
        raise OrderRefused("this is no stretch cluster: send the command to an admin of that one")
    regions = stretch_regions({STRETCH: setting})
    if new in regions and old in regions:
        raise OrderRefused(f"{new} is a region of the stretch cluster already")
    await catalog.catch_up()
    rows = catalog.view.current_nodes()
    reports = await fetch_statuses(nodes, rows)
    answering = {row.az for row in rows if not isinstance(reports[row.node_id], str)}
    if old in answering:
        _check_converts_nothing(catalog, old)
    if new in regions:
        return [], None
    if old not in regions:
        raise OrderRefused(f"{old} is not one of the regions, which are {', '.join(regions)}")
    if new not in answering:
        raise OrderRefused(f"no storage node answers in {new}: start one with --az {new} first")
    changed = [new if each == old else each for each in regions]
    return [update(stretch_setting(changed, version=setting.version + 1))], None


def _check_converts_nothing(catalog: CatalogClient, region: str) -> None:
    """Refuse while a living region converts a table. It could finish that too, and two regions would own it."""
    for table in catalog.view.tables.values():
        if (strong := table.strong) and strong.home == region and strong.phase != "ENDED":
            raise OrderRefused(
                f"{region} still answers, and is converting the table {table.name}: wait until that is done"
            )


async def _plan_table(catalog: CatalogClient, name: str, old: str, new: str) -> WritePlan[bool]:
    table = await catalog.fetch_table(name)
    if (
        table is not None
        and name == staging_prefix(old) + table.uuid
        and table.status != "DELETING"
    ):
        # Otherwise only the region that has asked for a staging table deletes it.
        job = DELETE_TABLE.new((table.table_id,), name, table.table_id, table.created_ms)
        return [update(table.with_status("DELETING")), insert(job)], False
    if table is None or table.strong is None or table.strong.member(old) is None:
        return [], False
    if table.strong.member(new) is not None:
        # After an interruption the setting no longer says which region has taken the place.
        raise OrderRefused(
            f"{new} is a member of the table {name} already: name the region that has taken the place of {old}"
        )
    strong = with_region_replaced(table.strong, old, new)
    return [update(replace(table, strong=strong, version=table.version + 1))], True
