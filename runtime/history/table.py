"""Records in one of the cluster's own tables, by topic and key. Whoever writes first creates the table.

Requests go straight to the partitions, so they need no permission and are counted nowhere.
"""

from base64 import b64decode, b64encode
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from catalog.tables.system_tables import (
    EXPIRES,
    HISTORY_SCHEMA,
    HISTORY_TABLE,
    SUBJECTS,
    history_table,
    is_system,
)
from datamodel.errors import ConditionalCheckFailedError, ValidationError
from datamodel.items.items import Item, encode_item, item_size
from datamodel.items.key_encoding import encode_key, table_range
from datamodel.limits import ITEM_SIZE_BYTES_MAX
from proto.wire.messages import (
    DELETE,
    PUT,
    Action,
)
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.groups import GroupClient
from runtime.cluster.new_tables import create_system_table
from runtime.cluster.table_client import TableClient

TIMEOUT_S: Final = 4.0
PAGE_BYTES: Final = 256 << 10
"""Size of a page that is read. It is small, so that neither a storage node nor the reader is held up."""

_IS_NOT_NEWER: Final = "attribute_not_exists(version) OR version <= :version"
_HARMLESS: Final = ("ConditionalCheckFailed", ConditionalCheckFailedError.code)


class HistoryUnavailable(Exception):
    """History is switched off, or its table does not answer. A write may have been done in part."""


class Record(NamedTuple):
    """One item of the table.

    Attributes:
        topic: What is read together; up to 2,048 bytes.
        key: Orders the records of a topic; not empty, and up to 1,024 bytes.
        data: Up to about 400 KB.
        expires_s: Unix seconds after which it is deleted; 0: never.
        version: A record never replaces one with a higher version.
    """

    topic: str
    key: str
    data: bytes
    expires_s: float
    version: int = 0


def time_key(unix_s: float) -> str:
    """A key, or the beginning of one, that sorts by time to the millisecond."""
    return f"{min(max(int(unix_s * 1000), 0), 10**14 - 1):014d}"


class HistoryTable:
    """The table, for one process. Every method raises `HistoryUnavailable` if it cannot be used."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: GroupClient,
        wall_clock: Callable[[], float],
        *,
        is_kept: bool,
        name: str = HISTORY_TABLE,
    ) -> None:
        """Create it. Unless history `is_kept`, existing records can still be read, and nothing can be written."""
        self._catalog = catalog
        self._client = client
        self._wall_clock = wall_clock
        self._is_kept = is_kept
        self._name, self._subject = name, SUBJECTS[name]

    @property
    def table_id(self) -> int | None:
        """The table's id; None until this process knows that it serves."""
        table = self._catalog.view.tables.get(self._name)
        is_there = table is not None and is_system(table) and table.serves_items
        return table.table_id if table is not None and is_there else None

    @property
    def created_s(self) -> float | None:
        """Since when there is history, in Unix seconds; None if there is none."""
        if self.table_id is None:
            return None
        return self._catalog.view.tables[self._name].created_ms / 1000

    async def write(self, records: Sequence[Record]) -> None:
        """Store records durably. Writing them again changes nothing.

        Raises:
            ValidationError: A record is too large; nothing was written.
        """
        if not records:
            return
        if not self._is_kept:
            raise HistoryUnavailable("history is switched off (--history-days 0)")
        table_id = self.table_id or await self._create()
        ordered = sorted(records, key=lambda record: record.version)
        await self._send({(put := _put(table_id, each)).key: put for each in ordered})

    async def delete(self, topic: str, keys: Sequence[str]) -> None:
        """Remove records; those that are not there count as removed."""
        await self.delete_all([(topic, key) for key in keys])

    async def delete_all(self, places: Sequence[tuple[str, str]]) -> None:
        """Remove records given as pairs of topic and key; missing ones count as removed."""
        table_id = await self._find()
        if table_id is None:
            return
        actions = {}
        for topic, key in places:
            item = _key_item(topic, key)
            encoded = encode_key(table_id, HISTORY_SCHEMA, item)
            actions[encoded] = Action(DELETE, encoded, encode_item(item))
        await self._send(actions)

    async def read(
        self,
        topic: str,
        first_key: str = "",
        end_key: str = "",
        newest_first: bool = False,
        limit: int = 0,
    ) -> list[Record]:
        """The records of a topic from `first_key` on and before `end_key`, as committed now.

        An empty key sets no bound, and neither does a `limit` of 0. Expired records are left out.
        """
        found: list[Record] = []
        async for page in self.pages(topic, first_key, end_key, newest_first, limit):
            found += page
            if limit and len(found) >= limit:
                return found[:limit]
        return found

    async def pages(
        self,
        topic: str,
        first_key: str = "",
        end_key: str = "",
        newest_first: bool = False,
        limit: int = 0,
    ) -> AsyncIterator[list[Record]]:
        """Yield the records that `read` would return, in pages of at most `limit` records."""
        table_id = await self._find()
        if table_id is None:
            return
        prefix = encode_key(table_id, HISTORY_SCHEMA, _key_item(topic, ""))
        start, end = prefix + first_key.encode(), prefix + (end_key.encode() or b"\xff")
        async for records in self._pages(start, end, newest_first, limit):
            now_s = self._wall_clock()
            yield [each for each in records if not 0 < each.expires_s < now_s]

    async def walk(self) -> AsyncIterator[list[Record]]:
        """All records in pages, expired ones too."""
        if (table_id := await self._find()) is not None:
            async for records in self._pages(*table_range(table_id), False, 0):
                yield records

    async def _pages(
        self, start: bytes, end: bytes, reverse: bool, limit: int
    ) -> AsyncIterator[list[Record]]:
        table = self._table()
        while start < end:
            bodies, start, end = await table.page(start, end, PAGE_BYTES, limit, reverse=reverse)
            yield [_record(msgspec.json.decode(body)) for body in bodies]

    async def _send(self, actions: dict[bytes, Action]) -> None:
        for reason in await self._table().write(list(actions.values())):
            if reason.code not in _HARMLESS:
                raise HistoryUnavailable(f"a record was refused: {reason.message}")

    def _table(self) -> TableClient:
        """Return a client of the table, whose id the caller has just found."""
        table = self._catalog.view.tables[self._name]
        return TableClient(self._catalog, self._client, table, HistoryUnavailable, TIMEOUT_S)

    async def _find(self) -> int | None:
        """Look the table up in the stored catalog: another process may have just created it."""
        if self.table_id is None:
            try:
                await self._catalog.refresh_table(self._name)
            except CatalogUnavailable as error:
                raise HistoryUnavailable(str(error)) from error
        return self.table_id

    async def _create(self) -> int:
        catalog = self._catalog
        describe, seed = partial(history_table, name=self._name), self._client.next_request_id()
        try:
            existing = await create_system_table(catalog, describe, seed, self._wall_clock())
        except CatalogUnavailable as error:
            raise HistoryUnavailable(str(error)) from error
        if existing is not None and not is_system(existing):
            raise HistoryUnavailable(f"a client's table has the name {self._name}")
        await catalog.wait_for(lambda _: self.table_id is not None, TIMEOUT_S)
        if self.table_id is None:
            raise HistoryUnavailable(f"the table of {self._subject} is being created")
        return self.table_id


def _key_item(topic: str, key: str) -> Item:
    return {"topic": {"S": topic}, "key": {"S": key}}


def _put(table_id: int, record: Record) -> Action:
    version = {"N": str(record.version)}
    item = _key_item(record.topic, record.key)
    item |= {"data": {"B": b64encode(record.data).decode()}, "version": version}
    if record.expires_s:
        item[EXPIRES] = {"N": str(int(record.expires_s))}
    size = item_size(item)
    if size > ITEM_SIZE_BYTES_MAX:
        raise ValidationError("The record is too large to be kept")
    key = encode_key(table_id, HISTORY_SCHEMA, item)
    values = encode_item({":version": version})
    return Action(PUT, key, encode_item(item), size, _IS_NOT_NEWER, values=values)


def _record(item: dict[str, dict[str, Any]]) -> Record:
    return Record(
        item["topic"]["S"],
        item["key"]["S"],
        b64decode(item["data"]["B"]),
        int(item[EXPIRES]["N"]) if EXPIRES in item else 0,
        int(item["version"]["N"]),
    )
