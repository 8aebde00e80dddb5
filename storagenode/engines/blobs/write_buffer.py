"""The write-behind buffer: writes that are read from memory until their large values are in synced blob files.

A buffer holds the latest value of each key that was written since the store last got a batch. The store gets all of
them in one batch, so it always holds a state that once was. A new buffer then succeeds the old one.

Only the event loop writes. Any thread may read.
"""

import threading
from bisect import bisect_left, bisect_right, insort
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, Final, Protocol, TypeVar

from storagenode.engines.engine import Cursor, Mutation, Snapshot, Taken, View
from storagenode.engines.plain import PlainView

PAUSE_DELETIONS: Final = 1000
"""A walk pauses after this many records in a row that the buffer has deleted."""


class Source(View, Protocol):
    """The current state of an engine: its store, or a buffer in front of that."""

    def snapshot(self) -> Snapshot:
        """Return a snapshot of the current state."""


_Opened = TypeVar("_Opened", bound=Snapshot | Cursor[Any])


class _MergingCursor:
    """A cursor of the store, with the buffered mutations of its range applied."""

    __slots__ = (
        "_at",
        "_cursor",
        "_has_ended",
        "_is_reverse",
        "_keys",
        "_pauses",
        "_reached",
        "_ready",
        "_values",
    )

    def __init__(
        self,
        cursor: Cursor[Any],
        keys: list[bytes],
        values: list[bytes | None],
        *,
        reverse: bool,
        pauses: bool,
    ) -> None:
        """Wrap a cursor. The keys ascend, also for a reverse one."""
        self._cursor, self._keys, self._values = cursor, keys, values
        self._is_reverse, self._pauses = reverse, pauses
        self._at = len(keys) if reverse else 0  # divides the merged keys from the others
        self._reached = b""  # the last key that the store has given
        self._has_ended = False
        self._ready: deque[tuple[bytes, Any]] = deque()  # merged, not yet returned

    def __iter__(self) -> Iterator[tuple[bytes, Any]]:
        return self

    def __next__(self) -> tuple[bytes, Any]:
        ready, deletions = self._ready, 0
        while not ready:
            if self._has_ended:
                raise StopIteration
            if (pair := next(self._cursor, None)) is None:
                ready += self._merged([], is_last=True)
                continue
            ready += self._merged([pair], is_last=False)
            deletions += 1
            if not ready and self._pauses and (pair[1] is None or deletions >= PAUSE_DELETIONS):
                return pair[0], None
        return ready.popleft()

    def _merged(self, records: list[tuple[bytes, Any]], *, is_last: bool) -> list[Any]:
        """Return the store's next records, merged with the buffer's up to the last of them, or with all."""
        keys, before = self._keys, self._at
        if is_last:
            self._has_ended, self._at = True, 0 if self._is_reverse else len(keys)
        elif records:
            self._reached = last = records[-1][0]
            if self._is_reverse:
                self._at = bisect_left(keys, last, 0, before)
            else:
                self._at = bisect_right(keys, last, before)
        if self._at == before:
            return records
        passed = slice(min(before, self._at), max(before, self._at))
        merged = dict(records)
        merged.update(zip(keys[passed], self._values[passed], strict=True))
        found = [pair for pair in merged.items() if pair[1] is not None]
        return sorted(found, reverse=self._is_reverse)

    def take(self, records_max: int, bytes_max: int) -> Taken:
        """Return the next records (see `Cursor.take`)."""
        ready = self._ready
        while not ready and not self._has_ended:
            taken = self._cursor.take(records_max, bytes_max)
            merged = self._merged(taken.records, is_last=taken.is_last)
            if merged is taken.records:
                return taken
            ready += merged
            if self._pauses:
                break
        records: list[tuple[bytes, Any]] = []
        size = 0
        while ready:
            records.append(pair := ready.popleft())
            size += len(pair[0]) + len(pair[1])
            if size >= bytes_max or len(records) >= records_max:
                return Taken(records, size, is_last=False)
        return Taken(records, size, self._has_ended)

    def skip_to(self, key: bytes) -> None:
        """Continue with the first key that is not below `key`. Reverse cursors do not support this."""
        if self._is_reverse:
            raise NotImplementedError
        ready = self._ready
        while ready and ready[0][0] < key:
            ready.popleft()
        # The store must not go back: it would show records again whose deletions have been passed.
        if key > self._reached and not self._has_ended:
            self._cursor.skip_to(key)
            self._at = bisect_left(self._keys, key, self._at)

    def close(self) -> None:
        """Release the store's cursor."""
        self._cursor.close()
        self._ready.clear()
        self._has_ended = True


class _BufferedView(PlainView):
    """A view of the store with mutations applied.

    Attributes:
        values: The mutations. Keys are only ever added, and each stays where it was first put.
    """

    def __init__(self, stored: View, values: dict[bytes, bytes | None], keys: list[bytes]) -> None:
        self.values, self._stored = values, stored
        self._keys = keys  # the oldest keys of `values`, sorted; a cursor adds the others
        self._lock = threading.Lock()

    def get(self, key: bytes) -> bytes | None:
        """The value of a key."""
        return self.values[key] if key in self.values else self._stored.get(key)

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes]:
        """Iterate over a range."""
        cursor = self._stored.iterate(start, end, reverse=reverse)
        return self._merging(cursor, start, end, reverse=reverse, pauses=False)

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes | None]:
        """Iterate over a range, with pauses (see `View.walk`)."""
        cursor = self._stored.walk(start, end, reverse=reverse)
        return self._merging(cursor, start, end, reverse=reverse, pauses=True)

    def _merging(
        self, cursor: Cursor[Any], start: bytes, end: bytes, *, reverse: bool, pauses: bool
    ) -> Cursor[Any]:
        with self._lock:
            keys, values = self._keys, self.values
            for key in islice(reversed(values), len(values) - len(keys)):
                insort(keys, key)
            within = keys[bisect_left(keys, start) : bisect_left(keys, end)]
            if not within:
                return cursor
            found = list(map(values.__getitem__, within))
        return _MergingCursor(cursor, within, found, reverse=reverse, pauses=pauses)


class _BufferedSnapshot(_BufferedView):
    """A snapshot of the store, and a copy of the buffer."""

    _stored: Snapshot

    def close(self) -> None:
        """Release the snapshot and the copy."""
        self._stored.close()
        with self._lock:
            self.values, self._keys = {}, []


class WriteBuffer(_BufferedView):
    """The current state of a store that has not got the latest writes.

    Attributes:
        size_bytes: The size of the values that were added, also of those that later ones have replaced.
        successor: The current state from the moment at which the store has this buffer's mutations.
    """

    _stored: Source

    def __init__(self, store: Source, mutations: Sequence[Mutation] = ()) -> None:
        super().__init__(store, {}, [])
        self.size_bytes = 0
        self.successor: Source | None = None
        self._later: list[Mutation] | None = None
        self.add(mutations)

    def add(self, mutations: Sequence[Mutation]) -> None:
        """Apply mutations, atomically for cursors and snapshots."""
        with self._lock:
            self.values.update(mutations)
        self.size_bytes += sum([len(value) for _, value in mutations if value])
        if self._later is not None:
            self._later += mutations

    def divide(self) -> tuple[dict[bytes, bytes | None], list[Mutation]]:
        """Return a copy of the mutations so far, and a list that gets all later ones until the next call."""
        self._later = []
        return self.values.copy(), self._later

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes]:
        """Iterate over a range."""
        cursor = super().iterate(start, end, reverse=reverse)
        return self._current(cursor, lambda view: view.iterate(start, end, reverse=reverse))

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes | None]:
        """Iterate over a range, with pauses (see `View.walk`)."""
        cursor = super().walk(start, end, reverse=reverse)
        return self._current(cursor, lambda view: view.walk(start, end, reverse=reverse))

    def snapshot(self) -> Snapshot:
        """Return a snapshot of the current state."""
        stored = self._stored.snapshot()
        with self._lock:
            snapshot: Snapshot = _BufferedSnapshot(stored, self.values.copy(), self._keys.copy())
        return self._current(snapshot, lambda view: view.snapshot())

    def _current(self, opened: _Opened, open_again: Callable[[Source], _Opened]) -> _Opened:
        """Open a cursor or snapshot anew if the store may have had later writes than this buffer by then."""
        if self.successor is None:
            return opened
        opened.close()
        return open_again(self.successor)
