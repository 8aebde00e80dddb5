"""Finds the partitions and the shards that a trigger reads: in the region, or for a strong table in the stretch
cluster.
"""

from dataclasses import dataclass

from admin.triggers.context import TriggerContext, TriggerError
from catalog.strong_tables.recordings import must_be_adopted, stretch_label
from catalog.strong_tables.streams import is_deleted_replica
from catalog.triggers.rows import MappingRow, TriggerRow, TriggerState
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.stretch import StretchConnection


@dataclass(frozen=True, slots=True)
class Source:
    """Where a trigger's changes are. Table ids and group numbers mean something only within that cluster.

    Attributes:
        client: Reaches the cluster's partitions.
        catalog: The copy of its catalog.
        table_id: The table whose partitions have the feeds.
        label: The label of the shards to read; None for all.
        first_recoveries: See `StreamRow`.
    """

    client: ClusterClient
    catalog: CatalogClient
    table_id: int
    label: str | None
    first_recoveries: int = 0


def stretch_of(context: TriggerContext) -> StretchConnection:
    """Return the connection to the stretch cluster. Raises `TriggerError` if this admin has none."""
    if context.admin.stretch is None:
        raise TriggerError(
            "Its table is strong, and its admin was started without --stretch-catalog"
        )
    return context.admin.stretch


async def source_of(context: TriggerContext, row: TriggerRow) -> Source:
    """Return a trigger's source.

    Raises:
        TriggerError, CatalogUnavailable: It is in the stretch cluster, and cannot be found there now.
    """
    own = context.admin.client, context.catalog
    if isinstance(row, MappingRow):
        stream = context.view.streams.get((row.table_id, row.label))
        if stream is None or not stream.is_remote:
            return Source(*own, row.table_id, row.label, stream.first_recoveries if stream else 0)
        return await _in_stretch_cluster(context, stream.shard_table_id, stream.shard_label)
    table = context.view.tables_by_id.get(row.table_id)
    if table is None or not table.is_remote or row.former_table_id:
        return Source(*own, row.source_id, None)
    # The feeds also have the shards of other regions' streams, over the same records.
    stretch, label = stretch_of(context), stretch_label(table, table.feed_label)
    if (holder := await stretch.fetch_row_of(table)) is not None and table.feed_label:
        member = None if holder.strong is None else holder.strong.member(context.account.region)
        state = context.view.rows(TriggerState).get(row.id)
        if table.status != "DELETING" and must_be_adopted(row, state, member):
            raise TriggerError("The region's catalog has gone back, and adopts the destination")
        return await _in_stretch_cluster(context, holder.table_id, label)
    if is_deleted_replica(table):
        # A replaced region has no member that keeps the stretch row. The recording's row still keeps the feeds.
        for recording in stretch.catalog.view.streams.values():
            if (recording.table_name, recording.label) == (table.name, label):
                return await _in_stretch_cluster(context, recording.table_id, label)
    raise TriggerError("The stretch cluster does not record the table's changes")


async def _in_stretch_cluster(context: TriggerContext, table_id: int, label: str) -> Source:
    stretch = stretch_of(context)
    if not stretch.catalog.view.has_whole(table_id):
        # The region's catalog may be ahead of our copy of the other one, and an origin needs every partition.
        await stretch.catalog.fetch_partitions(table_id)
        if not stretch.catalog.view.has_whole(table_id):
            raise TriggerError("The stretch cluster does not have the stream's partitions")
    return Source(stretch.client, stretch.catalog, table_id, label)
