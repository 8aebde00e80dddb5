"""The pages of shards that a router has read lately, kept for calls that come to them a little later. Pure."""

from bisect import bisect_left, bisect_right, insort
from collections import OrderedDict
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, Final, NamedTuple

CACHED_BYTES_MAX: Final = 16 << 20
"""The size of the pages of all streams together. Beyond it the oldest go, and are read again if needed."""
CACHED_S_MAX: Final = 5.0
"""How long a page is kept."""
OVERHEAD_BYTES: Final = 1 << 10
"""What a page, and each of its records, counts beside the items in it."""

_first: Final = attrgetter("first")


class Entry(NamedTuple):
    """A `Record` of the API, with its position and the bytes of its partition key. Calls share it unchanged."""

    position: int
    partition_key: bytes
    record: dict[str, Any]


@dataclass(frozen=True, slots=True, eq=False)
class Page:
    """All records of a shard between two positions. Not every position has a record.

    Attributes:
        first: The position that was asked for.
        last: The last position that it covers; one before `first` if there was nothing new.
        entries: Its records, in order.
        is_trimmed: Whether the records at these positions are no longer kept.
        has_ended: Whether the shard is closed and has nothing behind `last`.
        listings_begun: How many listings of the stream had begun when it came. Later ones know of that end.
    """

    first: int
    last: int
    entries: list[Entry]
    is_trimmed: bool = False
    has_ended: bool = False
    listings_begun: int = 0

    @property
    def has_news(self) -> bool:
        """Whether it takes its reader any further."""
        return self.last >= self.first or self.has_ended

    def records_from(self, position: int, keys: frozenset[bytes] | None) -> list[dict[str, Any]]:
        """Return the records from a position on that have one of these partition keys, or all without keys."""
        return [
            each.record
            for each in self.entries
            if each.position >= position and (not keys or each.partition_key in keys)
        ]


class ShardKey(NamedTuple):
    """Names a shard among those of all streams: its table's id with its stream's label, and its own id."""

    stream: tuple[int, str]
    shard: str


class _Kept(NamedTuple):
    key: ShardKey
    size_bytes: int
    since: float


class PageCache:
    """The pages of one router. Those of a shard do not overlap, and may have gaps between them.

    Attributes:
        size_bytes: What they count together.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self._by_age: OrderedDict[Page, _Kept] = OrderedDict()
        self._by_shard: dict[ShardKey, list[Page]] = {}

    def find(self, key: ShardKey, position: int) -> Page | None:
        """Return the page that covers a position, or that says that the shard ends just before it."""
        pages = self._by_shard.get(key, [])
        if index := bisect_right(pages, position, key=_first):
            page = pages[index - 1]
            if position <= page.last or (page.has_ended and position == page.last + 1):
                return page
        return None

    def next_first(self, key: ShardKey, position: int) -> int | None:
        """Return where the first page behind a position begins."""
        pages = self._by_shard.get(key, [])
        index = bisect_right(pages, position, key=_first)
        return pages[index].first if index < len(pages) else None

    def add(self, key: ShardKey, page: Page, now: float) -> None:
        """Keep a page that overlaps no other. `now` is in monotonic seconds."""
        size = OVERHEAD_BYTES + sum(
            OVERHEAD_BYTES + each.record["dynamodb"]["SizeBytes"] for each in page.entries
        )
        insort(self._by_shard.setdefault(key, []), page, key=_first)
        self._by_age[page] = _Kept(key, size, now)
        self.size_bytes += size
        self.evict(now)

    def evict(self, now: float) -> None:
        """Drop the oldest pages until both limits hold."""
        while self._by_age:
            page, kept = next(iter(self._by_age.items()))
            if self.size_bytes <= CACHED_BYTES_MAX and now - kept.since <= CACHED_S_MAX:
                return
            self._drop(page)

    def trim(self, key: ShardKey, oldest: int) -> None:
        """Drop a shard's pages that begin before the oldest position which its partition still has."""
        while (pages := self._by_shard.get(key)) and pages[0].first < oldest:
            self._drop(pages[0])

    def forget(self, stream: tuple[int, str]) -> None:
        """Drop all pages of a stream."""
        for key in [each for each in self._by_shard if each.stream == stream]:
            for page in self._by_shard[key][::-1]:
                self._drop(page)

    def _drop(self, page: Page) -> None:
        kept = self._by_age.pop(page)
        self.size_bytes -= kept.size_bytes
        pages = self._by_shard[kept.key]
        del pages[bisect_left(pages, page.first, key=_first)]
        if not pages:
            del self._by_shard[kept.key]
