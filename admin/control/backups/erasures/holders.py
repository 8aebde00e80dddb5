"""Lists what still holds erased items in the backup store, or has got them from there, and until when.

No item is read: whatever has the table as it was up to the erasure counts as a holder. The store is read once for
any number of erasures, to find for each backup and window the earliest erasure whose items it can hold.
"""

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import suppress
from math import inf
from typing import Literal, NamedTuple

from admin.control.backups.cuts import Cuts, Lost
from admin.control.backups.store_prefix import StorePrefix
from catalog.backups.exports import ExportRow
from catalog.backups.rows import ArchiveRow, BackupRow, Moment, Window, row_name
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.erasures.relatives import Relative, known_tables, relatives
from catalog.erasures.rows import ErasureRow, covered_uuids, is_of, is_own_past, uuids_of
from catalog.json_rows import table_of_text
from catalog.tables.lineage import Ancestor
from catalog.tables.table_descriptions import MS_PER_DAY
from runtime.archive.erasures import first_change_us
from runtime.archive.formats import BaseName, Plan, backup_key
from runtime.archive.listing import archives, backups, log_damage, read_backup
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.store import NoSuchObject, StoreError


class Holder(NamedTuple):
    """A place that may hold erased items. `last_ms` is 0 if it does until somebody deletes it."""

    kind: Literal["backup", "cluster backup", "archive", "export", "cluster"]
    name: str
    last_ms: int = 0


class _Backup(NamedTuple):
    """A backup of the table with a TableId. It holds the items of erasures from `holds_us` on."""

    holder: Holder
    table_name: str
    uuid: str
    holds_us: int


class _Window(NamedTuple):
    """A window, whose first and last moments hold the items of erasures from `first_us` and `last_us` on.

    `bases_us` is the time of its newest base copy, and `free_ms` a time after which it needs none of its objects.
    """

    row: ArchiveRow
    uuid: str
    first_us: int
    last_us: int
    bases_us: int
    free_ms: int

    def last_ms(self, erasure: ErasureRow) -> int | None:
        """Return when the recovery period has left the objects with an erasure's items; None if there are none."""
        if erasure.at_us < self.first_us:
            return None
        is_clean = erasure.at_us < self.last_us
        free_ms = max(erasure.at_us, self.bases_us) // 1000 if is_clean else self.free_ms
        return free_ms + self.row.period_days * MS_PER_DAY


class Holders:
    """Finds the holders in this cluster. Which relatives have the items is not its question."""

    def __init__(
        self, view: CatalogView, cuts: Cuts, prefix: StorePrefix, wall_clock: Callable[[], float]
    ) -> None:
        self._view = view
        self._cuts = cuts
        self._prefix = prefix
        self._wall_clock = wall_clock

    async def of(self, erasures: Sequence[ErasureRow]) -> dict[str, list[Holder]]:
        """Return the holders of each erasure's items, by its id. Raises `StoreError` and `Damaged`."""
        view, found = self._view, dict[str, list[Holder]]()
        known = known_tables(view.tables.values(), view.rows(BackupRow).values())
        names = {row.table_name for row in erasures}
        families = [(e.table, relatives(known, e.table)) for e in known if e.table.name in names]
        names |= {each.name for _, family in families for each in family if each.ancestor}
        stored, windows = list[_Backup](), list[_Window]()
        if self._prefix.given is not None:
            stored += [each async for each in self._backups(names)]
            stored += [each async for each in self._lost_windows(names)]
            windows += [each async for each in self._windows(names)]
        exports = [each for each in view.rows(ExportRow).values() if each.status == "COMPLETED"]
        for row in erasures:
            family = next((family for table, family in families if is_of(row, table)), [])
            holders = {
                *self._in_store(row, stored, windows, family),
                *_exports(row, exports, family),
            }
            found[row.erasure_id] = sorted(holders)
        return found

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)

    def _in_store(
        self, row: ErasureRow, stored: list[_Backup], windows: list[_Window], family: list[Relative]
    ) -> Iterator[Holder]:
        """Yield the table's backups and archive, and the backups of its ancestors."""
        above = {uuid for each in family if each.ancestor for uuid in each.ancestor.uuids}

        def is_covered(name: str, uuid: str) -> bool:
            return is_own_past(row, name, {uuid}) or uuid in covered_uuids(row)

        for each in stored:
            is_own = each.holds_us <= row.at_us and is_covered(each.table_name, each.uuid)
            if is_own or each.uuid in above:
                yield each.holder
        own = (each for each in windows if is_covered(each.row.table_name, each.uuid))
        if times := [last_ms for each in own if (last_ms := each.last_ms(row)) is not None]:
            yield Holder("archive", row.table_name, max(*times, self._now_ms()))
        for ancestor in (each.ancestor for each in family if each.ancestor and not each.known):
            if self._prefix.why_not or ancestor.store_prefix != self._prefix.folder:
                yield Holder("cluster", ancestor.store_prefix)

    # --- backups and windows ---

    async def _holds_us(self, plan: Plan) -> int:
        """Return the time of the earliest erasure whose items a plan's objects can hold."""
        store = self._prefix.store
        return min(
            [plan.at_us, *[await first_change_us(store, e, plan.at_us) for e in plan.pieces]]
        )

    async def _backups(self, names: set[str]) -> AsyncIterator[_Backup]:
        """Yield the backups under these table names, also those that a catalog which was set back does not know."""
        store, known = self._prefix.store, list(self._view.rows(BackupRow).values())
        rows = {row.manifest: row for row in known if row.manifest}
        keys = {each.key async for each in store.objects(backup_key(self._prefix.folder, ""))}
        for key in sorted(keys | rows.keys()):
            row = rows.get(key)
            if row is not None and row.table_name not in names:
                continue
            with suppress(NoSuchObject):
                manifest = await read_backup(store, key)
                if (name := manifest.row.table_name) in names:
                    holder, plan = (
                        self._backup(row) if row else Holder("backup", key),
                        manifest.plan,
                    )
                    uuid = table_of_text(manifest.row.table).uuid
                    yield _Backup(holder, name, uuid, await self._holds_us(plan))

    def _backup(self, row: BackupRow) -> Holder:
        name = f"{row.name} ({row.backup_id})"
        if row.status == "DELETED":
            return Holder("backup", name, self._now_ms())
        whole = self._view.rows(ClusterBackupRow).get(row.cluster_backup)
        if whole is None:
            return Holder("backup", name, row.expires_ms)
        last_ms = whole.retention_ms and whole.created_ms + whole.retention_ms
        return Holder("cluster backup", f"{whole.name} ({whole.backup_id})", last_ms)

    async def _windows(self, names: set[str]) -> AsyncIterator[_Window]:
        for row in list(self._view.rows(ArchiveRow).values()):
            if row.table_name in names and not row.successor_id:
                for window in row.windows:
                    yield await self._window(row, window)

    async def _lost_windows(self, names: set[str]) -> AsyncIterator[_Backup]:
        """Yield the windows that a catalog which was set back does not know. Like backups, they change no more."""
        for name in sorted(names):
            for listed in await archives(self._prefix.store, self._prefix.folder, log_damage, name):
                rows = self._view.rows(ArchiveRow)
                known = {window.folder for row in rows.values() for window in row.windows}
                lost = [e for e in listed.row.windows if e.latest_us and e.folder not in known]
                if not lost:
                    continue
                last_ms = 0  # without a row, nothing sweeps it
                if (row := rows.get(row_name(listed.row.table_id))) is not None:
                    days = max(row.period_days, listed.row.period_days)
                    end_ms = lost[-1].latest_us // 1000 + days * MS_PER_DAY
                    last_ms = max(end_ms, self._now_ms())
                holder = Holder("archive", lost[-1].folder.rpartition("/")[0], last_ms)
                for uuid in uuids_of(table_of_text(listed.table)):
                    yield _Backup(holder, name, uuid, 0)

    async def _window(self, row: ArchiveRow, window: Window) -> _Window:
        async def at(at_us: int) -> tuple[int, int]:
            """Return `_holds_us` of a moment, and the time of its newest base copy; zeros if it is not whole."""
            try:
                plan = await self._cuts.plan(Moment(row.table_id, at_us, window.folder))
            except Lost:
                return 0, 0
            names = filter(None, (BaseName.of(piece.base) for piece in plan.pieces))
            bases_us = max((name.time_us for name in names), default=0)
            return (0, 0) if plan.losses else (await self._holds_us(plan), bases_us)

        first_us, _ = await at(window.earliest_us) if window.latest_us else (0, 0)
        last = await at(window.latest_us) if window.latest_us else (0, 0)
        table = self._view.tables_by_id.get(row.table_id)
        is_open = table is not None and table.archive == window.folder
        # In an open window, new base copies are being made.
        free_ms = self._now_ms() + MS_PER_DAY if is_open else window.latest_us // 1000
        # An erasure from before a key conversion has only the TableId that the window's folder has.
        uuid = window.folder.split("/")[-2]
        return _Window(row, uuid, first_us, *last, free_ms)

    # --- other clusters ---

    async def last_state_us(self, ancestor: Ancestor) -> float:
        """Return the last time to which the store can restore an ancestor in another cluster.

        It is 0 if the store has nothing of it any more, and infinite if that cannot be told.
        """

        def is_it(text: str) -> bool:
            return not ancestor.uuids.isdisjoint(uuids_of(table_of_text(text)))

        prefix, damage = ancestor.store_prefix, list[str]()
        try:
            store = self._prefix.store
            times = [
                e.plan.at_us
                for e in await backups(store, prefix, damage.append)
                if is_it(e.row.table)
            ]
            for each in await archives(store, prefix, damage.append, ancestor.name):
                times += [w.latest_us for w in each.row.windows if is_it(each.table)]
        except StoreError:
            return inf
        return inf if damage else max(times, default=0)


def _exports(row: ErasureRow, exports: list[ExportRow], family: list[Relative]) -> Iterator[Holder]:
    """Yield the exports of the table and of its relatives that were begun up to an erasure."""
    kin = {uuid for each in family if each.known for uuid in uuids_of(each.known.table)}
    kin.update(uuid for each in family if each.ancestor for uuid in each.ancestor.uuids)
    for each in exports:
        is_related = each.table_uuid in kin or is_own_past(row, each.table_name, {each.table_uuid})
        if is_related and each.started_ms <= row.at_us // 1000:
            yield Holder("export", f"s3://{each.bucket}/{each.manifest.rpartition('/')[0]}")
