"""Reads the versions of a table's items across its partitions, to compare two regions.

Each region reads its own, and `admin.control.regions.comparing` compares them. Keys are exchanged without the
table's number, which differs between regions. The empty key stands for the table's end.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from msgspec.structs import replace

from datamodel.items.items import Item
from datamodel.items.key_encoding import KEYSPACE_SIZE, table_range
from proto.wire.messages import Answer, Query, Stats, StatsReply
from proto.wire.region_messages import AskVersions, ItemState, Versions
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.key_names import KeyReader

TIMEOUT_S: Final = 5.0
ATTEMPTS_MAX: Final = 20
RETRY_S: Final = 0.25
"""Pause before a read is retried, as after a split or a change of leader."""
KEYS_MAX: Final = 500


class NotReadable(Exception):
    """A partition does not answer. Asking again may help."""


class _Client(Protocol):
    """The part of `client.ClusterClient` that the reader uses."""

    async def request(
        self, request: AskVersions | Query | Stats, timeout_s: float, leader: bool = True
    ) -> Answer:
        """The final answer."""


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
        client: _Client,
        view: CatalogView,
        table_id: int,
        now: Callable[[], float],
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        """Create a reader.

        Args:
            client: Reaches the partitions.
            view: Says where they are.
            table_id: The table to read.
            now: Monotonic seconds.
            sleep: Waits.
        """
        self._client = client
        self._view = view
        self._table_id = table_id
        self._now = now
        self._sleep = sleep
        self._keys = TableKeys(table_id)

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
        left = [self._keys.full(key) for key in keys]
        for _ in range(ATTEMPTS_MAX):
            self._check_key()
            groups: dict[int, list[bytes]] = {}
            partitions = self._view.partitions(self._table_id)
            for key in left:
                row = partitions.find(key)
                groups.setdefault(0 if row is None else row.group, []).append(key)
            left = groups.pop(0, [])
            for group, some in groups.items():
                for first in range(0, len(some), KEYS_MAX):
                    asked = some[first : first + KEYS_MAX]
                    request = AskVersions(0, group, b"", b"", 0, keys=asked)
                    answer = await self._client.request(request, TIMEOUT_S)
                    if isinstance(answer, Versions):
                        found += self._without_number(answer.listed)
                    else:
                        left += asked
            if not left:
                return found
            await self._sleep(RETRY_S)
        raise NotReadable("a partition does not answer")

    async def key_attributes(self, keys: Sequence[bytes]) -> dict[bytes, Item]:
        """Return the attributes of the given keys, as far as `KeyReader` finds them."""
        reader = KeyReader(self._client, self._view)
        found = await reader.attributes(map(self._keys.full, keys), strong=True)
        return {self._keys.short(key): attributes for key, attributes in found.items()}

    async def oldest_unsent(self, region: str) -> int | None:
        """Return the timestamp of the oldest change that a region lacks, 0 if it has all, or None if unknown."""
        groups = [row.group for row in self._view.partitions(self._table_id)]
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

    def _check_key(self) -> None:
        if refusal := key_refusal(self._view, self._table_id):
            raise NotReadable(refusal)

    async def _ask(self, start: bytes, end: bytes, items_max: int, *, is_listed: bool) -> Versions:
        """Read the beginning of a range from the partition that owns it.

        Raises:
            NotReadable: The partition does not answer.
        """
        first, last = self._keys.full(start), self._keys.full_end(end)
        for _ in range(ATTEMPTS_MAX):
            self._check_key()
            row = self._view.partitions(self._table_id).find(first)
            if row is not None:
                began = self._now()
                request = AskVersions(0, row.group, first, last, items_max, is_listed)
                answer = await self._client.request(request, TIMEOUT_S)
                if isinstance(answer, Versions):
                    # Leave half of the node's time to other requests.
                    await self._sleep(min(self._now() - began, RETRY_S))
                    return answer
            await self._sleep(RETRY_S)
        raise NotReadable("a partition does not answer")
