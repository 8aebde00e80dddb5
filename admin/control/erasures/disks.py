"""Has all storage nodes rewrite the files that have held a table's erased items.

That costs by the size of the table and its indexes, since a key does not tell which files have held its items. So
it is done once for many erasures: when the first of them has waited for `DELAY_US`, or at once if one asks for
that. It serves all that are swept when it begins, and later ones neither restart nor delay it. Streams and
tombstones keep erased items for longer, so a further rewrite is owed once they have let them go.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Final, NamedTuple

from admin.control.erasures.sweeps import Sweeps
from admin.control.features import AdminContext
from admin.control.jobs import NotYet
from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes, fetch_statuses
from admin.control.placing.drains import disks_of
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.erasures.rows import ProgressRow, row_name
from catalog.rows import NodeRow
from runtime.cluster.catalog import WriteConflict, update
from runtime.cluster.catalog_view import CatalogView

log = logging.getLogger(__name__)

DELAY_US: Final = 23 * 3600 * 1_000_000
"""How long a rewrite waits for further erasures. It leaves an hour of a day for the work."""
LATE_US: Final = 3600 * 1_000_000
"""How long after the end of a retention period its records are taken to be gone."""
INTERVAL_S: Final = 600.0
"""Seconds between looks whether a rewrite is due. One that is wanted at once wakes the reconciler."""
RETRY_S: Final = (0.05, 0.1, 0.2, 0.5, 0.5, 1.0, 1.0, 2.0)
WRITE_ROWS_MAX: Final = 25
_STEP: Final = attrgetter("table_id", "rule", "is_swept", "is_settled", "is_purged", "purge_us")


class Retentions(NamedTuple):
    """For how many seconds streams keep their records, and global tables their tombstones."""

    stream_s: float
    tombstones_s: float

    def lingers_s(self, *, has_stream: bool, is_global: bool) -> float:
        """Return for how long a table keeps something of a deleted item."""
        return max(self.stream_s * has_stream, self.tombstones_s * is_global)


def owing_purge(state: ProgressRow, from_us: int) -> ProgressRow:
    """Return an erasure's progress after deletions. If a rewrite is owed from an earlier time, that stays."""
    earlier_us = 0 if state.is_purged else state.purge_us
    return replace(state, is_purged=False, purge_us=min(earlier_us or from_us, from_us))


def _due_us(state: ProgressRow) -> int:
    """Return when an erasure makes the disks begin their next rewrite; 0 if it does not."""
    is_urgent = state.rewrites_now and not state.is_purged
    return state.purge_us and state.purge_us + (0 if is_urgent else DELAY_US)


def last_rewrite_us(state: ProgressRow, lingers_s: float, now_us: int) -> int:
    """Return by when an erasure's last rewrite should end; 0 if one is overdue, as while a node is down."""
    if (ends_us := _due_us(state) + LATE_US) <= now_us:
        return 0
    is_last = state.is_purged or not lingers_s
    return ends_us if is_last else ends_us + int(lingers_s * 1_000_000) + DELAY_US + 2 * LATE_US


async def check_applied(
    nodes: StorageNodes, rows: list[NodeRow], table_ids: set[int], indexes: dict[int, int]
) -> None:
    """Raise `NotYet` until all replicas of some tables have applied as much as any had at the first call.

    The caller keeps `indexes`, which begins empty.
    """
    reports = await fetch_statuses(nodes, rows, afresh=True)
    applied = []
    for row in rows:
        if isinstance(report := reports[row.node_id], str):
            raise NotYet(f"storage node {row.name} does not answer")
        applied += [
            (each.applied_index, each.partition.group, row.name)
            for each in report.replicas
            if each.partition.table_id in table_ids
        ]
    for index, group, name in sorted(applied, reverse=True):
        if index < indexes.setdefault(group, index):
            raise NotYet(f"storage node {name} has not applied the deletions")


@dataclass(slots=True)
class _Purge:
    """One rewrite of a table's files, which is to begin after its deletions. A later admin begins another.

    Attributes:
        token: Tells it from earlier ones.
        serves: The names of its erasures' rows. One that takes a further step leaves it, for the next rewrite.
        positions: By group, a feed position that is at or behind the deletions.
        indexes: By group, a log index that is at or behind them.
        has_begun: Whether all replicas were found to have applied those.
        lingers_s: For how long streams and tombstones may keep erased items; None until that is known.
    """

    table_name: str
    token: bytes
    serves: set[str]
    positions: dict[int, int] = field(default_factory=dict)
    indexes: dict[int, int] = field(default_factory=dict)
    has_begun: bool = False
    lingers_s: float | None = None

    async def finish(self, nodes: StorageNodes, view: CatalogView, table_ids: set[int]) -> None:
        """Advance it, and raise `NotYet` until every node has confirmed.

        It begins only when all nodes answer and have caught up, since until then the others keep their logs.
        """
        rows = disks_of(view)
        if not self.has_begun:
            await check_applied(nodes, rows, table_ids, self.indexes)
            self.has_begun = True
        asked = (self._ask(nodes, row, each) for row in rows for each in sorted(table_ids))
        if reasons := dict.fromkeys(filter(None, await asyncio.gather(*asked))):
            raise NotYet("; ".join(reasons))

    async def _ask(self, nodes: StorageNodes, row: NodeRow, table_id: int) -> str:
        try:
            answer = await nodes.purge_table(row, table_id, self.token)
        except (NodeUnreachable, NodeRefused):
            answer = None
        # Another disk may answer at this one's address.
        if answer is None or answer.node_id != row.node_id:
            return f"storage node {row.name} does not answer"
        return answer.left and f"storage node {row.name} {answer.left}"


class Rewriter(Reconciler):
    """The reconciler that has the disks rewrite their files after erasures."""

    name = "rewrites after erasures"

    def __init__(self, context: AdminContext, retentions: Retentions) -> None:
        self._wall_clock = wall_clock = context.platform.wall_clock
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0, wall_clock=wall_clock)
        self._context, self._catalog, self._retentions = context, context.catalog, retentions
        self._sweeps = Sweeps(context.catalog, context.client)
        self._states = context.catalog.view.rows(ProgressRow)
        self._owing = set(self._states)  # the names of the rows that may be owed a rewrite
        self._purges: dict[int, _Purge] = {}

        def handle_progress(old: ProgressRow | None, new: ProgressRow | None) -> None:
            purge = None if old is None else self._purges.get(old.table_id)
            if old is not None and purge is not None and (new is None or _STEP(new) != _STEP(old)):
                purge.serves.discard(row_name(old))
            if new is not None and new.purge_us:
                was_idle = not self._owing
                self._owing.add(row_name(new))
                if was_idle or _due_us(new) < (wall_clock() + INTERVAL_S) * 1_000_000:
                    self.schedule.wake()

        self._catalog.watch(ProgressRow, handle_progress)

    @property
    def has_work(self) -> bool:
        """Whether a rewrite may be owed."""
        return bool(self._owing)

    def forget(self) -> None:
        """Drop the rewrites under way, since another admin may delete meanwhile."""
        self._purges.clear()

    async def reconcile(self) -> None:
        """Begin the rewrites that are due, and advance all that are under way."""
        await self._catalog.catch_up()
        self._begin(int(self._wall_clock() * 1_000_000))
        for table_id, purge in sorted(self._purges.items()):
            with suppress(WriteConflict):
                await self._advance(table_id, purge)

    def _begin(self, now_us: int) -> None:
        states = self._states
        self._owing = {name for name in self._owing if name in states and states[name].purge_us}
        by_table = defaultdict[int, list[ProgressRow]](list)
        for state in map(states.__getitem__, sorted(self._owing)):
            if (state.is_swept or state.is_settled) and state.table_id not in self._purges:
                by_table[state.table_id].append(state)
        for table_id, owed in by_table.items():
            if (due_us := min(map(_due_us, owed))) > now_us:
                self.schedule.run_at(due_us / 1_000_000)
                continue
            serves = {row_name(e) for e in owed if not e.is_purged or e.purge_us <= now_us}
            token = self._context.platform.random_bytes(8)
            self._purges[table_id] = _Purge(owed[0].table_name, token, serves)

    async def _advance(self, table_id: int, purge: _Purge) -> None:
        self.schedule.run_again()  # also after its end, when erasures that came meanwhile may be due
        try:
            lingers_s = await self._rewrite(table_id, purge)
        except NotYet as error:
            reason = str(error)
            await self._store(purge, lambda state: _with_reason(state, reason))
            return
        again_us = int((self._wall_clock() + lingers_s) * 1_000_000) + LATE_US if lingers_s else 0

        def purged(state: ProgressRow) -> ProgressRow:
            purge_us = 0 if state.is_purged else again_us
            return replace(_with_reason(state, ""), is_purged=True, purge_us=purge_us)

        await self._store(purge, purged)
        del self._purges[table_id]
        log.info("erased items have left the disks", extra={"table": purge.table_name})

    async def _store(self, purge: _Purge, change: Callable[[ProgressRow], ProgressRow]) -> None:
        states = [self._states[name] for name in sorted(purge.serves)]
        changed = [replace(new, version=e.version + 1) for e in states if (new := change(e)) != e]
        for first in range(0, len(changed), WRITE_ROWS_MAX):
            await self._catalog.write([*map(update, changed[first : first + WRITE_ROWS_MAX])])

    async def _rewrite(self, table_id: int, purge: _Purge) -> float:
        """Raise `NotYet` until the files are rewritten. Return for how long streams and tombstones keep items."""
        view, name = self._catalog.view, purge.table_name
        # A key conversion takes tombstones along to a new id, and leaves a stream's records under the old one.
        table = view.tables.get(name)
        if table is not None and table_id not in (table.table_id, table.converted_from):
            table = None
        if purge.lingers_s is None:
            has_stream = any(each == table_id for each, _ in view.streams)
            if table is not None and not table.serves_items:
                raise NotYet("the table is being deleted")
            if table is not None and not table.is_remote:
                reason = (
                    "the table's change feed has the items until all its readers have the deletions"
                )
                trimmed = attrgetter("trimmed")
                pages = await self._sweeps.await_feeds(table, purge.positions, trimmed, reason)
                has_stream |= any(page.trimmed is None for page in pages)
            is_global = table is not None and table.replication is not None
            purge.lingers_s = self._retentions.lingers_s(has_stream=has_stream, is_global=is_global)
        table_ids = {table_id, table_id if table is None else table.table_id}
        await purge.finish(self._context.nodes, view, table_ids)
        return purge.lingers_s


def _with_reason(state: ProgressRow, reason: str) -> ProgressRow:
    """Until an erasure is settled, only the eraser says what it waits for."""
    return replace(state, reason=reason) if state.is_settled else state
