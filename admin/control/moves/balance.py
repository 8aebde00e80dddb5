"""Moves leaderships as load changes, off drained nodes, and to the preferred zone.

A shared group is one leadership, with the load of all its partitions. A leadership moves only if two consecutive
runs agree, a few at a time, and only to a replica that has the whole log, so each move costs its group some
milliseconds. `leaderships` decides.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

from prometheus_client import REGISTRY, CollectorRegistry, Counter

from admin.control.node_reports import ReportChange
from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes, fetch_statuses, leaders
from admin.control.placing.drains import order_for
from admin.control.placing.leaderships import follow_load, prefer_nodes, spread_over_zones
from admin.control.placing.placement import LedGroup, Transfer
from admin.control.placing.split_state import splitting_groups
from admin.control.reconcilers import Reconciler, over_all_partitions
from admin.control.schedule import Schedule
from catalog.rows import NodeRow
from proto import control_pb2
from runtime.cluster.catalog import CatalogClient

log = logging.getLogger(__name__)

INTERVAL_S: Final = 10.0
"""Seconds between runs. Two runs must agree, so a shorter burst of load moves no leadership."""
TRANSFERS_MAX: Final = 16
"""Maximum number of leaderships moved in one run."""
PAUSE_S: Final = 0.1
"""Pause between two leadership transfers."""
LAG_ENTRIES_MAX: Final = 64
"""Maximum lag of a replica that may take over. With more, writers would wait until it has caught up."""
PREFERRED_LAG_ENTRIES_MAX: Final = 500
"""The same for a replica in the preferred zone. That may be far away, and then always lacks the entries of one
round trip. It gets so many in one message."""
RETURN_PAUSE_S: Final = 60.0
"""The least time between two moves of one group to the preferred zone. Each move holds up writes for a moment, so a
zone that keeps failing, or that the leader cannot reach, must not be tried in every run."""

Report = control_pb2.NodeStatusResponse


def led_partitions(
    reports: Collection[Report],
) -> dict[tuple[int, str], list[control_pb2.ReplicaStatus]]:
    """The leading replicas of each Raft group, by its number and the node id of its leader. Pure."""
    found: dict[tuple[int, str], list[control_pb2.ReplicaStatus]] = {}
    for partition, (node_id, leader) in sorted(leaders(reports).items()):
        found.setdefault((leader.shared_group or partition, node_id), []).append(leader)
    return found


def led_groups(reports: Collection[Report], preferred: Collection[str] = ()) -> list[LedGroup]:
    """The Raft groups that these nodes lead, and who else of these nodes could lead all their partitions. Pure.

    `preferred` has the node ids of those in the preferred zone.
    """
    followers: dict[int, list[tuple[str, control_pb2.ReplicaStatus]]] = {}
    for report in reports:
        for replica in report.replicas:
            if replica.role == "follower":
                group = replica.partition.group
                followers.setdefault(group, []).append((report.node_id, replica))

    def fit(leader: control_pb2.ReplicaStatus) -> set[str]:
        def least(node_id: str) -> int:
            lag = PREFERRED_LAG_ENTRIES_MAX if node_id in preferred else LAG_ENTRIES_MAX
            return max(leader.last_index - lag, 1)

        return {
            node_id
            for node_id, follower in followers.get(leader.partition.group, ())
            if follower.term == leader.term
            and leader.match_index.get(follower.replica_id, 0) >= least(node_id)
        }

    return [
        LedGroup(
            group,
            node_id,
            tuple(sorted(set.intersection(*map(fit, led)))),
            sum(leader.read_units_s + 3 * leader.write_units_s for leader in led),
            len(led),
        )
        for (group, node_id), led in led_partitions(reports).items()
    ]


def wanted_transfers(
    reports: Collection[Report], may_lead: Sequence[str], preferred_zone: str = ""
) -> list[Transfer]:
    """The leaderships that should move, by these reports. Pure."""
    allowed = frozenset(may_lead)
    zones = {report.node_id: report.az for report in reports if report.node_id in allowed}
    preferred = {
        node_id for node_id, zone in zones.items() if preferred_zone and zone == preferred_zone
    }
    returning, groups = prefer_nodes(led_groups(reports, preferred), preferred)
    moves = follow_load(groups, may_lead, {report.node_id: report.busy for report in reports})
    moved = {move.group for move in moves}
    return returning + moves + [t for t in spread_over_zones(groups, zones) if t.group not in moved]


class Balance(Reconciler):
    """The reconciler that balances leaderships."""

    name = "balance"
    woken_by = ReportChange.FIGURES

    def __init__(
        self,
        catalog: CatalogClient,
        nodes: StorageNodes,
        registry: CollectorRegistry = REGISTRY,
        *,
        preferred_zone: str = "",
        now: Callable[[], float] = lambda: asyncio.get_running_loop().time(),
    ) -> None:
        """Create the reconciler.

        Args:
            catalog: Which nodes there are.
            nodes: Who leads, and whom to ask.
            registry: Receives the metrics.
            preferred_zone: The zone whose nodes are to lead; empty if there is none.
            now: Monotonic clock.
        """
        self._preferred_zone = preferred_zone
        self._now = now
        self._paused_until: dict[int, float] = {}  # by group: see `RETURN_PAUSE_S`
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._nodes = nodes
        self._found: frozenset[Transfer] = frozenset()
        self._moved = Counter(
            "quorate_admin_leaderships_moved",
            "Leaderships that were asked to move, to follow load, to spread over zones, to reach the"
            " preferred zone or to leave a drained node.",
            registry=registry,
        )

    def forget(self) -> None:
        """Drop the previous run's result, so that two new runs must agree."""
        self._found = frozenset()

    async def reconcile(self) -> None:
        """Poll the nodes, and move the leaderships that the previous run would have moved too."""
        rows = {row.node_id: row for row in self._catalog.view.current_nodes()}
        answers: Mapping[str, Report | str] = await fetch_statuses(self._nodes, rows.values())
        reports = [answer for answer in answers.values() if not isinstance(answer, str)]
        # (A node that is being drained, or is passed over, leads nothing.)
        view = self._catalog.view
        may_lead = [r.node_id for r in reports if not (r.passed_over or order_for(view, r.node_id))]
        wanted = await over_all_partitions(
            view, lambda _: wanted_transfers(reports, may_lead, self._preferred_zone)
        )
        before, self._found = self._found, frozenset(wanted)
        # Two runs must agree that a node is full, but not on which group leaves: that varies with the loads.
        full = {each.source for each in before if each.is_relief}
        agreed = [t for t in wanted if t in before or (t.is_relief and t.source in full)]
        now = self._now()
        self._paused_until = {group: end for group, end in self._paused_until.items() if end > now}
        agreed = [t for t in agreed if not (t.is_preferred and t.group in self._paused_until)]
        if not agreed:
            return
        led = await over_all_partitions(view, lambda _: led_partitions(reports))
        splitting = splitting_groups(view)  # (their leaders are at work)
        free = [
            each
            for each in agreed
            if all(r.partition.group not in splitting for r in led[each.group, each.source])
        ]
        for transfer in free[:TRANSFERS_MAX]:
            partition = led[transfer.group, transfer.source][0].partition.group
            (replica_id,) = (
                replica.replica_id
                for report in reports
                if report.node_id == transfer.target
                for replica in report.replicas
                if replica.partition.group == partition
            )
            if await self._ask(rows[transfer.source], transfer, partition, replica_id):
                self._moved.inc()
                if transfer.is_preferred:
                    self._paused_until[transfer.group] = now + RETURN_PAUSE_S
                log.info(
                    "leadership moves",
                    extra={
                        "group": transfer.group,
                        "from_node": transfer.source,
                        "to_node": transfer.target,
                    },
                )
            await asyncio.sleep(PAUSE_S)

    async def _ask(
        self, node: NodeRow, transfer: Transfer, partition: int, replica_id: int
    ) -> bool:
        """Move a group's leadership by way of one of its partitions; whether the node has begun to.

        The partition may have changed its group since the reports. Then nothing moves.
        """
        report = (await fetch_statuses(self._nodes, [node], [partition]))[node.node_id]
        if isinstance(report, str) or (transfer.group, node.node_id) not in led_partitions(
            [report]
        ):
            return False
        try:
            return await self._nodes.transfer_leadership(node, partition, replica_id)
        except (NodeUnreachable, NodeRefused):
            return False
