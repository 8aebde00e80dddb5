"""The state of the cluster as one answer: the catalog's rows beside what every node says of itself. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from admin.control.placing.drains import node_name, order_for
from admin.control.placing.failure_domains import FailureDomain, host_of, voting_regions
from admin.control.placing.split_state import refusals
from admin.control.status.copyset_state import copyset_state
from admin.control.status.health import Facts, Replicated, is_healthy, judge
from admin.control.status.long_work import long_work
from admin.control.status.placement_notes import lone_region_notes, placement_notes, zone_notes
from admin.control.tables.backfills import Backfill
from admin.control.tables.partition_owners import PartitionOwners
from catalog.global_tables.waiting import waiting_reason
from catalog.job_kinds import CREATE_INDEX, REPLACE_REPLICA, SPLIT
from catalog.rows import ADMIN_LEASE, CATALOG_GROUP, CATALOG_RANGE, SYSTEM_TABLE_ID, JobRow
from catalog.strong_tables.quarantine import release_blocker
from catalog.tables.system_tables import is_system
from catalog.tables.table_descriptions import TableDescription, stream_arn, table_arn
from proto import admin_pb2, control_pb2
from proto.wire.places import ReplicaAddress
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_gate import job_blocker

Report: TypeAlias = control_pb2.NodeStatusResponse

UNKNOWN_LAG: Final = -1


@dataclass(frozen=True, slots=True)
class _Member:
    """One replica of a partition, as it should be."""

    replica_id: int
    node_id: str
    az: str


@dataclass(frozen=True, slots=True)
class _Partition:
    """A partition, as it should be."""

    group: int
    table_id: int
    table_name: str
    start: bytes
    end: bytes
    epoch: int
    members: Sequence[_Member]
    index: int = 0
    index_name: str = ""
    is_in_service: bool = True


def cluster_status(
    view: CatalogView,
    reports: Mapping[str, Report | str],
    catalog_replicas: Sequence[ReplicaAddress],
    *,
    cluster_id: str,
    region: str,
    account_id: str,
    is_catalog_current: bool,
    now_ms: int,
    is_lease_vacant: bool = False,
    table_name: str = "",
    backfills: Mapping[tuple[int, int], Backfill] | None = None,
    domain: FailureDomain = FailureDomain.HOST,
    preferred_zone: str = "",
    triggers: Sequence[admin_pb2.Trigger] = (),
    stretch: admin_pb2.StretchState | None = None,
) -> admin_pb2.ClusterStatusResponse:
    """Everything that is known, in one message.

    Args:
        view: The catalog as last known.
        reports: By node id of the current nodes: what it says, or why it says nothing.
        catalog_replicas: Where group 0 is (it has no row of its own).
        cluster_id: Empty when unknown.
        region: The region in ARNs.
        account_id: The account in ARNs.
        is_catalog_current: Whether `view` is up to date.
        now_ms: Unix milliseconds.
        is_lease_vacant: Whether no admin has acted for a while.
        table_name: Show this table's partitions only; empty for all.
        backfills: How far indexes are that are being filled, by table id and number of the index.
        domain: What never gets two replicas of a partition.
        preferred_zone: The zone whose nodes are to lead; empty if there is none.
        triggers: The states of all triggers.
        stretch: The state of the stretch cluster; None in a cluster without strong tables.
    """
    domain = domain.in_force(view)
    states = {
        (replica.partition.group, node_id): replica
        for node_id, report in reports.items()
        if not isinstance(report, str)
        for replica in report.replicas
    }
    known = _partitions(view, catalog_replicas)
    partitions = [_partition_state(partition, view, reports, states) for partition in known]
    refused = refusals(view.settings, now_ms)
    for partition in partitions:
        if partition.group in refused:
            partition.not_split = refused[partition.group].reason
    totals = _totals(partitions)
    lease = view.settings.get(ADMIN_LEASE)
    assigned = Counter(member.node_id for partition in known for member in partition.members)
    nodes = node_states(view, reports, assigned, domain)
    in_service = [
        shown for shown, each in zip(partitions, known, strict=True) if each.is_in_service
    ]
    # Partitions that are being created or deleted are skipped.
    replicated = list(map(_replicated, in_service))
    is_whole = (
        is_catalog_current
        and bool(nodes)
        and all(each.has_leader and not each.silent + each.broken for each in replicated)
    )
    health = judge(
        Facts(
            view=view,
            is_catalog_current=is_catalog_current,
            nodes=nodes,
            reports=reports,
            partitions=replicated,
            triggers=triggers,
            stretch=stretch,
            is_lease_vacant=is_lease_vacant,
        )
    )
    contents = {each.group: (each.item_count, each.size_bytes) for each in partitions}
    work = long_work(view, reports, contents, backfills or {}, now_ms)
    names = {table.table_id: table.name for table in view.tables.values()}  # a move has only the id
    return admin_pb2.ClusterStatusResponse(
        cluster_id=cluster_id,
        nodes=nodes,
        tables=[
            _table(table, totals, backfills or {}, table_arn(region, account_id, table.name))
            for table in sorted(view.tables.values(), key=lambda table: table.name.encode())
            if table_name == table.name or not (table_name or is_system(table))
        ],
        partitions=[p for p in partitions if not table_name or p.table_name == table_name],
        jobs=[
            admin_pb2.Job(
                job_id=job.job_id,
                kind=job.kind,
                step=job.step,
                table_name=job.table_name or names.get(job.table_id, ""),
                created_ms=job.created_ms,
                progress=job_blocker(view, job)
                or release_blocker(job, view.tables_by_id.get(job.table_id))
                or job_progress(job, totals, backfills or {}),
            )
            for job in sorted(view.jobs.values(), key=lambda job: job.created_ms)
        ],
        work=[each for each in work if not table_name or each.table_name in ("", table_name)],
        acting_admin="" if lease is None else str(lease.values.get("holder", "")),
        is_healthy=is_healthy(health),
        health=health,
        stretch=stretch,
        placement_notes=[
            *placement_notes(nodes, in_service, domain),
            *lone_region_notes(in_service if voting_regions(view) else ()),
            *zone_notes(nodes, voting_regions(view), preferred_zone),
        ],
        copysets=copyset_state(view, reports, partitions, domain, is_whole=is_whole),
        is_catalog_current=is_catalog_current,
        streams=[
            admin_pb2.Stream(
                table_name=row.table_name,
                table_id=row.table_id,
                label=row.label,
                arn=stream_arn(region, account_id, row.table_name, row.label),
                view_type=row.view,
                status=row.status,
                created_ms=row.created_ms,
                disabled_ms=row.disabled_ms or 0,
                is_table_gone=row.table_id not in view.tables_by_id,
            )
            for row in sorted(view.streams.values(), key=lambda row: (row.table_name, row.label))
            if table_name in ("", row.table_name) and not row.is_continued
        ],
    )


@dataclass(slots=True)
class _Totals:
    """Totals over the partitions of a table, or of one of its indexes."""

    partitions: int = 0
    with_leader: int = 0
    items: int = 0
    size: int = 0


_TotalsByPlace: TypeAlias = Mapping[tuple[int, int], _Totals]
"""Totals by table id and number of the index (0: the table itself)."""


def _totals(partitions: Iterable[admin_pb2.PartitionState]) -> _TotalsByPlace:
    found: defaultdict[tuple[int, int], _Totals] = defaultdict(_Totals)
    for partition in partitions:
        totals = found[partition.table_id, partition.index_number]
        totals.partitions += 1
        totals.with_leader += bool(partition.leader_node_id)
        totals.items += partition.item_count
        totals.size += partition.size_bytes
    return found


def _table(
    table: TableDescription,
    totals: _TotalsByPlace,
    backfills: Mapping[tuple[int, int], Backfill],
    arn: str,
) -> admin_pb2.Table:
    own = totals.get((table.table_id, 0), _Totals())
    shown = admin_pb2.Table(
        name=table.name,
        table_id=table.table_id,
        status=table.for_clients.status,
        billing_mode=table.billing_mode,
        partitions=own.partitions,
        partitions_with_leader=own.with_leader,
        item_count=own.items,
        size_bytes=own.size,
        arn=arn,
    )
    for index in table.global_indexes:
        place = table.table_id, index.number
        of_index = totals.get(place, _Totals())
        each = shown.global_indexes.add(
            name=index.name,
            number=index.number,
            status=index.status,
            partitions=of_index.partitions,
            partitions_with_leader=of_index.with_leader,
            item_count=of_index.items,
            size_bytes=of_index.size,
            is_backfilling=index.is_backfilling,
        )
        if place in backfills:
            each.backfill_scanned = backfills[place].scanned
            each.backfill_skipped = backfills[place].skipped
            each.backfill_items = own.items * index.is_backfilling
    return shown


def job_progress(
    job: JobRow, totals: _TotalsByPlace, backfills: Mapping[tuple[int, int], Backfill]
) -> str:
    """How far a job's step is, where that can be told."""
    if REPLACE_REPLICA.matches(job):
        reason = _REASONS.get(str(job.args.get("reason", "")), "lost")
        old, new = (
            str(job.args[each]).rpartition(".")[0] or str(job.args[each])
            for each in ("old_node", "target")
        )
        return f"group {job.args['group']}, {old and old + ' '}to {new}: {reason}"
    if SPLIT.matches(job):
        return f"group {job.args['group']} into it and {job.args['child']}: {job.args['reason']}"
    if reason := waiting_reason(job):
        return f"waits: {reason}"
    if "placed" in job.args:
        return f"{job.args['placed']} partitions placed"
    found = backfills.get((job.table_id, int(job.args.get("number", 0))))
    if not CREATE_INDEX.matches(job) or found is None:
        return ""
    items = totals.get((job.table_id, 0), _Totals()).items
    return f"{found.scanned} of {items} items scanned, {found.skipped} skipped"


_REASONS: Final = {
    "copies": "one more",
    "drain": "drained",
    "domains": "away from another replica",
    "zones": "for a zone without one",
    "copyset": "to its copyset",
    "balance": "for balance",
}
"""The text for each reason to move a replica that is not lost."""


def _replicated(partition: admin_pb2.PartitionState) -> Replicated:
    roles = [replica.role for replica in partition.replicas]
    return Replicated(
        partition.table_id,
        [replica.node_id for replica in partition.replicas],
        has_leader=bool(partition.leader_node_id),
        silent=roles.count("unreachable"),
        broken=roles.count("missing") + roles.count("failed"),
    )


def answering_zones(view: CatalogView, reports: Mapping[str, object]) -> set[str]:
    """Return the zones in which a storage node has answered. The report of one that has not is text."""
    answered = (node_id for node_id, report in reports.items() if not isinstance(report, str))
    return {view.nodes[node_id].az for node_id in answered if node_id in view.nodes}


def node_states(
    view: CatalogView,
    reports: Mapping[str, Report | str],
    assigned: Mapping[str, int],
    domain: FailureDomain = FailureDomain.HOST,
) -> list[admin_pb2.Node]:
    """Every disk that has registered. `assigned` counts the replicas that the catalog has on each."""
    current = {node.node_id for node in view.current_nodes()}
    answered = [report for report in reports.values() if not isinstance(report, str)]
    stuck = {node_id for report in answered for node_id in report.stuck_followers}
    nodes = []
    for row in sorted(view.nodes.values(), key=lambda row: (row.name, row.started_ms)):
        report = reports.get(row.node_id, "replaced by a newer disk")
        node = admin_pb2.Node(
            node_id=row.node_id,
            name=row.name,
            az=row.az,
            host=host_of(row),
            failure_domain=domain.of(row),
            address=row.address,
            grpc_address=row.grpc,
            metrics_address=row.metrics,
            started_ms=row.started_ms,
            is_current=row.node_id in current,
            order=order_for(view, row.node_id),
            assigned_replicas=assigned.get(row.node_id, 0),
        )
        if isinstance(report, str):
            node.error = report
        else:
            node.is_reachable = True
            node.awaits_vectors = report.awaits_vectors
            node.passed_over = report.passed_over
            node.is_stuck = row.node_id in stuck
            node.replicas = len(report.replicas)
            node.leaders = sum(replica.role == "leader" for replica in report.replicas)
        nodes.append(node)
    return nodes


def _partitions(view: CatalogView, catalog_replicas: Sequence[ReplicaAddress]) -> list[_Partition]:
    """All partitions, group 0 first, then by table and key."""
    found = []
    if catalog_replicas:
        members = [_Member(r.replica_id, r.node_id, r.az) for r in catalog_replicas]
        found.append(_Partition(CATALOG_GROUP, SYSTEM_TABLE_ID, "", *CATALOG_RANGE, 0, members))
    owners = PartitionOwners(view)
    for row in sorted(view.groups(), key=lambda row: (row.table_id, row.start)):
        members = [
            _Member(
                r.replica_id, r.node_id, view.nodes[r.node_id].az if r.node_id in view.nodes else ""
            )
            for r in row.replicas
        ]
        found.append(
            _Partition(
                row.group,
                row.table_id,
                owners.table_name(row.table_id),
                row.start,
                row.end,
                row.epoch,
                members,
                row.index,
                owners.index_name(row),
                owners.is_in_service(row),
            )
        )
    return found


def _partition_state(
    partition: _Partition,
    view: CatalogView,
    reports: Mapping[str, Report | str],
    states: Mapping[tuple[int, str], control_pb2.ReplicaStatus],
) -> admin_pb2.PartitionState:
    found = {m.node_id: states.get((partition.group, m.node_id)) for m in partition.members}
    leader_id, leader = "", None
    for node_id, status in found.items():
        # Of two that say they lead, the one of the higher term does.
        if (
            status is not None
            and status.role == "leader"
            and (leader is None or status.term > leader.term)
        ):
            leader_id, leader = node_id, status
    shown = admin_pb2.PartitionState(
        group=partition.group,
        table_id=partition.table_id,
        table_name=partition.table_name,
        start=partition.start,
        end=partition.end,
        epoch=partition.epoch,
        term=max((status.term for status in found.values() if status is not None), default=0),
        shared_group=0 if leader is None else leader.shared_group,
        leader_node_id=leader_id,
        leader_node_name=node_name(view, leader_id),
        item_count=0 if leader is None else leader.item_count,
        size_bytes=0 if leader is None else leader.size_bytes,
        index_number=partition.index,
        index_name=partition.index_name,
        open_transactions=0 if leader is None else leader.open_transactions,
        oldest_transaction_ms=0 if leader is None else leader.oldest_transaction_ms,
        read_units_s=sum(status.read_units_s for status in found.values() if status is not None),
        write_units_s=0.0 if leader is None else leader.write_units_s,
        refused_s=sum(
            status.refused_reads_s + status.refused_writes_s
            for status in found.values()
            if status is not None
        ),
    )
    for member in partition.members:
        status = found[member.node_id]
        replica = admin_pb2.ReplicaState(
            replica_id=member.replica_id,
            node_id=member.node_id,
            node_name=node_name(view, member.node_id),
            az=member.az,
            lag_entries=UNKNOWN_LAG,
        )
        if status is None:
            is_silent = isinstance(reports.get(member.node_id, ""), str)
            replica.role = "unreachable" if is_silent else "missing"
        else:
            replica.role = status.role
            replica.term = status.term
            replica.commit_index = status.commit_index
            replica.applied_index = status.applied_index
            replica.first_index = status.first_index
            replica.last_index = status.last_index
            if leader is not None:
                replica.lag_entries = max(leader.commit_index - status.applied_index, 0)
        shown.replicas.append(replica)
    return shown
