"""The reconciler that samples where busy tables are used, and the heat maps made of its frames.

The last quarter of an hour is in memory, in frames of ten seconds. Each finished minute is written to the history
as one frame. Nothing is asked or written for idle tables. An admin that is killed loses its unfinished minute.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, TypeAlias

from msgspec import msgpack

from admin.control.console.job_log import SHOWN_MAX, JobLog, job_of
from admin.control.console.survey import Figures, Survey, Surveyor
from admin.control.node_reports import RATE_MIN, ReportChange
from admin.control.nodes import StorageNodes
from admin.control.placing.drains import node_name
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.tables.heat_frames import (
    BANDS,
    FRAME_S,
    Frame,
    HotKey,
    PartitionLoad,
    columns_of,
    decode_frame,
    frame_of,
    hottest_keys,
    merged,
    topic_of,
    without_erased,
)
from admin.control.tables.key_shares import (
    KEYED_PARTITIONS_MAX,
    KeyShares,
    fetch_key_shares,
    told_attributes,
)
from catalog.erasures.hot_keys import ErasedHotKeys
from catalog.erasures.rows import ErasureRow
from catalog.tables.system_tables import is_system
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import hash_share
from datamodel.items.shown_keys import position_of
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.key_names import KeyReader, key_names
from runtime.history.history import History
from runtime.history.table import HistoryUnavailable, Record, time_key
from services.metrics.series import DAY_S, MINUTE_S

MEMORY_S: Final = 15 * MINUTE_S
KEPT_S: Final = DAY_S
STEPS_S: Final = {15: FRAME_S, 60: MINUTE_S, 360: 5 * MINUTE_S, 1440: 20 * MINUTE_S}
"""The width of a column, by the minutes that a map can cover."""
PLACES_MAX: Final = 50
"""Number of the busiest tables and indexes that are sampled, besides those that somebody is viewing."""
PARTITIONS_SHOWN: Final = 100
BOUNDS_MAX: Final = 64
"""Maximum number of partitions for which a map shows the bounds between them."""

Place: TypeAlias = tuple[int, int]
"""A table's id, and the number of its global index or 0."""


class Heat(Reconciler):
    """Samples and stores frames, and makes heat maps."""

    name = "heat"

    def __init__(
        self,
        catalog: CatalogClient,
        nodes: StorageNodes,
        keys: KeyReader,
        surveyor: Surveyor,
        history: History,
        jobs: JobLog,
        wall_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(self._interval_s)
        self._catalog = catalog
        self._nodes = nodes
        self._keys = keys
        self._surveyor = surveyor
        self._history = history
        self._jobs = jobs
        self._wall_clock = wall_clock
        # Encoded, which takes a quarter of the memory; by the start of the minute, then of the frame.
        self._minutes: dict[int, dict[Place, dict[int, bytes]]] = {}
        self._unwritten: set[int] = set()
        self._idle_at_changes = -1

    def _interval_s(self) -> float:
        """Seconds until the middle of the next frame."""
        return 1.5 * FRAME_S - self._wall_clock() % FRAME_S

    def forget(self) -> None:
        """Drop the sampling state, because another admin samples now."""
        self._minutes.clear()
        self._unwritten.clear()
        self._idle_at_changes = -1

    async def reconcile(self) -> None:
        """Sample, unless all was idle and other reconcilers have seen no activity since; write finished minutes."""
        changes = (
            self._nodes.change_counts[ReportChange.FIGURES]
            + self._nodes.change_counts[ReportChange.LAYOUT]
        )
        if changes != self._idle_at_changes:
            busy = self._busy_places(await self._surveyor.survey())
            self._idle_at_changes = -1 if busy else changes
            await self._sample(dict(list(busy.items())[:PLACES_MAX]))
        now_s = self._wall_clock()
        with suppress(HistoryUnavailable):  # the next run tries again
            for minute in sorted(each for each in self._unwritten if each + MINUTE_S <= now_s):
                await self._write(minute)
        for minute in [each for each in self._minutes if each + MINUTE_S < now_s - MEMORY_S]:
            del self._minutes[minute]
            self._unwritten.discard(minute)

    def _busy_places(self, survey: Survey) -> dict[Place, list[Figures]]:
        """The used partitions of each table and index that is busy, the busiest first."""
        used: defaultdict[Place, list[Figures]] = defaultdict(list)
        for each in survey.partitions:
            if each.row is not None and (each.reads or each.writes):
                used[each.table_id, each.row.index].append(each)
        tables = self._catalog.view.tables_by_id
        loads = {
            place: sum(each.load for each in partitions)
            for place, partitions in used.items()
            if place[0] in tables and not is_system(tables[place[0]])
        }
        busy = [place for place, load in loads.items() if load >= RATE_MIN]
        return {place: used[place] for place in sorted(busy, key=lambda place: -loads[place])}

    async def _sample(self, places: Mapping[Place, Sequence[Figures]]) -> None:
        """Make the present frame of each place; it replaces an earlier sample of the same ten seconds."""
        if not places:
            return
        start_s = int(self._wall_clock() // FRAME_S * FRAME_S)
        shares = await self._key_shares([each for some in places.values() for each in some])
        loads = {
            place: [
                PartitionLoad(each.row, each.reads, each.writes, each.refused)
                for each in partitions
                if each.row is not None
            ]
            for place, partitions in places.items()
        }
        hottest = (key for partitions in loads.values() for key in hottest_keys(partitions, shares))
        attributes = await self._keys.attributes(hottest, told_attributes(shares))
        minute = start_s - start_s % MINUTE_S
        for place, partitions in loads.items():
            if (table := self._catalog.view.tables_by_id.get(place[0])) is not None:
                names = key_names(table, place[1])
                frame = frame_of(names, partitions, shares, attributes, start_s, FRAME_S)
                frames = self._minutes.setdefault(minute, {}).setdefault(place, {})
                frames[start_s] = msgpack.encode(frame)
                self._unwritten.add(minute)

    async def _key_shares(self, partitions: Sequence[Figures]) -> dict[int, KeyShares]:
        hottest = sorted(partitions, key=lambda each: -each.load)[:KEYED_PARTITIONS_MAX]
        reports = (await self._surveyor.survey()).reports
        answering = [
            row
            for row in self._catalog.view.current_nodes()
            if not isinstance(reports.get(row.node_id, ""), str)
        ]
        return await fetch_key_shares(self._nodes, answering, [each.group for each in hottest])

    async def _write(self, minute: int) -> None:
        kept_s = min(KEPT_S, self._history.retention_s)
        records = []
        for place, frames in self._minutes.get(minute, {}).items() if kept_s else ():
            data = msgpack.encode(merged(map(_decode, frames.values()), minute, MINUTE_S))
            # Of two admins that saw parts of the minute, the one that saw more counts.
            records.append(
                Record(topic_of(*place), time_key(minute), data, minute + kept_s, len(frames))
            )
        await self._history.table.write(records)
        self._unwritten.discard(minute)

    async def heat_map(
        self, table: TableDescription, index: int, minutes: int, *, shows_keys: bool
    ) -> dict[str, Any]:
        """The map of a table, or of its global index of this number, up to now. `minutes` is one of `STEPS_S`."""
        place, step_s = (table.table_id, index), STEPS_S[minutes]
        survey = await self._surveyor.survey()
        if busy := self._busy_places(survey).get(place):
            await self._sample({place: busy})
        end_s = int(self._wall_clock() // FRAME_S + 1) * FRAME_S
        start_s = (-(-end_s // step_s)) * step_s - minutes * MINUTE_S
        stored: list[Record] = []
        ended, problem = self._jobs.unwritten(table.table_id), ""
        try:
            stored, ended = await asyncio.gather(
                self._history.table.read(topic_of(*place), time_key(start_s - start_s % MINUTE_S)),
                self._jobs.ended(table.table_id, start_s),
            )
        except HistoryUnavailable as error:
            problem = str(error)
        frames = [decode_frame(record.data, table, index) for record in stored]
        frames = [frame for frame in frames if place not in self._minutes.get(frame.start_s, ())]
        for places in self._minutes.values():
            frames += map(_decode, places.get(place, {}).values())
        erased = ErasedHotKeys(self._catalog.view.rows(ErasureRow).values(), table)
        frames = [without_erased(frame, erased) for frame in frames]
        columns = columns_of(frames, start_s, end_s, step_s)
        whole = merged(columns, start_s, sum(column.seconds for column in columns) or 1)
        view = self._catalog.view
        running = [job_of(view, row, {}) for row in view.jobs.values() if row.table_id == place[0]]
        changes = [
            job for job in (*running, *ended) if job.changes_partitions and job.index == index
        ]
        return {
            "start_s": start_s,
            "end_s": start_s + minutes * MINUTE_S,
            "step_s": step_s,
            "bands": BANDS,
            "columns": [_shown(column, 1, shows_keys) for column in columns],
            "whole": _shown(whole, None, shows_keys),
            "shows_keys": shows_keys,
            # An index may have many entries under one partition key, even without a sort key.
            "has_collections": bool(index or table.key_schema.sort_name),
            "changes": changes[:SHOWN_MAX],
            "history_problem": problem,
            **self._partitions(survey, place),
        }

    def _partitions(self, survey: Survey, place: Place) -> dict[str, Any]:
        view = self._catalog.view
        found = [
            (each, each.row)
            for each in survey.partitions
            if each.row is not None and (each.table_id, each.row.index) == place
        ]
        found.sort(key=lambda pair: (-round(pair[0].load, 1), pair[1].start))
        return {
            "partition_count": len(found),
            "bounds": [position_of(row.start) for _, row in found if len(found) <= BOUNDS_MAX],
            "partitions": [
                {
                    "group": each.group,
                    "position": position_of(row.start),
                    "width": hash_share(row.start, row.end),
                    "leader": node_name(view, each.leader),
                    "item_count": each.items,
                    "size_bytes": each.size,
                    "read_units_s": round(each.reads, 1),
                    "write_units_s": round(each.writes, 1),
                    "refused_s": round(each.refused, 1),
                }
                for each, row in found[:PARTITIONS_SHOWN]
            ],
        }


def _decode(data: bytes) -> Frame:
    return msgpack.decode(data, type=Frame)


def _shown(frame: Frame, most: int | None, shows_keys: bool) -> dict[str, Any]:
    def listed(keys: Sequence[HotKey]) -> list[dict[str, Any]]:
        return [
            {"name": key.name if shows_keys else None, "band": key.band, "load": round(key.load, 3)}
            for key in keys[:most]
        ]

    return {
        "start_s": frame.start_s,
        "bands": [float(f"{load:.3g}") for load in frame.bands],
        "read_units_s": round(frame.reads, 2),
        "write_units_s": round(frame.writes, 2),
        "refused_s": round(frame.refused, 2),
        "keys": listed(frame.keys),
        "partition_keys": listed(frame.partition_keys),
    }
