"""Has all storage nodes rewrite the files that have held a table's deleted items."""

import asyncio
from dataclasses import dataclass, field

from admin.control.jobs import NotYet
from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes, fetch_statuses
from admin.control.placing.drains import disks_of
from catalog.rows import NodeRow
from runtime.cluster.catalog_view import CatalogView


@dataclass(slots=True)
class Purge:
    """One purge of a table, which is to begin after its deletions. A later admin begins another.

    Attributes:
        token: Tells it from earlier ones.
        indexes: By group, a log index that is at or behind the deletions.
        has_begun: Whether all replicas were found to have applied those.
    """

    table_id: int
    token: bytes
    indexes: dict[int, int] = field(default_factory=dict)
    has_begun: bool = False

    async def finish(self, nodes: StorageNodes, view: CatalogView) -> None:
        """Advance it, and raise `NotYet` until every node has confirmed.

        It begins only when all nodes answer and have caught up, since until then the others keep their logs.
        """
        rows = disks_of(view)
        if not self.has_begun:
            await self._check_applied(nodes, rows)
            self.has_begun = True
        reasons = await asyncio.gather(*(self._ask(nodes, row) for row in rows))
        if any(reasons):
            raise NotYet("; ".join(filter(None, reasons)))

    async def _check_applied(self, nodes: StorageNodes, rows: list[NodeRow]) -> None:
        reports = await fetch_statuses(nodes, rows, afresh=True)
        applied = []
        for row in rows:
            if isinstance(report := reports[row.node_id], str):
                raise NotYet(f"storage node {row.name} does not answer")
            applied += [
                (each.applied_index, each.partition.group, row.name)
                for each in report.replicas
                if each.partition.table_id == self.table_id
            ]
        for index, group, name in sorted(applied, reverse=True):
            if index < self.indexes.setdefault(group, index):
                raise NotYet(f"storage node {name} has not applied the deletions")

    async def _ask(self, nodes: StorageNodes, row: NodeRow) -> str:
        try:
            answer = await nodes.purge_table(row, self.table_id, self.token)
        except (NodeUnreachable, NodeRefused):
            answer = None
        # Another disk may answer at this one's address.
        if answer is None or answer.node_id != row.node_id:
            return f"storage node {row.name} does not answer"
        return answer.left and f"storage node {row.name} {answer.left}"
