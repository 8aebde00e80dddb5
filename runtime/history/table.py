"""Records in one of the cluster's own tables, by topic and key. Whoever writes first creates the table.

Requests go straight to the partitions, so they need no permission and are counted nowhere.
"""

import asyncio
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
    Answer,
    Page,
    Query,
    Write,
    Written,
    WrongPartition,
)
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.groups import GroupClient, GroupRequest
from runtime.cluster.new_tables import create_system_table

TIMEOUT_S: Final = 4.0
WRITE_RECORDS_MAX: Final = 100
WRITE_BYTES_MAX: Final = 512 << 10
PAGE_BYTES: Final = 256 << 10
"""Size of a page that is read. It is small, so that neither a storage node nor the reader is held up."""
ATTEMPTS: Final = 4
RETRY_S: Final = 0.1

_IS_NOT_NEWER: Final = "attribute_not_exists(version) OR version <= :version"
_HARMLESS: Final = ("None", "ConditionalCheckFailed", ConditionalCheckFailedError.code)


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
        await self._send({(put := _put(table_id, each)).key: put for each in ordered}, table_id)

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
        await self._send(actions, table_id)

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
        while start < end:
            records, start, end = await self._page(table_id, start, end, newest_first, limit)
            now_s = self._wall_clock()
            yield [each for each in records if not 0 < each.expires_s < now_s]

    async def walk(self) -> AsyncIterator[list[Record]]:
        """All records in pages, expired ones too."""
        table_id = await self._find()
        if table_id is None:
            return
        start, end = table_range(table_id)
        while start < end:
            records, start, end = await self._page(table_id, start, end, False, 0)
            yield records

    async def _page(
        self, table_id: int, start: bytes, end: bytes, is_reversed: bool, limit: int
    ) -> tuple[list[Record], bytes, bytes]:
        """The first records of a range, or its last ones, and the range that is left."""
        for attempt in range(ATTEMPTS):
            partitions = self._catalog.view.partitions(table_id)
            if is_reversed:
                partition = next((p for p in partitions.rows if p.start < end <= p.end), None)
            else:
                partition = partitions.find(start)
            if partition is not None:
                low, high = max(start, partition.start), min(end, partition.end)
                query = Query(0, partition.group, low, high, True, is_reversed, limit, PAGE_BYTES)
                page = await self._ask(query)
                if isinstance(page, Page):
                    records = [_record(item) for item in msgspec.json.decode(b"[%b]" % page.items)]
                    if page.last is not None:
                        low = encode_key(table_id, HISTORY_SCHEMA, msgspec.json.decode(page.last))
                        high = low + b"\0"
                    return (records, start, low) if is_reversed else (records, high, end)
            await self._refresh(attempt)
        raise HistoryUnavailable(f"a partition of {self._subject} is not known")

    async def _send(self, actions: dict[bytes, Action], table_id: int) -> None:
        left = list(actions.values())
        for attempt in range(ATTEMPTS):
            partitions = self._catalog.view.partitions(table_id)
            by_group: dict[int | None, list[Action]] = {}
            for action in left:
                partition = partitions.find(action.key)
                by_group.setdefault(None if partition is None else partition.group, []).append(
                    action
                )
            left = by_group.pop(None, [])
            for group, of_group in by_group.items():
                assert group is not None
                for piece in _pieces(of_group):
                    write = Write(0, group, self._client.next_request_id(), piece, each=True)
                    answer = await self._ask(write)
                    if not isinstance(answer, Written):
                        left += piece
                    elif refused := [r for r in answer.reasons if r.code not in _HARMLESS]:
                        raise HistoryUnavailable(f"a record was refused: {refused[0].message}")
            if not left:
                return
            await self._refresh(attempt)
        raise HistoryUnavailable(f"a partition of {self._subject} is not known")

    async def _ask(self, request: GroupRequest) -> Answer:
        answer = await self._client.request(request, TIMEOUT_S)
        if not isinstance(answer, Page | Written | WrongPartition):
            raise HistoryUnavailable(f"a partition of {self._subject} says {type(answer).__name__}")
        return answer

    async def _refresh(self, attempt: int) -> None:
        await asyncio.sleep(attempt * RETRY_S)
        try:
            await self._catalog.refresh_table(self._name)
        except CatalogUnavailable as error:
            raise HistoryUnavailable(str(error)) from error

    async def _find(self) -> int | None:
        """Look the table up in the stored catalog: another process may have just created it."""
        if self.table_id is None:
            await self._refresh(0)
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


def _pieces(actions: Sequence[Action]) -> list[list[Action]]:
    pieces: list[list[Action]] = [[]]
    size = 0
    for action in actions:
        size += action.size
        if pieces[-1] and (size > WRITE_BYTES_MAX or len(pieces[-1]) >= WRITE_RECORDS_MAX):
            pieces.append([])
            size = action.size
        pieces[-1].append(action)
    return pieces
