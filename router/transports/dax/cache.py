"""The item cache and the query cache of all DAX clusters in one router, within one memory budget. It does no I/O.

Answers may arrive in another order than their requests took effect. A slow read could so put an old item into the
cache after a newer write. To prevent that, each request registers its keys as a `Flight` before it asks the table.
A write that ends removes its keys from all other flights, and `put` caches only keys that are still in theirs.

So a key of a flight is in one of two states:

    current    No other write of it has ended since the flight began. The flight's result may be cached.
    overtaken  Such a write has ended, or the cache was emptied. It never becomes current again.

Invariants:

1. `size_bytes` is the sum of the entries' sizes, and is within the budget.
2. A key is watched only while a flight that has it is under way, so watching takes no memory at rest.

Only `clear` asserts them, because it is the one method that is not on the path of a request.
"""

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final, NamedTuple

ENTRY_OVERHEAD_BYTES: Final = 320
"""An estimate of what Python takes for an entry beside its data: the key, the tuple and the dictionary's node."""


class Entry(NamedTuple):
    """A cached item or page.

    Attributes:
        data: An item's encoded values, or a page. None means that the item does not exist.
        stored_at: When it was read or written, in Unix seconds.
        names: The attributes that were read; None for all.
    """

    data: bytes | None
    stored_at: float
    names: frozenset[str] | None = None

    @property
    def size_bytes(self) -> int:
        """The memory that it takes, with its key."""
        return (
            ENTRY_OVERHEAD_BYTES
            + len(self.data or b"")
            + sum(200 + len(each) for each in self.names or ())
        )


@dataclass(eq=False, slots=True)
class Flight:
    """A request to a table that is under way.

    `current` has those of its keys that no other write has touched since.
    """

    current: set[bytes]


class Cache:
    """Entries by key. The least recently used are evicted."""

    def __init__(self, bytes_max: int) -> None:
        self.size_bytes = 0
        self._bytes_max = bytes_max
        self._entries: OrderedDict[bytes, Entry] = OrderedDict()
        self._flights: dict[bytes, set[Flight]] = {}

    def get(self, key: bytes, now: float, ttl_s: float) -> Entry | None:
        """Return an entry that is younger than `ttl_s`."""
        entry = self._entries.get(key)
        if entry is None or not 0 <= now - entry.stored_at < ttl_s:
            return None
        self._entries.move_to_end(key)
        return entry

    @contextmanager
    def flight(self, keys: Iterable[bytes]) -> Iterator[Flight]:
        """Watch for writes of these keys while the table is asked."""
        watched = set(keys)
        flight = Flight(set(watched))
        for key in watched:
            self._flights.setdefault(key, set()).add(flight)
        try:
            yield flight
        finally:
            for key in watched:
                self._flights[key].remove(flight)
                if not self._flights[key]:
                    del self._flights[key]

    def put(self, flight: Flight, key: bytes, entry: Entry) -> None:
        """Cache what a request has read or written, unless another write may be newer."""
        if key in flight.current and entry.size_bytes <= self._bytes_max:
            self._remove(key)
            self._entries[key] = entry
            self.size_bytes += entry.size_bytes
            while self.size_bytes > self._bytes_max:
                self._remove(next(iter(self._entries)))

    def invalidate(self, keys: Iterable[bytes], writer: Flight | None = None) -> None:
        """Drop items that were written, or may have been, and keep other flights from caching them."""
        for key in keys:
            self._remove(key)
            for flight in self._flights.get(key, ()):
                if flight is not writer:
                    flight.current.discard(key)

    def clear(self) -> None:
        """Drop all entries, and keep the requests under way from caching their results."""
        assert len(self._entries) * ENTRY_OVERHEAD_BYTES <= self.size_bytes <= self._bytes_max
        assert self._entries or not self.size_bytes, "an empty cache has no size"
        assert all(self._flights.values()), "a key is watched only for a flight"
        self._entries.clear()
        self.size_bytes = 0
        self.invalidate(self._flights)

    def _remove(self, key: bytes) -> None:
        if (entry := self._entries.pop(key, None)) is not None:
            self.size_bytes -= entry.size_bytes
