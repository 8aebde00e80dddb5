"""Turns the partitions' reports into progress in the store: read back first, then written, and only then offered.

A table without changes gets no new object, since in a bucket with versioning each would stay as a version and a
delete marker. Its time moves on in its row, and in one object that all idle tables share (`runtime.archive.idle`).

If that time moved on only every few minutes, an idle table could not be told from a stuck one.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from admin.control.backups.deletes import Deletes
from admin.control.backups.lost_windows import LostWindows
from admin.control.backups.progress import has_lost_split, progress_of
from admin.control.backups.read_back import read_back
from admin.control.backups.store_prefix import StorePrefix
from catalog.backups.rows import ArchiveRow, Window
from catalog.json_rows import table_text
from catalog.tables.table_descriptions import TableDescription
from proto.wire.archive_messages import NOT_SHARED, ArchiveReport
from runtime.archive.formats import (
    Damaged,
    IdleWindows,
    ListedArchive,
    NewerArchive,
    Progress,
    encode_document,
    idle_key,
    listed_key,
    progress_key,
    sentinel_key,
)
from runtime.archive.idle import PROGRESS_AGE_US_MAX, extended, positions_of
from runtime.archive.listing import progress_keys, read_object, read_progress
from runtime.objects.store import NoSuchObject, StoreError, StoreUnavailable

log = logging.getLogger(__name__)

PUBLISHING_MAX: Final = 16
"""Maximum number of tables whose progress is written concurrently."""
READING_MAX: Final = 16
"""Maximum number of partitions that are read back concurrently."""
STORE_TIMEOUT_S: Final = 5.0
"""Timeout for storing a table's progress. A store that hangs must not keep the trouble from being reported."""
READ_BACK_TIMEOUT_S: Final = 30.0
"""Timeout for reading back one partition, which may have written for hours while no admin acted."""
MISSING_S_MAX: Final = 120.0
"""Time after which a missing object counts as lost. A network file system may show a new file a minute late."""
PROGRESS_KEPT: Final = 2
"""Number of progress objects kept. The one before the newest stands in when that is damaged."""
IDLE_AGE_US_MAX: Final = 60_000_000
"""Interval for writing the times of idle tables while no table has changes."""
NO_ANSWER: Final = "the backup store does not answer"
LOST_SPLIT: Final = "the backup store has a split that the table's partitions never made"


class Published(NamedTuple):
    """The outcome of a round.

    Attributes:
        progress: What can be offered; None if nothing can.
        trouble: Why that is less than the partitions have reported; empty if it is not.
        is_lost: Whether the window must end, because objects stay missing or are of another history.
    """

    progress: Progress | None
    trouble: str = ""
    is_lost: bool = False


@dataclass(slots=True)
class _Known:
    """What this admin knows of a window.

    Attributes:
        folder: The window's folder.
        stored: The newest progress in the store.
        progress: What has been read back. It is later than `stored` while the table is idle.
        keys: The keys of the progress objects that are kept.
        changed_us: No change in `progress` is later.
        shared_us: The window's latest time in the store's `IdleWindows`.
        listed: What the table's `ListedArchive` was written for.
    """

    folder: str
    stored: Progress | None
    progress: Progress | None
    keys: list[str] = field(default_factory=list)
    changed_us: int = 0
    shared_us: int = 0
    listed: object = None


class Publisher:
    """Publishes the progress of all tables. Calls for one table come one at a time.

    Attributes:
        unreadable: The ids of the tables whose last read-back failed. An outage of the store does not count.
    """

    def __init__(
        self,
        prefix: StorePrefix,
        deletes: Deletes,
        lost: LostWindows,
        wall_clock: Callable[[], float],
    ) -> None:
        self._prefix = prefix
        self._deletes = deletes
        self._lost = lost
        self._wall_clock = wall_clock
        self._publishing = asyncio.Semaphore(PUBLISHING_MAX)
        self._reading = asyncio.Semaphore(READING_MAX)
        self._known: dict[int, _Known] = {}
        self._missing_since: dict[int, float] = {}
        self._has_shared = False
        self.unreadable: set[int] = set()

    def forget(self, table_id: int) -> None:
        """Drop what is known of a table."""
        self._known.pop(table_id, None)
        self._missing_since.pop(table_id, None)
        self.unreadable.discard(table_id)

    def have_reported(self, table: TableDescription) -> set[int]:
        """Return the partitions that have been in the table's window."""
        known = self._known.get(table.table_id)
        if known is None or known.folder != table.archive or known.progress is None:
            return set()
        return {each.group for each in known.progress.partitions}

    async def open(self, table: TableDescription) -> None:
        """Write the sentinel of a table's new window. If that fails, a later round writes it."""
        self._missing_since.pop(table.table_id, None)
        try:
            async with asyncio.timeout(STORE_TIMEOUT_S):
                await self._prefix.store.put(
                    sentinel_key(table.archive), encode_document(table.archive)
                )
        except (StoreError, TimeoutError) as error:
            log.debug("the sentinel is not written", extra={"reason": str(error)})

    async def publish(
        self, table: TableDescription, row: ArchiveRow | None, reports: Mapping[int, ArchiveReport]
    ) -> Published:
        """Read back what the partitions of the table's window report, by group, and write the progress."""
        is_apart = any(report.trouble == NOT_SHARED for report in reports.values())
        outcome, cached = None, self._known.get(table.table_id)
        try:
            async with self._publishing, asyncio.timeout(STORE_TIMEOUT_S):
                known = await self._load(table, row)
                is_apart = is_apart and not await self._replace_sentinel(table.archive)
            # Progress that was loaded just now may be another admin's, and newer than the reports.
            are_later = known is cached
            if known.progress and has_lost_split(known.progress, reports, are_later=are_later):
                return Published(None, LOST_SPLIT, is_lost=True)
            failures = await self._read_back(known, reports)
            outcome = self._note_failures(table, failures, is_apart=is_apart)
            confirmed = {group: each for group, each in reports.items() if group not in failures}
            async with self._publishing, asyncio.timeout(STORE_TIMEOUT_S):
                await self._write_progress(table, known, confirmed)
                await self._write_listed(table, row, known)
        except (StoreError, Damaged, TimeoutError) as error:
            self._known.pop(table.table_id, None)
            if outcome is None and not isinstance(error, StoreUnavailable | TimeoutError):
                self.unreadable.add(table.table_id)
            return Published(None, str(error) or NO_ANSWER)
        old, known.keys = known.keys[:-PROGRESS_KEPT], known.keys[-PROGRESS_KEPT:]
        await self._deletes.discard(old)
        return outcome._replace(progress=known.progress)

    async def share_idle(self) -> None:
        """Store how far the idle tables are, for readers without the catalog.

        They restore all tables at one moment. So an idle table's time must be past the last change of any table.
        """
        changed_us = max((known.changed_us for known in self._known.values()), default=0)
        idle: list[tuple[_Known, Window]] = []
        is_due = False
        for known in self._known.values():
            stored, progress = known.stored, known.progress
            if (
                stored is not None
                and progress is not None
                and progress.latest_us > stored.latest_us
            ):
                idle.append((known, window_of(known.folder, progress)))
                told_us = max(stored.latest_us, known.shared_us)
                is_due |= told_us < min(changed_us, progress.latest_us)
                is_due |= progress.latest_us - told_us >= IDLE_AGE_US_MAX
        if self._has_shared and not self._known:
            self._has_shared = False
            await self._deletes.discard([idle_key(self._prefix.folder)])
        if not is_due:
            return
        try:
            async with asyncio.timeout(STORE_TIMEOUT_S):
                data = encode_document(IdleWindows([window for _, window in idle]))
                await self._prefix.store.put(idle_key(self._prefix.folder), data)
        except (StoreError, TimeoutError) as error:
            reason = str(error) or NO_ANSWER
            log.warning("the times of idle tables are not written", extra={"reason": reason})
            return
        self._has_shared = True
        for known, window in idle:
            known.shared_us = window.latest_us

    async def _load(self, table: TableDescription, row: ArchiveRow | None) -> _Known:
        """Return what is known of the table's window. Each round checks that the store still has its progress."""
        store, folder = self._prefix.store, table.archive
        known = self._known.get(table.table_id)
        if known is not None and known.folder == folder:
            try:
                if known.stored is not None:
                    await read_object(store, progress_key(folder, known.stored), Progress)
                return known
            except (NoSuchObject, Damaged):
                log.warning("the archive's progress is read anew", extra={"table": table.name})
        window = None if row is None else row.window(folder)
        reached_us = 0 if window is None else window.latest_us
        keys = await progress_keys(store, folder, reached_us)
        stored = await read_progress(store, folder, reached_us) if keys else None
        known = _Known(folder, stored, stored and extended(stored, window), keys)
        self._known[table.table_id] = known
        return known

    async def _replace_sentinel(self, folder: str) -> bool:
        """Write a window's sentinel if it is missing; returns whether it was."""
        store, key = self._prefix.store, sentinel_key(folder)
        if [each async for each in store.objects(key)]:
            return False
        await store.put(key, encode_document(folder))
        return True

    async def _read_back(
        self, known: _Known, reports: Mapping[int, ArchiveReport]
    ) -> dict[int, Exception]:
        """Return, by group, why a partition's report cannot be confirmed."""
        partitions = () if known.progress is None else known.progress.partitions
        before = {each.group: each.archived for each in partitions}
        failures: dict[int, Exception] = {}

        async def check(group: int, report: ArchiveReport) -> None:
            assert report.archived is not None, "only partitions of the window are published"
            async with self._reading:
                # A store that hangs would otherwise take the timeout once for each partition.
                away = [each for each in failures.values() if isinstance(each, StoreUnavailable)]
                try:
                    if away:
                        raise StoreUnavailable(str(away[0]))
                    async with asyncio.timeout(READ_BACK_TIMEOUT_S):
                        store = self._prefix.store
                        await read_back(store, group, report.archived, report.segment, before)
                except TimeoutError:
                    failures[group] = StoreUnavailable(NO_ANSWER)
                except (StoreError, Damaged) as error:
                    failures[group] = error

        await asyncio.gather(*(check(group, report) for group, report in reports.items()))
        return failures

    def _note_failures(
        self, table: TableDescription, failures: Mapping[int, Exception], *, is_apart: bool
    ) -> Published:
        """Keep track of a table's failed read-backs. `is_apart` says that a node does not see the sentinel."""
        table_id, trouble = table.table_id, ""
        if failures:
            group = min(failures)
            trouble = (
                f"partition {group}: the admin cannot read back what it archived: {failures[group]}"
            )
        is_refuted = any(not isinstance(each, StoreUnavailable) for each in failures.values())
        if not failures and not is_apart:
            self.unreadable.discard(table_id)
        elif (is_refuted or is_apart) and table_id not in self.unreadable:
            self.unreadable.add(table_id)
            extra = {"table": table.name, "reason": trouble or NOT_SHARED}
            log.warning("the archive cannot be read back", extra=extra)
        if not any(map(_is_missing, failures.values())):
            self._missing_since.pop(table_id, None)
            return Published(None, trouble)
        since = self._missing_since.setdefault(table_id, self._wall_clock())
        return Published(None, trouble, self._wall_clock() - since >= MISSING_S_MAX)

    async def _write_progress(
        self, table: TableDescription, known: _Known, reports: Mapping[int, ArchiveReport]
    ) -> None:
        progress = progress_of(table.table_id, known.folder, known.progress, reports)
        if progress is None:
            return
        if not progress.latest_us:
            known.progress = progress  # nothing is offered yet, so the store need not know
            return
        stored = known.stored
        has_changes = stored is None or positions_of(stored) != positions_of(progress)
        if has_changes or not known.changed_us:
            closed = (each.archived.closed_us for each in progress.partitions)
            known.changed_us = max(*closed, *(each.newest_us for each in reports.values()), 0)
        if (
            stored is None
            or has_changes
            or stored.latest_us < min(known.changed_us, progress.latest_us)
            or progress.latest_us - stored.latest_us >= PROGRESS_AGE_US_MAX
        ):
            key = progress_key(known.folder, progress)
            await self._prefix.store.put(key, encode_document(progress))
            known.stored, known.keys = progress, sorted({*known.keys, key})
        known.progress = progress

    async def _write_listed(
        self, table: TableDescription, row: ArchiveRow | None, known: _Known
    ) -> None:
        if row is None or not row.period_days or not row.windows:
            return
        folders = [window.folder for window in row.windows]
        earliest_us = row.windows[0].earliest_us
        clocks = row.spoiled, row.leaps
        listed = table.version, row.period_days, row.enabled_ms, folders, earliest_us, clocks
        # After an adoption, the next round lists the new row.
        if listed != known.listed and not await self._lost.adopt(table):
            key = listed_key(self._prefix.folder, table.name, table.uuid)
            await self._prefix.store.put(
                key, encode_document(ListedArchive(row, table_text(table)))
            )
            known.listed = listed


def window_of(folder: str, progress: Progress) -> Window:
    """Return the window that has come as far as this progress."""
    return Window(folder, progress.earliest_us, progress.latest_us, positions_of(progress))


def _is_missing(failure: Exception) -> bool:
    return isinstance(failure, Damaged) and not isinstance(failure, NewerArchive)
