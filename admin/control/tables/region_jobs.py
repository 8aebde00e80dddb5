"""The jobs that advance this region's replica of a global table.

    replicate      follows every change of the members, the epoch or the horizon. It gives the partitions their
                   rules, and ends when no replica is coming or going. The newest does the work of all
    delete_table   a replica first leaves its global table; then `table_jobs` takes the table apart
    disassociate   a replica leaves and keeps its table, or stays if the others make no progress

All three repeat `RegionJobs._advance`, which gathers reports and does what `global_tables.next_steps` decides. The
state lies in the table's row, so the jobs have no steps of their own.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from admin.control.jobs import Handler, NotYet, Waits
from admin.control.tables.exchanges import Answer, Exchanges
from admin.control.tables.partitions import PartitionLifecycle
from admin.control.tables.settings_jobs import is_outdone
from admin.control.tables.table_jobs import TableJobs
from catalog.global_tables.disassociation import why_it_stays
from catalog.global_tables.members import Event, State
from catalog.global_tables.membership import (
    live_members,
    other_members,
    own_member,
    replication_of,
    with_event,
)
from catalog.global_tables.next_steps import (
    Action,
    Order,
    Report,
    needs_own_proof,
    next_step,
    standing_order,
)
from catalog.global_tables.repairs import epoch_of, with_handover_requested
from catalog.global_tables.waiting import CLOSING, IS_DROP, waiting_reason, with_waiting_reason
from catalog.global_tables.watching import Watch, states
from catalog.job_kinds import DELETE_TABLE, DISASSOCIATE, REPLICATE, JobKind
from catalog.jobs import ending_stream
from catalog.regions import Replication
from catalog.rows import JobRow
from catalog.tables.table_descriptions import TableDescription
from proto.replication_pb2 import Proof
from runtime.cluster.catalog import CatalogClient, insert, remove, update
from runtime.cluster.members import member_writes

log = logging.getLogger(__name__)

QUIET_WAIT_S: Final = 10.0
"""How long a job waits before it reports why, in the log and in its row."""
FIRST_BEAT_S: Final = 10.0
"""How long a new replica waits for a member whose region has never answered a heartbeat."""
PATIENCE_S: Final = 600.0
"""How long a disassociation may make no progress. Then the table is ACTIVE again with its replicas.

That outlasts a short outage, and a table that is UPDATING takes few other changes.
"""


@dataclass(slots=True)
class _Memory:
    """What a job keeps between its polls. The next admin begins without it, which only takes longer.

    Attributes:
        progress_at: When the job last made progress, in Unix seconds.
        progress: Of the slowest member's repair from this region.
        rules_version: The rules that all partitions are known to have.
        unended: The transactions that have been open since the replica was asked to leave.
    """

    progress_at: float
    progress: float = 0.0
    rules_version: int = 0
    unended: set[bytes] | None = None


class RegionJobs:
    """The handlers of the jobs on a global table's members (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        partitions: PartitionLifecycle,
        tables: TableJobs,
        exchanges: Exchanges,
        wall_clock: Callable[[], float],
    ) -> None:
        self._catalog, self._partitions, self._tables = catalog, partitions, tables
        self._exchanges, self._wall_clock = exchanges, wall_clock
        self._memories: dict[str, _Memory] = {}
        catalog.watch(JobRow, self._forget)

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {
            REPLICATE: self.replicate,
            DELETE_TABLE: self.delete,
            DISASSOCIATE: self.disassociate,
        }

    async def replicate(self, job: JobRow) -> JobRow | None:
        """Advance this region's replica, and wait for those that are coming or going."""
        table = await self._fetch(job)
        if table is None or table.status == "DELETING" or await is_outdone(self._catalog, job):
            await self._catalog.write([remove(job)])
            return None
        if table.status == "CREATING":
            raise Waits("the table is being created")
        replication = table.replication
        if replication is None or own_member(replication).has_ended:
            await self._tables.apply_rules(job)
        elif await self._advance(job, table, standing_order(replication)):
            return job
        else:
            await self._tables.settle(job, table)
        return None

    async def delete(self, job: JobRow) -> JobRow | None:
        """Do one step of deleting a table."""
        table = await self._fetch(job)
        if table is None or table.replication is None or own_member(table.replication).has_ended:
            return await self._tables.delete(job)
        if CLOSING not in job.args:
            # Partitions refuse clients' writes from the next version of the rules on.
            closing = replace(job, args={**job.args, CLOSING: 1}, version=job.version + 1)
            newer = replace(table, rules_version=table.rules_version + 1, version=table.version + 1)
            await self._catalog.write([update(closing), update(newer)])
            return closing
        await self._advance(job, table, Order(_cause(job), is_drop=IS_DROP in job.args))
        return job

    async def disassociate(self, job: JobRow) -> JobRow | None:
        """Do one step of a disassociation. The table is ACTIVE afterwards, with or without its replicas."""
        table, reason = await self._fetch(job), ""
        if table is not None and table.serves_items and table.replication is not None:
            reason = why_it_stays(table)
            try:
                if not reason:
                    await self._advance(job, table, Order(_cause(job), is_disassociation=True))
                    return job
            except NotYet as error:
                if self._wall_clock() - self._memory(job).progress_at < PATIENCE_S:
                    raise
                reason = str(error)
        await self._tables.apply_rules(job)
        if reason:
            extra = {"table": job.table_name, "reason": reason}
            log.warning("a replica is not disassociated", extra=extra)
        return None

    async def _fetch(self, job: JobRow) -> TableDescription | None:
        table = await self._catalog.fetch_table(job.table_name)
        return table if table is not None and table.table_id == job.table_id else None

    async def _advance(self, job: JobRow, table: TableDescription, order: Order | None) -> bool:
        """Do the replica's next step, and return whether its row has changed. If not, nothing is left to do.

        Raises:
            NotYet: It waits. After `QUIET_WAIT_S` the reason is logged, and stored for `quorate status`.
        """
        try:
            return await self._step(table, order, self._memory(job))
        except NotYet as error:
            is_late = self._wall_clock() - job.created_ms / 1000 >= QUIET_WAIT_S
            if is_late and waiting_reason(job) != str(error):
                await self._catalog.write([update(with_waiting_reason(job, str(error)))])
                detail = f" ({error.__cause__})" if error.__cause__ else ""
                extra = {"table": table.name, "reason": f"{error}{detail}"}
                statuses = (each.status for each in replication_of(table).replicas)
                if "DELETING" in (table.status, *statuses):
                    log.warning("the deletion of a replica waits", extra=extra)
                else:
                    log.info("a change of replicas waits", extra=extra)
            raise

    async def _step(self, table: TableDescription, order: Order | None, memory: _Memory) -> bool:
        replication = replication_of(table)
        if memory.rules_version != table.rules_version:
            await self._partitions.configure(table)
            memory.rules_version = table.rules_version
        # Some steps need no report, and must not wait for a region that is away.
        step = next_step(table, order, {})
        if isinstance(step, str):
            asked = [] if order is None else live_members(replication)
            answers = await self._exchanges.exchange_all(table, asked)
            if self._has_changed(table):
                return True
            reports = await self._reports(table, order, answers)
            progress = min((reports.get(each, Report()).progress for each in asked), default=0.0)
            if progress > memory.progress:
                memory.progress_at = self._wall_clock()
            memory.progress = progress
            step = next_step(table, order, reports)
        if step is Action.DELETE_TABLE:
            await self._begin_deletion(table)
        elif step is Action.BEGIN_HANDOVER:
            assert order is not None, "only an order begins it"
            await self._begin_handover(table, order, memory)
        elif isinstance(step, Event):
            await self._note(table, step)
        elif step:
            raise Waits(step)
        else:
            return await self._await_others(table)
        return True

    async def _reports(
        self, table: TableDescription, order: Order | None, answers: Mapping[str, Answer]
    ) -> dict[str, Report]:
        """Return the reports of the regions that serve clients, and this region's own if it is needed."""
        replication = replication_of(table)
        regions = [name for name, each in answers.items() if each.status in ("ACTIVE", "UPDATING")]
        if needs_own_proof(replication, order):
            regions.append(replication.region)
        silent = self._silent(table)

        async def report(region: str) -> Report:
            with suppress(NotYet):
                return _report(await self._exchanges.prove(table, region), replication, silent)
            return Report(serves=True)

        return dict(zip(regions, await asyncio.gather(*map(report, regions)), strict=True))

    def _silent(self, table: TableDescription) -> list[str]:
        """Return the regions of a table's other members that answer no heartbeat."""
        watches = states(self._catalog.view.settings, Watch)
        is_late = self._wall_clock() - table.created_ms / 1000 >= FIRST_BEAT_S
        return [
            region
            for region in live_members(replication_of(table))
            if (watches[region].silent_ms if region in watches else is_late)
        ]

    async def _await_others(self, table: TableDescription) -> bool:
        """Ask the replicas that are coming or going; returns and raises as `_advance`."""
        replication = replication_of(table)
        going = other_members(replication, State.DROPPED, State.LEAVING)
        coming = other_members(replication, State.FILLING)
        if not (going or coming):
            return False
        answers = await self._exchanges.exchange_all(table, going + coming)
        if self._has_changed(table):
            return True
        region = (going + coming)[0]
        if failure := answers[region].failure:
            hint = ", and may have unsent changes" if going else ""
            raise Waits(f"{region} does not answer{hint}") from failure
        raise Waits(f"{region} is still {'sending its last changes' if going else 'being filled'}")

    async def _begin_deletion(self, table: TableDescription) -> None:
        args = {IS_DROP: 1}
        job = DELETE_TABLE.new((table.table_id,), table.name, table.table_id, self._now_ms(), args)
        writes = [update(table.with_status("DELETING")), insert(job)]
        label = "" if table.stream is None else table.stream.label
        stream = self._catalog.view.streams.get((table.table_id, label))
        if stream is not None and stream.status in ("ENABLING", "ENABLED"):
            writes.append(update(ending_stream(stream)))
        await self._catalog.write(writes)

    async def _begin_handover(self, table: TableDescription, order: Order, memory: _Memory) -> None:
        """Request the repair that takes this replica's last writes to the others."""
        # A transaction is acknowledged before all of it is written. A table that stays may always have newer ones.
        unended = await self._partitions.with_intents(table.table_id)
        memory.unended = unended if memory.unended is None else unended & memory.unended
        if memory.unended:
            raise Waits("transactions may still write")
        changed = with_handover_requested(table, order.cause, self._now_ms())
        if table.status == "DELETING":
            changed = with_event(changed, replication_of(table).region, Event.WRITES_ENDED)
        await self._catalog.write(member_writes(self._catalog.view, table, changed, self._now_ms()))

    async def _note(self, table: TableDescription, event: Event) -> None:
        """Store an event of this region's replica."""
        replication = replication_of(table)
        changed = with_event(table, replication.region, event)
        await self._catalog.write(member_writes(self._catalog.view, table, changed, self._now_ms()))
        if event is Event.FOUND_STALE:
            log.warning("a replica is too old to rejoin", extra={"table": table.name})
        elif event is Event.DETACHED and table.serves_items:
            log.info("a table has left its global table", extra={"table": table.name})
            # Heartbeats would tell the others too, but later than this region's clients see it.
            await self._exchanges.exchange_all(changed, live_members(replication))

    def _has_changed(self, table: TableDescription) -> bool:
        return self._catalog.view.tables.get(table.name) != table

    def _memory(self, job: JobRow) -> _Memory:
        return self._memories.setdefault(job.job_id, _Memory(self._wall_clock()))

    def _forget(self, old: JobRow | None, new: JobRow | None) -> None:
        if old is not None and new is None:
            self._memories.pop(old.job_id, None)

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)


def _cause(job: JobRow) -> str:
    return f"{job.job_id}:{job.created_ms}"


def _report(proof: Proof, ours: Replication, silent: Collection[str]) -> Report:
    """Return what counts here of the proof of a replica that serves clients."""
    is_in_epoch = proof.epoch == epoch_of(ours)
    of_us = next((each for each in proof.sources if each.region == ours.region), Proof.Source())
    return Report(
        serves=True,
        is_proved=not proof.silent_partitions,
        is_filled=proof.is_filled,
        unpulled={each.region for each in proof.sources if not each.complete_us}.difference(silent),
        is_stale=proof.is_stale,
        current=[each.region for each in proof.sources if each.is_current and is_in_epoch],
        progress=of_us.progress,
    )
