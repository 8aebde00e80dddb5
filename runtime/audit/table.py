"""Keeps the audit trail in a table of the cluster.

An item has `pk` (the day in UTC), `sk` (the time in microseconds and the event's id), `event` (the JSON) and
`expires` (for time to live). Writes go straight to the partitions, so they need no permission and cause no events.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import Item, decode_item, encode_item, normalise_item
from datamodel.items.key_encoding import KeySchema, encode_key
from proto.wire.messages import PUT, Action
from runtime.audit.trail import Entry
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient
from runtime.cluster.table_client import TableClient

RETENTION_S: Final = 90 * 86_400
"""How long after an event its `expires` is. It has an effect only if the table's time to live names it."""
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
        """Store entries, also while the table is locked. Writing one again changes nothing."""
        table, actions = self._table(), {}
        for entry in entries:
            item, size = normalise_item(
                {
                    **_key(entry.time_s, entry.event_id),
                    "event": {"S": entry.line.decode().rstrip()},
                    "expires": {"N": str(int(entry.time_s) + RETENTION_S)},
                }
            )
            key = encode_key(table.table_id, table.key_schema, item)
            actions[key] = Action(PUT, key, encode_item(item), size)
        # Whoever can disable the table's key must not be able to stop the trail.
        refused = await self._client_of(table).write(list(actions.values()), even_if_locked=True)
        if refused:
            raise OSError(f"table {self._name} refuses an event: {refused[0].code}")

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
                bodies, start, end = await self._client_of(table).page(start, end, PAGE_BYTES)
                if bodies:
                    yield [decode_item(each).get("event", {}).get("S", "") for each in bodies]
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
                bodies, start, end = await self._client_of(table).page(
                    start, end, PAGE_BYTES, reverse=True
                )
                for item in map(decode_item, bodies):
                    place = f"{item['pk']['S']} {item['sk']['S']}"
                    yield place, item.get("event", {}).get("S", "").encode()
            day_s, last = day_s - _DAY_S, ""

    def _client_of(self, table: TableDescription) -> TableClient:
        return TableClient(self._catalog, self._client, table, OSError)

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
