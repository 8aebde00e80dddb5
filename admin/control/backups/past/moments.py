"""Turns the times that a caller names into moments of an archive, or says why there is none."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from admin.control.backups.reconciler import ArchiveReconciler, Watermarks
from catalog.backups.key_conversions import as_archived
from catalog.backups.rows import ArchiveRow, Moment, Window, row_name
from catalog.backups.times import SPOILED, kept_from_ms, moment_at, spoiled_at
from catalog.tables.table_descriptions import MS_PER_DAY, TableDescription
from datamodel.wording import time_text
from proto.wire.archive_messages import Watermark
from runtime.cluster.catalog import CatalogClient

WAIT_S: Final = 30.0
"""How long a call waits for an archive to reach a time: several rounds, or the takeover by another admin."""
ASK_AGAIN_S: Final = 1.0
"""The pause before partitions are asked again. It is about the time that an election takes."""
POLL_S: Final = 0.25
"""The pause between looks at an archive that has just begun. A small table's first copy takes no longer."""


class NoSuchMoment(Exception):
    """A table's archive does not offer a time. The text tells the user why."""


class Behind(NoSuchMoment):
    """The archive has not reached a time yet."""


class Moments:
    """Finds moments. Every call raises `NoSuchMoment`, and `CatalogUnavailable`."""

    def __init__(
        self,
        catalog: CatalogClient,
        reconciler: ArchiveReconciler,
        survey: Watermarks,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
    ) -> None:
        self._catalog = catalog
        self._reconciler = reconciler
        self._survey = survey
        self._now = now
        self._wall_clock = wall_clock

    async def present_ms(self, tables: Sequence[TableDescription], wait_s: float = WAIT_S) -> int:
        """Return a time that has every write acknowledged before the call, once the tables' archives have it.

        Writes that begin after the call get later times. The time is a whole millisecond, so a user can type it.
        """
        deadline = self._now() + wait_s
        while True:
            newest_us = max([await self._newest_us(table, deadline) for table in tables])
            at_ms = -(-newest_us // 1000)
            for table in tables:
                await self._reach(table, at_ms, deadline)
                row = await self._row(table)
                if moment_at(row, at_ms, self._now_ms()) is None:
                    break  # the archive began anew meanwhile, and the time lies in its gap
            else:
                return at_ms
            if self._now() >= deadline:
                raise _behind(row, "it has just begun anew")
            await asyncio.sleep(POLL_S)

    async def at(self, table: TableDescription, at_ms: int) -> Moment:
        """Return a table's moment at a time. A time of the last seconds is waited for."""
        row = await self._row(table)
        moment = moment_at(row, at_ms, self._now_ms())
        if moment is not None and not moment.is_fixed:
            await self._reach(table, at_ms, self._now() + WAIT_S)
            row = await self._row(table)
            moment = moment_at(row, at_ms, self._now_ms())
        if moment is None or not moment.is_fixed:
            raise NoSuchMoment(why_not_offered(row, at_ms, self._now_ms()))
        return moment

    async def complete(
        self, table: TableDescription, until: Moment
    ) -> tuple[Moment, Watermark | None]:
        """Return a moment that has all regions' writes up to another, and the proof; None for a regional table.

        Every partition has noted that watermark by then, so the writes of a rewind can be undone in their turn.
        """
        deadline = self._now() + WAIT_S
        while table.replication is not None:
            found = await self._survey.watermark(table)
            if isinstance(found, str):
                reason = found
            elif found.complete_us < until.at_us:
                reason = "behind: it lacks changes, or another region's clock is slow"
            elif await self._reconciler.prompt(table.table_id, watermark=found):
                return await self.at(table, await self.present_ms([table])), found
            else:
                reason = "unproven: a partition does not answer"
            if self._now() >= deadline:
                raise NoSuchMoment(
                    f"table {table.name} may lack writes of other regions here, which a rewind would overwrite."
                    f" Wait until `quorate regions` shows it up to date. It is {reason}"
                )
            await asyncio.sleep(ASK_AGAIN_S)
            table = self._catalog.view.tables_by_id.get(table.table_id, table)
        return until, None

    async def keyed_alike(
        self, table: TableDescription, since: Moment, until: Moment
    ) -> TableDescription:
        """Return a table `as_archived` at two moments, between which its keys must not have been converted."""
        row = await self._row(table)
        first, last = row.window(since.folder), row.window(until.folder)
        if first is None or last is None:
            raise NoSuchMoment(why_not_offered(row, since.at_us // 1000, self._now_ms()))
        if first.former_id != last.former_id:
            raise NoSuchMoment(
                f"the keys of table {table.name} were converted after {time_text(since.at_us // 1000)}, "
                "so its changes since then cannot be read. Restore it to that time instead"
            )
        return as_archived(table, first)

    async def windows(self, table: TableDescription) -> list[Window]:
        """Return the windows that a table offers, the oldest first."""
        return offered_windows(await self._row(table), self._now_ms())

    async def _row(self, table: TableDescription) -> ArchiveRow:
        row = await self._catalog.fetch(ArchiveRow, row_name(table.table_id))
        if row is None or not row.period_days:
            raise NoSuchMoment(
                f"point-in-time recovery is off for table {table.name}, so its past is not kept; "
                "UpdateContinuousBackups switches it on"
            )
        return row

    async def _newest_us(self, table: TableDescription, deadline: float) -> int:
        while True:
            row = await self._row(table)
            # A time from before a window's first base copy would never be offered.
            if row.windows and row.windows[-1].latest_us:
                if newest_us := await self._reconciler.prompt(table.table_id):
                    return max(newest_us, row.windows[-1].latest_us, row.enabled_ms * 1000)
                reason = "a partition does not answer"
            else:
                reason = "its first copy of the table is still being made"
                self._reconciler.schedule.wake()
            if self._now() >= deadline:
                raise _behind(row, reason)
            await asyncio.sleep(POLL_S)

    async def _reach(self, table: TableDescription, at_ms: int, deadline: float) -> None:
        def has_reached(_view: object) -> bool:
            row = self._catalog.view.rows(ArchiveRow).get(row_name(table.table_id))
            return row is not None and any(each.latest_us >= at_ms * 1000 for each in row.windows)

        while not has_reached(None):
            await self._reconciler.prompt(table.table_id, at_ms * 1000)
            self._reconciler.schedule.wake()  # if another admin acts, its next round is waited for
            if not await self._catalog.wait_for(has_reached, ASK_AGAIN_S):
                row = await self._row(table)
                if self._now() >= deadline:
                    raise _behind(row, "no admin process has advanced it")

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)


def _behind(row: ArchiveRow, reason: str) -> Behind:
    return Behind(
        f"the archive of table {row.table_name} lacks the latest writes: {row.trouble or reason}"
    )


def offered_windows(row: ArchiveRow, now_ms: int) -> list[Window]:
    """Return the parts of a row's windows that lie in the recovery period, the oldest first."""
    return windows_from(row.windows, kept_from_ms(row, now_ms) * 1000)


def windows_from(windows: Sequence[Window], from_us: int) -> list[Window]:
    """Return the parts of the windows from a time on. One that offers no time yet is left out."""
    return [
        replace(window, earliest_us=max(window.earliest_us, from_us))
        for window in windows
        if window.latest_us >= max(from_us, 1)
    ]


def why_not_offered(row: ArchiveRow, at_ms: int, now_ms: int) -> str:
    """Return why a table with recovery on cannot be read at a time, and which times it offers instead."""
    windows, at_us = offered_windows(row, now_ms), at_ms * 1000
    if spoiled_at(row, at_us, now_ms):
        return f"table {row.table_name} cannot be read at {time_text(at_ms)}: {SPOILED}"
    if at_ms > now_ms:
        reason = "that is in the future"
    elif at_ms < now_ms - row.period_days * MS_PER_DAY:
        reason = "that is before its recovery period"
    elif at_ms < row.enabled_ms:
        reason = "that is before point-in-time recovery was switched on for it"
    elif not windows or at_us < windows[0].earliest_us:
        reason = "its archive had no copy of the table yet"
    elif at_us > windows[-1].latest_us:
        reason = f"its archive is not that far: {row.trouble or 'it begins anew'}"
    else:
        reason = "its archive has a gap there"
    spans = ", and ".join(
        f"from {time_text(-(-each.earliest_us // 1000))} to {time_text(each.latest_us // 1000)}"
        for each in windows[-3:]  # the newest are enough to choose from
    )
    hint = f". It can be read {spans}" if spans else ""
    return f"table {row.table_name} cannot be read at {time_text(at_ms)}: {reason}{hint}"
