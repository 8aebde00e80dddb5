"""Brings the items of a strong table's backup, or of its past, into a region.

A region has neither the stretch cluster's store nor its master key. So the stretch cluster restores the items into
a *staging table* of its own, and the region's restore job reads that instead of an archive. The staging table is
deleted when the restore has ended, however it has.
"""

from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from typing import Final

from admin.control.backups.cuts import Lost
from admin.control.backups.key_ranges import KeyRange
from admin.control.jobs import NotYet, Waits
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.backups.rows import RestoreRow
from catalog.job_kinds import DELETE_TABLE
from catalog.rows import NEXT_TABLE_ID, SettingRow, TableRow
from catalog.strong_tables.archives import staging_prefix, staging_table
from catalog.tables.lineage import Ancestor
from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import encode_key, table_range
from runtime.archive.formats import ArchivedItem
from runtime.cluster.catalog import CatalogClient, insert, update
from runtime.cluster.staging import SourceGone, plan_staging
from runtime.cluster.stretch import StretchConnection
from runtime.cluster.table_client import PATIENT_TIMEOUT_S, TableClient

PAGE_BYTES: Final = 1 << 20
"""The size of a page of items, as that of a Scan."""
INTERVAL_S: Final = 600.0
"""Seconds between runs that no change has caused. The end of a restore causes one."""
CLEANUP_RETRY_S: Final = (1.0, 5.0, 30.0)
"""Pauses after a failed run. A staging table that stays a little longer only takes space."""


class Staging(Reconciler):
    """Makes and reads staging tables for restore jobs. As a reconciler it deletes those that no job needs.

    Its methods raise `CatalogUnavailable` and `WriteConflict` of the stretch cluster's catalog.
    """

    name = "staging_tables"

    def __init__(
        self,
        catalog: CatalogClient,
        stretch: StretchConnection,
        region: str,
        wall_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=CLEANUP_RETRY_S, settle_s=0.0)
        self._catalog = catalog
        self._stretch = stretch
        self._region = region
        self._prefix = staging_prefix(region)
        self._wall_clock = wall_clock

        def handle_restore(_old: RestoreRow | None, new: RestoreRow | None) -> None:
            if new is not None and new.stretch_moment is not None and new.ended_ms:
                self.schedule.wake()

        def handle_table(_old: TableRow | None, new: TableRow | None) -> None:
            if new is not None and self._is_staging(new):
                self.schedule.wake()

        catalog.watch(RestoreRow, handle_restore)
        stretch.catalog.watch(TableRow, handle_table)

    def _is_staging(self, table: TableRow) -> bool:
        return table.strong is None and table.name == self._prefix + table.uuid

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)

    # --- for a restore job ---

    async def fill(self, row: RestoreRow, table: TableRow) -> RestoreRow:
        """Have the stretch cluster restore the items for a new table, and return its row of that restore.

        Raises:
            Waits: It is at work.
            Lost: It has failed.
        """
        catalog, name = self._stretch.catalog, self._prefix + table.uuid
        await catalog.catch_up()
        restores = [
            each for each in catalog.view.rows(RestoreRow).values() if each.table_name == name
        ]
        restore = max(restores, key=lambda each: each.table_id, default=None)
        if restore is None:
            await self._begin(row, table)
        elif restore.status == "FAILED":
            raise Lost(f"In the stretch cluster: {restore.failure}")
        elif restore.status == "COMPLETED":
            if await catalog.fetch_table(name) is None:
                raise Lost(f"The stretch cluster has lost the staging table {name}")
            return restore
        raise Waits("the stretch cluster restores the items")

    def ancestors(self, table: TableRow) -> tuple[Ancestor, ...]:
        """Return the ancestors that the stretch cluster has given to a new table's filled staging table."""
        staged = self._stretch.catalog.view.tables.get(self._prefix + table.uuid)
        return table.lineage.ancestors if staged is None else staged.lineage.ancestors

    async def _begin(self, row: RestoreRow, table: TableRow) -> None:
        catalog = self._stretch.catalog
        try:
            writes, _ = await plan_staging(catalog, row, table, self._region, self._now_ms())
        except SourceGone as error:
            raise Lost(str(error)) from None
        if writes:
            await catalog.write(writes)

    async def items(
        self, table: TableRow, staged_id: int, keys: KeyRange
    ) -> AsyncIterator[list[ArchivedItem]]:
        """Yield a range of a staging table's items in pages, in the order of keys.

        Raises:
            NotYet: A partition does not answer.
        """
        prefix, end = table_range(staged_id)
        start, end = prefix + keys.start, end if keys.end is None else prefix + keys.end
        staged = replace(staging_table(table, self._region, 0), table_id=staged_id)
        stretch = self._stretch
        client = TableClient(stretch.catalog, stretch.client, staged, NotYet, PATIENT_TIMEOUT_S)
        while start < end:
            bodies, start, end = await client.page(start, end, PAGE_BYTES)
            items = []
            for body in bodies:
                item = decode_item(body)
                key = encode_key(staged_id, table.key_schema, item)
                items.append(ArchivedItem(key[len(prefix) :], body, item_size(item)))
            if items:
                yield items

    # --- afterwards ---

    async def reconcile(self) -> None:
        """Delete this region's staging tables whose restores have ended."""
        tables = self._stretch.catalog.view.tables.values()
        staged = [each for each in tables if self._is_staging(each) and each.status != "DELETING"]
        if not staged:
            return
        # A restore's table is written before its staging table, so after this the copy has it.
        await self._catalog.fetch(SettingRow, NEXT_TABLE_ID)
        await self._catalog.catch_up()
        filled = self._catalog.view.tables.values()
        needed = {table.uuid for table in filled if table.status == "CREATING"}
        for table in (each for each in staged if each.uuid not in needed):
            job = DELETE_TABLE.new((table.table_id,), table.name, table.table_id, self._now_ms())
            await self._stretch.catalog.write([update(table.with_status("DELETING")), insert(job)])
