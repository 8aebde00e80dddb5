"""Reads one of the two tables, strongly and at a set pace: all of it, a sample, or the items with given keys."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, keys_of
from cli.client.endpoints import Endpoint, Refused
from cli.client.pacing import SAVED_UNITS, Pace, default_units, read_units_of
from cli.client.scanning import Scan
from cli.client.tables import describe
from cli.client.writing import is_of_an_item
from cli.copying.comparing.canonical import NoItem, canonical_item, key_of, quick_digest
from datamodel.items.items import Item

BATCH_KEYS: Final = 100
"""The most that BatchGetItem takes."""
_decode_item: Final = msgspec.json.Decoder(dict[str, dict[str, Any]]).decode
_NO_ITEM: Final = (NoItem, msgspec.MsgspecError, UnicodeError, RecursionError)


class _Unprocessed(msgspec.Struct, rename="pascal"):
    keys: list[msgspec.Raw] = []


class _Batch(msgspec.Struct, rename="pascal"):
    responses: dict[str, list[msgspec.Raw]]
    unprocessed_keys: dict[str, _Unprocessed] | None = None


class Table:
    """A table at one endpoint. Threads can share it. All methods raise `CommandFailed` or `Stopped`.

    Items are canonical, and keys are the JSON of `canonical.key_of`.

    Attributes:
        description: What DescribeTable said at the start.
        keys: The types of the key attributes by their names.
        default_units: The read units a second that `is_sparing` has chosen; None if it has not.
        refused: The endpoint's reasons by the keys that it has refused to read.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        name: str,
        rate: int | None = None,
        read_units: int | None = None,
        *,
        is_sparing: bool = False,
    ) -> None:
        """Describe the table. The other arguments are those of `comparison.Options`."""
        description = describe(endpoint, name)
        if description is None:
            raise CommandFailed(f"there is no table {name} at {endpoint.url}")
        self.endpoint = endpoint
        self.name = name
        self.default_units: int | None = None
        if is_sparing and read_units is None:
            read_units = self.default_units = default_units(description, "Read")
        self.pace = Pace(endpoint, rate, read_units, SAVED_UNITS if self.default_units else 0)
        self.description = description
        self.keys = keys_of(description)
        self.refused: dict[bytes, str] = {}
        self._key_names = list(self.keys)

    def scan(
        self, segment: int, segments: int, threads: int, items_max: int | None = None
    ) -> Iterator[Iterator[tuple[bytes, bytes]]]:
        """Yield the keys and digests of each page that `texts` yields."""
        for page in self.texts(segment, segments, threads, items_max):
            yield map(self._digested, page)

    def texts(
        self, segment: int, segments: int, threads: int, items_max: int | None = None
    ) -> Iterator[list[msgspec.Raw]]:
        """Yield the pages of one segment, or its first `items_max` items. `threads` scan at the same time."""
        request = {"TableName": self.name, "ConsistentRead": True}
        table_id = self.description.get("TableId", "")
        scan = Scan(self.endpoint, table_id, request, self.pace, segments, threads)
        for page in scan.pages(segment, items_max=items_max):
            yield page.items

    def get(self, keys: Sequence[bytes]) -> Iterator[tuple[bytes, Item, int]]:
        """Yield key, item and read units for each of up to `BATCH_KEYS` distinct keys that has an item.

        Servers differ in what they take for a key, and one that is refused has no item.
        """
        left = [msgspec.Raw(key) for key in keys if key not in self.refused]
        pauses = self.endpoint.pauses()
        while left:
            request = {"RequestItems": {self.name: {"Keys": left, "ConsistentRead": True}}}
            try:
                answer: _Batch = self.endpoint.call("BatchGetItem", request, _Batch)
            except Refused as refusal:
                if not is_of_an_item(refusal):
                    raise
                if len(left) == 1:
                    self.refused[self._keyed(left[0])[0]] = refusal.reason
                else:  # the error does not say which
                    for half in (left[::2], left[1::2]):
                        yield from self.get(list(map(bytes, half)))
                return
            items = [each for part in answer.responses.values() for each in part]
            yield from ((*self._keyed(each), read_units_of(len(each))) for each in items)
            asked = len(left)
            left = [key for part in (answer.unprocessed_keys or {}).values() for key in part.keys]
            absent = asked - len(left) - len(items)
            self.pace.pay(
                asked - len(left), absent + sum(read_units_of(len(each)) for each in items)
            )
            if len(left) < asked:
                pauses = self.endpoint.pauses()
            if left:
                pauses.wait(f"{self.endpoint.url} leaves all reads of {self.name} unprocessed")

    def get_one(self, key: bytes) -> Item | None:
        """Return the item with a key; None if there is none."""
        found = [item for _, item, _ in self.get([key])]
        return found[0] if found else None

    def key_of(self, key: Members) -> bytes:
        """Return the canonical form of a decoded key."""
        return self._keyed(msgspec.Raw(msgspec.json.encode(key)))[0]

    def _keyed(self, text: msgspec.Raw) -> tuple[bytes, Item]:
        try:
            item = canonical_item(msgspec.json.decode(text))
            return key_of(item, self._key_names), item
        except _NO_ITEM:
            raise self._no_item() from None

    def _digested(self, text: msgspec.Raw) -> tuple[bytes, bytes]:
        try:
            item, digest = quick_digest(_decode_item(text))
            return key_of(item, self._key_names), digest
        except _NO_ITEM:
            raise self._no_item() from None

    def _no_item(self) -> CommandFailed:
        return CommandFailed(
            f"{self.name} at {self.endpoint.url} has an item that is not in DynamoDB's JSON, or lacks its key"
        )
