"""The job that adds and removes a table's replicas in other regions.

    replicate   share -> configure -> copy -> done
                share:       partitions remember deletions from now on; then the other regions are told: new
                             replicas are made in those that have answered a heartbeat, some are dropped
                configure:   every partition is told which regions get its changes from now on
                copy:        new replicas get what there was before, and their regions send a heartbeat back;
                             then they serve clients, and are ACTIVE. Partitions stop exchanging changes with
                             dropped ones; then these are forgotten

Deleting a table that has replicas elsewhere begins here too (`RegionJobs.delete`). It waits until the other regions
have its changes, and they wait until it is gone (`datamodel.catalog.global_tables.waiting`).

A region that is notified of a change runs such a job too, and notifies the others. So all know of all, even if
replicas are added in two regions at the same time.
"""

import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any, Final

import grpc
import msgspec

from admin.control.jobs import Handler, NotYet, Waits
from admin.control.tables.partitions import PartitionLifecycle
from admin.control.tables.table_jobs import TableJobs
from datamodel.catalog.global_tables.departures import (
    departure_ms,
    last_departure_ms,
    with_departures,
)
from datamodel.catalog.global_tables.new_replicas import awaited_regions, with_beats
from datamodel.catalog.global_tables.waiting import (
    CLOSING,
    HAS_LEFT,
    abandoned_regions,
    waiting_reason,
    with_waiting_reason,
)
from datamodel.catalog.global_tables.watching import OLDER, Watch, held_beat, is_watched, states
from datamodel.catalog.job_kinds import (
    DELETE_TABLE,
    DISASSOCIATE,
    REPLICATE,
    JobKind,
    Step,
)
from datamodel.catalog.jobs import sharing_job
from datamodel.catalog.regions import ReplicaStatus, Replication, TableReplica
from datamodel.catalog.rows import REGIONS, JobRow, SettingRow
from datamodel.catalog.stored_rows import row_item
from datamodel.catalog.tables.table_descriptions import TableDescription
from proto import replication_pb2, replication_pb2_grpc
from proto.wire.messages import Stats, StatsReply
from proto.wire.region_messages import COPY_DONE
from runtime.cluster.catalog import CatalogClient, insert, remove, update
from runtime.cluster.client import ClusterClient
from runtime.cluster.copies import APART_REASON, stands_apart

log = logging.getLogger(__name__)

SHARE_TIMEOUT_S: Final = 10.0
QUIET_WAIT_S: Final = 10.0
"""How long a job waits for a replica's removal before it reports why, in the log and in its row."""
ABSENCE_S: Final = 10.0
"""Silence after which a job goes on without a region that has a replica. It is notified when it is back."""
STATS_TIMEOUT_S: Final = 2.0


@dataclass(slots=True)
class _Told:
    """The result of notifying all other regions.

    Attributes:
        failed: Regions that have another table of that name.
        gone: Regions that were to drop their replicas, have not done so, and were given up by an operator.
        away: Regions that do not answer.
        not_watching: Regions with a new replica that have had no answer to a heartbeat from this one yet.
    """

    failed: list[str] = field(default_factory=list)
    gone: list[str] = field(default_factory=list)
    away: list[str] = field(default_factory=list)
    not_watching: list[str] = field(default_factory=list)


class RegionJobs:
    """The handlers of the jobs on a table's replicas in other regions (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        partitions: PartitionLifecycle,
        tables: TableJobs,
        open_channel: Any,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create the handlers.

        Args:
            catalog: The desired state.
            client: Reaches the groups.
            partitions: The operations on partitions.
            tables: Jobs on tables.
            open_channel: Opens a gRPC channel, as `channels.open_channel`.
            wall_clock: Unix seconds.
        """
        self._catalog = catalog
        self._client = client
        self._partitions = partitions
        self._tables = tables
        self._open_channel = open_channel
        self._wall_clock = wall_clock

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {REPLICATE: self.replicate, DELETE_TABLE: self.delete}

    async def replicate(self, job: JobRow) -> JobRow | None:
        """Do one step of a change of replicas."""
        table = await self._catalog.fetch_table(job.table_name)
        if table is None or table.table_id != job.table_id or table.status == "DELETING":
            await self._catalog.write([remove(job)])
            return None
        replication = table.replication
        if job.step == Step.SHARE and replication is not None:
            return await self._share(job, table, replication)
        if job.step != Step.COPY:
            await self._partitions.configure(table)
            following = replace(job, step=Step.COPY, version=job.version + 1)
            await self._catalog.write([update(following)])
            return following
        told = _Told()
        if replication is not None:
            # This is read first, so that the replicas are seen to exist after those heartbeats.
            awaited = awaited_regions(job, self._catalog.view.settings) & set(replication.regions)
            # (Again: what another job of this table is about may not be done yet.)
            told = await self._tell_all(job, table, replication)
            dropped = [each for each in replication.replicas if each.status == "DELETING"]
            if not all(each.is_gone for each in dropped):
                return await self._note_gone(job, table, replication, told)
            if dropped:
                # Before they can be added again: a partition sends no copy to a region that it still knows.
                await self._partitions.configure(table)
            watches = states(self._catalog.view.settings, Watch)
            await self._wait_for_copies(table, replication)
            if told.not_watching and not replication.is_leaving:
                # Until then they would not notice if this region were founded anew, or restored.
                raise Waits(f"no heartbeat has come from {', '.join(told.not_watching)}")
            if awaited and not replication.is_leaving:
                raise Waits(f"no heartbeat has reached {', '.join(sorted(awaited))}")
            await self._report_copies(table, replication, watches)
        await self._settle(job, table, told)
        return None

    async def delete(self, job: JobRow) -> JobRow | None:
        """Do one step of deleting a table.

        A global table first leaves its other regions: clients' writes stop, the remaining changes are sent to the
        others, and those are notified of the deletion. A table that was disassociated stays until all of them know
        that.
        """
        if HAS_LEFT not in job.args:
            table = await self._catalog.fetch_table(job.table_name)
            if (
                table is not None
                and table.table_id == job.table_id
                and table.replication is not None
            ):
                if CLOSING not in job.args:
                    # Newer rules: from then on clients write nothing, and what was written can be sent to its end.
                    closing = replace(job, args={**job.args, CLOSING: 1}, version=job.version + 1)
                    newer = replace(
                        table, rules_version=table.rules_version + 1, version=table.version + 1
                    )
                    await self._catalog.write([update(closing), update(newer)])
                    return closing
                await self._leave(job, table, table.replication)
                following = with_waiting_reason(replace(job, args={**job.args, HAS_LEFT: 1}), "")
                await self._catalog.write([update(following)])
                return following
        jobs = self._catalog.view.jobs.values()
        if any(DISASSOCIATE.matches(each) and each.table_id == job.table_id for each in jobs):
            # That job says "this region has left" until all have heard it, and they would drop a new replica here.
            raise Waits("a region has not heard yet that the table was disassociated")
        return await self._tables.delete(job)

    async def _leave(self, job: JobRow, table: TableDescription, replication: Replication) -> None:
        """See that the regions that stay have what was written here, then tell them that this replica goes.

        Raises:
            NotYet: A region that was not abandoned lacks changes, or does not answer.
        """
        others = [region for region in replication.regions if region != replication.region]
        abandoned = abandoned_regions(job)
        lacking = set(others)
        if lacking - abandoned:
            async with self._saying(job, "its partitions do not tell what they have sent"):
                lacking &= await self._lacking(table)
        for region in sorted(lacking - abandoned):
            async with self._saying(job, f"{region} lacks changes that were made here"):
                # One that deletes its table too takes nothing more, nor does one that has let this region go.
                status = await self.ask(region, table, replication, [], is_update=True)
                if status not in (None, "", "DELETING"):
                    raise Waits(f"{region}: {status}")
        if given_up := sorted(lacking & abandoned):
            extra = {"table": table.name, "region": ", ".join(given_up)}
            log.warning(
                "a replica goes with changes that an abandoned region may lack", extra=extra
            )
            table = with_departures(table, [replication.region], int(self._wall_clock() * 1000))
        # The others copy their items to each region that is not named as complete.
        complete = tuple(each for each in replication.replicas if each.region not in lacking)
        named = replace(replication, replicas=complete)
        for region in others:
            async with self._saying(job, f"{region} has not heard that this replica goes"):
                try:
                    await self.ask(region, table, named, [replication.region], is_update=True)
                except NotYet as error:
                    if region not in abandoned:
                        raise
                    extra = {"table": table.name, "region": region, "reason": str(error)}
                    log.warning("cannot tell a region that a replica is being deleted", extra=extra)

    async def _lacking(self, table: TableDescription) -> set[str]:
        """Close the table's partitions to clients, and return the regions that lack something of them.

        Raises:
            NotYet: A partition does not answer, or a transaction may still write.
        """
        await self._partitions.end_writes(table)
        rows = await self._catalog.fetch_partitions(table.table_id)
        lacking = set()
        for row in rows:
            if row.index:
                continue
            answer = await self._client.request(Stats(0, row.group), STATS_TIMEOUT_S)
            if not isinstance(answer, StatsReply):
                raise NotYet(f"group {row.group} does not answer")
            for sent, unsent in zip(answer.sent, answer.unsent, strict=False):
                # (A new replica may get from nobody else what was written here before it was made.)
                if unsent or sent.copied != COPY_DONE:
                    lacking.add(sent.region)
        return lacking

    @asynccontextmanager
    async def _saying(self, job: JobRow, reason: str) -> AsyncIterator[None]:
        """Let `NotYet` pass. After `QUIET_WAIT_S` log the reason once, and store it for `quorate status`."""
        try:
            yield
        except NotYet as error:
            if self._waited_s(job) >= QUIET_WAIT_S and waiting_reason(job) != reason:
                await self._catalog.write([update(with_waiting_reason(job, reason))])
                extra = {"table": job.table_name, "reason": f"{reason} ({error})"}
                log.warning("the deletion of a replica waits", extra=extra)
            raise

    def _waited_s(self, job: JobRow) -> float:
        return self._wall_clock() - job.created_ms / 1000

    async def _share(
        self, job: JobRow, table: TableDescription, replication: Replication
    ) -> JobRow:
        """Have all other regions do their part."""
        if any(each.status == "CREATING" for each in replication.replicas):
            # The new region may write to the table before this one's copy ends: what is deleted here must have left
            # a record by then, or an older write there would undo it.
            await self._partitions.configure(table)
            _check_filled(replication)
        told = await self._tell_all(job, table, replication)
        following = with_waiting_reason(replace(job, step=Step.CONFIGURE), "")
        await self._catalog.catch_up()
        following = with_beats(following, replication, self._catalog.view.settings)
        writes = [update(following)]
        if told.failed:
            statuses: dict[str, ReplicaStatus] = dict.fromkeys(told.failed, "CREATION_FAILED")
            writes.append(update(_with_statuses(table, replication, statuses)))
        await self._catalog.write(writes)
        return following

    async def _tell_all(
        self, job: JobRow, table: TableDescription, replication: Replication
    ) -> _Told:
        """Notify all other regions, until they have done their part.

        Raises:
            NotYet: A region does not answer, or (`Waits`) is not done.
        """
        told = _Told()
        leaving = [each.region for each in replication.replicas if each.status == "DELETING"]
        if replication.is_leaving:
            leaving.append(replication.region)
        for replica in replication.replicas:
            if replica.status == "CREATION_FAILED":
                continue
            if replica.status == "DELETING":
                await self._drop(job, table, replica, leaving, told)
                continue
            if replica.status == "CREATING" and not replication.is_leaving:
                await self._await_heartbeat(replica.region, table, replication, leaving)
            try:
                answer = await self._share_table(replica.region, table, replication, leaving)
            except NotYet:
                if replica.status != "ACTIVE" or self._waited_s(job) < ABSENCE_S:
                    raise
                told.away.append(replica.region)
                continue
            if answer is None:
                told.failed.append(replica.region)
            elif answer.table_status not in ("ACTIVE", "UPDATING"):
                raise Waits(f"{replica.region}: {answer.table_status or 'no table'}")
            elif (
                replica.status == "CREATING"
                and _reports_heartbeats(answer)
                and not answer.is_watching
            ):
                told.not_watching.append(replica.region)
        return told

    async def _await_heartbeat(
        self, region: str, table: TableDescription, replication: Replication, leaving: list[str]
    ) -> None:
        """Return once a region has answered a heartbeat, which must come before its replica is made.

        Partitions copy each item once. If the region lost that copy before its first heartbeat, nobody would
        notice, and the items would never be sent again.

        Raises:
            NotYet: The region does not answer, or (`Waits`) has answered no heartbeat yet.
        """
        if is_watched(self._catalog.view.settings, region):
            return
        answer = await self._share_table(region, table, replication, leaving, is_update=True)
        if answer is not None and _reports_heartbeats(answer):
            raise Waits(f"{region} has answered no heartbeat yet")

    async def _drop(
        self,
        job: JobRow,
        table: TableDescription,
        replica: TableReplica,
        leaving: list[str],
        told: _Told,
    ) -> None:
        """Tell a region to delete its replica, and return when it has done so or was given up.

        Raises:
            NotYet: The region does not answer, or (`Waits`) still has its table.
        """
        region, replication = replica.region, table.replication
        assert replication is not None, "it has that replica"
        async with self._saying(job, f"{region} does not answer, and may have unsent changes"):
            try:
                status = await self.ask(region, table, replication, leaving)
            except NotYet as error:
                if replica.is_gone:
                    return
                # (An operator may have given it up in another region.)
                is_let_go = departure_ms(replication, region) > job.created_ms
                if not is_let_go and region not in abandoned_regions(job):
                    raise
                extra = {"table": table.name, "region": region, "reason": str(error)}
                log.warning("a region that does not answer keeps its replica", extra=extra)
                told.gone.append(region)
                return
        if status is None:
            told.failed.append(region)
        elif status and region in abandoned_regions(job):
            told.gone.append(region)
        elif status:
            if replica.is_gone:  # a late request has made the table again
                await self._catalog.write([update(_with_gone(table, replication, {region: False}))])
            elif self._waited_s(job) >= QUIET_WAIT_S:
                # Partitions that do not know the replica refuse its changes.
                await self._partitions.configure(table)
            async with self._saying(job, f"{region} is still sending its last changes"):
                raise Waits(f"{region}: {status}")

    async def _note_gone(
        self, job: JobRow, table: TableDescription, replication: Replication, told: _Told
    ) -> JobRow:
        """Store that nothing more will come from the replicas that were dropped."""
        now_ms = int(self._wall_clock() * 1000)
        gone = {each.region: True for each in replication.replicas if each.status == "DELETING"}
        changed = with_departures(_with_gone(table, replication, gone), told.gone, now_ms)
        following = with_waiting_reason(job, "")
        writes = [update(following), update(changed)]
        if told.gone:
            writes.append(insert(sharing_job(changed, now_ms)))
        await self._catalog.write(writes)
        return following

    async def ask(
        self,
        region: str,
        table: TableDescription,
        replication: Replication,
        leaving: list[str],
        *,
        is_update: bool = False,
    ) -> str | None:
        """The table's status in a region, which was asked to do its part; None if it has another table there.

        Args:
            region: The region to call.
            table: The table's description in this region.
            replication: The table's replicas.
            leaving: Regions that shall drop their replicas.
            is_update: Whether the region is to make no replica if it has none.

        Raises:
            NotYet: The region does not answer, or cannot do it now.
        """
        answer = await self._share_table(region, table, replication, leaving, is_update=is_update)
        return None if answer is None else answer.table_status

    async def _share_table(
        self,
        region: str,
        table: TableDescription,
        replication: Replication,
        leaving: list[str],
        *,
        is_update: bool = False,
        copied_beat: int | None = None,
    ) -> replication_pb2.ShareTableResponse | None:
        """Call a region as `ask` does, and return its whole answer. A `copied_beat` reports a finished copy."""
        setting = await self._catalog.fetch(SettingRow, REGIONS)
        endpoint = "" if setting is None else str(setting.values.get(region, ""))
        if not endpoint:
            raise NotYet(f"nobody said where {region} is")
        cluster_id, settings = self._client.cluster_id, self._catalog.view.settings
        if stands_apart(cluster_id, settings):
            raise NotYet(APART_REASON if cluster_id else "the cluster's id is not known yet")
        request = replication_pb2.ShareTableRequest(
            global_id=replication.global_id,
            regions=[each for each in replication.regions if each not in leaving],
            leaving=leaving,
            description=msgspec.json.encode(row_item(table)),
            is_update=is_update,
            is_copied=copied_beat is not None,
            copied_beat=copied_beat,
            keeps_tables=bool(replication.legacy_ms),
            to=region,
            region=replication.region,
            cluster_id=cluster_id,
            beat=held_beat(settings, region),
        )
        async with self._open_channel(endpoint) as channel:
            stub: Any = replication_pb2_grpc.ReplicationStub(channel)  # type: ignore[no-untyped-call]
            try:
                answer: replication_pb2.ShareTableResponse = await stub.ShareTable(
                    request, timeout=SHARE_TIMEOUT_S
                )
            except grpc.aio.AioRpcError as error:
                if error.code() is grpc.StatusCode.ALREADY_EXISTS:
                    return None
                raise NotYet(f"{region}: {error.code().name}: {error.details()}") from error
        return answer

    async def _wait_for_copies(self, table: TableDescription, replication: Replication) -> None:
        """Wait until new replicas have the existing items.

        Raises:
            Waits: Some replica has not everything yet.
        """
        new = [each.region for each in replication.replicas if each.status == "CREATING"]
        if not new or replication.is_leaving:
            return
        _check_filled(replication)
        await self._check_copied(table, new)
        if last_departure_ms(replication):
            # All copies begin again when a region departs or this replica has been filled. A partition learns that
            # from the table's rules, and until then still reports its earlier copy as done.
            await self._partitions.configure(table)
            await self._check_copied(table, new)

    async def _check_copied(self, table: TableDescription, regions: list[str]) -> None:
        """Raise `NotYet` unless every partition says that its copies to these regions have ended."""
        await self._partitions.check_not_splitting(table.table_id)
        rows = await self._catalog.fetch_partitions(table.table_id)
        rows = [row for row in rows if not row.index]
        for row in rows:
            answer = await self._client.request(Stats(0, row.group), STATS_TIMEOUT_S)
            if not isinstance(answer, StatsReply):
                raise NotYet(f"group {row.group} does not answer")
            done = {sent.region for sent in answer.sent if sent.copied == COPY_DONE}
            if not done.issuperset(regions):
                raise Waits(f"group {row.group} is being copied")
        await self._partitions.check_not_splitting(table.table_id, rows)

    async def _report_copies(
        self, table: TableDescription, replication: Replication, watches: Mapping[str, Watch]
    ) -> None:
        """Have the new replicas serve clients, who go there as soon as this region shows them as ACTIVE.

        `watches` must be older than the partitions' word that their copies have ended: the repair of a restored
        region begins its copy again.
        """
        if replication.is_leaving:
            return
        for region in (each.region for each in replication.replicas if each.status == "CREATING"):
            watch = watches.get(region, Watch())
            if watch.stage == OLDER:
                raise Waits(f"{region} was restored during its copy")
            await self._share_table(
                region, table, replication, [], is_update=True, copied_beat=watch.beat
            )

    async def _settle(self, job: JobRow, table: TableDescription, told: _Told) -> None:
        """End the job: new replicas become ACTIVE, and dropped ones are removed. Absent regions learn it later."""
        now_ms = int(self._wall_clock() * 1000)
        replication = table.replication
        changed = replace(table, version=table.version + 1)
        if replication is not None:
            replicas = tuple(
                replace(each, status="ACTIVE") if each.status == "CREATING" else each
                for each in replication.replicas
                if each.status != "DELETING"
            )
            is_over = replication.is_leaving or not (replicas or replication.legacy_ms)
            settled = None if is_over else replace(replication, replicas=replicas)
            changed = replace(changed, replication=settled)
        if table.status == "UPDATING" and not await self._tables.waits_for_index(table):
            changed = replace(changed, status="ACTIVE")
        streams = await self._tables.settled_streams(table)
        writes = [remove(job), update(changed), *streams]
        if changed.replication is not None and told.away:
            writes.append(insert(sharing_job(changed, now_ms)))
        await self._catalog.write(writes)


def _check_filled(replication: Replication) -> None:
    """Raise `Waits` while this region's replica awaits its own copy.

    Its copies to others lack what is still to arrive here. They begin again afterwards (`with_copy_ended`).
    """
    if replication.awaits_copy:
        raise Waits("this region's own replica is still being filled")


def _reports_heartbeats(answer: replication_pb2.ShareTableResponse) -> bool:
    """Whether the answer is of a release that reports its heartbeats. An older one may have none to wait for."""
    return answer.HasField("is_watching")


def _with_statuses(
    table: TableDescription, replication: Replication, statuses: dict[str, ReplicaStatus]
) -> TableDescription:
    """The next version of a table, other statuses of replicas in it."""
    replicas = tuple(
        TableReplica(each.region, statuses[each.region]) if each.region in statuses else each
        for each in replication.replicas
    )
    return _with_replicas(table, replication, replicas)


def _with_gone(
    table: TableDescription, replication: Replication, gone: dict[str, bool]
) -> TableDescription:
    """The next version of a table, which knows of these replicas whether they are gone."""
    replicas = tuple(
        replace(each, is_gone=gone.get(each.region, each.is_gone)) for each in replication.replicas
    )
    return _with_replicas(table, replication, replicas)


def _with_replicas(
    table: TableDescription, replication: Replication, replicas: tuple[TableReplica, ...]
) -> TableDescription:
    return replace(
        table,
        replication=replace(replication, replicas=replicas),
        rules_version=table.rules_version + 1,
        version=table.version + 1,
    )
