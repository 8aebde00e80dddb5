"""Reads a table's items at one moment for jobs and calls, after waiting until the store has that moment."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from math import inf
from typing import Final, NoReturn

import msgspec

from admin.control.backups.key_ranges import KeyRange
from admin.control.backups.reading_pace import ReadingPace
from admin.control.backups.reconciler import Advanced, ArchiveReconciler
from admin.control.backups.store_prefix import StorePrefix
from admin.control.jobs import Waits
from catalog.backups.rows import BackupRow, Moment, Window
from catalog.backups.times import SPOILED, is_overdue, is_unanswered, moment_of_call_us, spoiled_at
from catalog.erasures.relatives import known_tables, with_ancestors
from catalog.erasures.rows import ErasureRow, filters_of, pasts_of, uuids_of
from catalog.json_rows import table_of_text
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import KEYSPACE_SIZE
from runtime.archive.erasure_records import RecordReader
from runtime.archive.erasures import NOTHING_ERASED, Erased, Unknown, merged
from runtime.archive.formats import ArchivedItem, Damaged, Plan, Progress, store_prefix_in
from runtime.archive.idle import extended
from runtime.archive.listing import archives, idle_windows, log_damage, read_backup, read_progress
from runtime.archive.losses import shown_time
from runtime.archive.plans import WindowReader
from runtime.archive.ranges import KeyRanges
from runtime.archive.reading import ByStamps, Difference, PlanReader, Throttle
from runtime.archive.sorted_runs import between
from runtime.archive.versions import Versions, read_versions
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_gate import key_refusal
from runtime.encryption.objects import KeyMissing
from runtime.objects.store import NoSuchObject

LATEST_TIMEOUT_S: Final = 20.0
"""How long a moment that accepts losses waits for the archive, before it takes what the store has."""
TIMEOUT_S: Final = 600.0
"""How long any other moment waits for a stalled archive, before it counts as lost."""
LOSSES_TOLD_MAX: Final = 20


class Lost(Exception):
    """A moment can never be read whole. The text says which items and seconds are missing."""


def told(losses: Sequence[str]) -> tuple[str, ...]:
    """Return the losses in a form that fits a row: without duplicates, and with the excess only counted."""
    distinct = list(dict.fromkeys(losses))
    rest = len(distinct) - LOSSES_TOLD_MAX
    return (*distinct[:LOSSES_TOLD_MAX], *([f"and {rest} more"] if rest > 0 else []))


def lost(losses: Sequence[str]) -> Lost:
    """The error for these losses."""
    return Lost(f"The archive has lost {'; '.join(told(losses))}")


def withheld(reason: str) -> Lost:
    """The error for items that cannot be told from erased ones."""
    return Lost(f"The archive cannot give {reason}")


def gap(at_us: int) -> Lost:
    """The error for a time at which the table's changes were not kept."""
    return Lost(f"The archive has a gap at {shown_time(at_us)}")


def _refuse(loss: str) -> NoReturn:
    raise lost([loss])


def _uuid_in(moment: Moment) -> str:
    """Return the TableId in the name of a moment's window; empty for a backup."""
    return "" if moment.backup else moment.folder.rpartition("/")[0].rpartition("/")[2]


class Cuts:
    """Reads moments. Every call raises `StoreError` when the store fails, and may be repeated.

    While a table is locked, its moments cannot be fixed and its items cannot be read: that raises `KeyMissing`.
    Whatever reads items takes the result of `erased`, and leaves those out.
    """

    def __init__(
        self,
        view: CatalogView,
        reconciler: ArchiveReconciler,
        prefix: StorePrefix,
        wall_clock: Callable[[], float],
        pace: ReadingPace,
        *,
        knows_erasures: bool = True,
    ) -> None:
        """Create it. Without `knows_erasures` it has only the store's records, as a new cluster does."""
        self._view = view
        self._knows_erasures = knows_erasures
        self._reconciler = reconciler
        self._prefix = prefix
        self._wall_clock = wall_clock
        self._pace = pace
        self._records = RecordReader()
        self._chosen: dict[tuple[int, int], int] = {}  # "the latest", by table and time of asking

    async def fix(self, moment: Moment, asked_ms: int) -> Moment:
        """Resolve a requested moment to its window and its time, once the store has it.

        "The latest" is the moment of the request, however much later this runs.

        Args:
            moment: The moment that a client requested.
            asked_ms: The time of that request.

        Raises:
            Waits: The archive is not that far yet.
            Lost: It never will be.
        """
        self._check_key(moment)
        if moment.is_fixed:
            return moment
        is_latest, place = not moment.at_us, (moment.table_id, asked_ms)
        if is_latest:
            chosen_us = self._chosen.get(place, moment.call_us)
            at_us, advanced = await self.reach_call(moment.table_id, chosen_us, asked_ms)
            self._chosen.pop(place, None)
        else:
            at_us, advanced = moment.at_us, await self._reconciler.advance(moment.table_id)
            self._check_unspoiled(advanced, at_us)
        row, waited_s = advanced.row, self._wall_clock() - asked_ms / 1000
        # An earlier backup may have left a window that ended before recovery was switched on.
        since_us = 0 if row is None else row.enabled_ms * 1000
        windows = [each for each in (row.windows if row else ()) if each.latest_us >= since_us]
        window = window_from(windows, at_us) if at_us else None
        if window is not None:
            fixed = replace(moment, at_us=at_us, folder=window.folder)
            if at_us >= window.earliest_us or (is_latest and not (await self.plan(fixed)).losses):
                return fixed
        newest = next((w for w in reversed(windows) if 0 < w.latest_us < (at_us or inf)), None)
        if window is not None or (at_us and advanced.has_missed(at_us)):
            if is_latest and is_unanswered(asked_ms, self._now_ms()):
                self._chosen[place] = 0
                raise Waits("the archive has begun anew")
            if is_latest and moment.accepts_loss and newest is not None:
                return replace(moment, at_us=at_us, folder=newest.folder)
            raise gap(at_us)
        is_late = not advanced.is_open or waited_s > LATEST_TIMEOUT_S
        wanted_us = at_us or asked_ms * 1000
        if is_late and newest is not None:
            asked_us = moment.call_us or asked_ms * 1000
            if is_latest and not advanced.is_open and newest.latest_us >= asked_us:
                return replace(moment, at_us=newest.latest_us, folder=newest.folder)
            if moment.accepts_loss:
                # The plan of the wanted time lists what the store lacks of it.
                return replace(moment, at_us=max(wanted_us, newest.latest_us), folder=newest.folder)
        reason = (row and row.trouble) or "the archive is not that far"
        hint = "" if newest is None else f". It can be restored to {shown_time(newest.latest_us)}"
        if not advanced.is_open:
            raise Lost(f"The table's archive ended before the time that was asked for{hint}")
        # (The first base copy of a large table takes long without any trouble.)
        if waited_s > TIMEOUT_S and (not is_latest or (row and row.trouble)):
            raise Lost(f"The archive does not reach {shown_time(wanted_us)}: {reason}{hint}")
        if is_latest:
            self._chosen[place] = at_us
        raise Waits(reason)

    async def reach_call(self, table_id: int, at_us: int, asked_ms: int) -> tuple[int, Advanced]:
        """Advance a table's archive towards the moment of a call, which is chosen first if `at_us` is 0.

        Returns:
            The moment, or 0 while a partition does not answer; and how far the archive is.

        Raises:
            Lost: No stamp can stand for the call any more.
        """
        if not at_us:
            advanced = await self._reconciler.advance(table_id)
            now_ms = self._now_ms()
            at_us = moment_of_call_us(asked_ms, advanced.newest_us, now_ms)
            if not at_us:
                return 0, advanced
            if is_overdue(asked_ms, now_ms):
                self._check_unspoiled(advanced, at_us)
            if advanced.has_reached(at_us):
                return at_us, advanced
        return at_us, await self._reconciler.advance(table_id, at_us)

    def _check_unspoiled(self, advanced: Advanced, at_us: int) -> None:
        if advanced.row and spoiled_at(advanced.row, at_us, self._now_ms()):
            raise Lost(f"The table cannot be read at {shown_time(at_us)}: {SPOILED}")

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)

    async def source(self, moment: Moment, table_name: str) -> TableDescription:
        """Return the table of a fixed moment, as it is now or was last described. Raises `Lost`."""
        view, store, uuid = self._view, self._prefix.store, _uuid_in(moment)
        try:
            if moment.backup:
                with suppress(NoSuchObject):
                    table = table_of_text((await read_backup(store, moment.backup)).row.table)
                    # A backup of 1.0.0rc2 lacks the ancestors that its table has got since.
                    live = view.tables.get(table_name)
                    is_same = live is not None and table.uuid in uuids_of(live)
                    return (
                        with_ancestors(table, live.lineage.ancestors) if live and is_same else table
                    )
        except Damaged as error:
            raise lost([f"all items: {error}"]) from error
        for table, _, backups in known_tables(view.tables.values(), view.rows(BackupRow).values()):
            ids = table.table_id, table.converted_from, *(each.table_id for each in backups)
            if uuid in uuids_of(table) if uuid else moment.table_id and moment.table_id in ids:
                return table
        if uuid:
            for each in await archives(
                store, store_prefix_in(moment.folder), log_damage, table_name
            ):
                if uuid in uuids_of(table := table_of_text(each.table)):
                    return table
        missing = moment.backup or f"the description of the table in {moment.folder}"
        raise lost([f"all items: {missing} is missing"])

    async def erased(
        self,
        moment: Moment,
        table: TableDescription,
        *,
        from_us: int | None = None,
        with_unswept: bool = False,
    ) -> Erased:
        """Return the erasures that cover a fixed moment of a table, or with `from_us` its times from then on.

        They are those of this cluster and of the one that has archived the moment, and those of descendants
        anywhere that have named the table. A cluster in which the table lives obeys no descendant: it has the items
        anyway, and a rewind would delete them.

        With `with_unswept`, an erasure that is still deleting covers all times.

        Raises:
            Lost: A record cannot be read, whatever loss is accepted.
        """
        from_us = moment.at_us if from_us is None else from_us
        own = self._view.rows(ErasureRow).values() if self._knows_erasures else ()
        live = self._view.tables.get(table.name) if self._knows_erasures else None
        lives = live is not None and not uuids_of(live).isdisjoint(uuids_of(table))
        uuid, prefix, rows = _uuid_in(moment) or table.uuid, self._prefix, list(own)
        known = [row for row in rows if row.table_name == table.name]
        try:
            if prefix.given is not None:
                source = moment.backup or moment.folder or prefix.folder
                for folder in sorted({prefix.folder, store_prefix_in(source)}):
                    rows += await self._records.named(
                        prefix.store,
                        folder,
                        table.name,
                        from_us,
                        known,
                        with_earlier=with_unswept and folder != prefix.folder,
                    )
                for past in pasts_of(table):
                    if past.uuid == uuid:
                        rows += await self._records.of_past(prefix.store, past)
        except Damaged as error:
            raise Lost(f"The record of an erasure cannot be read: {error}") from error
        found = []
        for row in merged(filters_of(rows, table, uuid)):
            if row.is_of_descendant and (lives or row.at_us < moment.at_us):
                continue  # the table has kept the items after the fork, so no lost deletion matters
            if with_unswept and row.may_lack_deletions:
                found.append(replace(row, at_us=max(row.at_us, moment.at_us)))
            elif row.at_us >= from_us:
                found.append(row)
        return Erased(tuple(found), table.key_schema) if found else NOTHING_ERASED

    async def whole_plan(self, moment: Moment) -> Plan:
        """Return a fixed moment's plan. Raises `Lost` if it lacks objects, or old items that it needs."""
        plan = await self.plan(moment)
        try:
            await self._reader(moment, plan, None).check_undo()
        except Damaged as error:
            raise Lost(str(error)) from error
        return plan

    async def plan(self, moment: Moment, base_us: int = 0, ranges: KeyRanges | None = None) -> Plan:
        """Return a fixed moment's plan, with its known losses. See `WindowReader.plan` for `base_us`.

        With `ranges`, the plan of a window has only the partitions that hold some of those keys.

        Raises:
            Lost: The store no longer has what describes the moment.
        """
        store = self._prefix.store
        try:
            if moment.backup:
                return (await read_backup(store, moment.backup)).plan
            progress = await self._progress(moment)
            if progress is None:
                raise lost([f"all items: {moment.folder}/progress/ has no object that is whole"])
            reader = WindowReader(store, moment.folder, progress, ranges)
            return await reader.plan(moment.at_us, base_us)
        except NoSuchObject as error:
            raise lost([f"all items: {moment.backup} is missing"]) from error
        except Damaged as error:
            raise lost([f"all items: {error}"]) from error

    async def _progress(self, moment: Moment) -> Progress | None:
        """Read the progress of a moment's window, extended over the time in which the table was idle."""
        store, folder = self._prefix.store, moment.folder
        progress = await read_progress(store, folder, moment.at_us)
        if progress is None or progress.latest_us >= moment.at_us:
            return progress
        if moment.table_id:
            window = await self._reconciler.offered(moment)
        else:
            window = (await idle_windows(store, folder.partition("/tables/")[0])).get(folder)
        # Read again: the table may have had changes meanwhile, and the window then describes newer progress.
        progress = await read_progress(store, folder, moment.at_us)
        return progress and extended(progress, window)

    async def items(
        self,
        moment: Moment,
        erased: Erased,
        after: bytes = b"",
        on_loss: Callable[[str], None] | None = None,
        throttle: Throttle | None = None,
        ranges: KeyRanges | None = None,
    ) -> AsyncGenerator[list[ArchivedItem], None]:
        """The items of a fixed moment whose keys are above `after`, in the order of keys.

        If the moment `accepts_loss`, `on_loss` is called for each loss. Otherwise the first one raises `Lost`.
        """
        reader = self._reader(moment, await self.plan(moment, 0, ranges), on_loss, throttle, ranges)
        async for items in self._checked(moment, reader.items(after)):
            if kept := (await sorted_out(items, erased, moment, moment.at_us, on_loss))[0]:
                yield kept

    async def items_in(
        self,
        moment: Moment,
        erased: Erased,
        plan: Plan,
        keys: KeyRange,
        on_loss: Callable[[str], None],
        on_erased: Callable[[list[ArchivedItem]], None] = lambda _: None,
    ) -> AsyncGenerator[list[ArchivedItem], None]:
        """Yield a range of the items of a fixed moment's plan, like `items`, from the pieces that have it.

        `on_erased` gets the items that are left out, before any later item is yielded.
        """
        pieces = [
            piece
            for piece in plan.pieces
            if keys.overlaps(piece.start[KEYSPACE_SIZE:], piece.end[KEYSPACE_SIZE:] or None)
        ]
        reader = self._reader(moment, msgspec.structs.replace(plan, pieces=pieces), on_loss)
        # A reader begins behind a key, and every key of the range is behind this one.
        async for page in self._checked(moment, reader.items(keys.start[:-1])):
            items, gone = await sorted_out(
                between(page, *keys), erased, moment, moment.at_us, on_loss
            )
            on_erased(gone)
            if items:
                yield items
            if not keys.overlaps(page[-1].key, None):
                return

    async def _checked(
        self, moment: Moment, pages: AsyncIterator[list[ArchivedItem]]
    ) -> AsyncIterator[list[ArchivedItem]]:
        try:
            async for items in pages:
                self._check_key(moment)
                yield items
        except Damaged as error:
            raise Lost(str(error)) from error

    async def item(self, moment: Moment, erased: Erased, key: bytes) -> bytes | None:
        """Return the body that the item with a keyspace key had at a fixed moment, if any. Raises `Lost`."""
        found = [items async for items in self.items(moment, erased, ranges=KeyRanges.of_key(key))]
        return found[0][0].body if found else None

    async def versions(
        self, until: Moment, erased_us: int, key: bytes, since_us: int, now: Callable[[], float]
    ) -> Versions:
        """Return an item's newest versions up to a fixed moment, and after an earlier time of its window.

        `erased_us` is the item's `Erased.until_us`, and `now` gives monotonic seconds. Raises `Lost`.
        """
        plan = await self.plan(until, until.at_us - 1, KeyRanges.of_key(key))
        reader, period = self._reader(until, plan, None), (since_us, until.at_us)
        try:
            found = await read_versions(
                self._prefix.store, reader, plan.pieces[0], key, period, _refuse, now
            )
        except Damaged as error:
            raise Lost(str(error)) from error
        self._check_key(until)
        return found._replace(versions=[v for v in found.versions if v.time_us > erased_us])

    async def differences(
        self,
        since: Moment,
        until: Moment,
        erased: Erased,
        after: bytes = b"",
        ranges: KeyRanges | None = None,
        by_stamps: ByStamps | None = None,
        *,
        tells_deletions: bool = False,
    ) -> AsyncGenerator[list[Difference], None]:
        """Yield the items written after one fixed moment and up to another, in key order. Raises `Lost`.

        See `Erased.differences` for `tells_deletions`.
        """
        if since.folder != until.folder:
            times = f"{shown_time(since.at_us)} and {shown_time(until.at_us)}"
            raise Lost(f"The archive has a gap between {times}")
        reader = self._reader(
            until, await self.plan(until, since.at_us, ranges), None, None, ranges
        )
        period = since.at_us, until.at_us if by_stamps is None else by_stamps.until_us
        try:
            async for found in reader.differences(since.at_us, after, by_stamps):
                self._check_key(until)
                if not (erased.rows or erased.unfinished):
                    yield found
                elif kept := await asyncio.to_thread(
                    erased.differences, found, *period, tells_deletions=tells_deletions
                ):
                    yield kept
        except Unknown as error:
            raise withheld(str(error)) from error
        except Damaged as error:
            raise Lost(str(error)) from error

    def _check_key(self, moment: Moment) -> None:
        if refusal := key_refusal(self._view, moment.table_id):
            raise KeyMissing(refusal)

    def _reader(
        self,
        moment: Moment,
        plan: Plan,
        on_loss: Callable[[str], None] | None,
        throttle: Throttle | None = None,
        ranges: KeyRanges | None = None,
    ) -> PlanReader:
        if plan.losses and not moment.accepts_loss:
            raise lost(plan.losses)

        def tell(loss: str) -> None:
            if not moment.accepts_loss:
                raise lost([loss])
            if on_loss is not None and loss not in plan.losses:
                on_loss(loss)

        async def pause(objects: int, size_bytes: int) -> None:
            await self._pace.give_way()
            if throttle is not None:
                await throttle(objects, size_bytes)

        if on_loss is not None:
            for loss in plan.losses:
                on_loss(loss)
        return PlanReader(self._prefix.store, plan, tell, pause, ranges)


async def sorted_out(
    items: list[ArchivedItem],
    erased: Erased,
    moment: Moment,
    at_us: int,
    on_loss: Callable[[str], None] | None,
) -> tuple[list[ArchivedItem], list[ArchivedItem]]:
    """Return those of a moment's items that are kept, and those that are erased at a time.

    An item that may be a later write is a loss: it raises `Lost` unless the moment accepts that.
    """
    if not erased.rows or erased.last_us < at_us:
        return items, []
    kept, gone = await asyncio.to_thread(erased.sort_out, items, at_us)
    for loss in await asyncio.to_thread(erased.unknown, gone, moment.at_us) if gone else ():
        if not moment.accepts_loss:
            raise withheld(loss)
        if on_loss is not None:
            on_loss(loss)
    return kept, gone


def window_from(windows: Sequence[Window], at_us: int) -> Window | None:
    """The first window that has come as far as a time. It begins later if the time lies in a gap."""
    return next((window for window in windows if window.latest_us >= at_us), None)
