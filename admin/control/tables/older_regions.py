"""Plays the part of the members that run a release up to 0.17.6, and adopts this region's rows from that time.

Such a member answers neither `Exchange` nor `Prove`. So its state is read from its row, it gets settings and orders
by `ShareTable`, and what the partitions here have sent to it stands for its proof. All members are treated like
that until this region's own storage nodes and routers are upgraded.
"""

import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeAlias

import grpc
import msgspec

from admin.control.jobs import Handler, NotYet
from admin.control.peers import CallFailed, Peers
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.tables.exchanges import Answer, Exchanges
from admin.control.tables.partitions import PartitionLifecycle
from datamodel.catalog.global_tables.members import Event, Member, State, members_of
from datamodel.catalog.global_tables.membership import (
    live_members,
    other_members,
    own_member,
    replication_of,
    with_event,
    with_members,
)
from datamodel.catalog.global_tables.repairs import can_all_repair, epoch_of, handover_ms
from datamodel.catalog.global_tables.shared_settings import merged
from datamodel.catalog.global_tables.watching import (
    WATCH,
    WATCHED,
    Watch,
    Watched,
    state_of,
    states,
)
from datamodel.catalog.jobs import rules_job
from datamodel.catalog.json_rows import table_of_text
from datamodel.catalog.migrations import adoption, restores
from datamodel.catalog.migrations.departures import has_given_up, older_peers
from datamodel.catalog.rows import REGIONS, JobRow, SettingRow, TableRow
from datamodel.catalog.stored_rows import row_item
from proto.replication_pb2 import Proof, ShareTableRequest, ShareTableResponse
from runtime.cluster.catalog import CatalogClient, RowWrite, WriteConflict, insert, remove, update
from runtime.cluster.client import ClusterClient
from runtime.cluster.item_versions import VersionReader
from runtime.cluster.members import member_writes

log = logging.getLogger(__name__)

INTERVAL_S: Final = 1.0
DOWNGRADE_S: Final = 60.0
"""How long only older routers answer for an upgraded region before it counts as older again."""
CLOCK_SLACK_US: Final = 5_000_000
"""A write whose time stamp is this much later than the start of a handover came after it."""

_Rows: TypeAlias = Mapping[str, TableRow | None]
"""The replicas of the regions that have answered; None where there is none."""


class OlderRegions(Exchanges, Reconciler):
    """The calls about members of any release, and the reconciler that polls the older ones."""

    name = "older_regions"

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        peers: Peers,
        partitions: PartitionLifecycle,
        wall_clock: Callable[[], float],
    ) -> None:
        super().__init__(catalog, client, peers, wall_clock)
        self.schedule = Schedule(INTERVAL_S, settle_s=0.1)
        self._partitions = partitions
        self._older_since: dict[str, float] = {}
        catalog.watch(TableRow, self._wake_for_table)
        catalog.watch(SettingRow, self._wake_for_sweep)

    # --- for the jobs ---

    def adopting(self, handler: Handler) -> Handler:
        """Return a handler that first adopts what older processes have left in its job and its table."""

        async def handle(job: JobRow) -> JobRow | None:
            table = await self._catalog.fetch_table(job.table_name)
            if adoption.LAST_ROW in job.args:
                return await self._give_notice(job, table)
            if table is not None and table.table_id == job.table_id and table.replication:
                changed = adoption.adopted(table, self._catalog.view.current_nodes())
                await self._store(table, adoption.with_progress_of(changed, job, self._now_ms()))
            return await handler(job)

        return handle

    async def ask(self, table: TableRow, region: str) -> Answer:
        """Return a region's answer. That of an older one has only its status: `reconcile` does the rest."""
        ours = replication_of(table)
        member = members_of(ours).get(region)
        if member is None or not member.can_repair or restores.predates_repairs(table):
            row = await self._replica_in(region, table)
            return Answer({}, "" if row is None else row.for_clients.status)
        try:
            return await super().ask(table, region)
        except CallFailed as error:
            if error.code is not grpc.StatusCode.UNIMPLEMENTED or member.incarnation:
                raise
        return Answer({region: await self._make(table, region)}, "")

    async def prove(self, table: TableRow, region: str) -> Proof:
        """Return a replica's proof, as far as a handover needs it."""
        ours = replication_of(table)
        older = older_peers(ours)
        if region not in older:
            proof = await super().prove(table, region)
            for source in proof.sources if region == ours.region else ():
                # Nothing can be pulled from an older member. One that is being deleted sends all, and then ends.
                is_leaving = source.region in other_members(ours, State.LEAVING)
                source.is_current |= source.region in older and not is_leaving
            return proof
        unsent_us = await self._oldest_unsent(table, region)
        is_later = (unsent_us or 0) > handover_ms(ours) * 1000 + CLOCK_SLACK_US
        has_all = unsent_us == 0 or (is_later and table.serves_items)
        return Proof(
            epoch=epoch_of(ours), sources=[Proof.Source(region=ours.region, is_current=has_all)]
        )

    async def _give_notice(self, job: JobRow, table: TableRow | None) -> JobRow | None:
        """Tell each older peer once that this region's replica has ended."""
        if table and table.table_id == job.table_id and adoption.IS_SETTLED not in job.args:
            return await self._note(
                job, adoption.IS_SETTLED, insert(rules_job(table, self._now_ms()))
            )
        last = adoption.last_row(table_of_text(str(job.args[adoption.LAST_ROW])), job)
        ours, known = replication_of(last), self._catalog.view.settings.get(REGIONS)
        is_back = table and adoption.is_replica(table, ours) and replication_of(table).replicas
        regions = [r for r in ours.peers if known and r in known.values and not is_back]
        left = [region for region in regions if f"told/{region}" not in job.args]
        for region in left:
            with suppress(NotYet):
                row = await self._replica_in(region, last)
                if row is not None and row.status == "CREATING":
                    continue
                if row is not None and replication_of(row).replica(ours.region):
                    # An older region orders copies if a request names fewer regions than it lists.
                    await self._share(last, region, [region], [ours.region])
                return await self._note(job, f"told/{region}")
        if left:
            raise NotYet(f"{', '.join(left)} has not heard that this replica has ended")
        await self._catalog.write([remove(job)])
        return None

    async def _note(self, job: JobRow, argument: str, *writes: RowWrite) -> JobRow:
        noted = replace(job, args={**job.args, argument: 1}, version=job.version + 1)
        await self._catalog.write([update(noted), *writes])
        return noted

    # --- the reconciler ---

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
        """Adopt each global table's row, and poll its members if any is older."""
        view, now = self._catalog.view, self._client.now()
        for region, watched in states(view.settings, Watched).items():
            if watched.stage == restores.SWEEPING:
                await self._end_sweep(region)
        self._older_since = {
            region: self._older_since.get(region, now)
            for region, watch in states(view.settings, Watch).items()
            if not watch.beat_us and not watch.silent_ms
        }
        downgraded = [r for r, since in self._older_since.items() if now - since >= DOWNGRADE_S]
        # A region with routers of both releases answers back, and each change costs a copy.
        self._older_since |= dict.fromkeys(downgraded, now)
        for name in [each.name for each in view.tables.values() if each.replication]:
            if (table := view.tables.get(name)) and table.replication:
                with suppress(NotYet, WriteConflict):
                    await self._reconcile_table(table, downgraded)

    async def _end_sweep(self, witness: str) -> None:
        """Make the replicas STALE that an older admin would sweep."""
        view = self._catalog.view
        row = view.settings[WATCHED + witness]
        for table in list(view.tables.values()):
            is_shared = table.replication is not None and witness in table.replication.peers
            is_swept = is_shared or restores.predates_repairs(table)
            if is_swept and await self._store(table, restores.made_stale(table)):
                log.warning("a replica is too old to rejoin", extra={"table": table.name})
        values = {**row.values, "stage": restores.SWEPT}
        await self._catalog.write([update(replace(row, values=values, version=row.version + 1))])

    async def _reconcile_table(self, table: TableRow, downgraded: Collection[str]) -> None:
        changed = adoption.adopted(table, self._catalog.view.current_nodes())
        for region, each in members_of(replication_of(changed)).items():
            if region in downgraded and each.can_repair and each.incarnation and not each.has_ended:
                changed = with_members(
                    changed, {region: adoption.with_ability(each, can_repair=False)}
                )
        ours = replication_of(table)
        if await self._store(table, changed) or table.status == "CREATING" or not older_peers(ours):
            return
        rows = await self._rows(table, live_members(ours))
        shut = {
            r for r, row in rows.items() if row and adoption.is_shut_out(ours, replication_of(row))
        }
        if shut == set(live_members(ours)):
            await self._store(table, with_event(table, ours.region, Event.DETACHED))
            log.warning(
                "the other regions have gone on without a replica", extra={"table": table.name}
            )
            return
        rows = {region: row for region, row in rows.items() if region not in shut}
        listed = {region for row in rows.values() if row for region in replication_of(row).regions}
        rows |= await self._rows(table, sorted(listed - {ours.region, *live_members(ours)}))
        for region in rows:
            with suppress(NotYet):
                # The write fails if the row has changed since before the poll, which may then be out of date.
                if await self._store(table, await self._follow(table, region, rows)):
                    return

    async def _follow(self, table: TableRow, region: str, rows: _Rows) -> TableRow:
        """Return the table with what a region's row shows. If that is no news, give the region what it lacks."""
        ours, row, view = replication_of(table), rows[region], self._catalog.view
        member, own = members_of(ours).get(region), own_member(ours)
        if member is None or member.has_ended:
            # A member lists it. If it has no entry of its own to spread, an older process has made it.
            if row and row.serves_items and restores.predates_repairs(adoption.adopted(row)):
                return with_members(table, {region: adoption.next_replica(ours, region)})
            return table
        if member.can_repair and own.can_repair:
            return table
        if row is None and member.state is State.FILLING and not member.incarnation:
            return with_members(table, {region: await self._make(table, region)})
        if row is None:
            return with_event(table, region, Event.DETACHED)
        if (changed := adoption.with_their_members(table, replication_of(row))) is not table:
            return changed
        has_new_routers = restores.is_upgraded(view.settings.get(WATCHED + region))
        if not own.can_repair and has_new_routers and can_all_repair(view.current_nodes()):
            return with_members(table, {ours.region: adoption.with_ability(own, can_repair=True)})
        # The heartbeat is read first, so that a region which is restored after that refuses the report.
        beat, is_copied = self._watch(region).beat, False
        if member.state is State.FILLING and not ours.awaits_copy:
            is_copied = await self._oldest_unsent(table, region) is not None
        if not member.can_repair:
            seen = adoption.observed(member, row, is_copied=is_copied or ours.awaits_copy)
            if seen != member:
                return with_members(table, {region: seen})
        if row.serves_items:
            await self._tell(table, row, rows, beat if is_copied else None)
        return table

    async def _tell(
        self, table: TableRow, row: TableRow, rows: _Rows, copied_beat: int | None
    ) -> None:
        """Send a region the settings, replicas and removals that its row lacks, and the end of its copy."""
        ours, theirs = replication_of(table), replication_of(row)
        # An older region deletes a replica at once, so only one that keeps the table may order that.
        keeps = table.serves_items and own_member(ours).state is State.ACTIVE
        going = other_members(ours, State.DROPPED, State.LEAVING) if keeps or ours.legacy_ms else []
        lost = [
            e.region
            for e in theirs.replicas
            if e.status == "ACTIVE" and not rows.get(e.region, True)
        ]
        leaving = [r for r in theirs.regions if r in going or (r in lost and r not in ours.peers)]
        named = _named(table, rows)
        is_unknown = any(r != theirs.region and not theirs.replica(r) for r in named)
        is_unsent = ours.region in named and ours.region not in theirs.peers
        is_behind = merged(theirs.settings, ours.settings) != theirs.settings
        if leaving or is_unknown or is_unsent or is_behind or copied_beat is not None:
            await self._share(table, theirs.region, named, leaving, copied_beat=copied_beat)

    async def _make(self, table: TableRow, region: str) -> Member:
        """Have an older region make the replica that a client has asked for, and return its entry."""
        ours = replication_of(table)
        member = adoption.with_ability(members_of(ours)[region], can_repair=False)
        if member.state is not State.FILLING:
            return member
        # Each item is copied once, so the loss of the region must be noticed from the start.
        if not self._watch(region).beat:
            answer = await self._share(table, region, [], [])
            if answer is not None and answer.HasField("is_watching"):
                raise NotYet(f"{region} has answered no heartbeat yet")
        await self._partitions.configure(table)
        if await self._share(table, region, ours.regions, [], is_update=False) is None:
            return member.after(Event.NAME_TAKEN)
        if await self._replica_in(region, table) is None:
            raise NotYet(f"{region} has not made its replica yet")
        return member

    # --- calls ---

    async def _rows(self, table: TableRow, regions: Collection[str]) -> dict[str, TableRow | None]:
        rows = {}
        for region in regions:
            with suppress(NotYet):
                rows[region] = await self._replica_in(region, table)
        return rows

    async def _replica_in(self, region: str, table: TableRow) -> TableRow | None:
        """Return a region's replica, unless it has none or was given up. Raises `NotYet`."""
        watch, ours = self._watch(region), replication_of(table)
        if watch.silent_ms or watch.has_lost_time:
            raise NotYet(f"{region} takes no heartbeats")
        row = await self._peers.fetch_table(region, table.name)
        if row is None or not adoption.is_replica(row, ours):
            return None
        theirs = replication_of(adoption.adopted(row))
        return None if has_given_up(ours, theirs) or own_member(theirs).has_ended else row

    async def _share(
        self,
        table: TableRow,
        region: str,
        named: Collection[str],
        leaving: Collection[str],
        *,
        is_update: bool = True,
        copied_beat: int | None = None,
    ) -> ShareTableResponse | None:
        """Call `ShareTable`; return None if the region has another table of that name. Raises `NotYet`."""
        ours = replication_of(table)
        request = ShareTableRequest(
            global_id=ours.global_id,
            regions=named,
            leaving=leaving,
            description=msgspec.json.encode(row_item(table)),
            is_update=is_update,
            is_copied=copied_beat is not None,
            copied_beat=copied_beat,
            keeps_tables=bool(ours.legacy_ms),
            **self._peers.caller(region),
        )
        try:
            answer: ShareTableResponse = await self._peers.call(region, "ShareTable", request)
        except CallFailed as error:
            if error.code is grpc.StatusCode.ALREADY_EXISTS:
                return None
            raise
        return answer

    async def _oldest_unsent(self, table: TableRow, region: str) -> int | None:
        """Return the time stamp of the oldest change that a region lacks; 0 if none, None during a copy."""
        # Under earlier rules, or during a split, a partition reports a copy as done that has to begin again.
        await self._partitions.configure(table)
        rows = [r for r in await self._catalog.fetch_partitions(table.table_id) if not r.index]
        reader = VersionReader(self._client, self._catalog.view, table.table_id, self._client.now)
        unsent_us = await reader.oldest_unsent(region)
        await self._partitions.check_not_splitting(table.table_id, rows)
        is_current = self._catalog.view.tables.get(table.name) == table
        return unsent_us if is_current else None

    async def _store(self, table: TableRow, changed: TableRow) -> bool:
        if writes := member_writes(self._catalog.view, table, changed, self._now_ms()):
            await self._catalog.write(writes)
        return bool(writes)

    def _watch(self, region: str) -> Watch:
        return state_of(self._catalog.view.settings.get(WATCH + region), Watch)

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)


def _named(table: TableRow, rows: _Rows) -> list[str]:
    """Return the members that were just seen to have the table. An older region would make any other again."""
    ours = replication_of(table)
    seen = {**rows, ours.region: table}
    return [
        region
        for region, each in members_of(ours).items()
        if each.state <= State.ACTIVE and (row := seen.get(region)) and row.serves_items
    ]
