"""Lists what still holds erased items in the backup store, or has got them from there, and until when.

No item is read: whatever has the table as it was up to the erasure counts as a holder.
"""

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from typing import Literal, NamedTuple

from admin.control.backups.cuts import Cuts, Lost
from admin.control.backups.store_prefix import StorePrefix
from catalog.backups.exports import ExportRow
from catalog.backups.rows import ArchiveRow, BackupRow, Moment, RestoreRow, Window
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.erasures.rows import ErasureRow
from catalog.tables.table_descriptions import MS_PER_DAY
from runtime.archive.erasures import has_changes_until
from runtime.archive.formats import BaseName, Plan, backup_key, store_prefix_in
from runtime.archive.listing import read_backup
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.store import NoSuchObject


class Holder(NamedTuple):
    """A place that may hold erased items. `last_ms` is 0 if it does until somebody deletes it."""

    kind: Literal["backup", "cluster backup", "archive", "export", "table", "cluster"]
    name: str
    last_ms: int = 0


class Holders:
    """Finds the holders in this cluster."""

    def __init__(
        self, view: CatalogView, cuts: Cuts, prefix: StorePrefix, wall_clock: Callable[[], float]
    ) -> None:
        self._view = view
        self._cuts = cuts
        self._prefix = prefix
        self._wall_clock = wall_clock

    async def of(self, erasure: ErasureRow) -> list[Holder]:
        """Return the holders of an erasure's items. Raises `StoreError`, and `Damaged` for a manifest."""
        found = list(self._copies(erasure))
        if self._prefix.given is not None:
            found += [each async for each in self._backups(erasure)]
            found += await self._archive(erasure)
        return sorted(set(found))

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)

    async def _holds(self, plan: Plan, erasure: ErasureRow) -> bool:
        if plan.at_us <= erasure.at_us:
            return True
        for piece in plan.pieces:
            if await has_changes_until(self._prefix.store, piece, plan.at_us, erasure.at_us):
                return True
        return False

    async def _backups(self, erasure: ErasureRow) -> AsyncIterator[Holder]:
        """Yield the backups, also those that a catalog which was set back does not know."""
        store, known = self._prefix.store, list(self._view.rows(BackupRow).values())
        rows = {row.manifest: row for row in known if row.manifest}
        keys = {each.key async for each in store.objects(backup_key(self._prefix.folder, ""))}
        for key in sorted(keys | rows.keys()):
            row = rows.get(key)
            if row is not None and row.table_name != erasure.table_name:
                continue
            with suppress(NoSuchObject):
                manifest = await read_backup(store, key)
                if manifest.row.table_name == erasure.table_name and await self._holds(
                    manifest.plan, erasure
                ):
                    yield self._backup(row) if row else Holder("backup", key)

    def _backup(self, row: BackupRow) -> Holder:
        name = f"{row.name} ({row.backup_id})"
        if row.status == "DELETED":
            return Holder("backup", name, self._now_ms())
        whole = self._view.rows(ClusterBackupRow).get(row.cluster_backup)
        if whole is None:
            return Holder("backup", name, row.expires_ms)
        last_ms = whole.retention_ms and whole.created_ms + whole.retention_ms
        return Holder("cluster backup", f"{whole.name} ({whole.backup_id})", last_ms)

    async def _archive(self, erasure: ErasureRow) -> list[Holder]:
        """Return the archive for recovery, as one holder. An object goes once no time of the period needs it."""
        last_ms: list[int] = []
        for row in list(self._view.rows(ArchiveRow).values()):
            if row.table_name == erasure.table_name and not row.successor_id:
                times = [await self._free_from_ms(row, each, erasure) for each in row.windows]
                last_ms += [
                    each + row.period_days * MS_PER_DAY for each in times if each is not None
                ]
        return (
            [Holder("archive", erasure.table_name, max(*last_ms, self._now_ms()))]
            if last_ms
            else []
        )

    async def _free_from_ms(
        self, row: ArchiveRow, window: Window, erasure: ErasureRow
    ) -> int | None:
        """Return a time from which a window's moments need no object with erased items; None if none does."""

        async def clean_plan(at_us: int) -> Plan | None:
            try:
                plan = await self._cuts.plan(Moment(row.table_id, at_us, window.folder))
            except Lost:
                return None
            return None if plan.losses or await self._holds(plan, erasure) else plan

        table = self._view.tables_by_id.get(row.table_id)
        if window.latest_us and await clean_plan(window.earliest_us):
            return None
        if window.latest_us and (plan := await clean_plan(window.latest_us)):
            names = filter(None, (BaseName.of(piece.base) for piece in plan.pieces))
            return max(erasure.at_us, *(name.time_us for name in names)) // 1000
        if table is None or table.archive != window.folder:
            return window.latest_us // 1000
        return self._now_ms() + MS_PER_DAY  # new base copies are being made

    def _copies(self, erasure: ErasureRow) -> Iterator[Holder]:
        """Yield what was made of the table's past before the erasure, and the clusters that it came from."""
        view, erased_ms = self._view, erasure.at_us // 1000
        for export in view.rows(ExportRow).values():
            is_earlier = export.status == "COMPLETED" and export.started_ms <= erased_ms
            if export.table_name == erasure.table_name and is_earlier:
                yield Holder("export", f"s3://{export.bucket}/{export.manifest.rpartition('/')[0]}")
        for restore in view.rows(RestoreRow).values():
            if restore.status != "COMPLETED" or restore.started_ms > erased_ms:
                continue
            source = store_prefix_in(restore.moment.backup or restore.moment.folder)
            if restore.table_name != erasure.table_name:
                is_copy = restore.source_name == erasure.table_name
                if is_copy and restore.table_id in view.tables_by_id:
                    yield Holder("table", restore.table_name)
            elif source and source != self._prefix.folder:
                yield Holder("cluster", source)
