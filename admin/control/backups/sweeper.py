"""Deletes the objects that neither a backup nor a restorable time needs.

The order makes it safe. First the table's row stops offering old times; a job that reads the archive is only
written together with the row that offered its moment. Then, if no such job is there, objects go.

Nothing is swept while deletions are paused, not even what the catalog calls deleted: it may have been set back.
Nor is a window that such a catalog has missed (`lost_windows.py`).
"""

import logging
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from typing import Final

from admin.control.backups.deletes import Deletes
from admin.control.backups.lost_windows import LostWindows
from admin.control.backups.pins import Manifests, Pins
from admin.control.backups.publisher import PROGRESS_KEPT
from admin.control.backups.store_prefix import StorePrefix
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.backups.jobs import READS_ARCHIVE
from catalog.backups.key_conversions import has_only_inherited, inherited
from catalog.backups.rows import ArchiveRow, BackupRow, RestoreRow, Window, row_name
from catalog.backups.times import kept_from_ms
from catalog.rows import JobRow
from catalog.tables.table_descriptions import MS_PER_DAY
from runtime.archive.formats import (
    BaseName,
    Damaged,
    SegmentName,
    backup_key,
    changes_prefix,
    listed_key,
    progress_closed_us,
    table_folder,
)
from runtime.archive.identity import watch_identity
from runtime.archive.listing import progress_keys, read_progress
from runtime.archive.plans import WindowReader, uncovered
from runtime.cluster.catalog import CatalogClient, WriteConflict, remove, update
from runtime.objects.store import StoreError, StoreRefused

log = logging.getLogger(__name__)

INTERVAL_S: Final = 3600.0
"""Seconds between two sweeps of an unchanged table. A sweep lists its objects, and periods are counted in days."""
SOON_S: Final = 30.0
"""The shorter interval between runs while something that was deleted is still in the store."""
RESTORES_KEPT_MS: Final = 90 * MS_PER_DAY
DELETE_KEYS: Final = 1_000
"""Maximum number of objects that one call deletes."""


class Sweeper(Reconciler):
    """The reconciler that deletes unneeded objects from the backup store."""

    name = "archive_sweeps"

    def __init__(
        self,
        catalog: CatalogClient,
        prefix: StorePrefix,
        deletes: Deletes,
        lost: LostWindows,
        deletion_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=[SOON_S])
        self._catalog = catalog
        self._prefix = prefix
        self._deletes = deletes
        self._lost = lost
        self._deletion_clock = deletion_clock
        self._manifests = Manifests(prefix)
        # When each table was last swept, and its period and backups then.
        self._swept: dict[int, tuple[int, object]] = {}

        def handle_backup(_old: BackupRow | None, new: BackupRow | None) -> None:
            if new is not None and new.status == "DELETED":
                self.schedule.wake()

        def handle_archive(old: ArchiveRow | None, new: ArchiveRow | None) -> None:
            if new is None:
                if old is not None and old.period_days:
                    self.schedule.wake()  # only a catalog that goes back loses such a row
                return
            if old is not None and (
                new.period_days < old.period_days or _inheritance(new) != _inheritance(old)
            ):
                self.schedule.wake()
            # A recovery of the catalog can bring back a row that offers times which a sweep has deleted, or one
            # from before recovery was switched on.
            offers_times = any(window.latest_us for window in new.windows)
            if offers_times if old is None else new.version < old.version:
                self._swept.pop(new.table_id, None)
                self.schedule.wake()

        watch_identity(catalog, self.schedule.wake)
        catalog.watch(BackupRow, handle_backup)
        catalog.watch(ArchiveRow, handle_archive)

    async def reconcile(self) -> None:
        """Delete what is due."""
        await self._adopt()
        view, now_ms = self._catalog.view, int(self._deletion_clock() * 1000)
        if not now_ms:
            self.schedule.postpone()  # deletions are paused
            return
        for restore in list(view.rows(RestoreRow).values()):
            if restore.ended_ms and now_ms - restore.ended_ms > RESTORES_KEPT_MS:
                await self._catalog.write([remove(restore)])
        for backup in list(view.rows(BackupRow).values()):
            if backup.status == "AVAILABLE" and 0 < backup.expires_ms <= now_ms:
                expired = replace(backup, status="DELETED", version=backup.version + 1)
                await self._catalog.write([update(expired)])
        due = self._due(now_ms)
        if self._prefix.given is None:
            # A region needs no store to set recovery of a strong table. Such a row never has a window.
            for row in [each for each in view.rows(ArchiveRow).values() if not each.windows]:
                due.pop(row.table_id, None)
                if row.table_id not in view.tables_by_id and not self._backups(row.table_id):
                    await self._catalog.write([remove(row)])
        try:
            if due:
                await self._manifests.find_strays(list(view.rows(BackupRow).values()))
            for table_id in sorted(due):
                if not self._deletion_clock():
                    self.schedule.postpone()  # a pause has begun during this run
                    return
                try:
                    if not await self._sweep(table_id, now_ms):
                        continue
                except WriteConflict:
                    continue
                except Damaged as error:
                    log.warning("nothing of an archive is deleted", extra={"reason": str(error)})
                except StoreRefused as error:  # trying again soon would not help
                    log.warning("an archive is not swept", extra={"reason": str(error)})
                self._swept[table_id] = now_ms, due.pop(table_id)
        except StoreError as error:
            log.warning("archives are not swept", extra={"reason": str(error)})
        if due:
            self.schedule.run_again()

    async def _adopt(self) -> None:
        """Switch recovery on again where the catalog has lost that. It deletes nothing, so no pause holds it up."""
        if self._prefix.given is None:
            return
        try:
            await self._lost.adopt_where_off()
        except (StoreRefused, Damaged) as error:  # trying again soon would not help
            log.warning("lost windows are not looked for", extra={"reason": str(error)})
        except (StoreError, WriteConflict):
            self.schedule.run_again()

    def _due(self, now_ms: int) -> dict[int, object]:
        """The tables that have changed since their last sweep, or whose last one is old; and their states."""
        view = self._catalog.view
        deleted: dict[int, set[str]] = {}
        for backup in view.rows(BackupRow).values():
            if backup.status == "DELETED":
                deleted.setdefault(backup.table_id, set()).add(backup.backup_id)
        states: dict[int, object] = dict(deleted)
        for row in view.rows(ArchiveRow).values():
            is_there = row.table_id in view.tables_by_id
            needed = _inheritance(self._successor(row))
            states[row.table_id] = row.period_days, is_there, deleted.get(row.table_id), needed
        self._swept = {
            table_id: (at_ms, state)
            for table_id, (at_ms, state) in self._swept.items()
            if state == states.get(table_id) and 0 <= now_ms - at_ms < INTERVAL_S * 1000
        }
        return {each: state for each, state in states.items() if each not in self._swept}

    async def _sweep(self, table_id: int, now_ms: int) -> bool:
        """Delete what is due of one table; returns whether that could be done now."""
        view, store = self._catalog.view, self._prefix.store
        if self._is_in_use(table_id):
            return False
        if (table := view.tables_by_id.get(table_id)) is not None:
            await self._lost.adopt(table)
        row = view.rows(ArchiveRow).get(row_name(table_id))
        # Folders before the row: a window that is opened in between is then in the row, or not listed.
        prefix = "" if row is None else f"{table_folder(self._prefix.folder, row.table_uuid)}/"
        folders = [prefix + name for name in await store.folders(prefix)] if prefix else []
        spared = set() if row is None else await self._spared(row, now_ms)
        if row is not None:
            row = await self._narrow(row, folders, now_ms)
        deleted = [each for each in self._backups(table_id) if each.status == "DELETED"]
        await self._catalog.fetch(JobRow, "-")  # (`catch_up` needs a strong read before it)
        await self._catalog.catch_up()
        if self._is_in_use(table_id):
            return False
        await self._deletes.delete(
            [backup_key(self._prefix.folder, each.backup_id) for each in deleted]
        )
        if row is not None:
            # Readers without the catalog need the old table's listing until its successor's is written.
            if not (row.period_days or spared or has_only_inherited(self._successor(row))):
                await self._deletes.delete(
                    [listed_key(self._prefix.folder, row.table_name, row.table_uuid)]
                )
            await self._delete_unneeded(row, [e for e in folders if e not in spared], now_ms)
        for each in deleted:
            if not each.failure or each.expires_ms <= now_ms:
                await self._catalog.write([remove(each)])
        is_needed = table_id in view.tables_by_id or self._backups(table_id) or spared
        if row is not None and not (is_needed or row.windows or row.period_days):
            await self._catalog.write([remove(row)])
        return row is None or row.period_days > 0 or row.successor_id > 0 or not row.windows

    async def _spared(self, row: ArchiveRow, now_ms: int) -> set[str]:
        """Return the folders of the windows that a row has missed and has not adopted, while their period lasts."""
        lost = await self._lost.find(row)
        if lost is None:
            return set()
        return {each.folder for each in narrowed_to_period(lost, "", now_ms).windows}

    def _successor(self, row: ArchiveRow | None) -> ArchiveRow | None:
        rows = self._catalog.view.rows(ArchiveRow)
        return rows.get(row_name(row.successor_id)) if row and row.successor_id else None

    def _backups(self, table_id: int) -> list[BackupRow]:
        rows = self._catalog.view.rows(BackupRow).values()
        return [row for row in rows if row.table_id == table_id]

    def _is_in_use(self, table_id: int) -> bool:
        view = self._catalog.view
        successor = self._successor(view.rows(ArchiveRow).get(row_name(table_id)))
        ids = (table_id,) if successor is None else (table_id, successor.table_id)
        return any(job.args.get(READS_ARCHIVE) in ids for job in view.jobs.values()) or any(
            row.status == "CREATING" for row in self._backups(table_id)
        )

    async def _narrow(self, row: ArchiveRow, folders: list[str], now_ms: int) -> ArchiveRow | None:
        """Let the row offer no time before its period; returns it as it is stored then."""
        found = await self._catalog.fetch(ArchiveRow, row_name(row.table_id))
        if found is None:
            return None
        table = await self._catalog.fetch_table(found.table_name)
        is_there = table is not None and table.table_id == found.table_id
        open_folder = table.archive if table is not None and is_there else ""
        narrowed = narrowed_to_period(found, open_folder, now_ms)
        if found.successor_id:
            successor = await self._catalog.fetch(ArchiveRow, row_name(found.successor_id))
            narrowed = replace(found, windows=inherited(successor))
        elif not is_there and not await self._outlives_table(narrowed, folders, now_ms):
            narrowed = replace(narrowed, period_days=0, windows=())
        if narrowed == found:
            return found
        narrowed = replace(narrowed, version=found.version + 1)
        await self._catalog.write([update(narrowed)])
        return narrowed

    async def _outlives_table(self, row: ArchiveRow, folders: list[str], now_ms: int) -> bool:
        """Whether an archive stays without its table: that of a strong table, until it is older than the period.

        Such a table leaves no last backup in the stretch cluster, so a window that the catalog has lost counts too.
        """
        if not row.periods:
            return False
        return bool(row.windows) or any(
            [await self._is_lost_window(row, folder, now_ms) for folder in folders]
        )

    async def _delete_unneeded(self, row: ArchiveRow, folders: list[str], now_ms: int) -> None:
        windows = {window.folder: window for window in row.windows}
        pinned: Pins | None = None
        keys: list[str] = []
        for folder in folders:
            if folder not in windows and await self._is_lost_window(row, folder, now_ms):
                continue
            async for key in self._unneeded(folder, windows.get(folder)):
                if pinned is None:
                    pinned = await self._manifests.pins(row.table_id, self._backups(row.table_id))
                if key not in pinned:
                    keys.append(key)
                if len(keys) >= DELETE_KEYS:
                    await self._deletes.delete(keys)
                    keys = []
        await self._deletes.delete(keys)

    async def _is_lost_window(self, row: ArchiveRow, folder: str, now_ms: int) -> bool:
        """Whether a window that the row does not name has times within the recovery period.

        A catalog that was set back does not know the later windows, which may have the only copy of lost writes.
        """
        keys = await progress_keys(self._prefix.store, folder) if row.period_days else []
        return any(progress_closed_us(key) >= kept_from_ms(row, now_ms) * 1000 for key in keys)

    async def _unneeded(self, folder: str, window: Window | None) -> AsyncIterator[str]:
        """The objects of a window that none of its times needs. A base copy's manifest comes before its parts."""
        store = self._prefix.store
        if window is None:
            async for listed in store.objects(f"{folder}/"):
                yield listed.key
            return
        for key in (await progress_keys(store, folder))[:-PROGRESS_KEPT]:
            yield key  # left by a delete that failed
        firsts = await self._first_needed(window)
        keys = [each.key async for each in store.objects(f"{folder}/bases/")]
        keys += await store.folders(f"{folder}/parts/")  # also of copies that were cut off
        for name in sorted(set(filter(None, map(BaseName.of, keys)))):
            if name.group in firsts and name.time_us < firsts[name.group].time_us:
                yield name.key(folder)
                async for listed in store.objects(name.parts_prefix(folder)):
                    yield listed.key
        for group, first in firsts.items():
            async for listed in store.objects(changes_prefix(folder, group)):
                segment = SegmentName.of(listed.key)
                if segment is not None:
                    if segment.upto > first.position:
                        break
                    yield listed.key

    async def _first_needed(self, window: Window) -> dict[int, BaseName]:
        """Return the oldest base copy that the window needs, by group. Groups left out keep everything."""
        progress = await read_progress(self._prefix.store, window.folder, window.latest_us)
        if progress is None or not 0 < window.earliest_us <= progress.latest_us:
            return {}
        reader = WindowReader(self._prefix.store, window.folder, progress)
        firsts: dict[int, BaseName] = {}
        whole: set[int] = set()
        for partition in progress.partitions:
            bases = await reader.choose_bases(partition, window.earliest_us)
            if uncovered(partition, bases):
                return {}
            for chosen in bases:
                group = chosen.name.group
                firsts[group] = min(chosen.name, firsts.get(group, chosen.name))
                whole.update(each for each, _ in chosen.feeds[1:])
        return {group: name for group, name in firsts.items() if group not in whole}


def _inheritance(row: ArchiveRow | None) -> object:
    """Return a value that changes when a converted table needs less of its old table's objects."""
    return [each.folder for each in inherited(row)], has_only_inherited(row)


def narrowed_to_period(row: ArchiveRow, open_folder: str, now_ms: int) -> ArchiveRow:
    """The row without the times before its period. The window that is being written stays in any case."""
    from_us = kept_from_ms(row, now_ms) * 1000 if row.period_days else 0
    windows = []
    for window in row.windows:
        if window.folder == open_folder or (row.period_days and window.latest_us >= from_us):
            earliest_us = min(max(window.earliest_us, from_us), window.latest_us)
            windows.append(replace(window, earliest_us=earliest_us))
    return replace(row, windows=tuple(windows))
