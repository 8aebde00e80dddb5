"""Which partition group owns a key: one immutable entry per table that serves items, made from the catalog.

A table's global indexes are keyspaces of their own; their partitions are in the table's entry, as far as known.

The entries follow the process's copy of the catalog (`runtime.cluster.catalog`), and so go on serving what is
known when the catalog cannot be reached. Finding an entry is one dictionary look-up, finding a group one
bisection.

The entry of a strong table is made from two catalogs: the region's row says who may use it and how much, and the
stretch cluster has its partitions (`locations.py`).

Look-ups: a table that has no entry is asked for in the catalog itself before it is said not to exist; when a
partition answers `WrongPartition` its table is fetched anew. Both are shared by all requests that wait for the
same table, and neither is repeated more often than every `RETRY_INTERVAL_S`.
"""

import asyncio
import logging
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Coroutine, Hashable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, TypeAlias

from catalog.quotas.checks import why_full
from catalog.quotas.rows import Quotas
from catalog.rows import PartitionRow, SettingRow
from catalog.strong_tables.quarantine import IDENTITY
from catalog.strong_tables.regions import STRETCH
from catalog.strong_tables.settings import with_shared_settings
from catalog.tables.system_tables import is_system
from catalog.tables.table_descriptions import Provisioned, TableDescription
from catalog.throughput.allowances import allowances
from datamodel.errors import DynamoDBError, ResourceNotFoundError, ServiceUnavailableError
from datamodel.expressions import check_scalar_keys
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.global_indexes import GlobalIndex
from datamodel.items.local_indexes import IndexKey, check_item_index_keys, keys_of_global_indexes
from datamodel.items.vectors import check_vectors
from proto.wire.messages import ActionResult
from router.metrics import RouterMetrics, TableUsage
from router.routing.clusters import Cluster
from router.routing.locations import Location, locate, locate_serving, moving
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView, RowChange
from runtime.cluster.quotas import quotas_in
from runtime.cluster.table_rules import local_index_rules

log = logging.getLogger(__name__)

RETRY_INTERVAL_S = 0.1
LOOK_UP_TIMEOUT_S = 3.0
# Maximum tables being looked up at a time. Requests for further ones get a retryable error.
LOOK_UPS_MAX = 100
# Maximum names whose last look-up is remembered. When there are more, all are forgotten.
LOOKED_UP_NAMES_MAX = 10_000

OnTable: TypeAlias = Callable[["TableEntry | DynamoDBError"], None]


class Partitions:
    """The partitions of a table, or of one of its global indexes, in key order. Immutable.

    Attributes:
        rows: The partitions; together they cover the keyspace.
        groups: Their groups.
    """

    __slots__ = ("_bounds", "groups", "rows")

    def __init__(self, rows: Sequence[PartitionRow]) -> None:
        self.rows = tuple(rows)
        assert self.rows, "a keyspace has at least one partition"
        self.groups = tuple(row.group for row in rows)
        self._bounds = [row.start for row in rows[1:]]

    def group_of(self, key: bytes) -> int:
        """The group that owns a keyspace key."""
        if not self._bounds:
            return self.groups[0]
        return self.groups[bisect_right(self._bounds, key)]

    def of(self, key: bytes) -> PartitionRow:
        """The partition that owns a keyspace key."""
        return self.rows[bisect_right(self._bounds, key)]

    def before(self, key: bytes) -> PartitionRow:
        """The partition that owns the keys just below `key`, which is above the keyspace's first."""
        return self.rows[bisect_left(self._bounds, key)]


class TableEntry:
    """A table that serves items, its partitions and those of its global indexes. Immutable.

    Attributes:
        cluster: The cluster that has its partitions.
        description: The table in this region. Its id names the table in policies, meters and caches.
        stored: The row in `cluster` that has its partitions: `description`, unless the table is strong.
        keyspace: Equal in two entries if their partitions are the same ones, or parts of them. Only then do they
            have the same keys, and remember the same writes.
        schema: Its key schema.
        table_id: Its number in keyspace keys. A table of another cluster may have the same.
        name: Its name.
        usage: Its meters and its tally.
        index_usages: The usage of its global indexes, by number.
        index_writes: Write throughput of its global indexes; a write to the table needs all of them.
        partitions: Its partitions.
        group_of: The group that owns a keyspace key of the table itself.
        local_indexes: Its local indexes, as every write to it must carry them.
        global_indexes: Those of its global indexes that are kept (all but DELETING ones), by number.
        vector_indexes: The vector indexes among them.
        index_partitions: The partitions of each such index, by number. An index is absent until all are known.
        item_keys: Key attributes of all indexes, in the order in which the service checks an item to be put.
        index_keys: The key attributes of all indexes, vector indexes too, in the order of the indexes' names.
        why_full: Why it may get no more bytes; empty if it may.
    """

    __slots__ = (
        "cluster",
        "description",
        "global_indexes",
        "group_of",
        "index_keys",
        "index_partitions",
        "index_usages",
        "index_writes",
        "item_keys",
        "keyspace",
        "local_indexes",
        "name",
        "partitions",
        "schema",
        "stored",
        "table_id",
        "usage",
        "vector_indexes",
        "why_full",
    )

    def __init__(
        self,
        cluster: Cluster,
        description: TableDescription,
        partitions: Sequence[PartitionRow],
        usage: TableUsage,
        index_partitions: Mapping[int, Sequence[PartitionRow]] | None = None,
        index_usages: Mapping[int, TableUsage] | None = None,
        stored: TableDescription | None = None,
        why_full: str = "",
    ) -> None:
        self.why_full = why_full
        self.cluster = cluster
        self.stored = stored = stored or description
        self.keyspace = _keyspace(cluster, stored)
        self.description = description
        self.schema = description.key_schema
        self.table_id = stored.table_id
        self.name = description.name
        self.usage = usage
        self.index_usages = index_usages or {}
        self.index_writes = [index.writes for index in self.index_usages.values()]
        self.local_indexes = local_index_rules(description)
        self.global_indexes: dict[int, GlobalIndex] = {
            index.number: index
            for index in description.global_indexes
            if index.status != "DELETING"
        }
        self.vector_indexes = [index for index in self.global_indexes.values() if index.vector]
        self.index_partitions = {
            number: Partitions(rows) for number, rows in (index_partitions or {}).items()
        }
        # Global ones first (observed by the authors of dynalite), each kind by name (by those of dynoxide).
        self.item_keys: list[IndexKey] = [
            *sorted(keys_of_global_indexes(self.global_indexes.values()), key=lambda key: key.name),
            *sorted(self.local_indexes, key=lambda index: index.name),
        ]
        keys = {index.name: index.key_names for index in self.global_indexes.values()}
        keys |= {index.name: (index.sort_name,) for index in self.local_indexes}
        self.index_keys = tuple(dict.fromkeys(key for name in sorted(keys) for key in keys[name]))
        self.partitions = Partitions(partitions)
        self.group_of = self.partitions.group_of

    @property
    def is_converting(self) -> bool:
        """Whether the table is being converted, so that its partitions may refuse for some seconds."""
        strong = self.stored.strong
        return bool(self.stored.converts_to) or (strong is not None and strong.phase != "STRONG")

    def is_same_table(self, other: "TableEntry") -> bool:
        """Whether another entry is of this table, before or after any conversion, and not of a namesake."""
        mine, theirs = self.description, other.description
        if mine.table_id in (theirs.table_id, theirs.converted_from):
            return True
        if theirs.table_id == mine.converted_from:
            return True
        has_converted = any(row.strong or row.former_global_ids for row in (mine, theirs))
        return has_converted and mine.uuid == theirs.uuid

    def has_moved_from(self, before: "TableEntry") -> bool:
        """Whether a conversion has moved the table's items since an earlier entry."""
        return self.keyspace != before.keyspace and self.is_same_table(before)

    def charge_write(self, units: float, result: ActionResult) -> float:
        """Count what a write consumed; returns the units of the table and its indexes together.

        Args:
            units: The units consumed of the table itself.
            result: What the write did: that says what it consumed of indexes.
        """
        writes = self.usage.writes
        writes.used += units
        for _, consumed in result.index_units or ():
            writes.used += consumed
            units += consumed
        for number, consumed in result.global_units or ():
            if self.vector_indexes and any(each.number == number for each in self.vector_indexes):
                continue  # bytes, which are no capacity units
            units += consumed
            index = self.index_usages.get(number)
            if index is not None:  # else this router does not know the index, yet or any more
                index.writes.used += consumed
        return units

    def check_indexed(self, item: Mapping[str, AttributeValue]) -> None:
        """Refuse an item to be put that has an attribute which an index cannot take."""
        if self.item_keys:
            check_item_index_keys(self.item_keys, item)
        if self.vector_indexes:
            check_vectors(self.vector_indexes, item)

    def check_scalar_keys(self, nested_attributes: Collection[str]) -> None:
        """Check that a PartiQL statement looks into no key attribute of the table or of an index.

        Raises:
            ValidationError: It does.
        """
        if nested_attributes:
            check_scalar_keys(reversed(self.schema.names), nested_attributes)
            check_scalar_keys(nested_attributes, self.index_keys, "IndexKey")


class PartitionMap:
    """Maps table names to their entries. All methods run on the loop's thread.

    Attributes:
        on_entry: Called with each new entry before any request has it.
        on_gone: Called with the name of a table that no longer serves items.
        awaiting_copy: The entries of new replicas, by name. Only other regions may use them, so no method finds
            them.
    """

    def __init__(
        self,
        regional: Cluster,
        metrics: RouterMetrics,
        now: Callable[[], float],
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        stretch: Cluster | None = None,
    ) -> None:
        """Create the map of what the catalogs have already, and follow them from here on.

        Args:
            regional: The region's own cluster.
            metrics: Gives each table its usage counters.
            now: Monotonic seconds.
            spawn: Runs a look-up in the background.
            stretch: The cluster that holds strong tables, if this router is connected to one.
        """
        self.on_entry: Callable[[TableEntry], None] = lambda entry: None
        self.on_gone: Callable[[str], None] = lambda name: None
        self.awaiting_copy: dict[str, TableEntry] = {}
        self._regional = regional
        self._stretch = stretch
        self._catalog = catalog = regional.catalog
        self._metrics = metrics
        self._now = now
        self._spawn = spawn
        self._entries: dict[str, TableEntry] = {}
        self._unavailable: set[str] = (
            set()
        )  # tables that exist, but whose items cannot be found now
        self._waiting: dict[str, list[OnTable]] = {}  # by the name that is being looked up
        self._looked_up: dict[str, float] = {}  # when the last look-up of a name ended
        # What the hot path calls: the entry of a table by its name, None if it serves no items.
        self.get: Callable[[str], TableEntry | None] = self._entries.get
        catalog.subscribe(partial(self._changed, catalog.view))
        if stretch is not None:
            stretch.catalog.subscribe(partial(self._changed, stretch.catalog.view))
        for name in catalog.view.tables:
            self._publish(name)

    # --- following the catalog ---

    def _changed(self, view: CatalogView, changes: Sequence[RowChange]) -> None:
        tables = view.tables_by_id
        names: set[str] = set()
        for change in changes:
            for row in (change.old, change.new):
                if isinstance(row, TableDescription):
                    names.add(row.name)
                elif isinstance(row, PartitionRow) and row.table_id in tables:
                    names.add(tables[row.table_id].name)
                elif isinstance(row, Quotas) or (
                    isinstance(row, SettingRow) and row.name in (STRETCH, IDENTITY)
                ):
                    names.update(view.tables)
        for name in sorted(names):
            self._publish(name)

    def _publish(self, name: str) -> None:
        """Renew the entry of a table."""
        row = self._catalog.view.tables.get(name)
        was_unavailable = name in self._unavailable
        self._unavailable.discard(name)
        if name in self.awaiting_copy:
            # It is renewed like any other entry, and hidden again below before a request can run.
            self._entries[name] = self.awaiting_copy.pop(name)
        if row is None or not row.serves_items or is_system(row):
            if self._entries.pop(name, None) is not None or was_unavailable:
                self._metrics.forget_table(name)
                self.on_gone(name)
            return
        try:
            self._renew(row, *locate_serving(row, self._regional, self._stretch))
        except DynamoDBError:
            self._entries.pop(name, None)
            self._unavailable.add(name)
        if name not in self._entries and (
            row.strong or row.former_global_ids or row.converted_from
        ):
            self._unavailable.add(name)
        if row.awaits_copy and name in self._entries:
            self.awaiting_copy[name] = self._entries.pop(name)

    def _renew(self, row: TableDescription, cluster: Cluster, stored: TableDescription) -> None:
        """Renew the entry of a table that serves items from the partitions of `stored`."""
        name, view, table_id = row.name, cluster.catalog.view, stored.table_id
        old = self._entries.get(name)
        if old is not None and old.keyspace != _keyspace(cluster, stored):
            del self._entries[name]
            old = None
        if not view.has_whole(table_id):
            return  # Half of a change has arrived, the other is under way: the old entry serves until then.
        partitions = view.partitions(table_id).rows
        indexes: dict[int, Sequence[PartitionRow]] = {}
        for index in stored.global_indexes:
            number = index.number
            if index.status == "DELETING":
                continue
            if view.has_whole(table_id, number):
                indexes[number] = view.partitions(table_id, number).rows
            elif old is not None and (known := old.index_partitions.get(number)) is not None:
                indexes[number] = known.rows
        described, quotas = _described(row, stored), quotas_in(self._catalog.view)
        full = why_full(name, quotas)
        if (
            old is None
            or (old.description, old.stored, old.why_full) != (described, stored, full)
            or not _is_same(old, partitions, indexes)
        ):
            usages = self._usages(described, quotas)
            entry = TableEntry(
                cluster, described, partitions, usages.pop(0), indexes, usages, stored, full
            )
            self._entries[name] = entry
            self.on_entry(entry)
        elif quotas.version:
            self._usages(described, quotas)  # the meters follow the quotas

    def _usages(self, row: TableDescription, quotas: Quotas) -> dict[int, TableUsage]:
        """What is used of a table, and of its global indexes, by number (0: the table itself)."""
        kept = [index for index in row.global_indexes if index.status != "DELETING"]
        self._metrics.keep_indexes(row.name, [index.name for index in kept])
        usages = {0: self._metrics.table(row.name)}
        for index in kept:
            usages[index.number] = self._metrics.table(row.name, index.name, index.number)
        described: list[Provisioned] = [row, *kept]
        ceilings, version = quotas.ceilings(row.name), row.version + quotas.version
        for of, usage in zip(described, usages.values(), strict=True):
            reads, writes = allowances(of, row.billing_mode, ceilings)
            usage.reads.allow(reads, row.table_id, version, row.created_ms / 1000)
            usage.writes.allow(writes, row.table_id, version, row.created_ms / 1000)
        return usages

    def entries(self) -> Collection[TableEntry]:
        """All tables that serve requests."""
        return self._entries.values()

    def key_names(self) -> frozenset[str]:
        """Names of all attributes that are in a key of a table here, or of an index."""
        entries = self._entries.values()
        return (
            frozenset()
            .union(*(entry.schema.names for entry in entries))
            .union(*(entry.index_keys for entry in entries))
        )

    # --- look-ups ---

    def look_up(self, name: str, then: OnTable) -> None:
        """Find a table that is not in the map; `then` takes its entry, or why there is none.

        ResourceNotFoundError only if the catalog says so (now or within `RETRY_INTERVAL_S`);
        ServiceUnavailableError if it cannot be asked, or the items of a strong table cannot be found.
        """
        entry = self._entries.get(name)
        if entry is not None:
            then(entry)
        elif name not in self._waiting and self._is_recent(name):
            then(self._why_missing(name))
        else:
            self._wait_for(name, then)

    def refresh(self, stale: TableEntry, then: OnTable) -> None:
        """Fetch a table anew of which a storage node said that the map is wrong.

        Calls back at once if the map has become another meanwhile; otherwise after a look-up, which may find
        nothing new: the caller asks its partition again, and here again, until its deadline.
        """
        entry = self._entries.get(stale.name)
        if entry is not None and entry is not stale:
            then(entry)
        else:
            self._wait_for(stale.name, then)

    def was_looked_up(self, name: str, since: float) -> bool:
        """Return whether the catalogs have answered a look-up of this name since then."""
        ended = self._looked_up.get(name)
        return ended is not None and ended >= since

    def _is_recent(self, name: str) -> bool:
        ended = self._looked_up.get(name)
        return ended is not None and self._now() - ended < RETRY_INTERVAL_S

    def _wait_for(self, name: str, then: OnTable) -> None:
        waiting = self._waiting.get(name)
        if waiting is not None:
            waiting.append(then)
        elif len(self._waiting) >= LOOK_UPS_MAX:
            then(ServiceUnavailableError())
        else:
            self._waiting[name] = [then]
            self._spawn(self._look_up(name))

    async def _look_up(self, name: str) -> None:
        failure: DynamoDBError | None = None
        try:
            async with asyncio.timeout(LOOK_UP_TIMEOUT_S):
                ended = self._looked_up.get(name)
                if ended is not None:
                    await asyncio.sleep(max(0.0, ended + RETRY_INTERVAL_S - self._now()))
                await self._refresh_rows(name)
        except (CatalogUnavailable, TimeoutError) as error:
            log.warning("table look-up failed", extra={"table": name, "reason": str(error)})
            failure = ServiceUnavailableError()
        except Exception:  # the root of this task: waiting requests must be notified
            log.exception("table look-up failed", extra={"table": name})
            failure = ServiceUnavailableError()
        else:
            if len(self._looked_up) >= LOOKED_UP_NAMES_MAX:
                self._looked_up.clear()
            self._looked_up[name] = self._now()
        # Without an answer from the catalog, the known entry stays valid.
        entry = self._entries.get(name)
        if failure is None or name in self._unavailable:
            failure = self._why_missing(name)
        for then in self._waiting.pop(name):
            then(failure if entry is None else entry)

    async def _refresh_rows(self, name: str) -> None:
        """Bring a table up to date in the region's catalog, and in the stretch cluster's if it is strong."""
        try:
            await self._catalog.refresh_table(name)
        except CatalogUnavailable:
            if not self._needs_stretch(name):
                raise
        if self._stretch is None or not self._needs_stretch(name):
            return
        catalog = self._stretch.catalog
        try:
            await catalog.refresh_table(name)
        except CatalogUnavailable:
            # A router that has started in a region that is cut off still serves eventual reads.
            if not catalog.is_ready and name not in self._entries:
                await catalog.load_from_nearest()
            raise

    def _needs_stretch(self, name: str) -> bool:
        row = self._catalog.view.tables.get(name)
        return self._stretch is not None and row is not None and row.strong is not None

    def _why_missing(self, name: str) -> DynamoDBError:
        """Return the error for a table without an entry. A strong table that cannot be reached still exists."""
        if name not in self._unavailable:
            return ResourceNotFoundError()
        row = self._catalog.view.tables[name]
        try:
            locate_serving(row, self._regional, self._stretch)
        except DynamoDBError as error:
            return error
        return moving(row)

    # --- for operations on tables ---

    def locate(self, table: TableDescription) -> Location:
        """Return the cluster and the row that have the partitions of a table of this region, as last known.

        Raises:
            ServiceUnavailableError: It is strong, and this router knows no stretch cluster that has it.
        """
        return locate(table, self._regional, self._stretch)

    async def fetch_location(self, table: TableDescription, timeout_s: float) -> Location:
        """Return what `locate` does, with the stretch row as it is now, or as last known if nobody answers."""
        if table.strong is not None and self._stretch is not None:
            with suppress(CatalogUnavailable):
                await self._stretch.catalog.fetch_table(table.name, timeout_s)
        return self.locate(table)


def _keyspace(cluster: Cluster, stored: TableDescription) -> Hashable:
    # A table that has become regional again may have its old id, but it has new partitions.
    return cluster, stored.table_id, stored.former_global_ids


def _described(row: TableDescription, stored: TableDescription) -> TableDescription:
    """Return a region's row with the indexes and settings that the table's partitions follow."""
    if stored is row:
        return row
    shared = with_shared_settings(row, stored)
    return row if shared == row else shared  # a request was authorised for `row`, by identity


def _is_same(
    entry: TableEntry,
    partitions: Sequence[PartitionRow],
    indexes: Mapping[int, Sequence[PartitionRow]],
) -> bool:
    known = {number: found.rows for number, found in entry.index_partitions.items()}
    return entry.partitions.rows == partitions and known == indexes
