"""Finds the key attributes of keyspace keys by reading their items, for people who look at a cluster.

The reads count as no load, so looking at a hot key does not keep it hot.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from catalog.erasures.hot_keys import ErasedHotKeys
from catalog.erasures.rows import ErasureRow
from catalog.rows import CATALOG_GROUP, CATALOG_SCHEMA, SYSTEM_TABLE_ID
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import Item, decode_item
from datamodel.items.key_encoding import ITEMS_PART, hashed_part, index_of_key, table_id_of
from datamodel.limits import PARTITION_KEY_SIZE_BYTES_MAX
from proto.wire.messages import Answer, Page, Query
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.table_client import TableClient

TIMEOUT_S: Final = 2.0
READS_MAX: Final = 32
"""Maximum number of reads that one call has in flight. The others wait."""
_BEHIND_HASH: Final = b"\xff" * (PARTITION_KEY_SIZE_BYTES_MAX + 1)
"""Above all that can follow the hash in a key."""


class _NotRead(Exception):
    """A partition does not answer, or its table is locked or gone."""


class KeyNames(NamedTuple):
    """The names of the key attributes of a table or a global index."""

    partition: Sequence[str]
    all: Sequence[str]


def key_names(table: TableDescription, index: int) -> KeyNames:
    """Return the names for a table, or for its global index of this number; none for an index that is gone."""
    if not index:
        return KeyNames(table.key_schema.names[:1], table.key_schema.names)
    for each in table.global_indexes:
        if each.number == index:
            return KeyNames([name for name, _ in each.partition_keys], each.key_names)
    return KeyNames((), ())


def only(attributes: Item, names: Sequence[str]) -> Item:
    """Return those of the attributes that have these names, in the order of the names."""
    return {name: attributes[name] for name in names if name in attributes}


def texts_of(attributes: Item) -> list[tuple[str, str]]:
    """Return the name of each key attribute with its value as text."""
    return [(name, str(text)) for name, value in attributes.items() for text in value.values()]


class KeyReader:
    """Reads the attributes of keys of any table or index of one cluster."""

    def __init__(self, catalog: CatalogClient, client: GroupClient) -> None:
        self._catalog, self._client, self._view = catalog, client, catalog.view

    async def attributes(
        self,
        keys: Iterable[bytes],
        known: Mapping[bytes, Item] | None = None,
        *,
        strong: bool = False,
    ) -> dict[bytes, Item]:
        """Return the key attributes of each key, in the order of the key.

        A key without an item gets the partition key of another item of its collection. If there is none, or no
        partition answers in time, or the table is locked, it gets no attributes.

        Args:
            keys: Keyspace keys.
            known: Attributes that requests have told. These keys are not read, unless an erasure has taken them:
                then only an item that was written again may name them.
            strong: Whether the leaders are asked.
        """
        turns, told = asyncio.Semaphore(READS_MAX), self._unerased(known or {})

        async def find(key: bytes) -> tuple[bytes, Item]:
            names = self._names(key)
            if not names.all or key in told:
                return key, only(told.get(key, {}), names.all)
            hashed = hashed_part(key)
            async with turns:
                try:
                    found = await self._first(key, key + b"\0", names.all, strong)
                    return key, found or await self._first(
                        hashed, hashed + _BEHIND_HASH, names.partition, strong
                    )
                except _NotRead:
                    return key, {}

        return dict(await asyncio.gather(*map(find, dict.fromkeys(keys))))

    def _unerased(self, told: Mapping[bytes, Item]) -> dict[bytes, Item]:
        tables, rows = self._view.tables_by_id, self._view.rows(ErasureRow).values()
        erased = {
            each: ErasedHotKeys(rows, tables[each])
            for each in tables.keys() & map(table_id_of, told)
        }
        return {
            key: item
            for key, item in told.items()
            if table_id_of(key) not in erased or not erased[table_id_of(key)].takes(texts_of(item))
        }

    def _names(self, key: bytes) -> KeyNames:
        table_id = table_id_of(key)
        if table_id == SYSTEM_TABLE_ID:
            return KeyNames(CATALOG_SCHEMA.names[:1], CATALOG_SCHEMA.names)
        table = self._view.tables_by_id.get(table_id)
        if table is None or key_refusal(self._view, table_id):
            return KeyNames((), ())
        return key_names(table, index_of_key(key))

    async def _first(self, start: bytes, end: bytes, names: Sequence[str], strong: bool) -> Item:
        """Return these attributes of the first item in a range, which may span partitions."""
        table = self._view.tables_by_id.get(table_id_of(start))
        has_parts = table is not None and not index_of_key(start) and table.local_indexes
        placeholders = {f"#{place}": name for place, name in enumerate(names)}

        def query(group: int, stop: bytes) -> Query:
            return Query(
                0,
                group,
                start,
                min(stop, end),
                strong,
                limit=1,
                projection=",".join(placeholders),
                names=placeholders,
                part=ITEMS_PART if has_parts else -1,
                passes_fence=True,
            )

        page: Answer | None = None
        if table_id_of(start) == SYSTEM_TABLE_ID:  # the catalog, which never splits
            page = await self._client.request(query(CATALOG_GROUP, end), TIMEOUT_S, strong)
        elif table is not None:
            client = TableClient(self._catalog, self._client, table, _NotRead, TIMEOUT_S)
            while start < end:
                page, row = await client.ask(start, lambda row: query(row.group, row.end), Page)
                start = end if page.items else row.end
        return only(decode_item(page.items), names) if isinstance(page, Page) and page.items else {}
