"""What the storage nodes say of each partition, reduced to what the console shows.

`cluster_status` makes a message of every replica, which takes too long to repeat for an open page of a large
cluster.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from admin.control.node_reports import NodeSummary, Report
from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes
from admin.control.reconcilers import over_all_partitions, pause_after_all_partitions
from admin.control.tables.key_shares import load_of
from admin.control.tables.partition_owners import PartitionOwners
from catalog.rows import CATALOG_GROUP, SYSTEM_TABLE_ID, NodeRow, PartitionRow
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient

FRESH_S: Final = 2.0
"""How long one survey is reused for all callers; longer in a large cluster."""
SUSPECT_WAIT_S: Final = 0.2
"""How long a survey waits for a node that did not answer the last time."""


@dataclass(slots=True)
class Figures:
    """The figures of one partition. Rates are per second, over about the last ten seconds.

    Attributes:
        row: None for the catalog's own.
        is_in_service: False while its table or index is coming or going.
        node_ids: Where its replicas should be.
        leader: The id of the node that leads it; empty if none does.
        silent: Replicas on nodes that do not answer.
        broken: Replicas that are missing or have failed on nodes that answer.
    """

    group: int
    table_id: int
    row: PartitionRow | None
    is_in_service: bool
    node_ids: Sequence[str]
    leader: str = ""
    silent: int = 0
    broken: int = 0
    items: int = 0
    size: int = 0
    reads: float = 0.0
    writes: float = 0.0
    refused: float = 0.0

    @property
    def load(self) -> float:
        """Read units, with a write unit counting as three."""
        return load_of(self.reads, self.writes)


@dataclass(frozen=True, slots=True)
class Survey:
    """Each node's report by its id, or why it gave none; and every partition."""

    reports: Mapping[str, NodeSummary | str]
    partitions: Sequence[Figures]

    def heads(self) -> dict[str, Report | str]:
        """Return the reports without their replicas."""
        return {
            node_id: report if isinstance(report, str) else report.head
            for node_id, report in self.reports.items()
        }

    def contents(self) -> dict[int, tuple[int, int]]:
        """Return the items and bytes of each partition, by group."""
        return {each.group: (each.items, each.size) for each in self.partitions}


def survey_of(
    view: CatalogView, reports: Mapping[str, NodeSummary | str], catalog_nodes: Sequence[str]
) -> Survey:
    """Put the nodes' reports beside the catalog, which the nodes with the ids `catalog_nodes` hold. Pure."""
    held = {
        node_id: report.replicas
        for node_id, report in reports.items()
        if not isinstance(report, str)
    }
    owners = PartitionOwners(view)
    partitions = [
        Figures(
            row.group,
            row.table_id,
            row,
            owners.is_in_service(row),
            [replica.node_id for replica in row.replicas],
        )
        for row in view.groups()
    ]
    if catalog_nodes:
        partitions.append(Figures(CATALOG_GROUP, SYSTEM_TABLE_ID, None, True, catalog_nodes))
    for each in partitions:
        term = -1
        for node_id in each.node_ids:
            if node_id not in held:
                each.silent += 1
            elif (status := held[node_id].get(each.group)) is None:
                each.broken += 1
            else:
                role, its_term, reads, writes, refused, items, size = status
                each.reads += reads
                each.refused += refused
                if role == "leader" and its_term > term:
                    each.leader, term, each.writes = node_id, its_term, writes
                    each.items, each.size = items, size
                elif role == "failed":
                    each.broken += 1
    return Survey(reports, partitions)


class Surveyor:
    """Makes one survey at a time, however many ask."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        nodes: StorageNodes,
        silent_for: Callable[[str], float],
        now: Callable[[], float],
    ) -> None:
        """Create it. `silent_for` takes a node's id, and returns the seconds since it last answered a poll."""
        self._catalog = catalog
        self._client = client
        self._nodes = nodes
        self._silent_for = silent_for
        self._now = now
        self._turn = asyncio.Lock()
        self._last = Survey({}, ())
        self._made_at = float("-inf")
        self._asking: dict[str, asyncio.Task[NodeSummary | str]] = {}

    @property
    def fresh_s(self) -> float:
        """How long a survey is reused."""
        return FRESH_S + pause_after_all_partitions(self._catalog.view)

    async def survey(self) -> Survey:
        """A survey that is at most `fresh_s` old."""
        async with self._turn:
            if self._now() - self._made_at >= self.fresh_s:
                reports = await self._ask(self._catalog.view.current_nodes())
                holders = [replica.node_id for replica in self._client.replicas(CATALOG_GROUP)]
                self._last = await over_all_partitions(
                    self._catalog.view, lambda view: survey_of(view, reports, holders)
                )
                self._made_at = self._now()
            return self._last

    def stop(self) -> None:
        """Cancel the calls that nodes have not answered."""
        for task in self._asking.values():
            task.cancel()

    async def _ask(self, rows: Sequence[NodeRow]) -> dict[str, NodeSummary | str]:
        # A call outlives the wait for it, so that a node with a slow first answer can finish it.
        running = {node_id: task for node_id, task in self._asking.items() if not task.done()}
        self._asking = tasks = {
            row.node_id: running.get(row.node_id) or asyncio.create_task(self._summary(row))
            for row in rows
        }
        if tasks:
            await asyncio.wait(tasks.values(), timeout=SUSPECT_WAIT_S)
        if trusted := [task for node_id, task in tasks.items() if not self._is_suspect(node_id)]:
            await asyncio.wait(trusted)
        return {
            node_id: task.result() if task.done() else "no answer"
            for node_id, task in tasks.items()
        }

    async def _summary(self, row: NodeRow) -> NodeSummary | str:
        try:
            return (await self._nodes.catch_up(row)).summary()
        except (NodeUnreachable, NodeRefused) as error:
            return str(error) or "no answer"

    def _is_suspect(self, node_id: str) -> bool:
        return isinstance(self._last.reports.get(node_id), str) or self._silent_for(node_id) > 1
