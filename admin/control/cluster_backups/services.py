"""Restores what a cluster serves besides tables: functions, triggers, DAX clusters, quotas and dashboards.

All of it is added after the tables, and every step may be repeated. What exists under a name is never replaced.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from admin.control.cluster_backups import stored
from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.functions import FunctionPlanner, FunctionRestorer
from admin.control.cluster_backups.saved_rows import ParsedRows, parsed_rows
from admin.control.cluster_backups.stored import CatalogCopy, PlannedServices
from admin.control.cluster_backups.targets import Origin, Remarks, Target
from catalog.cluster_backups.dax import merged_dax
from catalog.cluster_backups.omissions import NAMESAKE, Omission
from catalog.cluster_backups.rows import RestoreOrderRow, restored_table_ids
from catalog.cluster_backups.triggers import (
    TableCopy,
    bound,
    disabled_note,
    planned_triggers,
    title_of,
)
from catalog.dax.rows import CONFIGURATION, DaxConfiguration
from catalog.quotas.rows import NO_QUOTAS, PREFIXES_MAX, QUOTAS, Quotas
from catalog.stored_rows import row_key
from catalog.triggers.rows import DestinationRow, MappingRow, TriggerRow, TriggerState
from datamodel.wording import some
from proto.admin_pb2 import RestoreClusterRequest
from runtime.archive.formats import Damaged
from runtime.cluster.catalog import insert, unchanged, update
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.quotas import quotas_in
from runtime.history.dashboards import SavedDashboard, add_dashboard, read_dashboards
from services.triggers.mappings import MAPPINGS_MAX

TRIGGERS_START_S: Final = 150.0
"""How long a restore waits for its enabled triggers. A destination whose service is away is tried for 120 s."""


class ServicePlanner:
    """Plans this part of one restore, and adds to its remarks. It reads every object that the restore will read."""

    def __init__(
        self, context: BackupContext, target: Target, origin: Origin, remarks: Remarks
    ) -> None:
        self._context = context
        self._target = target
        self._origin = origin
        self._remarks = remarks

    async def plan(
        self, copy: CatalogCopy, tables: Mapping[int, TableCopy], request: RestoreClusterRequest
    ) -> PlannedServices:
        """Return what is added. `tables` are the restored ones, by the ids of their sources.

        Raises:
            Refused: The cluster would pass a limit.
            StoreError, HistoryUnavailable: The call may be repeated.
        """
        view, remarks = self._target.view, self._remarks
        if copy.version < stored.COPY_VERSION:
            remarks.omissions.append(stored.NOT_IN_VERSION_1)
        saved = parsed_rows(copy.rows)
        remarks.omissions += saved.omissions
        saved_triggers: list[TriggerRow] = [*saved.of(MappingRow), *saved.of(DestinationRow)]
        triggers = planned_triggers(
            saved_triggers,
            tables,
            {*view.rows(MappingRow), *view.rows(DestinationRow), *view.rows(TriggerState)},
            enables=request.enables_triggers,
        )
        functions = await FunctionPlanner(
            self._context, self._target, self._origin, remarks, copy.without_code
        ).plan(saved)
        remarks.notes += triggers.notes
        if request.enables_triggers:
            remarks.notes += disabled_note(saved_triggers, tables, _triggers_in(view))
        remarks.omissions += triggers.omissions
        if len(view.rows(MappingRow)) + len(triggers.mappings) > MAPPINGS_MAX:
            raise Refused(f"this cluster would have more than {MAPPINGS_MAX} event source mappings")
        return replace(
            functions,
            mappings=tuple(triggers.mappings),
            destinations=tuple(triggers.destinations),
            dax=self._dax(saved),
            quotas=self._quotas(saved),
            dashboards_key=await self._dashboards(copy),
        )

    def _dax(self, saved: ParsedRows) -> DaxConfiguration | None:
        there = self._target.view.rows(DaxConfiguration).get(CONFIGURATION) or DaxConfiguration()
        for configuration in saved.of(DaxConfiguration):  # there is at most one
            merged = merged_dax(configuration, there)
            self._remarks.omissions += merged.omissions
            added = some(merged.configuration.clusters.keys() - there.clusters.keys())
            kind = "DAX cluster" if added else "DAX parameter or subnet groups"
            if merged.configuration != there and self._remarks.may_add(kind, added):
                self._remarks.notes += merged.notes
                return configuration
        return None

    def _quotas(self, saved: ParsedRows) -> Quotas | None:
        there = quotas_in(self._target.view)
        for quotas in saved.of(Quotas):  # there is at most one
            self._remarks.omissions += [
                Omission("quotas of", f"{prefix}*", NAMESAKE)
                for prefix, limits in quotas.limits.items()
                if there.limits.get(prefix, limits) != limits
            ]
            added = some(f"{prefix}*" for prefix in quotas.limits if prefix not in there.limits)
            if added and self._remarks.may_add("quotas of", added):
                if len(there.with_those_of(quotas).limits) > PREFIXES_MAX:
                    raise Refused(f"more than {PREFIXES_MAX} prefixes would have quotas")
                self._remarks.notes.append(f"Quotas that are restored: {added}.")
                return quotas
        return None

    async def _dashboards(self, copy: CatalogCopy) -> str:
        """Return the key of the object with the dashboards; empty if none is added."""
        target, remarks, backup = self._target, self._remarks, self._origin.backup
        if not copy.dashboards or backup is None:
            return ""
        if not target.keeps_history:
            reason = "this cluster keeps no history (--history-days 0)"
            remarks.omissions += [Omission("dashboard", name, reason) for name in copy.dashboards]
            return ""
        key = stored.dashboards_key(backup.home, backup)
        try:
            saved = await stored.read(self._context.store, key, list[SavedDashboard])
        except Damaged as error:
            remarks.damage(Omission("dashboards", "", str(error)))
            return ""
        found = [] if target.history is None else await read_dashboards(target.history)
        there = {each.name: each.data for each in found}
        remarks.omissions += [
            Omission("dashboard", each.name, NAMESAKE)
            for each in saved
            if there.get(each.name, each.data) != each.data
        ]
        lacked = (each.name for each in saved if each.name not in there)
        if added := some(name for name in lacked if remarks.may_add("dashboard", name)):
            remarks.notes.append(f"Dashboards that are restored: {added}.")
        return key if added else ""


async def add_services(
    context: BackupContext,
    planned: PlannedServices,
    order: RestoreOrderRow,
    table_ids: Mapping[str, int],
) -> list[str]:
    """Add what was planned, and return why some of it has failed.

    Args:
        context: This cluster.
        planned: The plan's part.
        order: The restore. An admin that has lost it to another writes no row.
        table_ids: The ids of the tables that were restored, by name. The triggers of others stay out.

    Raises:
        StoreError, HistoryUnavailable, CatalogUnavailable, WriteConflict: The call may be repeated.
    """
    catalog, failures = context.catalog, await FunctionRestorer(context, planned, order).add()
    triggers: list[TriggerRow] = [*planned.mappings, *planned.destinations]
    for row in triggers:
        table = catalog.view.tables_by_id.get(table_ids.get(row.table_name, 0))
        # A strong table's replica may have adopted the destination from the stretch cluster.
        is_there = isinstance(row, DestinationRow) and any(
            table is not None and (each.table_id, each.arn) == (table.table_id, row.arn)
            for each in catalog.view.rows(DestinationRow).values()
        )
        if table is not None and not is_there and catalog.view.row(row_key(row)) is None:
            # As for a client's call, the table's row orders this against the end of its recording of changes.
            touched = update(table.with_status(table.status))
            added = insert(bound(row, table, context.now_ms()))
            await catalog.write([touched, added, unchanged(order)])
    if planned.dax is not None:
        await _add_dax(context, planned.dax, order)
    if planned.quotas is not None:
        await _add_quotas(context, planned.quotas, order)
    if planned.dashboards_key:
        try:
            saved = await stored.read(context.store, planned.dashboards_key, list[SavedDashboard])
        except Damaged as error:
            return [*failures, f"dashboards: {error}"]
        for dashboard in saved:
            await add_dashboard(context.history.table, dashboard)
    return failures


async def await_triggers(context: BackupContext, order: RestoreOrderRow) -> list[str]:
    """Wait until the restored tables' enabled triggers have started, and return a failure for each that has not.

    A trigger need not get the changes from before its start, and applications write as soon as a restore ends.
    The tables of earlier runs count too, because an operator repeats a restore until it succeeds.
    """
    if "enables_triggers" not in order.options.split():
        return []
    orders = [order, *context.catalog.view.rows(RestoreOrderRow).values()]
    table_ids = restored_table_ids(orders, order.source)

    def unstarted(view: CatalogView) -> Iterator[tuple[TriggerRow, TriggerState]]:
        for row in _triggers_in(view):
            state = view.rows(TriggerState).get(row.id) or TriggerState(row.id)
            is_restored = row.table_id in table_ids and row.table_id in view.tables_by_id
            if is_restored and row.transition != "DISABLED" and not state.origin:
                yield row, state

    await context.catalog.wait_for(
        lambda view: not any(row.is_enabled for row, _ in unstarted(view)), TRIGGERS_START_S
    )
    failures = []
    for row, state in unstarted(context.catalog.view):
        failure = row.failure if isinstance(row, DestinationRow) else ""
        if failure or row.is_enabled:  # otherwise it is meant to be disabled
            reason = failure or state.problem or "no admin has reported on it"
            failures.append(
                f"the trigger from {title_of(row)} has not started ({reason}), "
                "and can miss what is written until it does"
            )
    return failures


def _triggers_in(view: CatalogView) -> list[TriggerRow]:
    return [*view.rows(MappingRow).values(), *view.rows(DestinationRow).values()]


async def _add_quotas(context: BackupContext, saved: Quotas, order: RestoreOrderRow) -> None:
    there = await context.catalog.fetch(Quotas, QUOTAS) or NO_QUOTAS
    if (merged := there.with_those_of(saved)) != there:
        write = update if there.version else insert
        await context.catalog.write(
            [write(replace(merged, version=there.version + 1)), unchanged(order)]
        )


async def _add_dax(context: BackupContext, saved: DaxConfiguration, order: RestoreOrderRow) -> None:
    there = await context.catalog.fetch(DaxConfiguration, CONFIGURATION) or DaxConfiguration()
    merged = merged_dax(saved, there).configuration
    if merged != there:
        write = update if there.version else insert
        following = replace(merged, version=there.version + 1)
        await context.catalog.write([write(following), unchanged(order)])
