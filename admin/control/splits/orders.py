"""Starts the splits that an operator requests. Jobs carry them out (`split_jobs`)."""

from admin.control.nodes import StorageNodes, fetch_statuses, leaders
from admin.control.splits.split_jobs import leave_split
from catalog.rows import CATALOG_GROUP, PartitionRow
from datamodel.items.key_encoding import middle_bound
from proto import admin_pb2
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView

ASKED = "asked"
"""The reason stored in the job of a requested split."""


class UnknownPartition(Exception):
    """There is no table of that name, and no partition of that number."""


async def order_splits(
    catalog: CatalogClient, nodes: StorageNodes, target: str, now_ms: int, *, by_load: bool
) -> admin_pb2.SplitPartitionsResponse:
    """Start one split of each selected partition; return when the jobs are stored.

    Args:
        catalog: Which there are.
        nodes: What they hold.
        target: A table's name, or a group's number.
        now_ms: Unix milliseconds.
        by_load: Halve the load instead of the bytes.

    Raises:
        UnknownPartition: There is nothing of that name.
        CatalogUnavailable: The catalog did not answer; some may be split.
    """
    view = catalog.view
    rows = _partitions(view, target)
    reports = await fetch_statuses(nodes, view.current_nodes(), [row.group for row in rows])
    leader_of = leaders(reports.values())
    answer = admin_pb2.SplitPartitionsResponse()
    for row in rows:
        items = leader_of[row.group][1].item_count if row.group in leader_of else 2
        child = await leave_split(
            catalog,
            row,
            now_ms,
            reason=ASKED,
            # (What has no median is split in the middle of its hashes, for what will come.)
            at=middle_bound(row.start, row.end) if items < 2 and not by_load else b"",
            by_load=by_load,
            above=nodes.highest_group,
        )
        answer.partitions.add(
            group=row.group,
            child=child,
            reason="" if child else "something else is being done with it, or with its table",
        )
    return answer


def _partitions(view: CatalogView, target: str) -> list[PartitionRow]:
    table = view.tables.get(target)
    if table is not None:
        if table.is_remote:
            raise UnknownPartition(
                f"{target} is a strong table: give --admin an admin of the stretch cluster"
            )
        return list(view.partitions(table.table_id))
    row = view.group(int(target)) if target.isascii() and target.isdigit() else None
    if row is None or row.group == CATALOG_GROUP:
        raise UnknownPartition(f"there is no table and no partition {target}")
    return [row]
