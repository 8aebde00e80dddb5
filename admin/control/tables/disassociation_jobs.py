"""The job by which a replica leaves its global table and stays as a regional table. Clients go on using it.

    disassociate   copy -> configure -> share -> done
                   copy:        the other regions get all that was written here up to some moment after the
                                request. Then the row loses its replicas, which is final. If they do not get it,
                                the table is ACTIVE again with its replicas
                   configure:   partitions stop exchanging changes
                   share:       the other regions are told that this replica has left

The others are told last, because they answer as they do to a deleted replica: by asking this region to drop its
table. That does nothing to a table which is no replica any more. So they need to know nothing of disassociation,
and may run an older release.

A write after that moment may reach only some of the others. So if there was any, these copy their items to one
another, as after a region that was given up (`datamodel.catalog.global_tables.departures`).
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Final

from admin.control.jobs import Handler, NotYet, Waits
from admin.control.tables.partitions import PartitionLifecycle
from admin.control.tables.region_jobs import ABSENCE_S, STATS_TIMEOUT_S
from admin.control.tables.settings_jobs import Ask
from admin.control.tables.table_jobs import TableJobs
from datamodel.catalog.global_tables.departures import with_departures
from datamodel.catalog.global_tables.disassociation import why_it_stays
from datamodel.catalog.global_tables.replica_updates import detached
from datamodel.catalog.job_kinds import DISASSOCIATE, JobKind, Step
from datamodel.catalog.json_rows import table_of_text, table_text
from datamodel.catalog.rows import REGIONS, JobRow
from datamodel.catalog.tables.table_descriptions import TableDescription
from proto.wire.messages import Stats, StatsReply
from proto.wire.region_messages import COPY_DONE
from runtime.cluster.catalog import CatalogClient, RowWrite, remove, update
from runtime.cluster.client import ClusterClient

log = logging.getLogger(__name__)

PATIENCE_S: Final = 600.0
"""How long the other regions may take to get the changes. Then the table is ACTIVE again with its replicas.

That outlasts a short outage, and a table that is UPDATING takes few other changes.
"""

_REPLICA: Final = "replica"
"""The job's argument with the table as it last was with its replicas."""
_SENT: Final = "sent"
"""The job's argument with the sum of all feeds' positions when the others had everything; -1 if they had not."""
_IS_ACTIVE: Final = "is_active"
"""The job has this argument once it has let the table be ACTIVE, and only a region that is away keeps it."""


@dataclass(frozen=True, slots=True)
class _Boundary:
    """The positions in the partitions' feeds, by group, up to which the other regions must have the changes.

    The first boundary may be old once it is reached, after a cut link for example. So a last one follows it.
    `marked` are the transactions that had marks when the first was reached. The last one waits for them.
    """

    positions: Mapping[int, int]
    is_last: bool
    marked: set[bytes] | None = None


class DisassociationJobs:
    """The handler of the job that disassociates a replica (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        partitions: PartitionLifecycle,
        tables: TableJobs,
        ask: Ask,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create the handler. `ask` reaches other regions; the other arguments are those of `RegionJobs`."""
        self._catalog, self._client, self._partitions = catalog, client, partitions
        self._tables, self._ask, self._wall_clock = tables, ask, wall_clock
        # By job. They need not be stored: the next admin takes later ones, which ask for more.
        self._boundaries: dict[str, _Boundary] = {}

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {DISASSOCIATE: self.disassociate}

    async def disassociate(self, job: JobRow) -> JobRow | None:
        """Do one step of a disassociation."""
        table = await self._catalog.fetch_table(job.table_name)
        if table is not None and (table.table_id != job.table_id or not table.serves_items):
            table = None
        if job.step == Step.COPY:
            following = await self._leave(job, table)
            self._boundaries.pop(job.job_id, None)
            return following
        if job.step == Step.CONFIGURE:
            return await self._stop_sending(job, table)
        await self._tell_others(job, table)
        return None

    async def _leave(self, job: JobRow, table: TableDescription | None) -> JobRow | None:
        """Make the table a regional one once the others have its changes, or end the job if it has to stay."""
        if table is None:
            await self._catalog.write([remove(job)])
            return None
        reason = why_it_stays(table) if table.status == "UPDATING" else "its replicas have changed"
        if not reason:
            try:
                sent = await self._wait_for_others(job, table)
            except NotYet as error:
                if self._waited_s(job) < PATIENCE_S:
                    raise
                reason = str(error)
            else:
                args: dict[str, str | int] = {_REPLICA: table_text(table), _SENT: sent}
                following = replace(job, step=Step.CONFIGURE, args=args, version=job.version + 1)
                await self._catalog.write([update(following), update(detached(table))])
                return following
        await self._catalog.write([remove(job), *await self._activation(table)])
        log.warning("a replica is not disassociated", extra={"table": table.name, "reason": reason})
        return None

    async def _wait_for_others(self, job: JobRow, table: TableDescription) -> int:
        """Return the value of `_SENT` once the other regions have the changes up to the last boundary.

        Raises:
            NotYet: A partition does not answer, or (`Waits`) a region lacks changes.
        """
        assert table.replication is not None, "it would stay without"
        feeds = await self._feeds(table)
        positions = {group: feed.feed_position for group, feed in feeds.items()}
        boundary = self._boundaries.setdefault(job.job_id, _Boundary(positions, is_last=False))
        for group, feed in feeds.items():
            # A split's child has no boundary. What its parent has not sent, it sends as a copy.
            served = _served(feed, boundary.positions.get(group, 0))
            if lacking := set(table.replication.peers) - served:
                raise Waits(f"changes have not reached {', '.join(sorted(lacking))}")
        if not boundary.is_last:
            # A transaction is acknowledged before all of it is in the feeds. Newer ones may always be open.
            marked = await self._partitions.marked(table.table_id)
            if boundary.marked is not None:
                marked &= boundary.marked
            if marked:
                self._boundaries[job.job_id] = replace(boundary, marked=marked)
                raise Waits(f"{len(marked)} transactions are not done")
            later = {
                group: feed.feed_position for group, feed in (await self._feeds(table)).items()
            }
            self._boundaries[job.job_id] = _Boundary(later, is_last=True)
            return await self._wait_for_others(job, table)
        return -1 if any(any(feed.unsent) for feed in feeds.values()) else sum(positions.values())

    async def _feeds(self, table: TableDescription) -> dict[int, StatsReply]:
        """Return what each of the table's own partitions says of its feed, by group.

        Raises:
            NotYet: A partition does not answer, or (`Waits`) is being split.
        """
        rows = [r for r in await self._catalog.fetch_partitions(table.table_id) if not r.index]
        feeds = {}
        for row in rows:
            answer = await self._client.request(Stats(0, row.group), STATS_TIMEOUT_S)
            if not isinstance(answer, StatsReply):
                raise NotYet(f"group {row.group} does not answer")
            feeds[row.group] = answer
        await self._partitions.check_not_splitting(table.table_id, rows)
        return feeds

    async def _stop_sending(self, job: JobRow, table: TableDescription | None) -> JobRow:
        """Give the partitions their new rules, and decide whether the others need copies of one another."""
        replica = table_of_text(str(job.args[_REPLICA]))
        assert replica.replication is not None, "it was stored with its replicas"
        is_all_sent = False
        if table is not None:
            await self._partitions.configure(table)
            # Positions only grow, so an equal sum means that nothing was written since.
            feeds = (await self._feeds(table)).values()
            is_all_sent = job.args[_SENT] == sum(feed.feed_position for feed in feeds)
        if not is_all_sent and len(replica.replication.peers) > 1:
            now_ms = int(self._wall_clock() * 1000)
            replica = with_departures(replica, [replica.replication.region], now_ms)
        following = replace(
            job, step=Step.SHARE, args={_REPLICA: table_text(replica)}, version=job.version + 1
        )
        await self._catalog.write([update(following)])
        return following

    async def _tell_others(self, job: JobRow, table: TableDescription | None) -> None:
        """Tell each other region that this replica has left, and end the job when all know.

        The table becomes ACTIVE after `ABSENCE_S` even if a region does not answer. The job then goes on until that
        region is back, or an operator has removed it.
        """
        replica = table_of_text(str(job.args[_REPLICA]))
        replication = replica.replication
        assert replication is not None, "it was stored with its replicas"
        known = self._catalog.view.settings.get(REGIONS)
        regions = [each for each in replication.peers if known is None or each in known.values]

        async def tell(region: str) -> str:
            try:
                await self._ask(region, replica, replication, [replication.region], is_update=True)
            except NotYet as error:
                return str(error)
            return ""

        failures = [each for each in await asyncio.gather(*map(tell, regions)) if each]
        if failures and self._waited_s(job) < ABSENCE_S:
            raise NotYet(failures[0])
        # Once the table has been ACTIVE, it is UPDATING for another job's sake. That one says when it is over.
        is_ours = table is not None and _IS_ACTIVE not in job.args
        writes = await self._activation(table) if table is not None and is_ours else []
        if not failures:
            await self._catalog.write([remove(job), *writes])
            return
        if is_ours:
            noted = replace(job, args={**job.args, _IS_ACTIVE: 1}, version=job.version + 1)
            await self._catalog.write([update(noted), *writes])
        raise NotYet(failures[0])

    async def _activation(self, table: TableDescription) -> list[RowWrite]:
        """Return the write that makes a table ACTIVE again, unless a replica's or an index's job will."""
        if table.status != "UPDATING" or await self._tables.waits_for_others(table):
            return []
        return [update(table.with_status("ACTIVE"))]

    def _waited_s(self, job: JobRow) -> float:
        return self._wall_clock() - job.created_ms / 1000


def _served(feed: StatsReply, position: int) -> set[str]:
    """Return the regions that have all that a partition held when its feed was at a position."""
    return {
        sent.region
        for sent, unsent in zip(feed.sent, feed.unsent, strict=False)
        if sent.copied == COPY_DONE and (not unsent or sent.position >= position)
    }
