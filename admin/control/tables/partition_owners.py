"""Which table or index owns a partition, and whether the partition is in service. Pure.

Repair looks after every partition with a row, except those of a table or index that is being created, and of an
index that is being deleted. There the job does, until it begins to fill the table, which can take hours. A deleted
table's own partitions are repaired until their rows go. They can wait for weeks, for a stream, a backup, another
region or a transaction, and meanwhile they hold the only copies of some writes.

The partitions that a conversion loads are repaired and split once they are open. Those that a strong table has left
in its source region are repaired for the sake of their stream, but not split.
"""

from catalog.job_kinds import DELETE_TABLE, Step
from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog_view import CatalogView


def is_established(table: TableDescription, index: int) -> bool:
    """Whether a table (index 0), or one of its global indexes, is neither being created nor deleted."""
    is_converted = table.strong is not None or table.converted_from
    if is_converted and (table.is_loading or table.is_remote):
        return table.is_opened and table.status != "DELETING"
    if not table.serves_items or not index:
        return table.serves_items
    found = next((each for each in table.global_indexes if each.number == index), None)
    if found is None or found.status == "DELETING":
        return False
    return found.status != "CREATING" or found.is_backfilling


class PartitionOwners:
    """Looks up the owners of many partitions. It is valid until the caller next awaits something."""

    def __init__(self, view: CatalogView) -> None:
        """Create a lookup over the catalog's view."""
        self._view = view
        self._names = {row.table_id: row.table_name for row in view.streams.values()}
        filling = (job for job in view.jobs.values() if job.step == Step.FILL)
        self._filled = {job.table_id for job in filling}
        deletions = filter(DELETE_TABLE.matches, view.jobs.values())
        self._names |= {job.table_id: job.table_name for job in deletions}

    def is_in_service(self, partition: PartitionRow) -> bool:
        """Whether the partition should have all of its replicas."""
        table = self._view.tables_by_id.get(partition.table_id)
        if table is None:
            return partition.table_id in self._names and not partition.index
        if table.is_remote and table.status != "DELETING" and not partition.index:
            return True
        if table.is_loading and table.status == "CREATING" and not table.is_opened:
            return table.table_id in self._filled
        if table.status == "DELETING":
            # Its indexes are repaired too, or the cluster would not be whole while the deletion waits.
            return True
        return is_established(table, partition.index)

    def table_name(self, table_id: int) -> str:
        """Return the name of a table, even a deleted one; empty if it is unknown."""
        table = self._view.tables_by_id.get(table_id)
        return self._names.get(table_id, "") if table is None else table.name

    def index_name(self, partition: PartitionRow) -> str:
        """Return the name of the global index that a partition belongs to; empty for none, or if it is unknown."""
        table = self._view.tables_by_id.get(partition.table_id)
        if table is None or not partition.index:
            return ""
        return next((i.name for i in table.global_indexes if i.number == partition.index), "")
