"""Splitting a partition in two, as a job of steps that each can be repeated.

    begin    waits for its turn; ends if the table, or the index, is being deleted
    divide   the partition's leader does it (`SplitGroup`); what it answers is written to the catalog, where the
             partition ends earlier now and a new one begins there, and in the same write the job ends

From `divide` on the partition may be split at any moment, although the catalog says nothing of it yet. Meanwhile
the partition and the new one are left to this job: nothing moves, nothing is taken for a left-over
(`admin.control.moves.repair`), and a job that deletes the table or configures its partitions checks again
(`admin.control.tables.partitions`). Its leader answers what it has done to whoever asks again, also if another
replica did it. Repair does open its missing replicas, because the job may be waiting for a majority.

A refusal does not end the job, because an earlier request may still be on its way and succeed: nobody would tell
the catalog of that child. The job stores the refusal as an argument, and from then on asks the leader to withdraw
the split. It ends with that answer. The leader then takes no request for the child any more, and no later leader
does, because each request names the term that it is for.

A partition that cannot be split is remembered for a while (`placing.split_state`).
"""

import logging
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from admin.control.jobs import Handler, NotYet, Waits
from admin.control.moves import replica_jobs
from admin.control.nodes import (
    NodeRefused,
    NodeUnreachable,
    StorageNodes,
    fetch_statuses,
    leading_nodes,
)
from admin.control.placing.split_state import SplitRefusal, new_job, with_refusal
from admin.control.splits.choice import SPLITS_MAX, SPLITS_PER_NODE
from admin.control.tables.group_numbers import write_with_groups
from admin.control.tables.partition_owners import is_established
from catalog.job_kinds import SPLIT, JobKind, Step
from catalog.rows import (
    REFUSED_SPLITS,
    JobRow,
    NodeRow,
    PartitionRow,
    ReplicaRow,
    SettingRow,
    job_key,
    partition_key,
)
from proto import control_pb2
from runtime.cluster.catalog import (
    CatalogClient,
    RowWrite,
    WriteConflict,
    insert,
    no_job,
    remove,
    unchanged,
    update,
)

log = logging.getLogger(__name__)

_TELLING: Final = frozenset((Step.CONFIGURE, Step.LINK, Step.UNLINK, Step.SETTLE))
"""Steps of jobs that need all partitions of a table as they are: new splits of it wait for them."""
_REFUSAL: Final = "refusal"
"""The argument of a job whose split is being withdrawn: why the leader refused it."""


async def leave_split(
    catalog: CatalogClient,
    partition: PartitionRow,
    now_ms: int,
    *,
    reason: str,
    at: bytes = b"",
    by_load: bool = False,
    above: int = 0,
) -> int:
    """Write the job that splits a partition, with a fresh number for the new one (see `split_state.new_job`).

    `above` is `StorageNodes.highest_group`.

    Returns:
        That number; 0 if it cannot be split now: another job works on the partition, it has changed, or so has its
            table.

    Raises:
        CatalogUnavailable: The catalog did not answer.
    """
    table = catalog.view.tables_by_id.get(partition.table_id)
    if table is None or not is_established(table, partition.index):
        return 0

    def rows(child: int) -> list[RowWrite]:
        job = new_job(partition, table.name, child, now_ms, reason=reason, at=at, by_load=by_load)
        return [
            insert(job),
            no_job(replica_jobs.job_id(partition.group)),
            unchanged(partition),
            unchanged(table),
        ]

    try:
        return await write_with_groups(catalog, 1, rows, above)
    except WriteConflict:
        return 0


class SplitJobs:
    """The handler of jobs that split partitions (`admin.control.jobs`)."""

    def __init__(
        self, catalog: CatalogClient, nodes: StorageNodes, wall_clock: Callable[[], float]
    ) -> None:
        """Create the handler.

        Args:
            catalog: The desired state.
            nodes: Reports the actual state.
            wall_clock: Unix seconds.
        """
        self._catalog = catalog
        self._nodes = nodes
        self._wall_clock = wall_clock
        self._running: Counter[str] = Counter()  # by node id of the leader

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {SPLIT: self.split}

    async def split(self, job: JobRow) -> JobRow | None:
        """Do one step of splitting a partition."""
        row = await self._catalog.fetch_row(partition_key(job.table_id, int(job.args["group"])))
        if not isinstance(row, PartitionRow):
            await self._catalog.write([remove(job)])  # the table is gone
            return None
        if job.step == Step.BEGIN:
            return await self._begin(job, row)
        if job.step != Step.DIVIDE:
            raise NotYet(f"this release does not know the step {job.step}")
        leader, term, seen_index = await self._leader(row)
        # Do not split if the job is gone: nobody would tell the catalog of the child. `quorate recover` may still
        # end it, but restarts the group only afterwards, which the leader then tells from `seen_index`.
        stored = await self._catalog.fetch_row(job_key(job.job_id))
        if stored != job:
            assert stored is None or isinstance(stored, JobRow)
            return stored
        return await self._split_parent(job, row, leader, term, seen_index)

    async def _begin(self, job: JobRow, partition: PartitionRow) -> JobRow | None:
        table = await self._catalog.fetch_table(job.table_name)
        if (
            table is None
            or table.table_id != job.table_id
            or not is_established(table, partition.index)
        ):
            await self._catalog.write([remove(job)])
            return None
        if self._running.total() >= SPLITS_MAX:
            raise Waits("its turn comes")
        others = self._catalog.view.jobs.values()
        if any(each.table_id == job.table_id and each.step in _TELLING for each in others):
            raise Waits("the table's partitions are being told of a change")
        following = replace(job, step=Step.DIVIDE, version=job.version + 1)
        # (From here on whoever deletes the table waits for this.)
        await self._catalog.write([update(following), unchanged(table)])
        return following

    async def _split_parent(
        self, job: JobRow, partition: PartitionRow, leader: NodeRow, term: int, seen_index: int
    ) -> JobRow | None:
        args = job.args
        request = control_pb2.SplitGroupRequest(
            group=partition.group,
            child=int(args["child"]),
            epoch=int(args["epoch"]),
            at=bytes.fromhex(str(args.get("at", ""))),
            by_load=bool(args.get("by_load")),
            seen_index=seen_index,
            term=term,
            withdraw=_REFUSAL in args,
        )
        try:
            with self._turn(leader.node_id):
                answer = await self._nodes.split_group(leader, request)
        except NodeUnreachable as error:
            raise NotYet(str(error)) from error
        except NodeRefused as error:
            if request.withdraw:
                await self._refuse(job, str(args[_REFUSAL]))
                return None
            refused = replace(job, args={**args, _REFUSAL: str(error)}, version=job.version + 1)
            await self._catalog.write([update(refused)])
            return refused
        await self._publish(job, partition, answer)
        return None

    async def _leader(self, partition: PartitionRow) -> tuple[NodeRow, int, int]:
        """Return a partition's leader, its term, and the highest index that a replica has applied."""
        nodes: Mapping[str, NodeRow] = self._catalog.view.nodes
        homes = [nodes[r.node_id] for r in partition.replicas if r.node_id in nodes]
        reports = await fetch_statuses(self._nodes, homes, [partition.group])
        found = leading_nodes(reports).get(partition.group)
        if found is None:
            raise NotYet(f"group {partition.group} has no leader")
        seen = [
            status
            for report in reports.values()
            if not isinstance(report, str)
            for status in report.replicas
            if status.partition.group == partition.group
        ]
        # A candidate's term is left out: it may get a leader only after the split was withdrawn.
        term = max(s.term for s in seen if s.role == "leader" or s.leader_node_id == found)
        return nodes[found], term, max(status.applied_index for status in seen)

    @contextmanager
    def _turn(self, node_id: str) -> Iterator[None]:
        """Work on a partition that the node leads.

        Raises:
            Waits: There is enough under way.
        """
        if self._running.total() >= SPLITS_MAX or self._running[node_id] >= SPLITS_PER_NODE:
            raise Waits("its turn comes")
        self._running[node_id] += 1
        try:
            yield
        finally:
            self._running[node_id] -= 1

    async def _publish(
        self, job: JobRow, partition: PartitionRow, answer: control_pb2.SplitGroupResponse
    ) -> None:
        """Record the finished split in the catalog, which ends the job."""
        reported = answer.child
        if not partition.start < reported.start < partition.end == reported.end:
            raise NotYet("another admin has done it")  # then there is no job any more
        replicas = sorted((each.replica_id, each.node_id) for each in reported.replicas)
        if {node_id for _, node_id in replicas} != {r.node_id for r in partition.replicas}:
            # A replica that the catalog did not name would be taken for a left-over.
            raise NotYet("the leader does not know yet where all replicas are")
        # Of an epoch above 1: a replica that is missing must not begin as if the partition had been there from
        # the beginning (`admin.control.moves.repair`).
        child = PartitionRow(
            reported.group,
            partition.table_id,
            reported.start,
            reported.end,
            reported.epoch,
            tuple(ReplicaRow(number, node_id) for number, node_id in replicas),
            parents=(partition.group,),
        )
        parent = replace(
            partition,
            end=reported.start,
            epoch=max(answer.parent.epoch, partition.epoch + 1),
            version=partition.version + 1,
        )
        await self._catalog.write([update(parent), insert(child), remove(job)])
        log.info(
            "partition split",
            extra={
                "group": partition.group,
                "child": child.group,
                "table": job.table_name,
                "reason": job.args["reason"],
            },
        )

    async def _refuse(self, job: JobRow, reason: str) -> None:
        """End a job whose split is impossible, and record the refusal."""
        group = int(job.args["group"])
        log.info("partition cannot be split", extra={"group": group, "reason": reason})
        refusal = SplitRefusal(
            int(self._wall_clock() * 1000), reason, bool(job.args.get("by_load"))
        )
        while True:
            row = await self._catalog.fetch(SettingRow, REFUSED_SPLITS)
            following = with_refusal(row, group, refusal)
            write = insert(following) if row is None else update(following)
            try:
                await self._catalog.write([write, remove(job)])
            except WriteConflict as error:
                if error.failed != (0,):
                    raise  # the job itself has changed
                continue  # another refusal was faster
            return
