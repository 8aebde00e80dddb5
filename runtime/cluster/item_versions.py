"""Reads the versions of a table's items across its partitions, to compare two regions.

Each region reads its own, and `admin.control.regions.comparing` compares them. Keys are exchanged without the
table's number, which differs between regions. The empty key stands for the table's end.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from catalog.erasures.set_backs import withheld_keys
from catalog.regions import region_number
from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import Item
from datamodel.items.key_encoding import KEYSPACE_SIZE, table_range
from datamodel.items.partial_items import open_item
from proto.replication_pb2 import ItemVersion
from proto.wire.messages import Stats, StatsReply
from proto.wire.region_messages import AskVersions, ItemState, Versions
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient
from runtime.cluster.key_names import KeyReader
from runtime.cluster.table_client import PATIENT_TIMEOUT_S, TIMEOUT_S, TableClient

REST_S_MAX: Final = 0.25
"""The longest pause after a page."""
KEYS_MAX: Final = 500


def without_withheld(table: TableDescription, versions: Iterable[ItemVersion]) -> list[ItemVersion]:
    """Return the versions that other regions may get: not this one's that may be built on erased items."""
    if table.replication is None or not table.replication.withheld:
        return list(versions)
    own, name = region_number(table.replication.region), table.key_schema.partition_name
    keys = withheld_keys(table)

    def until_us(body: bytes) -> int:
        return max(keys.matching(open_item(body, (name,))[name]), default=0)

    return [
        v for v in versions if v.is_deleted or v.region != own or v.timestamp > until_us(v.body)
    ]


class NotReadable(Exception):
    """A partition does not answer. Asking again may help."""


@dataclass(frozen=True, slots=True)
class RangeDigest:
    """The number and digest of the items in a key range.

    Attributes:
        start: The range's first key.
        end: The first key after the range.
        items: The number of items; more than were asked for if the range was not read to its end.
        digest: The digest of all those items.
    """

    start: bytes
    end: bytes
    items: int
    digest: bytes


class TableKeys:
    """Translates between a table's keyspace keys and the keys that regions exchange."""

    def __init__(self, table_id: int) -> None:
        self._prefix, self._end = table_range(table_id)

    def full(self, key: bytes) -> bytes:
        """Return the keyspace key of an item, or of a range's start."""
        return self._prefix + key

    def full_end(self, key: bytes) -> bytes:
        """Return the keyspace key of a range's end."""
        return self._prefix + key if key else self._end

    def short(self, key: bytes) -> bytes:
        """Return a key without the table's number."""
        return b"" if key == self._end else key[KEYSPACE_SIZE:]


class VersionReader:
    """Reads a table's items."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: GroupClient,
        table: TableDescription,
        now: Callable[[], float],
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        """Create a reader. `now` returns monotonic seconds."""
        self._catalog, self._client, self._table_id = catalog, client, table.table_id
        self._table = TableClient(catalog, client, table, NotReadable, PATIENT_TIMEOUT_S)
        self._now = now
        self._sleep = sleep
        self._keys = TableKeys(table.table_id)

    async def next_range(self, start: bytes, items_max: int) -> RangeDigest:
        """Return the digest of the next `items_max` items from `start` on."""
        page = await self._ask(start, b"", items_max, is_listed=False)
        return RangeDigest(start, self._keys.short(page.upto), page.count, page.digest)

    async def digest(self, start: bytes, end: bytes, items_max: int) -> RangeDigest:
        """Return the digest of a range. Reading stops after more than `items_max` items."""
        at, items, digest = start, 0, 0
        while items <= items_max:
            page = await self._ask(at, end, items_max, is_listed=False)
            items += page.count
            digest ^= int.from_bytes(page.digest, "big")
            at = self._keys.short(page.upto)
            if at == end or not at:
                break
        return RangeDigest(start, end, items, digest.to_bytes(16, "big"))

    async def listed(
        self, start: bytes, end: bytes, items_max: int
    ) -> tuple[list[ItemState], bytes]:
        """Return as many items of a range as one partition returns at once, and the first key after them."""
        page = await self._ask(start, end, items_max, is_listed=True)
        return self._without_number(page.listed), self._keys.short(page.upto)

    async def states(self, keys: Sequence[bytes]) -> list[ItemState]:
        """Return the states of the given keys, deletions included, in any order."""
        found: list[ItemState] = []
        left = sorted(map(self._keys.full, keys))

        def request(row: PartitionRow) -> AskVersions:
            owned = list(filter(row.owns, left[:KEYS_MAX]))
            return AskVersions(0, row.group, b"", b"", 0, keys=owned)

        while left:
            answer, _ = await self._table.ask(left[0], request, Versions)
            found += self._without_number(answer.listed)
            del left[: answer.count]
        return found

    async def key_attributes(self, keys: Sequence[bytes]) -> dict[bytes, Item]:
        """Return the attributes of the given keys, as far as `KeyReader` finds them."""
        reader = KeyReader(self._catalog, self._client)
        found = await reader.attributes(map(self._keys.full, keys), strong=True)
        return {self._keys.short(key): attributes for key, attributes in found.items()}

    async def oldest_unsent(self, region: str) -> int | None:
        """Return the timestamp of the oldest change that a region lacks, 0 if it has all, or None if unknown."""
        groups = [row.group for row in self._catalog.view.partitions(self._table_id)]
        answers = await asyncio.gather(
            *(self._client.request(Stats(0, group), TIMEOUT_S) for group in groups)
        )
        oldest = []
        for answer in answers:
            if not isinstance(answer, StatsReply):
                return None
            known = zip(answer.sent, answer.unsent, strict=True)
            of_region = [(sent, unsent) for sent, unsent in known if sent.region == region]
            if not of_region:
                return None
            oldest.append(of_region[0][1])
        return min(filter(None, oldest), default=0) if oldest else None

    def _without_number(self, states: Iterable[ItemState]) -> list[ItemState]:
        return [replace(each, key=each.key[KEYSPACE_SIZE:]) for each in states]

    async def _ask(self, start: bytes, end: bytes, items_max: int, *, is_listed: bool) -> Versions:
        """Read the beginning of a range from the partition that owns it.

        Raises:
            NotReadable: The partition does not answer.
        """
        first, last = self._keys.full(start), self._keys.full_end(end)
        began = self._now()
        answer, _ = await self._table.ask(
            first,
            lambda row: AskVersions(0, row.group, first, last, items_max, is_listed),
            Versions,
        )
        # Leave half of the node's time to other requests.
        await self._sleep(min(self._now() - began, REST_S_MAX))
        return answer
