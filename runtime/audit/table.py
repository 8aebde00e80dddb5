"""Keeps the audit trail in a table of the cluster.

An item has `pk` (the day in UTC), `sk` (the time in microseconds and the event's id), `event` (the JSON) and
`expires` (for time to live). Writes go straight to the partitions, so they need no permission and cause no events.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

import msgspec

from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import Item, encode_item, normalise_item
from datamodel.items.key_encoding import KeySchema, encode_key
from proto.wire.messages import PUT, Action, Page, Query, Write, Written
from runtime.audit.trail import Entry
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient

RETENTION_S: Final = 90 * 86_400
"""How long after an event its `expires` is. It has an effect only if the table's time to live names it."""
WRITE_ITEMS_MAX: Final = 100
TIMEOUT_S: Final = 5.0
PAGE_BYTES: Final = 128 << 10

_DAY_S: Final = 86_400
_SCHEMA: Final = KeySchema("pk", "S", "sk", "S")


def _key(time_s: float, event_id: str = "") -> Item:
    time = datetime.fromtimestamp(time_s, UTC)
    return {"pk": {"S": f"{time:%Y-%m-%d}"}, "sk": {"S": f"{time:%H:%M:%S.%f} {event_id}"}}


class TrailTable:
    """The trail's table. If it is unusable, methods raise `OSError` with a message for the operator."""

    def __init__(self, name: str, catalog: CatalogClient, client: GroupClient) -> None:
        self._name = name
        self._catalog = catalog
        self._client = client

    async def write(self, entries: Sequence[Entry]) -> None:
        """Store entries. Writing one again changes nothing."""
        for first in range(0, len(entries), WRITE_ITEMS_MAX):
            table = self._table()
            by_group: dict[int, list[Action]] = {}
            for entry in entries[first : first + WRITE_ITEMS_MAX]:
                item, size = normalise_item(
                    {
                        **_key(entry.time_s, entry.event_id),
                        "event": {"S": entry.line.decode().rstrip()},
                        "expires": {"N": str(int(entry.time_s) + RETENTION_S)},
                    }
                )
                key = encode_key(table.table_id, table.key_schema, item)
                action = Action(PUT, key, encode_item(item), size)
                by_group.setdefault(self._partition(table, key).group, []).append(action)
            for group, actions in by_group.items():
                write = Write(0, group, self._client.next_request_id(), actions)
                answer = await self._client.request(write, TIMEOUT_S)
                if not isinstance(answer, Written):
                    raise self._failure(answer)

    async def read(self, since_s: float, until_s: float) -> AsyncIterator[list[str]]:
        """Yield pages of the events from `since_s` on and before `until_s`, the oldest first."""
        table = self._table()
        # Events that waited for the table are older than it is.
        since_s = max(since_s, table.created_ms / 1000 - RETENTION_S)
        while since_s < until_s:
            midnight_s = (since_s // _DAY_S + 1) * _DAY_S
            first = _key(since_s)
            last = _key(until_s) if until_s < midnight_s else first | {"sk": {"S": "24"}}
            start, end = (
                encode_key(table.table_id, table.key_schema, key) for key in (first, last)
            )
            while start < end:
                events, start = await self._read_page(table, start, end)
                if events:
                    yield events
            since_s = midnight_s

    async def read_back(self, before: str, latest_s: float) -> AsyncGenerator[tuple[str, bytes]]:
        """Yield events with their places, the newest first: those before a place, or else all up to `latest_s`.

        Raises:
            ValueError: `before` is not a place.
        """
        table = self._table()
        day, _, last = before.partition(" ")
        day_s = datetime.fromisoformat(f"{day}T00:00Z").timestamp() if before else latest_s
        day_s = min(day_s, latest_s)
        # Events that waited for the table are older than it is.
        oldest_s = max(table.created_ms / 1000 - _DAY_S, latest_s - RETENTION_S)
        while day_s // _DAY_S >= oldest_s // _DAY_S:
            start, end = (
                encode_key(table.table_id, table.key_schema, _key(day_s) | {"sk": {"S": bound}})
                for bound in ("0", last or "24")
            )
            while start < end:
                rows = self._catalog.view.partitions(table.table_id)
                partition = next((each for each in rows if each.start < end <= each.end), None)
                if partition is None:
                    raise OSError(f"a partition of table {self._name} is not known yet")
                low = max(start, partition.start)
                query = Query(0, partition.group, low, end, True, True, 0, PAGE_BYTES)
                page = await self._client.request(query, TIMEOUT_S)
                if not isinstance(page, Page):
                    raise self._failure(page)
                for item in msgspec.json.decode(b"[%b]" % page.items):
                    place = f"{item['pk']['S']} {item['sk']['S']}"
                    yield place, item.get("event", {}).get("S", "").encode()
                end = low
                if page.last is not None:
                    end = encode_key(
                        table.table_id, table.key_schema, msgspec.json.decode(page.last)
                    )
            day_s, last = day_s - _DAY_S, ""

    async def _read_page(
        self, table: TableDescription, start: bytes, end: bytes
    ) -> tuple[list[str], bytes]:
        partition = self._partition(table, start)
        end = min(end, partition.end)
        page = await self._client.request(Query(0, partition.group, start, end, True), TIMEOUT_S)
        if not isinstance(page, Page):
            raise self._failure(page)
        items = msgspec.json.decode(b"[%b]" % page.items)
        if page.last is not None:
            end = (
                encode_key(table.table_id, table.key_schema, msgspec.json.decode(page.last)) + b"\0"
            )
        return [item.get("event", {}).get("S", "") for item in items], end

    def _table(self) -> TableDescription:
        table = self._catalog.view.tables.get(self._name)
        if table is None or table.status in ("CREATING", "DELETING"):
            raise OSError(
                f"there is no table {self._name}: create it with the string keys pk and sk"
            )
        if table.is_remote:
            raise OSError(f"table {self._name} is a strong table: make it regional")
        if replace(table.key_schema, secret=b"") != _SCHEMA or table.local_indexes:
            raise OSError(
                f"table {self._name} must have the string keys pk and sk, and no local index"
            )
        return table

    def _partition(self, table: TableDescription, key: bytes) -> PartitionRow:
        partition = self._catalog.view.partitions(table.table_id).find(key)
        if partition is None:
            raise OSError(f"a partition of table {self._name} is not known yet")
        return partition

    def _failure(self, answer: object) -> OSError:
        return OSError(f"a partition of table {self._name} answered {type(answer).__name__}")
