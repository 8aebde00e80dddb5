"""The range cache: the live keys of the ranges in which cursors had to pass many dead records.

LevelDB's iterator passes every deleted key and every old value that no compaction has dropped yet. A table that
serves as a queue makes them much faster than they can be compacted. But a seek of a live key passes none of them.

So a cursor that took a slow step enters the range that it has read, with its live keys, and later cursors seek
those (`leveldb.seeking`). Every write updates the ranges that it touches, so a range lists exactly the keys that
exist in it. The cache holds no values and lives in memory only. Any range may be shortened or dropped at any time.

A cursor has this help for its first steps. Dead records may also lie further on, as behind the stuck messages of a
queue. A cursor that meets stop keys or a slow step there begins another range at the last live key, its *anchor*.
Later cursors that come to that key go on as if they had begun there. If the anchor has been deleted, they seek from
the first stop key behind it.

Compacting such a range would be due every few thousand deletions, and rewrites whole tables on each level.
Remembering only its first live key would help neither a reverse Query nor an item that is updated. A dead record
outside the cache is still passed once, so the first Query after a start pays in full.
"""

import asyncio
import threading
import weakref
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from datamodel.items.key_encoding import HASH_SIZE, KEYSPACE_SIZE
from storagenode.engines.engine import DATA, Mutation

STEPS_MAX: Final = 32
"""How many records a cursor finds with the help of one range, from its origin or an anchor on."""
SAMPLED_SHARE: Final = 0.125
"""The share of cursors that time all their steps. Timing doubles the cost of a step, so the others stop after the
first, or after the last that is known to be slow, unless their whole range is cached."""
CACHE_BYTES_MAX: Final = 4 << 20
"""The size of the cache. Above it, the ranges that were quickest to read are dropped until half is free."""
RANGE_BYTES_MAX: Final = 128 << 10
"""The size of one range. Above it, the range is shortened at the end that its readers reach last."""
RANGES_PER_PREFIX_MAX: Final = 16
"""The ranges under one prefix, which each write there must check. One more replaces the quickest to read."""
JOURNAL_KEYS_MAX: Final = 4096
"""The writes that a journal holds. With more, the cursors that share it can enter no range."""
UNUSED_S: Final = 120.0
"""A range that no cursor uses is dropped after this long, or at most twice as long."""
RANGE_OVERHEAD_BYTES: Final = 1024
KEY_OVERHEAD_BYTES: Final = 48
"""The memory of a range and of a key, beside the bytes of keys."""

_KEYSPACE_PREFIX_SIZE: Final = len(DATA) + KEYSPACE_SIZE
_HASH_PREFIX_SIZE: Final = _KEYSPACE_PREFIX_SIZE + HASH_SIZE
_GOLDEN_RATIO: Final = (1 + 5**0.5) / 2
_COST: Final = attrgetter("cost_s")


def prefix_of(start: bytes, end: bytes) -> bytes | None:
    """Return the prefix under which a range is cached, or None if it cannot be.

    That is the hash of the partition key for a Query, and the keyspace for a Scan.
    """
    if start >= end or len(start) < _KEYSPACE_PREFIX_SIZE or not start.startswith(DATA):
        return None
    prefix = start[:_HASH_PREFIX_SIZE]
    if prefix == end[:_HASH_PREFIX_SIZE]:
        return prefix
    prefix = start[:_KEYSPACE_PREFIX_SIZE]
    return prefix if end <= behind(prefix) else None


def behind(prefix: bytes) -> bytes:
    """Return the next prefix of the same length, which is above all keys with this one."""
    return (int.from_bytes(prefix, "big") + 1).to_bytes(len(prefix), "big")


class CachedRange:
    """The keys that exist from `start` (inclusive) to `end` (exclusive), for cursors of one direction.

    Attributes:
        keys: In ascending order.
        anchor: The key at which cursors enter the range; None if they do so by beginning anywhere in it.
        cost_s: How long the slow steps through it took.
        slow_steps: For the number of a step, in how many cursors in a row it was slow. Cursors update it.
        is_used: Whether a cursor has begun in it since the last sweep.
    """

    __slots__ = (
        "anchor",
        "cost_s",
        "end",
        "is_reverse",
        "is_used",
        "keys",
        "size",
        "slow_steps",
        "start",
    )

    def __init__(
        self,
        start: bytes,
        end: bytes,
        keys: list[bytes],
        *,
        is_reverse: bool,
        cost_s: float,
        slow_steps: dict[int, int],
        anchor: bytes | None = None,
    ) -> None:
        self.start, self.end, self.keys = start, end, keys
        self.is_reverse, self.anchor = is_reverse, anchor
        self.cost_s = cost_s
        self.slow_steps = slow_steps
        self.is_used = True
        self.size = RANGE_OVERHEAD_BYTES + len(start) + len(end) + _size_of(keys)

    def ahead_of(self, origin: bytes) -> "Hit":
        """Return what a cursor needs that begins within the range."""
        self.is_used = True
        at, most = bisect_left(self.keys, origin), STEPS_MAX + 1  # an anchor takes no step
        if self.is_reverse:
            return Hit(self.keys[max(at - most, 0) : at][::-1], self.start, self.slow_steps)
        return Hit(self.keys[at : at + most], self.end, self.slow_steps)

    def has_lost_anchor(self) -> bool:
        """Whether the anchor has been deleted, so that no cursor comes to it."""
        first = self.keys[-1:] if self.is_reverse else self.keys[:1]
        return self.anchor is not None and first != [self.anchor]

    def apply(self, key: bytes, exists: bool) -> int:
        """Apply the write of a key inside the range. Return by how many bytes the range has grown."""
        keys, before = self.keys, self.size
        at = bisect_left(keys, key)
        is_listed = at < len(keys) and keys[at] == key
        if exists and not is_listed:
            keys.insert(at, key)
            self.size += KEY_OVERHEAD_BYTES + len(key)
            self.shorten()
        elif is_listed and not exists:
            del keys[at]
            self.size -= KEY_OVERHEAD_BYTES + len(key)
        return self.size - before

    def absorb(self, other: "CachedRange") -> None:
        """Extend the range by another that overlaps or touches it."""
        below = other.keys[: bisect_left(other.keys, self.start)]
        above = other.keys[bisect_left(other.keys, self.end) :]
        self.keys = below + self.keys + above
        self.start, self.end = min(self.start, other.start), max(self.end, other.end)
        self.size += _size_of(below) + _size_of(above)
        self.cost_s += other.cost_s

    def shorten(self) -> None:
        """Bring the range within `RANGE_BYTES_MAX`."""
        while self.size > RANGE_BYTES_MAX and self.keys:
            # Probe: a cached range is too large.
            if self.is_reverse:
                key = self.keys.pop(0)
                self.start = key + b"\0"
            else:
                self.end = key = self.keys.pop()
            self.size -= KEY_OVERHEAD_BYTES + len(key)


def _size_of(keys: list[bytes]) -> int:
    return sum(map(len, keys)) + KEY_OVERHEAD_BYTES * len(keys)


class Hit(NamedTuple):
    """What the cache knows of the keys ahead of a cursor.

    Attributes:
        keys: The first keys in the cursor's direction: all, or enough for its steps. They may lie beyond its range.
        edge: Where the cached range ends in that direction.
        slow_steps: See `CachedRange`.
    """

    keys: list[bytes]
    edge: bytes
    slow_steps: dict[int, int]


class Journal(list[tuple[bytes, bool]]):
    """The keys that were written, each with whether it exists afterwards. It is kept while a cursor holds it.

    A cursor shows an older state, so what it has read is brought up to date from here before it is cached.
    """

    __slots__ = ("__weakref__",)


def _no_journal() -> None:
    return None


class RangeCache:
    """The range cache of one engine, for any thread. `note` must see every write before it is done.

    Attributes:
        size: Its memory in bytes.
        is_active: Whether `note` may have anything to do.
    """

    def __init__(self, is_writing: Callable[[], bool]) -> None:
        """Create. `is_writing` must be true from before a writer reads `is_active` until its write is done."""
        self.size = 0
        self.is_active = False
        self._is_writing = is_writing
        self._phase = 0.0
        # The keyspace of each hash has an entry too, so that a write to another table costs one lookup.
        self._ranges: dict[bytes, list[CachedRange]] = {}
        self._journal: Callable[[], Journal | None] = _no_journal
        self._lock = threading.Lock()  # never held during a call of LevelDB

    def look_up(
        self, prefix: bytes, start: bytes, end: bytes, is_reverse: bool
    ) -> tuple[dict[bytes | None, Hit], Journal | None, int]:
        """Return what is known ahead of a new cursor, the journal, and the journal's length.

        The hits are by anchor, and under None is that of the cursor's origin. They fit an iterator that is opened
        next only if `is_unchanged` says so afterwards.
        """
        with self._lock:
            self.is_active = True
            if self._is_writing():
                return {}, None, 0
            if (journal := self._journal()) is None:
                journal = Journal()
                self._journal = weakref.ref(journal)
            hits: dict[bytes | None, Hit] = {}
            origin = end if is_reverse else start
            for each in self._ranges.get(prefix, ()):
                if each.is_reverse != is_reverse:
                    continue
                if each.anchor is None:
                    if each.start <= origin <= each.end:
                        hits[None] = each.ahead_of(origin)
                elif start <= each.anchor < end:
                    hits[each.anchor] = each.ahead_of(each.end if is_reverse else each.start)
            return hits, journal, len(journal)

    def takes_sample(self) -> bool:
        """Return True for `SAMPLED_SHARE` of the calls. They have no period, which a client's polls could share."""
        self._phase = (self._phase + _GOLDEN_RATIO) % 1
        return self._phase < SAMPLED_SHARE

    def is_unchanged(self, journal: Journal, length: int) -> bool:
        """Whether nothing was written since `look_up` returned this journal and length."""
        return len(journal) == length and journal is self._journal()

    def enter(self, prefix: bytes, new: CachedRange, journal: Journal, length: int) -> None:
        """Cache a range that was read from the state at which the journal had this length."""
        with self._lock:
            if journal is not self._journal():
                return
            for key, exists in journal[length:]:
                if new.start <= key < new.end:
                    # Probe: a range was written to before its cursor could cache it.
                    new.apply(key, exists)
            others = []
            for each in self._ranges.get(prefix, ()):
                touches = each.start <= new.end and new.start <= each.end
                touches &= each.is_reverse == new.is_reverse
                if touches and each.anchor != new.anchor and each.has_lost_anchor():
                    new.cost_s += each.cost_s
                    self.size -= each.size
                elif touches and each.anchor == new.anchor:
                    # Probe: two cached ranges are joined.
                    new.absorb(each)
                    self.size -= each.size
                else:
                    others.append(each)
            new.shorten()
            if len(others) >= RANGES_PER_PREFIX_MAX:
                # Probe: a prefix has too many cached ranges.
                others.remove(cheapest := min(others, key=_COST))
                self.size -= cheapest.size
            self._ranges[prefix] = others
            self._add(prefix, new)
            if self.size > CACHE_BYTES_MAX:
                self._evict()

    def note(self, mutations: Sequence[Mutation]) -> None:
        """Apply the mutations that are about to be written."""
        with self._lock:
            if (journal := self._journal()) is None:
                self.is_active = bool(self._ranges)
            elif len(journal) + len(mutations) > JOURNAL_KEYS_MAX:
                # Probe: the range cache's journal overflows.
                self._journal = _no_journal
            else:
                journal += [(key, value is not None) for key, value in mutations]
            ranges = self._ranges
            for key, value in mutations:
                if (scanned := ranges.get(key[:_KEYSPACE_PREFIX_SIZE])) is None:
                    continue
                queried = ranges.get(key[:_HASH_PREFIX_SIZE])
                for each in scanned + queried if queried else scanned:
                    if each.start <= key < each.end:
                        self.size += each.apply(key, value is not None)
            if self.size > CACHE_BYTES_MAX:
                self._evict()

    async def keep_sweeping(self) -> None:
        """Sweep every `UNUSED_S`, until cancelled."""
        while True:
            await asyncio.sleep(UNUSED_S)
            self.sweep()

    def sweep(self) -> None:
        """Drop the ranges that were not used since the last sweep, so that writes stop paying for them."""
        with self._lock:
            for prefix, each in self._take_all():
                if each.is_used:
                    each.is_used = False
                    self._add(prefix, each)

    def _evict(self) -> None:
        # Probe: the range cache is full.
        for prefix, each in sorted(self._take_all(), key=lambda pair: -pair[1].cost_s):
            if self.size + each.size > CACHE_BYTES_MAX // 2:
                break
            self._add(prefix, each)

    def _take_all(self) -> Iterable[tuple[bytes, CachedRange]]:
        taken, self._ranges, self.size = self._ranges, {}, 0
        return ((prefix, each) for prefix, ranges in taken.items() for each in ranges)

    def _add(self, prefix: bytes, new: CachedRange) -> None:
        self._ranges.setdefault(prefix[:_KEYSPACE_PREFIX_SIZE], [])
        self._ranges.setdefault(prefix, []).append(new)
        self.size += new.size
