"""Reads one of the two tables, strongly and at a set pace: all of it, a sample, or the items with given keys."""

import math
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Any, Final, TypeVar

import msgspec

from cli.copying.comparing.canonical import NoItem, canonical_item, key_of
from cli.copying.definitions import Members, keys_of
from cli.copying.endpoints import CopyFailed, Endpoint, Stopped
from cli.copying.following import options
from cli.copying.following.plans import scan_pace
from cli.copying.tables import describe
from datamodel.items.items import Item

BATCH_KEYS: Final = 100
"""The most that BatchGetItem takes."""
READ_UNIT_BYTES: Final = 4096
PAGES_PER_S: Final = 4
"""A paced scan asks for about this many pages a second, so that it takes the table's capacity evenly."""
PAGE_ITEMS_MAX: Final = 1000
"""The most items in a page. Each thread holds one, and a megabyte of small items takes several in memory."""
FIRST_PAGE_ITEMS: Final = 10
"""The size of a page while a limit of read units applies and the size of the items is not known yet."""
SAVED_UNITS: Final = 300
"""Read units that the default pace lets pass at once. DynamoDB saves that many for even the smallest table."""

_T = TypeVar("_T")


class _Page(msgspec.Struct, rename="pascal"):
    # Items are decoded one at a time: a decoded page takes some twenty times the memory of its JSON.
    items: list[msgspec.Raw] = []
    last_evaluated_key: dict[str, Any] | None = None


class _Unprocessed(msgspec.Struct, rename="pascal"):
    keys: list[msgspec.Raw] = []


class _Batch(msgspec.Struct, rename="pascal"):
    responses: dict[str, list[msgspec.Raw]]
    unprocessed_keys: dict[str, _Unprocessed] | None = None


class Pace:
    """Keeps threads together below a number of items and of read units a second. None sets no limit."""

    def __init__(
        self, endpoint: Endpoint, rate: int | None, read_units: int | None, saved_units: int = 0
    ) -> None:
        """Create it. The first `saved_units` do not count against `read_units`."""
        self._endpoint = endpoint
        self._saved_units: float = saved_units
        self._rate = rate or math.inf
        self._read_units = read_units or math.inf
        self._item_units = 0.0
        self._free_at = 0.0
        self._lock = threading.Lock()

    @property
    def per_s(self) -> float:
        """The number of small items that may be read by their keys in a second."""
        return min(self._rate, self._read_units)

    def page_items(self, threads: int) -> int:
        """Return how many items one of so many threads should ask for at a time."""
        per_s = self._rate
        if self._read_units < math.inf:
            if not self._item_units:
                return FIRST_PAGE_ITEMS
            per_s = min(per_s, self._read_units / self._item_units)
        return math.ceil(min(per_s / PAGES_PER_S / threads, PAGE_ITEMS_MAX))

    def pay(self, items: int, units: float) -> None:
        """Wait for as long as a request may take that has read or written so much. Raises `Stopped`."""
        timing = self._endpoint.timing
        with self._lock:
            self._item_units = units / items if items and units else self._item_units
            saved = min(units, self._saved_units)
            self._saved_units -= saved
            seconds = max(items / self._rate, (units - saved) / self._read_units)
            if not seconds:
                return
            now = timing.monotonic_s()
            # Going back by `seconds` credits the time that the request itself took.
            self._free_at = until = max(self._free_at, now - seconds) + seconds
        if timing.wait(self._endpoint.stop, max(0.0, until - now)):
            raise Stopped


class Table:
    """A table at one endpoint. Threads can share it. All methods raise `CopyFailed` or `Stopped`.

    Items are canonical, and keys are the JSON of `canonical.key_of`.

    Attributes:
        description: What DescribeTable said at the start.
        keys: The types of the key attributes by their names.
        default_units: The read units a second that `is_sparing` has chosen; None if it has not.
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
            raise CopyFailed(f"there is no table {name} at {endpoint.url}")
        self.endpoint = endpoint
        self.name = name
        self.default_units: int | None = None
        if is_sparing and read_units is None:
            read_units = self.default_units = scan_pace(description, options.Options())
        self.pace = Pace(endpoint, rate, read_units, SAVED_UNITS if self.default_units else 0)
        self.description = description
        self.keys = keys_of(description)
        self._key_names = list(self.keys)

    def scan(
        self, segment: int, segments: int, threads: int, items_max: int | None = None
    ) -> Iterator[Iterator[tuple[bytes, Item]]]:
        """Yield the pages of one segment, or its first `items_max` items. `threads` scan at the same time."""
        request: Members = {"TableName": self.name, "ConsistentRead": True}
        if segments > 1:
            request |= {"Segment": segment, "TotalSegments": segments}
        left = math.inf if items_max is None else items_max
        while left > 0:
            request["Limit"] = min(left, self.pace.page_items(threads))
            page: _Page = self.endpoint.call("Scan", request, _Page)
            left -= len(page.items)
            yield map(self._keyed, page.items)
            self.pace.pay(len(page.items), _units(sum(map(len, page.items))))
            if not page.last_evaluated_key:
                return
            request["ExclusiveStartKey"] = page.last_evaluated_key

    def get(self, keys: Sequence[bytes]) -> Iterator[tuple[bytes, Item, int]]:
        """Yield key, item and read units for each of up to `BATCH_KEYS` distinct keys that has an item."""
        left, pauses = list(map(msgspec.Raw, keys)), self.endpoint.pauses()
        while left:
            request = {"RequestItems": {self.name: {"Keys": left, "ConsistentRead": True}}}
            answer: _Batch = self.endpoint.call("BatchGetItem", request, _Batch)
            items = [each for part in answer.responses.values() for each in part]
            yield from ((*self._keyed(each), _units(len(each))) for each in items)
            asked = len(left)
            left = [key for part in (answer.unprocessed_keys or {}).values() for key in part.keys]
            absent = asked - len(left) - len(items)
            self.pace.pay(asked - len(left), absent + sum(_units(len(each)) for each in items))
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
        except (NoItem, msgspec.MsgspecError, UnicodeError, RecursionError):
            raise CopyFailed(
                f"{self.name} at {self.endpoint.url} has an item that is not in DynamoDB's JSON, or lacks its key"
            ) from None


def _units(json_bytes: int) -> int:
    """Estimate the units of a strong read. JSON is longer than the size that counts, so this errs upwards."""
    return max(1, math.ceil(json_bytes / READ_UNIT_BYTES))


def in_parallel(
    work: Callable[[_T], None], tasks: Iterable[_T], threads: int, tables: Iterable[Table]
) -> None:
    """Do the work for each task. The first failure, or Ctrl-C, stops the tables' endpoints and is raised."""
    with ThreadPoolExecutor(threads) as pool:
        try:
            for each in as_completed([pool.submit(work, task) for task in tasks]):
                each.result()
        except BaseException:
            for table in tables:
                table.endpoint.stop.set()
            raise
