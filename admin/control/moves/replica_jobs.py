"""Moving a replica from one disk to another, lost or healthy, as a job of steps that each can be repeated.

    join      the target opens a blank replica under an id never used before; the leader takes it as a learner
    catch_up  it got a snapshot and has caught up with the leader; routers learn of it
    promote   it becomes a voter if it answers now, in a joint configuration with the old one (`raft.membership`)
    remove    the old one stops voting (if it leads, it first hands the leadership over)
    close     the old one is closed once the others know that; the catalog names the new replicas; the job ends

The members in the leader's log are the truth, the catalog's row follows: a step looks at the former first, so a job
interrupted anywhere is taken up at its step. At every moment a majority of the old replicas is part of every
majority of the new ones: the old one goes only after the new one votes. The catalog's own group has no row; its
members say themselves who they are. While the new replica does not vote yet, the job is given up if the target's
disk is lost too, or silent for long: the learner is taken out again, and another target is chosen. The same
happens if the target has no room to catch up; the job's argument `no_room` records that. In a stretch cluster a job
is also given up if the new vote would let one region decide alone (`placing.votes`), and anywhere if the new
replica was closed.

A healthy replica serves until the new one votes, and the change that removes it is itself held by a majority of the
three that stay: two of them at least are live and have all that was acknowledged. No step has a deadline, so a copy
may take any time.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from admin.control.jobs import Handler, NotYet, Waits
from admin.control.nodes import (
    Members,
    NodeRefused,
    NodeUnreachable,
    StorageNodes,
    fetch_statuses,
    leaders,
)
from admin.control.placing import split_state
from admin.control.placing.failure_domains import voting_regions
from admin.control.placing.lost_disks import LostReplica, is_gone, with_replicas
from admin.control.placing.placement import REPLICAS
from admin.control.placing.space import Space, space_of
from admin.control.placing.votes import why_not_promote
from catalog.job_kinds import REPLACE_REPLICA, JobKind, Step
from catalog.rows import (
    CATALOG_GROUP,
    CATALOG_RANGE,
    FIRST_LATER_REPLICA_ID,
    NEXT_REPLICA_ID,
    SYSTEM_TABLE_ID,
    VERSIONS_PER_JOB,
    JobRow,
    NodeRow,
    PartitionRow,
    ReplicaRow,
    SettingRow,
    partition_key,
)
from proto import control_pb2
from proto.wire.places import ReplicaAddress
from runtime.cluster.catalog import (
    CatalogClient,
    RowWrite,
    WriteConflict,
    insert,
    no_job,
    remove,
    update,
)

log = logging.getLogger(__name__)

LEVEL_ENTRIES: Final = 500
"""Maximum committed entries that a learner may lack and count as caught up. It gets those in one message."""


def job_id(group: int) -> str:
    """Return the id of a group's move job. A group has one at a time."""
    return REPLACE_REPLICA.job_id(group)


def new_job(lost: LostReplica, table_id: int, new: int, target: str, reason: str = "") -> JobRow:
    """Return a job that puts replica `new` on the node `target`.

    It replaces a lost replica or, if a reason is given, a healthy one or none (id 0).
    """
    args: dict[str, str | int] = {
        "group": lost.group,
        "old": lost.replica_id,
        "old_node": lost.node_id,
        "new": new,
        "target": target,
    }
    if reason:
        args["reason"] = reason
    version = new * VERSIONS_PER_JOB
    return REPLACE_REPLICA.new((lost.group,), "", table_id, 0, args, version=version)


async def leave_job(
    catalog: CatalogClient, lost: LostReplica, table_id: int, target: str, reason: str = ""
) -> bool:
    """Store the job that replaces a replica, with a fresh replica id; False on a conflict or during a split.

    Raises:
        CatalogUnavailable: The catalog did not answer.
    """
    counter = await catalog.fetch(SettingRow, NEXT_REPLICA_ID)
    new = FIRST_LATER_REPLICA_ID if counter is None else int(counter.values["value"])
    version = 1 if counter is None else counter.version + 1
    following = SettingRow(NEXT_REPLICA_ID, {"value": new + 1}, version)
    job = new_job(lost, table_id, new, target, reason)
    writes = [insert(following) if counter is None else update(following), insert(job)]
    try:
        await catalog.write([*writes, no_job(split_state.job_id(table_id, lost.group))])
    except WriteConflict:
        return False
    return True


def catalog_partition(members: Members) -> PartitionRow:
    """Return a partition row for group 0, which has none in the catalog."""
    start, end = CATALOG_RANGE
    replicas = tuple(ReplicaRow(m.replica_id, m.node_id) for _, m in sorted(members.items()))
    return PartitionRow(CATALOG_GROUP, SYSTEM_TABLE_ID, start, end, 1, replicas)


@dataclass(frozen=True, slots=True)
class _Situation:
    """What a step sees: the group as its leader has it, as the catalog has it, and the state of the target."""

    group: int
    old: int
    old_node: str
    new: int
    target: str
    partition: PartitionRow
    leader: NodeRow
    status: control_pb2.ReplicaStatus
    members: Members
    on_target: list[int] | None
    """The ids of the group's replicas on the target; None if that does not answer."""
    space: Space
    answers: dict[int, control_pb2.ReplicaStatus]
    """What the group's replicas have just reported, by replica id."""

    def has_log(self, replica_id: int) -> bool:
        """Whether a follower had nearly all of the log when the leader last heard from it."""
        # Until it has its snapshot it matches nothing that the leader's log still has.
        least = max(self.status.first_index, 1, self.status.commit_index - LEVEL_ENTRIES)
        return self.status.match_index.get(replica_id, 0) >= least

    def why_behind(self) -> str:
        """Return why the new replica is not fit to vote; empty if it is."""
        commit, own = self.status.commit_index, self.answers.get(self.new)
        if not self.has_log(self.new):
            return f"at {self.status.match_index.get(self.new, 0)} of {commit}"
        if own is None or own.role == "failed":
            return "the new replica does not answer, or is out of service"
        # After a long copy it has much to apply, and cannot stand for election before it has.
        if own.applied_index + LEVEL_ENTRIES < own.commit_index:
            return f"applied {own.applied_index} of {own.commit_index}"
        return ""

    @property
    def lacks_room(self) -> bool:
        """Whether the target has no room for the new replica. The catalog's may use the reserve."""
        is_refused = self.space.is_below_reserve or self.group in self.space.refused
        return is_refused and self.group != CATALOG_GROUP


class ReplicaJobs:
    """The handler of jobs that move replicas (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        nodes: StorageNodes,
        is_given_up: Callable[[str], bool] = lambda node_id: False,
    ) -> None:
        """Create the handler.

        Args:
            catalog: The desired state.
            nodes: Reports the actual state.
            is_given_up: Whether the node of a node id has been silent for too long to wait for it.
        """
        self._catalog = catalog
        self._nodes = nodes
        self._is_given_up = is_given_up

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {REPLACE_REPLICA: self.replace}

    async def replace(self, job: JobRow) -> JobRow | None:
        """Do one step of moving a replica."""
        partition = await self._partition(job)
        if partition is None:
            await self._catalog.write([remove(job)])  # the table is gone
            return None
        situation = await self._look(job, partition)
        # The catalog's feed may bring a job that has ended already. `quorate recover` ends one at any step, and
        # restarts its group with one member.
        may_have_ended = job.step == Step.JOIN or situation.new not in situation.members
        if may_have_ended and (stored := await self._catalog.fetch(JobRow, job.job_id)) != job:
            return stored
        if job.step == Step.JOIN and self._is_done_already(situation):
            await self._catalog.write([remove(job)])
            return None
        try:
            if reason := self._why_hopeless(job, situation):
                await self._give_up(job, situation, reason)
                return None
            return await self._step(job, situation)
        except (NodeUnreachable, NodeRefused) as error:
            raise NotYet(str(error)) from error

    async def _step(self, job: JobRow, now: _Situation) -> JobRow | None:
        is_voter = now.new in now.members and not now.members[now.new].is_learner
        match job.step:
            case Step.JOIN:
                await self._join(now)
                return await self._go_on(job, Step.CATCH_UP)
            case Step.CATCH_UP | Step.PROMOTE if not is_voter and (reason := now.why_behind()):
                if now.lacks_room and now.new in now.members:
                    # Stored first: if space came back after the learner has left, the job would wait for ever.
                    marked = replace(job, args={**job.args, "no_room": 1})
                    return await self._go_on(marked, Step.CATCH_UP)
                raise Waits(reason)
            case Step.CATCH_UP:
                replicas = self._replicas(now.partition) | {now.new: now.target}
                return await self._go_on(job, Step.PROMOTE, now.partition, replicas)
            case Step.PROMOTE:
                await self._promote(now)
                return await self._go_on(job, Step.REMOVE)
            case Step.REMOVE:
                await self._remove(now)
                return await self._go_on(job, Step.CLOSE)
            case Step.CLOSE:
                await self._close(now)
                replicas = self._replicas(now.partition) | {now.new: now.target}
                replicas.pop(now.old, None)
                rows: list[RowWrite] = [remove(job), *self._row(now.partition, replicas)]
                await self._catalog.write(rows)
                return None
            case _:
                raise NotYet(f"this release does not know the step {job.step}")

    # --- steps ---

    def _is_done_already(self, now: _Situation) -> bool:
        """Whether the replica to replace was already gone when this job was created.

        A new replica would then be one too many, and nothing would remove it.
        """
        is_there = now.old in now.members or now.new in now.members
        return bool(now.old) and not is_there and len(now.members) >= REPLICAS

    async def _join(self, now: _Situation) -> None:
        if now.new in now.members:
            return
        await self._clear_earlier_attempts(now)
        node = self._node(now.target)
        await self._nodes.join_replica(node, now.partition, self._addresses(now), now.new)
        learner = control_pb2.Replica(
            replica_id=now.new,
            node_id=now.target,
            address=node.address,
            az=node.az,
            is_learner=True,
        )
        await self._change(now, {**now.members, now.new: learner})

    async def _clear_earlier_attempts(self, now: _Situation) -> None:
        """Remove what late calls of a job that was given up have left. Repair skips a group that has a job."""
        for replica_id, member in now.members.items():
            if member.is_learner and replica_id < now.new and replica_id != now.old:
                await self._change(now, {k: m for k, m in now.members.items() if k != replica_id})
                raise Waits("an earlier learner is removed")
        wanted = now.members.keys() | self._replicas(now.partition).keys()
        for replica_id in now.on_target or ():
            if replica_id < now.new and replica_id not in wanted:
                await self._nodes.close_replica(self._node(now.target), now.group, replica_id)

    async def _promote(self, now: _Situation) -> None:
        member = now.members.get(now.new)
        if member is None:
            raise NotYet("the new replica is no member")
        if member.is_learner:
            voter = control_pb2.Replica()
            voter.CopyFrom(member)
            voter.is_learner = False
            await self._change(now, {**now.members, now.new: voter}, outgoing=now.old)

    async def _remove(self, now: _Situation) -> None:
        if now.old not in now.members:
            return
        if now.new not in now.members:
            raise NotYet("the new replica is no member")
        if now.status.replica_id == now.old:
            await self._nodes.transfer_leadership(now.leader, now.group, 0)
            raise Waits("the leader hands over")
        await self._change(now, {k: m for k, m in now.members.items() if k != now.old})

    async def _close(self, now: _Situation) -> None:
        if now.old in now.members:
            raise NotYet("the old replica is still a member")
        if not now.old or is_gone(self._catalog.view, now.old_node):
            return
        if self._is_given_up(now.old_node):
            return  # repair closes it if the node comes back
        for replica_id, own in now.answers.items():
            # If the leader were lost, one that has not heard of the removal would need the old replica's vote.
            is_following = own.role != "failed" and now.has_log(replica_id)
            if is_following and any(member.replica_id == now.old for member in own.members):
                raise Waits(f"replica {replica_id} has not applied the removal")
        try:
            await self._nodes.close_replica(self._node(now.old_node), now.group, now.old)
        except (NodeUnreachable, NodeRefused) as error:
            # Repair closes it when the node is back.
            log.info("old replica is closed later", extra={"reason": str(error)})

    def _why_hopeless(self, job: JobRow, now: _Situation) -> str:
        """Return why the new replica, which does not vote yet, is never to; empty if it votes or still may."""
        view, member = self._catalog.view, now.members.get(now.new)
        if member is not None and not member.is_learner:
            return ""
        if is_gone(view, now.target) or self._is_given_up(now.target):
            return "its disk is lost too"
        if job.step != Step.JOIN and now.on_target is not None and now.new not in now.on_target:
            return "it was closed"  # as by `quorate recover`; its id cannot be opened again
        if "no_room" in job.args:
            return "its disk has no room"
        regions = voting_regions(view)
        if not regions:
            return ""
        zone = self._node(now.target).az
        if zone not in regions:
            return "its zone is none of the regions"
        # The change that promotes it expects these very members, so the answer holds when that is made.
        voters = {
            replica_id: self._node(each.node_id).az or each.az
            for replica_id, each in now.members.items()
            if not each.is_learner
        }
        return why_not_promote(voters, now.old, zone)

    async def _give_up(self, job: JobRow, now: _Situation, reason: str) -> None:
        if now.old and now.old not in now.members and now.new not in now.members:
            log.error("neither replica is a member", extra={"group": now.group})
        if now.new in now.members:
            await self._change(now, {k: m for k, m in now.members.items() if k != now.new})
        replicas = self._replicas(now.partition)
        replicas.pop(now.new, None)
        await self._catalog.write([remove(job), *self._row(now.partition, replicas)])
        log.warning("replacement given up: %s", reason, extra={"group": now.group})

    # --- inside ---

    async def _partition(self, job: JobRow) -> PartitionRow | None:
        group = int(job.args["group"])
        if group == CATALOG_GROUP:
            return catalog_partition({})  # its members are filled in from the leader
        row = await self._catalog.fetch_row(partition_key(job.table_id, group))
        assert row is None or isinstance(row, PartitionRow)
        return row

    async def _look(self, job: JobRow, partition: PartitionRow) -> _Situation:
        group = partition.group
        reports = await fetch_statuses(self._nodes, self._involved(job, partition), [group])
        found = leaders(reports.values()).get(group)
        if found is None:
            raise NotYet(f"group {partition.group} has no leader")
        node_id, status = found
        members = {member.replica_id: member for member in status.members}
        if partition.group == CATALOG_GROUP:
            partition = catalog_partition(members)
        args = job.args
        of_target = reports.get(str(args["target"]), "")
        on_target = None
        if not isinstance(of_target, str):
            on_target = [r.replica_id for r in of_target.replicas if r.partition.group == group]
        return _Situation(
            partition.group,
            int(args["old"]),
            str(args["old_node"]),
            int(args["new"]),
            str(args["target"]),
            partition,
            self._node(node_id),
            status,
            members,
            on_target,
            space_of(of_target),
            {
                each.replica_id: each
                for report in reports.values()
                if not isinstance(report, str)
                for each in report.replicas
                if each.partition.group == group
            },
        )

    def _involved(self, job: JobRow, partition: PartitionRow) -> list[NodeRow]:
        """The nodes one of which leads the group: for the catalog's own, that may be any."""
        # A call to a node that is given up would hold up every step of its repair until it times out.
        rows = [r for r in self._catalog.view.current_nodes() if not self._is_given_up(r.node_id)]
        if partition.group == CATALOG_GROUP:
            return rows
        homes = {replica.node_id for replica in partition.replicas}
        homes |= {str(job.args["old_node"]), str(job.args["target"])}
        return [row for row in rows if row.node_id in homes]

    def _node(self, node_id: str) -> NodeRow:
        return self._catalog.view.nodes.get(node_id) or NodeRow(node_id, node_id, "", "")

    def _addresses(self, now: _Situation) -> list[ReplicaAddress]:
        """Where the members are, as far as that is registered."""
        nodes = self._catalog.view.nodes
        return [
            ReplicaAddress(m.replica_id, m.node_id, nodes[m.node_id].address, nodes[m.node_id].az)
            for m in now.members.values()
            if m.node_id in nodes
        ]

    async def _change(self, now: _Situation, proposed: Members, outgoing: int = 0) -> None:
        await self._nodes.change_members(now.leader, now.group, now.members, proposed, outgoing)
        log.info("members changed", extra={"group": now.group, "members": sorted(proposed)})

    async def _go_on(
        self,
        job: JobRow,
        step: Step,
        partition: PartitionRow | None = None,
        replicas: dict[int, str] | None = None,
    ) -> JobRow:
        following = replace(job, step=step, version=job.version + 1)
        rows: list[RowWrite] = [update(following)]
        if partition is not None and replicas is not None:
            rows += self._row(partition, replicas)
        await self._catalog.write(rows)
        return following

    def _replicas(self, partition: PartitionRow) -> dict[int, str]:
        return {replica.replica_id: replica.node_id for replica in partition.replicas}

    def _row(self, partition: PartitionRow, replicas: dict[int, str]) -> list[RowWrite]:
        """The partition's row if it must change; the catalog's group has none."""
        if partition.group == CATALOG_GROUP or replicas == self._replicas(partition):
            return []
        return [update(with_replicas(partition, replicas))]
