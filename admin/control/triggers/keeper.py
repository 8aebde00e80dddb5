"""The acting admin's part in triggers: it ends the recording of changes that nobody needs, and deletes old code."""

import asyncio
import logging
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.triggers.context import TriggerContext
from datamodel.catalog.jobs import rules_job
from datamodel.catalog.tables.system_tables import TRIGGERS_TABLE
from datamodel.catalog.tables.table_descriptions import TableDescription
from datamodel.catalog.triggers.rows import DestinationRow, FunctionRow
from runtime.cluster.catalog import insert, remove, update
from runtime.history.table import HistoryUnavailable
from runtime.triggers.store import ZIPS

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
UNUSED_ZIP_S: Final = 3600.0
"""How long after its upload a zip file may still become a function's."""


async def record_changes(
    context: TriggerContext, table: TableDescription, *, is_on: bool
) -> TableDescription:
    """Have a table's partitions record changes for streaming destinations, or no longer. Returns the table."""
    if bool(table.feed_label) != is_on:
        rules = table.rules_version + 1
        label = f"destinations-{rules}" if is_on else ""
        table = replace(table, feed_label=label, rules_version=rules, version=table.version + 1)
        await context.catalog.write([update(table), insert(rules_job(table, context.now_ms()))])
    return table


class TriggerKeeper(Reconciler):
    """The reconciler of triggers."""

    name = "triggers"
    news: asyncio.Event

    def __init__(self, context: TriggerContext) -> None:
        self.news = asyncio.Event()
        self._context, self._catalog = context, context.catalog

    @property
    def interval_s(self) -> float:
        """Seconds between runs."""
        return INTERVAL_S

    async def reconcile(self) -> None:
        """Bring tables and their destinations into step, and delete zip files that no function has."""
        view = self._context.view
        for row in list(view.rows(DestinationRow).values()):
            if row.table_id not in view.tables_by_id:
                table = await self._catalog.fetch_table(row.table_name)
                if table is None or table.table_id != row.table_id:
                    await self._catalog.write([remove(row)])
                    log.info(
                        "destination ends with its table",
                        extra={"table": row.table_name, "arn": row.arn},
                    )
        fed = {row.table_id for row in view.rows(DestinationRow).values() if row.is_enabled}
        for table in list(view.tables.values()):
            if table.serves_items and bool(table.feed_label) != (table.table_id in fed):
                # Enabling a destination changes the table's row too, so the write fails if this read misses one.
                rows = await self._catalog.fetch_all(DestinationRow)
                is_on = any(row.is_enabled for row in rows if row.table_id == table.table_id)
                await record_changes(self._context, table, is_on=is_on)
        if TRIGGERS_TABLE in view.tables:
            with suppress(HistoryUnavailable):
                await self._delete_unused_zips()

    async def _delete_unused_zips(self) -> None:
        store, before_s = self._context.store, self._context.wall_clock() - UNUSED_ZIP_S
        old = {
            zip_id for zip_id, time_s in (await store.get(ZIPS, float)).items() if time_s < before_s
        }
        if old - {row.code.zip_id for row in self._context.view.rows(FunctionRow).values()}:
            for zip_id in old - {
                row.code.zip_id for row in await self._catalog.fetch_all(FunctionRow)
            }:
                await store.delete_zip(zip_id)
