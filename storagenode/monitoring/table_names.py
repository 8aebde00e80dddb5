"""The names of tables whose partitions a storage node has, for its log; and the id of the history's table.

A node that is a client of its own cluster has a copy of the catalog; one that is not may hold a replica of it.
"""

from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from typing import Final

from catalog.rows import CATALOG_GROUP, CATALOG_SCHEMA, SYSTEM_TABLE_ID
from catalog.stored_rows import named_key
from catalog.tables.system_tables import HISTORY_TABLE
from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import Corruption, MalformedItem
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import collection_range
from datamodel.items.stored_items import open_record
from raft.group import GroupId
from runtime.cluster.catalog_view import CatalogView
from storagenode.engines.engine import DATA, Engine
from storagenode.node import Node
from storagenode.replicas.failures import DAMAGE

TABLES_MAX: Final = 2_000
"""Maximum tables that are searched for a name that is not known yet: some milliseconds."""
_START, _END = collection_range(SYSTEM_TABLE_ID, CATALOG_SCHEMA, {"S": "table"})
_HISTORY_ROW: Final = named_key(TableDescription, HISTORY_TABLE)


class TableNames:
    """Looks names up by group, or by table id; see `runtime.cluster.table_names`."""

    def __init__(self, node: Node, engine: Engine, view: Callable[[], CatalogView | None]) -> None:
        """Create a node's lookup of table names.

        Args:
            node: The node that has the replicas.
            engine: Where it may have the catalog.
            view: Its copy of the catalog, if there is one by now.
        """
        self._node = node
        self._engine = engine
        self._view = view
        self._known: dict[int, str] = {}

    def __call__(self, group: int, table_id: int | None) -> str | None:
        """Return the table's name; None if it cannot be determined."""
        if table_id is None:
            replica = self._node.replicas.get(GroupId(group))
            if replica is None:
                return None
            table_id = replica.table_id
        name = self._known.get(table_id) or self._find(table_id)
        if name is not None:
            if len(self._known) >= TABLES_MAX:
                self._known.clear()
            self._known[table_id] = name
        return name

    def history_table_id(self) -> int | None:
        """Return the id of the history's table; None if there is none, or it cannot be determined."""
        if (view := self._view()) is not None:
            table = view.tables.get(HISTORY_TABLE)
            return None if table is None else table.table_id
        # Whoever needs the catalog itself will find out.
        with suppress(*DAMAGE, MalformedItem):
            if (record := self._engine.get(DATA + _HISTORY_ROW)) is not None:
                return int(decode_item(open_record(record))["table_id"]["N"])
        return None

    def _find(self, table_id: int) -> str | None:
        view = self._view()
        table = None if view is None else view.tables_by_id.get(table_id)
        if table is not None:
            return table.name
        if CATALOG_GROUP not in self._node.replicas:
            return None
        mark = b'"table_id":{"N":"%d"}' % table_id
        try:
            rows = islice(self._engine.iterate(DATA + _START, DATA + _END), TABLES_MAX)
            for _, record in rows:
                with suppress(Corruption, MalformedItem):  # one bad row does not hide the others
                    body = open_record(record)
                    if mark in body:
                        return str(decode_item(body)["sk"]["S"])
        except DAMAGE:
            pass  # whoever needs the catalog itself will find out
        return None
