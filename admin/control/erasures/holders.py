"""Lists what still holds erased items, and until when. `backups/erasures/holders.py` looks into the backup store.

No item is read: whatever has received the table's items up to the erasure counts as a holder.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import NamedTuple

from admin.control.backups.erasures.holders import Holder
from admin.control.erasures.disks import Retentions, last_rewrite_us
from catalog.erasures.rows import ErasureRow, ProgressRow, is_of
from catalog.erasures.set_backs import is_unheard
from catalog.erasures.sharing import other_regions, region_states, unconfirmed_regions
from catalog.erasures.strong_tables import is_copy
from catalog.global_tables.watching import Settings
from catalog.tables.table_descriptions import MS_PER_DAY, TableDescription
from catalog.triggers.rows import DestinationRow, MappingRow
from proto.admin_pb2 import ErasureHolder
from runtime.archive.formats import Damaged
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.store import StoreError
from runtime.settings.audit import OFF


class Records(NamedTuple):
    """What the cluster records of requests: the days of its history, and the destination of its audit trail."""

    history_days: int
    audit: str


class LiveHolders:
    """Finds the holders in this region, and the regions that have not confirmed."""

    def __init__(
        self, view: CatalogView, region: str, retentions: Retentions, records: Records
    ) -> None:
        self._region = region
        self._view, self._retentions, self._records = view, retentions, records

    def of(self, row: ErasureRow, progress: ProgressRow, now_ms: int) -> list[ErasureHolder]:
        """Return the holders whose last day has not passed."""
        # Until the last deletion, more records of the items are made.
        at_ms = row.at_us // 1000 if progress.is_settled else now_ms
        found = [*self._readers(row.table_name, at_ms), *self._requests(at_ms)]
        if (table := self._view.tables.get(row.table_name)) is not None:
            found += self._regions(table, row, progress, at_ms)
            if table.is_remote and is_of(row, table) and self._view.table_groups(table.table_id):
                name = "what it left here when it became strong, until its stream of that time ends"
                found.append(ErasureHolder(kind="partitions", name=name))
        for region in () if is_copy(row, self._region) else row.regions:
            if region != self._region and (table is None or region not in other_regions(table)):
                name = f"{region} has left the table, and may not have heard of the erasure"
                found.append(ErasureHolder(kind="region", name=name))
        if not progress.is_purged or progress.purge_us:
            name = "old files of storage nodes"
            if progress.is_purged:
                name += ", for what streams and tombstones hold"
            has_stream = any(each.kind == "stream" for each in found)
            is_global = table is not None and table.replication is not None
            lingers_s = self._retentions.lingers_s(has_stream=has_stream, is_global=is_global)
            last_ms = last_rewrite_us(progress, lingers_s, now_ms * 1000) // 1000
            found.append(ErasureHolder(kind="disks", name=name, last_ms=last_ms))
        return [each for each in found if not 0 < each.last_ms < now_ms]

    def _readers(self, table_name: str, at_ms: int) -> Iterator[ErasureHolder]:
        view, stream_ms = self._view, int(self._retentions.stream_s * 1000)
        for stream in view.streams.values():
            if stream.table_name == table_name and stream.created_ms <= at_ms:
                last_ms = min(stream.disabled_ms or at_ms, at_ms) + stream_ms
                yield ErasureHolder(kind="stream", name=stream.label, last_ms=last_ms)
        for destination in view.rows(DestinationRow).values():
            if destination.table_name == table_name:
                yield ErasureHolder(kind="Kinesis or Kafka", name=destination.arn)
        for mapping in view.rows(MappingRow).values():
            if mapping.table_name == table_name:
                yield ErasureHolder(kind="function", name=mapping.function)

    def _requests(self, at_ms: int) -> Iterator[ErasureHolder]:
        days, audit = self._records
        if days:
            name = "hot keys, which no view shows any more, except those of global indexes"
            yield ErasureHolder(kind="history", name=name, last_ms=at_ms + days * MS_PER_DAY)
        if audit != OFF:
            name = f"{audit}: the keys, if routers ran with --audit-items"
            yield ErasureHolder(kind="audit trail", name=name)

    def _regions(
        self, table: TableDescription, row: ErasureRow, progress: ProgressRow, at_ms: int
    ) -> Iterator[ErasureHolder]:
        if table.replication is None:
            return
        last_ms = at_ms + int(self._retentions.tombstones_s * 1000)
        if table.key_schema.sort_name is not None or not table.key_schema.secret:
            name = "the items' stored keys; longer while a region is away"
            yield ErasureHolder(kind="tombstones", name=name, last_ms=last_ms)
        silent = silent_regions(table, row, progress, self._view.settings)
        for region in table.replication.peers:
            state = "has not confirmed" if region in silent else "has its own report"
            yield ErasureHolder(kind="region", name=f"{region} {state}")


async def stored_holders(
    rows: Sequence[ErasureRow],
    find: Callable[[Sequence[ErasureRow]], Awaitable[dict[str, list[Holder]]]],
) -> dict[str, list[ErasureHolder]]:
    """Return what `find` finds in the backup store for each of a table's erasures, by their ids."""
    try:
        found = await find(rows)
    except (StoreError, Damaged) as error:
        unread = [ErasureHolder(kind="backup store", name=f"cannot be read: {error}")]
        return {row.erasure_id: unread for row in rows}
    return {name: [ErasureHolder(**e._asdict()) for e in some] for name, some in found.items()}


def silent_regions(
    table: TableDescription, row: ErasureRow, progress: ProgressRow, settings: Settings
) -> list[str]:
    """Return the regions that may have erased items in their table, as one that was or may be restored since."""
    if progress.is_settled and not region_states(table, row.erasure_id):
        return []  # a copy from before the erasure is too old to join
    unconfirmed = unconfirmed_regions(table, row.erasure_id)
    return [e for e in other_regions(table) if e in unconfirmed or is_unheard(settings, e)]
