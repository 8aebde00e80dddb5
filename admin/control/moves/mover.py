"""Moves replicas off drained and full nodes, into zones that lack one, onto copysets, and towards emptier nodes.

It also stores the copysets when the nodes change, and removes decommissioned nodes once they are empty. `choice`
decides what moves, and each move is a job (`replica_jobs`). A run begins every `INTERVAL_S`, and soon after a move
has ended or an operator has given an order. Runs take at most a tenth of the time.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from prometheus_client import REGISTRY, CollectorRegistry, Counter, Gauge

from admin.control.moves.choice import Move, choose_moves
from admin.control.moves.holdings import Holder, NodeLoad, Placed, count_strays, holders, measure
from admin.control.moves.pausing import is_balancing_paused
from admin.control.moves.replica_jobs import LEVEL_ENTRIES, catalog_partition, leave_job
from admin.control.node_reports import ReportChange
from admin.control.nodes import StorageNodes, fetch_statuses, leaders
from admin.control.placing.drains import order_for, with_order
from admin.control.placing.failure_domains import FailureDomain, voting_regions
from admin.control.placing.lost_disks import LostReplica
from admin.control.placing.order_names import DECOMMISSION, LEFT
from admin.control.placing.placement import Copyset
from admin.control.placing.split_state import splitting_groups
from admin.control.placing.stored_copysets import plan_copysets
from admin.control.reconcilers import Reconciler, over_all_partitions
from admin.control.schedule import Schedule
from admin.control.tables.partition_owners import PartitionOwners
from catalog.job_kinds import REPLACE_REPLICA
from catalog.rows import (
    BALANCING,
    CATALOG_GROUP,
    DRAINED_NODES,
    JobRow,
    NodeRow,
    PartitionRow,
    SettingRow,
    setting_key,
)
from catalog.tables.system_tables import TOKENS_TABLE
from proto import control_pb2
from runtime.cluster.catalog import (
    CatalogClient,
    RowWrite,
    WriteConflict,
    insert,
    remove,
    unchanged,
    update,
)
from runtime.cluster.catalog_view import CatalogView, RowChange

log = logging.getLogger(__name__)

INTERVAL_S: Final = 10.0
"""Seconds between runs. Each run fetches every node's report, and the end of a move wakes it sooner."""
SETTLE_S: Final = 0.5
"""The delay between the end of a move and the run that begins the next ones. Moves often end together."""
PAUSE_FACTOR: Final = 10
"""After a run, pause for this multiple of its computing time, so that planning takes under a tenth of a core."""

LET_GO_AFTER_S: Final = 60.0
"""How long a node must have been silent to be removed without confirming that it is empty."""

Report = control_pb2.NodeStatusResponse


@dataclass(frozen=True, slots=True)
class Survey:
    """The cluster as `choice` sees it, and which partitions can tolerate the move of a replica."""

    nodes: list[Holder]
    partitions: list[Placed]
    leaders: Mapping[int, tuple[str, control_pb2.ReplicaStatus]]
    roles: Mapping[tuple[str, int], str]
    """The role of each serving replica, by node id and group."""

    def is_fit(self, partition: Placed, source: str) -> bool:
        """Whether all replicas but the one on `source` answer, follow the leader and have nearly all of its log."""
        status = self.leaders[partition.group][1]
        for member in status.members:
            if member.node_id == source:
                continue
            if member.is_learner or (member.node_id, partition.group) not in self.roles:
                return False
            if (
                member.replica_id != status.replica_id
                and status.match_index.get(member.replica_id, 0) + LEVEL_ENTRIES
                < status.commit_index
            ):
                return False
        return True


def survey(
    view: CatalogView,
    reports: Mapping[str, Report | str],
    domain: FailureDomain = FailureDomain.HOST,
) -> Survey:
    """Put the catalog and the nodes' reports together. Pure.

    Args:
        view: The catalog.
        reports: By node id of the current nodes; text for one that did not answer.
        domain: What never gets two replicas of a partition.
    """
    roles: dict[tuple[str, int], str] = {}
    there: dict[int, list[str]] = {}
    for node_id, report in reports.items():
        if isinstance(report, str):
            continue
        for replica in report.replicas:
            group = replica.partition.group
            there.setdefault(group, []).append(node_id)
            if replica.role in ("leader", "follower"):
                roles[node_id, group] = replica.role
    leader_of = leaders(reports.values())
    jobs = {
        int(job.args["group"]): job for job in view.jobs.values() if REPLACE_REPLICA.matches(job)
    }
    splitting = splitting_groups(view)
    owners = PartitionOwners(view)
    placed: list[PartitionRow] = []
    if CATALOG_GROUP in leader_of:
        members = leader_of[CATALOG_GROUP][1].members
        placed.append(catalog_partition({member.replica_id: member for member in members}))
    elif CATALOG_GROUP in jobs:
        # Only its leader names the catalog's members, but its move counts against the bounds all the same.
        placed.append(catalog_partition({}))
    placed += view.groups()
    tokens = view.tables.get(TOKENS_TABLE)
    partitions = []
    for partition in placed:
        group = partition.group
        homes = {replica.replica_id: replica.node_id for replica in partition.replicas}
        job, target = jobs.get(group), ""
        if job is not None:
            target = str(job.args["target"])
            homes.pop(int(job.args["old"]), None)
            homes[int(job.args["new"])] = target
        leader, status = leader_of.get(group, ("", None))
        if group != CATALOG_GROUP and (group in splitting or not owners.is_in_service(partition)):
            leader = ""  # another job is working on it
        partitions.append(
            Placed(
                group,
                0 if status is None else status.size_bytes,
                homes,
                leader,
                target,
                is_settled=group == CATALOG_GROUP,
                # A left-over of the partition must be closed before another replica can come.
                shunned=tuple(n for n in there.get(group, ()) if n not in homes.values()),
                source="" if job is None else str(job.args["old_node"]),
                has_tokens=tokens is not None and partition.table_id == tokens.table_id,
            )
        )
    return Survey(holders(view, reports, domain), partitions, leader_of, roles)


def empty_leavers(
    view: CatalogView, reports: Mapping[str, Report | str], silent_for: Callable[[str], float]
) -> dict[str, list[NodeRow]]:
    """The nodes that are to leave and hold nothing any more, by name: the rows of their disks. Pure.

    A disk that was let go before and registered again, since its process was started again, is among them.

    Args:
        view: The catalog.
        reports: By node id of the current nodes; text for one that did not answer.
        silent_for: Seconds since a node answered.
    """
    found: dict[str, list[NodeRow]] = {}
    for row in view.nodes.values():
        if order_for(view, row.node_id) in (DECOMMISSION, LEFT):
            found.setdefault(row.name, []).append(row)
    leader = leaders(reports.values()).get(CATALOG_GROUP) if found else None
    if leader is None:
        return {}
    held = {member.node_id for member in leader[1].members}
    held |= {replica.node_id for row in view.groups() for replica in row.replicas}
    for job in view.jobs.values():
        if REPLACE_REPLICA.matches(job):
            held |= {str(job.args["old_node"]), str(job.args["target"])}

    def is_empty(row: NodeRow) -> bool:
        report = reports.get(row.node_id)
        if row.node_id in held:
            return False
        if isinstance(
            report, str
        ):  # it may be back in a moment, with replicas that are to be closed
            return silent_for(row.node_id) >= LET_GO_AFTER_S
        return report is None or not report.replicas

    return {name: rows for name, rows in found.items() if all(map(is_empty, rows))}


class Moves(Reconciler):
    """The reconciler that starts replica moves and removes decommissioned nodes."""

    name = "moves"
    woken_by = ReportChange.LAYOUT

    def __init__(
        self,
        catalog: CatalogClient,
        nodes: StorageNodes,
        silent_for: Callable[[str], float],
        now: Callable[[], float],
        registry: CollectorRegistry = REGISTRY,
        domain: FailureDomain = FailureDomain.HOST,
        is_given_up: Callable[[str], bool] = lambda node_id: False,
    ) -> None:
        """Create the reconciler.

        Args:
            catalog: The desired state.
            nodes: Reports the actual state.
            silent_for: Seconds since the node of a node id answered.
            now: Monotonic clock, for any thread.
            registry: Receives the metrics.
            domain: What never gets two replicas of a partition.
            is_given_up: Whether the node of a node id has been silent for so long that its replicas are replaced.
        """
        self._is_given_up = is_given_up
        self.schedule = Schedule(INTERVAL_S, settle_s=SETTLE_S)
        self._domain = domain
        self._catalog = catalog
        self._nodes = nodes
        self._silent_for = silent_for
        self._now = now
        self._before: Mapping[str, NodeLoad] = {}
        self._computing_s = 0.0
        self._begun = Counter(
            "quorate_admin_replica_moves",
            "Moves of replicas begun, by reason: copies (one more), drain, domains (away from another"
            " replica's host or zone), zones (for one without), space (off a nearly full disk),"
            " copyset (of a stray partition), balance.",
            ["reason"],
            registry=registry,
        )
        self._strays = Gauge(
            "quorate_admin_stray_partitions",
            "Partitions that are not yet on one of the cluster's copysets.",
            registry=registry,
        )
        self._paused = Gauge(
            "quorate_admin_balancing_paused",
            "1 while an operator has paused balancing.",
            registry=registry,
        )
        catalog.subscribe(self._handle_changes)

    def _handle_changes(self, changes: list[RowChange]) -> None:
        for change in changes:
            old, new = change.old, change.new
            ended = new is None and isinstance(old, JobRow) and REPLACE_REPLICA.matches(old)
            if ended or (isinstance(new, SettingRow) and new.name in (DRAINED_NODES, BALANCING)):
                self.schedule.wake()

    def forget(self) -> None:
        """Drop the previous run's loads, which the next run would compare with."""
        self._before = {}
        self._strays.set(0)
        self._paused.set(0)

    async def reconcile(self) -> None:
        """Poll the nodes, and begin the moves that are due.

        Raises:
            CatalogUnavailable: The catalog did not answer a question that had to be asked.
        """
        view = self._catalog.view
        reports = await fetch_statuses(self._nodes, view.current_nodes())
        copysets = await self._copysets(reports)
        if copysets is None:
            return
        found = await over_all_partitions(view, lambda seen: survey(seen, reports, self._domain))
        # With many thousand partitions this takes seconds, and the lease must be renewed meanwhile.
        is_stretch = bool(voting_regions(view))
        is_paused = is_balancing_paused(view)
        self._paused.set(is_paused)
        moves = await asyncio.to_thread(self._plan, found, copysets, is_stretch, is_paused)
        self.schedule.pause(PAUSE_FACTOR * self._computing_s)
        for move in moves:
            if is_balancing_paused(view) and not is_paused:
                break  # paused meanwhile; the order has woken the next run
            row = view.group(move.group)
            if row is None and move.group != CATALOG_GROUP:
                continue  # gone meanwhile
            replica = LostReplica(move.group, move.replica_id, move.source)
            table_id = 0 if row is None else row.table_id
            if await leave_job(self._catalog, replica, table_id, move.target, move.reason):
                self._begun.labels(move.reason).inc()
                log.info(
                    "replica moves",
                    extra={
                        "group": move.group,
                        "from_node": move.source,
                        "to_node": move.target,
                        "reason": move.reason,
                    },
                )
        silences = {node_id: self._silent_for(node_id) for node_id in view.nodes}
        leavers = await over_all_partitions(
            view, lambda seen: empty_leavers(seen, reports, silences.__getitem__)
        )
        for name, rows in leavers.items():
            await self._let_go(name, rows)

    async def _copysets(self, reports: Mapping[str, Report | str]) -> Sequence[Copyset] | None:
        """Return the copysets, and store them if they are new; None if the catalog has others meanwhile."""
        view = self._catalog.view
        live = {node_id for node_id, report in reports.items() if not isinstance(report, str)}
        given_up = set(filter(self._is_given_up, reports))
        plan = await over_all_partitions(
            view,
            lambda seen: plan_copysets(seen, seen.current_nodes(), live, self._domain, given_up),
        )
        if (row := plan.unstored) is not None:
            try:
                await self._catalog.write([insert(row) if row.version == 1 else update(row)])
            except WriteConflict:
                return None
            log.info("copysets chosen", extra={"copysets": len(plan.copysets)})
        return plan.copysets

    def _plan(
        self, found: Survey, copysets: Sequence[Copyset], is_stretch: bool, is_paused: bool
    ) -> list[Move]:
        began = self._now()
        moves = choose_moves(
            found.nodes,
            found.partitions,
            copysets,
            self._before,
            found.is_fit,
            is_stretch=is_stretch,
            is_paused=is_paused,
        )
        self._strays.set(count_strays(found.partitions, copysets))
        self._before = measure(found.nodes, found.partitions)
        self._computing_s = self._now() - began
        return moves

    async def _let_go(self, name: str, rows: Collection[NodeRow]) -> None:
        """Remove the rows of an empty node's disks, and remember that they are never to get anything again."""
        setting = await self._catalog.fetch_row(setting_key(DRAINED_NODES))
        if not isinstance(setting, SettingRow):
            return
        newest = max(rows, key=lambda row: (row.started_ms, row.node_id))
        writes: list[RowWrite] = [remove(row) for row in rows]
        order = str(setting.values.get(name, ""))
        if order == DECOMMISSION:
            writes.append(update(with_order(setting, name, LEFT, newest.node_id)))
        elif order == f"{LEFT} {newest.node_id}":
            writes.append(unchanged(setting))
        else:
            return  # it is to stay after all
        try:
            await self._catalog.write(writes)
        except WriteConflict:
            return
        log.info("a decommissioned storage node was removed", extra={"node": newest.node_id})
