"""What a key conversion asks of the storage nodes' disks: room before it copies, and no old key afterwards."""

import asyncio
from collections import Counter
from collections.abc import Collection

from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes, fetch_statuses
from admin.control.placing.drains import disks_of
from admin.control.placing.space import Fullness, space_of
from catalog.rows import NodeRow
from runtime.cluster.catalog_view import CatalogView


async def why_no_room(nodes: StorageNodes, view: CatalogView, table_ids: Collection[int]) -> str:
    """Return which node could not hold its part of these tables twice; empty if all that answer could.

    A copy has as many partitions as its table, so it is spread about as that is.
    """
    rows = view.current_nodes()
    reports = await fetch_statuses(nodes, rows)
    sizes: Counter[str] = Counter()
    for node_id, report in reports.items():
        for replica in () if isinstance(report, str) else report.replicas:
            if replica.partition.table_id in table_ids:
                sizes[node_id] += max(replica.size_bytes, 0)
    for row in rows:
        size = sizes[row.node_id]
        if size and space_of(reports[row.node_id]).receiving(size).fullness >= Fullness.NEARLY_FULL:
            return f"storage node {row.name} has no room for its copy"
    return ""


async def why_not_erased(nodes: StorageNodes, view: CatalogView, table_id: int) -> str:
    """Have all nodes erase the keys of a table's old partitions. Return which has not yet; empty if all have.

    Any node may once have held a replica, so one that is down is waited for until it has left the cluster.
    """

    async def ask(row: NodeRow) -> str:
        try:
            answer = await nodes.erase_plain_keys(row, table_id)
        except (NodeUnreachable, NodeRefused):
            answer = None
        # Another disk may answer at this one's address.
        if answer is None or answer.node_id != row.node_id:
            return f"storage node {row.name} does not answer, and may have its old keys"
        return answer.left and f"storage node {row.name} {answer.left}"

    return next(filter(None, await asyncio.gather(*map(ask, disks_of(view)))), "")
