"""Migrates the global tables that releases up to 0.17.6 have stored (`datamodel.catalog.migrations`).

Such rows appear at the first start of this release, and after a restore from a copy of that time. A replica is
migrated once its entry has `can_repair`. Until then it sends, pulls and gives nothing, and exchanges no settings.

A replica that those releases have deleted has left no record, and an exchange would create it again. So the rows of
the other members are read until all of them are migrated.
"""

import logging
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.jobs import Handler, NotYet
from admin.control.peers import Peers
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from datamodel.catalog.global_tables.members import Event
from datamodel.catalog.global_tables.membership import (
    live_members,
    own_member,
    replication_of,
    with_event,
)
from datamodel.catalog.global_tables.watching import (
    WATCH,
    WATCHED,
    Watch,
    Watched,
    state_of,
    states,
)
from datamodel.catalog.jobs import rules_job
from datamodel.catalog.migrations import adoption, restores
from datamodel.catalog.migrations.departures import has_given_up, unmigrated_peers
from datamodel.catalog.migrations.steps import following
from datamodel.catalog.rows import JobRow, SettingRow, TableRow
from runtime.cluster.catalog import CatalogClient, WriteConflict, insert, remove, update
from runtime.cluster.members import member_writes

log = logging.getLogger(__name__)

INTERVAL_S: Final = 1.0


class MigrationReconciler(Reconciler):
    """Brings the rows and jobs of global tables into today's form."""

    name = "table_migrations"

    def __init__(
        self, catalog: CatalogClient, peers: Peers, wall_clock: Callable[[], float]
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, settle_s=0.1)
        self._catalog, self._peers, self._wall_clock = catalog, peers, wall_clock
        catalog.watch(TableRow, self._wake_for_table)
        catalog.watch(SettingRow, self._wake_for_sweep)

    def adopting(self, handler: Handler) -> Handler:
        """Return a handler that first migrates its job and its table."""

        async def handle(job: JobRow) -> JobRow | None:
            table = await self._catalog.fetch_table(job.table_name)
            if table is not None and table.table_id != job.table_id:
                table = None
            if adoption.LAST_ROW in job.args:
                # The table has left already. The others see that when they read its row.
                writes = [remove(job)]
                if table is not None and adoption.IS_SETTLED not in job.args:
                    writes.append(insert(rules_job(table, self._now_ms())))
                await self._catalog.write(writes)
                return None
            if table is not None and table.replication:
                changed = adoption.adopted(table, self._catalog.view.current_nodes())
                await self._store(table, adoption.with_progress_of(changed, job, self._now_ms()))
            return await handler(job)

        return handle

    def _wake_for_table(self, _old: TableRow | None, new: TableRow | None) -> None:
        if new is not None and new.replication is not None:
            self.schedule.wake()

    def _wake_for_sweep(self, _old: SettingRow | None, new: SettingRow | None) -> None:
        if new is not None and new.values.get("stage") == restores.SWEEPING:
            self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether there is a global table, or a sweep to end."""
        view = self._catalog.view
        stages = (each.stage for each in states(view.settings, Watched).values())
        return restores.SWEEPING in stages or any(each.replication for each in view.tables.values())

    async def reconcile(self) -> None:
        """Take the next step for each global table that has a member left to migrate."""
        view = self._catalog.view
        for region, watched in states(view.settings, Watched).items():
            if watched.stage == restores.SWEEPING:
                await self._end_sweep(region)
        for name in [each.name for each in view.tables.values() if each.replication]:
            if (table := view.tables.get(name)) and table.replication:
                with suppress(WriteConflict):
                    await self._migrate(table)

    async def _end_sweep(self, witness: str) -> None:
        """Make the replicas STALE that would need a sweep."""
        view = self._catalog.view
        row = view.settings[WATCHED + witness]
        for table in list(view.tables.values()):
            is_shared = table.replication is not None and witness in table.replication.peers
            is_swept = is_shared or restores.predates_repairs(table)
            if is_swept and await self._store(table, restores.made_stale(table)):
                log.warning("a replica is too old to rejoin", extra={"table": table.name})
        values = {**row.values, "stage": restores.SWEPT}
        await self._catalog.write([update(replace(row, values=values, version=row.version + 1))])

    async def _migrate(self, table: TableRow) -> None:
        """Store one step. The write fails if the row has changed since before the others were read."""
        view, ours = self._catalog.view, replication_of(table)
        if await self._store(table, adoption.adopted(table, view.current_nodes())):
            return
        if table.status == "CREATING" or not unmigrated_peers(ours):
            return
        live = live_members(ours)
        rows = await self._rows(table, live)
        shut = {
            r for r, row in rows.items() if row and adoption.is_shut_out(ours, replication_of(row))
        }
        if shut == set(live):
            await self._store(table, with_event(table, ours.region, Event.DETACHED))
            log.warning(
                "the other regions have gone on without a replica", extra={"table": table.name}
            )
            return
        rows = {region: row for region, row in rows.items() if region not in shut}
        listed = {region for row in rows.values() if row for region in replication_of(row).regions}
        rows |= await self._rows(table, sorted(listed - {ours.region, *live}))
        for region, row in rows.items():
            changed = following(table, region, row, view.settings, view.current_nodes())
            if await self._store(table, changed):
                return

    async def _rows(self, table: TableRow, regions: Collection[str]) -> dict[str, TableRow | None]:
        """Return the replicas of the regions that answer; None where there is none."""
        rows = {}
        for region in regions:
            with suppress(NotYet):
                rows[region] = await self._replica_in(region, table)
        return rows

    async def _replica_in(self, region: str, table: TableRow) -> TableRow | None:
        """Return a region's replica, unless it has none or was given up. Raises `NotYet`."""
        ours = replication_of(table)
        watch = state_of(self._catalog.view.settings.get(WATCH + region), Watch)
        if watch.silent_ms or watch.has_lost_time:
            raise NotYet(f"{region} takes no heartbeats")
        row = await self._peers.fetch_table(region, table.name)
        if row is None or not adoption.is_replica(row, ours):
            return None
        theirs = replication_of(adoption.adopted(row))
        return None if has_given_up(ours, theirs) or own_member(theirs).has_ended else row

    async def _store(self, table: TableRow, changed: TableRow) -> bool:
        if writes := member_writes(self._catalog.view, table, changed, self._now_ms()):
            await self._catalog.write(writes)
        return bool(writes)

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)
