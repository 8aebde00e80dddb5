"""Removes the resource policies of tables and streams that are gone.

A row that waits to be removed has no effect: no other table gets its table id.
"""

from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.rows import stream_key
from runtime.cluster.catalog import CatalogClient, remove

INTERVAL_S: Final = 30.0
"""Seconds between runs. A leftover row has no effect, so there is no hurry."""


class PolicyReconciler(Reconciler):
    """The reconciler that removes orphaned resource policies."""

    name = "resource_policies"

    def __init__(self, catalog: CatalogClient) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog

    async def reconcile(self) -> None:
        """Remove every row whose resource is gone."""
        for row in list(self._catalog.view.rows(ResourcePolicyRow).values()):
            if not row.table_name:  # unreadable, and its table may be so too
                continue
            # The copy learns of a policy before its table, so only the catalog itself can tell.
            if not self._is_resource_known(row) and not await self._is_resource_stored(row):
                await self._catalog.write([remove(row)])

    def _is_resource_known(self, row: ResourcePolicyRow) -> bool:
        view = self._catalog.view
        if row.stream_label:
            return (row.table_id, row.stream_label) in view.streams
        return row.table_id in view.tables_by_id

    async def _is_resource_stored(self, row: ResourcePolicyRow) -> bool:
        if row.stream_label:
            return (
                await self._catalog.fetch_row(stream_key(row.table_id, row.stream_label))
                is not None
            )
        table = await self._catalog.fetch_table(row.table_name)
        return table is not None and table.table_id == row.table_id
