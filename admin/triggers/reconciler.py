"""The acting admin's clean-up after triggers and functions.

It has tables stop recording changes that no streaming destination needs, and deletes the rows and zip files that
nothing refers to any more.
"""

import logging
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.triggers.context import TriggerContext
from catalog.jobs import rules_job
from catalog.strong_tables.recordings import DESTINATIONS
from catalog.tables.system_tables import TRIGGERS_TABLE
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import DestinationRow, FunctionRow, TriggerState
from catalog.triggers.version_rows import AliasRow, LayerRow, VersionRow
from runtime.cluster.catalog import insert, remove, update
from runtime.history.table import HistoryUnavailable
from services.triggers.zip_users import users_among, zip_ids, zip_users

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
"""The time between two runs. A change of a destination starts one at once, and the other work only frees space."""
UNUSED_ZIP_S: Final = 3600.0
"""How long a zip file is kept although nothing refers to it.

A file is stored before the row of its function is written. An hour is far longer than such a request can take.
"""
REMOVALS_MAX: Final = 50
"""The most rows that one write removes, so that a function with thousands of versions makes no large log entry."""


async def record_changes(
    context: TriggerContext, table: TableDescription, *, is_on: bool
) -> TableDescription:
    """Switch the recording of a table's changes for streaming destinations on or off, and return the table."""
    if bool(table.feed_label) != is_on:
        rules = table.rules_version + 1
        label = f"{DESTINATIONS}{rules}" if is_on else ""
        table = replace(table, feed_label=label, rules_version=rules, version=table.version + 1)
        await context.catalog.write([update(table), insert(rules_job(table, context.now_ms()))])
    return table


class TriggerReconciler(Reconciler):
    """The reconciler of triggers."""

    name = "triggers"

    def __init__(self, context: TriggerContext) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._context, self._catalog = context, context.catalog

    async def reconcile(self) -> None:
        """Bring tables and their destinations into step, and delete the rows and zip files that nothing needs."""
        view = self._context.view
        for row in list(view.rows(DestinationRow).values()):
            if row.table_id not in view.tables_by_id:
                table = await self._catalog.fetch_table(row.table_name)
                if table is None or table.table_id != row.table_id:
                    waiting = view.rows(TriggerState).get(row.id, TriggerState(row.id)).waiting
                    await self._catalog.write([remove(row)])
                    log.info(
                        "a streaming destination was removed because its table is gone",
                        extra={"table": row.table_name, "arn": row.arn, "waiting": waiting},
                    )
        fed = {row.table_id for row in view.rows(DestinationRow).values() if row.is_enabled}
        for table in list(view.tables.values()):
            if table.serves_items and bool(table.feed_label) != (table.table_id in fed):
                # Enabling a destination changes the table's row too, so the write fails if this read misses one.
                rows = await self._catalog.fetch_all(DestinationRow)
                is_on = any(row.is_enabled for row in rows if row.table_id == table.table_id)
                await record_changes(self._context, table, is_on=is_on)
        await self._remove_orphans()
        if TRIGGERS_TABLE in view.tables:
            with suppress(HistoryUnavailable):
                await self._delete_unused_zips()

    async def _remove_orphans(self) -> None:
        """Remove the versions and aliases of deleted functions."""
        view = self._context.view
        rows: list[VersionRow | AliasRow] = [
            *view.rows(VersionRow).values(),
            *view.rows(AliasRow).values(),
        ]
        if not {row.function_id for row in rows} <= {
            row.id for row in view.rows(FunctionRow).values()
        }:
            ids = {row.id for row in await self._catalog.fetch_all(FunctionRow)}
            removals = [remove(row) for row in rows if row.function_id not in ids]
            for first in range(0, len(removals), REMOVALS_MAX):
                await self._catalog.write(removals[first : first + REMOVALS_MAX])

    async def _delete_unused_zips(self) -> None:
        store, before_s = (
            self._context.store,
            self._context.platform.deletion_clock() - UNUSED_ZIP_S,
        )
        old = {
            zip_id for zip_id, time_s in (await store.listed_zips()).items() if time_s < before_s
        }
        if old - zip_ids(zip_users(self._context.view)):
            # A zip file passes from a layer to a function, and from a function to a version. Reading them in this
            # order finds it, even if it is passed on and given up by its first user in between.
            layers = await self._catalog.fetch_all(LayerRow)
            functions = await self._catalog.fetch_all(FunctionRow)
            versions = await self._catalog.fetch_all(VersionRow)
            for zip_id in sorted(old - zip_ids(users_among(layers, functions, versions))):
                await store.delete_zip(zip_id)
