"""The catalog as a process has it in memory: which tables there are, and which group serves which keys.

`runtime.cluster.catalog` loads it. Single-threaded; changed in place by `apply` and `keep_only`, which say what
changed. Rows are immutable, so a reader may keep one.

What arrives may be older than what is known (a change feed lags behind a direct read): an older version of a
row never replaces a newer one.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from operator import attrgetter
from typing import Any, Final

from catalog.cluster_version import SETTING, Version, version_in
from catalog.row_kinds import Row, RowT
from catalog.rows import JobRow, NodeRow, PartitionRow, ReplicaRow, SettingRow, StreamRow, TableRow
from catalog.scaling.rows import ScalingRow
from catalog.stored_rows import kind_of, row_key
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.key_encoding import table_range
from proto.wire.places import Child, ReplicaAddress


@dataclass(frozen=True, slots=True)
class RowChange:
    """One row's change; None where there was or is no row."""

    key: bytes
    old: Row | None
    new: Row | None


class PartitionList:
    """A table's partitions in key order. Immutable."""

    __slots__ = ("_is_seamless", "_starts", "rows")

    def __init__(self, rows: Iterable[PartitionRow]) -> None:
        self.rows: Final = tuple(sorted(rows, key=attrgetter("start")))
        self._starts = [row.start for row in self.rows]
        self._is_seamless = all(low.end == high.start for low, high in pairwise(self.rows))

    def __len__(self) -> int:
        return len(self.rows)

    def __iter__(self) -> Iterator[PartitionRow]:
        return iter(self.rows)

    def find(self, key: bytes) -> PartitionRow | None:
        """The partition that owns a keyspace key; None where there is a gap."""
        index = bisect_right(self._starts, key) - 1
        if index < 0:
            return None
        row = self.rows[index]
        return row if key < row.end else None

    def is_whole(self, start: bytes, end: bytes) -> bool:
        """Whether the partitions cover [start, end) without gap or overlap."""
        if not self.rows:
            return start == end
        return self._is_seamless and self.rows[0].start == start and self.rows[-1].end == end


_NO_PARTITIONS: Final = PartitionList(())


class CatalogView:
    """All rows that are known. `rows` returns those of any kind; the most used kinds are attributes too.

    Attributes:
        tables: By name.
        tables_by_id: The same tables by table id. While the copy has only a part of the write that renames a
            table, the id has two rows, and the higher version counts.
        nodes: By node id: one row per disk, old disks included (`current_nodes` leaves those out).
        jobs: By job id.
        settings: By name.
        streams: By table id and label.
        scaling: Rows of auto scaling, by name.
    """

    __slots__ = (
        "_by_kind",
        "_by_table",
        "_groups",
        "_newest",
        "_partitions",
        "_rows",
        "_table_rows",
        "jobs",
        "nodes",
        "scaling",
        "settings",
        "streams",
        "tables",
        "tables_by_id",
    )

    def __init__(self) -> None:
        self._by_kind: dict[type, dict[str, Any]] = {}
        self.tables = self._of_kind(TableRow)
        self.tables_by_id: dict[int, TableRow] = {}
        self.nodes = self._of_kind(NodeRow)
        self.jobs = self._of_kind(JobRow)
        self.settings = self._of_kind(SettingRow)
        self.streams: dict[tuple[int, str], StreamRow] = {}
        self.scaling = self._of_kind(ScalingRow)
        self._rows: dict[bytes, Row] = {}
        self._table_rows: dict[int, tuple[TableRow, ...]] = {}  # by table id
        self._groups: dict[int, PartitionRow] = {}
        self._by_table: dict[int, dict[int, PartitionRow]] = {}  # by table id and group
        # By table id and index. A list is made when it is asked for, so that many changes cost one sorting.
        self._partitions: dict[int, dict[int, PartitionList]] = {}
        self._newest: dict[str, NodeRow] | None = None  # made when it is asked for

    def copy(self) -> "CatalogView":
        """Return a view that later changes leave as it is. Another thread may read it."""
        view = CatalogView()
        for kind, rows in self._by_kind.items():
            view._of_kind(kind).update(rows)
        view.tables_by_id.update(self.tables_by_id)
        view.streams.update(self.streams)
        view._rows.update(self._rows)
        view._table_rows.update(self._table_rows)
        view._groups.update(self._groups)
        view._by_table.update((table, dict(rows)) for table, rows in self._by_table.items())
        return view

    def rows(self, row_type: type[RowT]) -> Mapping[str, RowT]:
        """Return all rows of a kind by sort key. The mapping follows later changes, so a caller may hold on to it.

        Raises:
            KeyError: The class is not listed as a kind of row.
        """
        return self._of_kind(row_type)

    def _of_kind(self, row_type: type[RowT]) -> dict[str, RowT]:
        return self._by_kind.setdefault(kind_of(row_type).row_type, {})

    def row(self, key: bytes) -> Row | None:
        """The row with a keyspace key."""
        return self._rows.get(key)

    def partitions(self, table_id: int, index: int = 0) -> PartitionList:
        """The partitions of a table, or of one of its global indexes; empty while none is known."""
        lists = self._partitions.get(table_id)
        if lists is None:
            by_index: dict[int, list[PartitionRow]] = {}
            for row in self.table_groups(table_id):
                by_index.setdefault(row.index, []).append(row)
            lists = {number: PartitionList(rows) for number, rows in by_index.items()}
            if lists:
                self._partitions[table_id] = lists
        return lists.get(index, _NO_PARTITIONS)

    def table_groups(self, table_id: int) -> Collection[PartitionRow]:
        """All partitions of a table and of its global indexes, in no order."""
        return self._by_table.get(table_id, {}).values()

    def has_whole(self, table_id: int, index: int = 0) -> bool:
        """Whether the partitions known of a table, or of one of its global indexes, are all there are."""
        return self.partitions(table_id, index).is_whole(*table_range(table_id, index))

    def group(self, group: int) -> PartitionRow | None:
        """The partition that a group serves."""
        return self._groups.get(group)

    def groups(self) -> Collection[PartitionRow]:
        """All partitions of all tables."""
        return self._groups.values()

    @property
    def cluster_version(self) -> int:
        """The version that every process of the cluster knows (`catalog.cluster_version`)."""
        return version_in(self.settings.get(SETTING))

    def is_at_least(self, version: Version) -> bool:
        """Whether every process of the cluster can read what came with this version."""
        return self.cluster_version >= version

    def current_nodes(self) -> list[NodeRow]:
        """One row per node name: its newest disk. Sorted by name."""
        return list(self._newest_disks().values())

    def current_node(self, name: str) -> NodeRow | None:
        """The newest disk of the node with this name."""
        return self._newest_disks().get(name)

    def _newest_disks(self) -> dict[str, NodeRow]:
        if self._newest is None:
            disks = sorted(self.nodes.values(), key=attrgetter("name", "started_ms", "node_id"))
            self._newest = {node.name: node for node in disks}
        return self._newest

    def addresses(self, partition: PartitionRow) -> list[ReplicaAddress]:
        """Where a partition's replicas are; without those whose disk never registered."""
        found = []
        for replica in partition.replicas:
            node = self.nodes.get(replica.node_id)
            if node is not None:
                found.append(
                    ReplicaAddress(replica.replica_id, node.node_id, node.address, node.az)
                )
        return found

    def groups_affected(
        self, changes: Iterable[RowChange]
    ) -> tuple[dict[int, Sequence[ReplicaAddress]], set[int]]:
        """Return the addresses of the groups that applied changes concern, and the groups that they removed."""
        moved_nodes: set[str] = set()
        groups: dict[int, Sequence[ReplicaAddress]] = {}
        removed: set[int] = set()
        for change in changes:
            row = change.new if change.new is not None else change.old
            if isinstance(row, PartitionRow):
                if change.new is None:
                    removed.add(row.group)
                else:
                    groups[row.group] = self.addresses(row)
            elif isinstance(row, NodeRow):
                moved_nodes.add(row.node_id)
        if moved_nodes:
            for partition in self.groups():
                for replica in partition.replicas:
                    if replica.node_id in moved_nodes:
                        groups[partition.group] = self.addresses(partition)
                        break
        return groups, removed

    def apply(self, key: bytes, row: Row | None) -> RowChange | None:
        """Take a row (None: it is gone) as the newest known; None if it says nothing new."""
        old = self._rows.get(key)
        if old is row or old == row or (row is not None and old is not None and is_older(row, old)):
            return None
        if old is not None:
            self._drop(key, old)
        if row is not None:
            self._keep(key, row)
        return RowChange(key, old, row)

    def apply_removal(self, key: bytes, removed: Row | None) -> RowChange | None:
        """Take note that a row was removed, `removed` as it was then; a newer row under the key stays."""
        old = self._rows.get(key)
        if old is None or (removed is not None and is_older(removed, old)):
            return None
        return self.apply(key, None)

    def apply_split(self, group: int, child: Child) -> list[RowChange | None]:
        """Take note that a partition has split off this child, unless that is known."""
        row = self.group(group)
        if row is None or row.epoch >= child.epoch or row.end != child.end:
            return []
        lower = replace(row, end=child.start, epoch=child.epoch, version=row.version + 1)
        changes = [self.apply(row_key(lower), lower)]
        if self.group(child.group) is None:
            upper = PartitionRow(
                child.group,
                row.table_id,
                child.start,
                child.end,
                child.epoch,
                tuple(ReplicaRow(replica_id, node_id) for replica_id, node_id in child.replicas),
                parents=(group,),
            )
            changes.append(self.apply(row_key(upper), upper))
        return changes

    def apply_unreadable(self, key: bytes, is_removed: bool) -> RowChange | None:
        """Take note of a change whose row is damaged or for newer releases (see `RowKind.grants_access`)."""
        old = self._rows.get(key)
        if old is not None and (is_removed or kind_of(type(old)).grants_access):
            return self.apply(key, None)
        return None

    def set_back(self, rows: Mapping[bytes, Row]) -> list[RowChange | None]:
        """Take those of a recovered catalog's rows, by key, of which a later version is known: that one is lost."""
        changes: list[RowChange | None] = []
        for key, row in rows.items():
            known = self._rows.get(key)
            if known is not None and is_older(row, known):
                self._drop(key, known)
                self._keep(key, row)
                changes.append(RowChange(key, known, row))
        return changes

    def keep_only(self, keys: Collection[bytes]) -> list[RowChange | None]:
        """Take note that there are no rows but under these keys."""
        return [self.apply(key, None) for key in list(self._rows) if key not in keys]

    def _keep(self, key: bytes, row: Row) -> None:
        self._rows[key] = row
        self._of_kind(type(row))[kind_of(type(row)).sort_key(row)] = row
        # These kinds are also looked up by something other than their sort key.
        match row:
            case TableDescription():
                self._index_table(row.table_id, (*self._table_rows.get(row.table_id, ()), row))
            case PartitionRow():
                self._groups[row.group] = row
                self._by_table.setdefault(row.table_id, {})[row.group] = row
                self._partitions.pop(row.table_id, None)
            case StreamRow():
                self.streams[row.table_id, row.label] = row
            case NodeRow():
                self._newest = None
            case _:
                pass

    def _index_table(self, table_id: int, rows: tuple[TableRow, ...]) -> None:
        if rows:
            self._table_rows[table_id] = rows
            self.tables_by_id[table_id] = max(rows, key=attrgetter("version"))
        else:
            del self._table_rows[table_id], self.tables_by_id[table_id]

    def _drop(self, key: bytes, row: Row) -> None:
        del self._rows[key]
        del self._of_kind(type(row))[kind_of(type(row)).sort_key(row)]
        match row:
            case TableDescription():
                others = (each for each in self._table_rows[row.table_id] if each is not row)
                self._index_table(row.table_id, tuple(others))
            case PartitionRow():
                del self._groups[row.group]
                del self._by_table[row.table_id][row.group]
                if not self._by_table[row.table_id]:
                    del self._by_table[row.table_id]
                self._partitions.pop(row.table_id, None)
            case StreamRow():
                del self.streams[row.table_id, row.label]
            case NodeRow():
                self._newest = None
            case _:
                pass


def removed_partitions(known: Iterable[PartitionRow], found: Iterable[Row]) -> list[PartitionRow]:
    """Return those of the partitions known before a read of the catalog that its rows prove to be gone.

    A missing row proves nothing of a child that its parent has reported, while the catalog still gives the child's
    keys to the parent. Dropping the child would leave these keys without a partition.
    """
    ends = {row.group: row.end for row in found if isinstance(row, PartitionRow)}
    return [
        row
        for row in known
        if row.group not in ends
        and not any(ends.get(parent, b"") > row.start for parent in row.parents)
    ]


def is_older(row: Row, known: Row) -> bool:
    """Whether `row` is an earlier state of `known`: of an earlier table of that name, or a lower version."""
    if isinstance(row, TableDescription) and isinstance(known, TableDescription):
        return (row.table_id, row.version) < (known.table_id, known.version)
    return row.version < known.version
