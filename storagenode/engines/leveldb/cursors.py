"""Cursors over LevelDB's iterators, which hide stop keys and detect read errors that plyvel does not report."""

import errno
import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final

from runtime.process.leveldb_binding import plyvel
from storagenode.engines.engine import EngineDamage, EngineFailure, Taken, take_singly
from storagenode.engines.stop_keys import STOP_VALUE

PAUSE_S: Final = 0.002
"""A cursor of `View.walk` pauses at a stop key when this much time has passed since the first one after its last
pause."""

# What LevelDB takes for an error of the system, although a table is gone, or shorter than it was. Its EIO may be
# that of a write.
_DAMAGED = re.compile(f"(ldb|sst): ({os.strerror(errno.ENOENT)}|{os.strerror(errno.EINVAL)})")


@dataclass(frozen=True, slots=True)
class StopKeyWatch:
    """The callbacks that a cursor needs when it meets a stop key.

    Attributes:
        note: Called with the key of each stop key that is met.
        now: Monotonic seconds.
    """

    note: Callable[[bytes], None]
    now: Callable[[], float]


def failure(error: Exception, context: str = "") -> EngineFailure:
    """Translate an error of plyvel. Some that LevelDB blames on the system are damage too."""
    text = str(error)
    is_damage = isinstance(error, plyvel().CorruptionError) or _DAMAGED.search(text)
    return (EngineDamage if is_damage else EngineFailure)(f"{context}{text}")


class StopKeyCursor:
    """Base of all cursors over LevelDB: it reports stop keys, and decides at which of them to pause."""

    __slots__ = ("_pause_at", "_pauses", "_stop_keys")

    def __init__(self, stop_keys: StopKeyWatch, pauses: bool) -> None:
        self._stop_keys = stop_keys
        self._pauses = pauses
        self._pause_at: float | None = None

    def _pauses_at(self, stop_key: bytes) -> bool:
        """Whether the caller gets this stop key as a pause."""
        self._stop_keys.note(stop_key)
        if not self._pauses:
            return False
        now = self._stop_keys.now()
        if self._pause_at is None:
            self._pause_at = now + PAUSE_S
        if now < self._pause_at:
            return False
        self._pause_at = None
        return True


class _Cursor(StopKeyCursor):
    """Base of the cursors that only step; holds a LevelDB snapshot until closed.

    The end of the range is found here, not by plyvel. So plyvel runs out of entries only after the store's last
    one, or because of a read error that it does not report. The cursor then checks which it was.
    """

    __slots__ = ("_at", "_iterator", "_next", "_source")

    def __init__(
        self, source: Any, at: bytes, stop_keys: StopKeyWatch, pauses: bool, **options: Any
    ) -> None:
        super().__init__(stop_keys, pauses)
        self._source = source
        self._at = at
        self._iterator = source.iterator(verify_checksums=True, **options)
        self._next = self._iterator.__next__

    def _check_nothing_follows(self, *, is_reverse: bool) -> None:
        """Check that no key follows the last one, with a kind of iterator that reports errors at every step."""
        try:
            # An error that has passed is known only to the cursor's own iterator, which reports it at any entry.
            self._iterator.seek(b"" if is_reverse else self._at)
            (self._iterator.seek_to_start if is_reverse else self._iterator.seek_to_stop)()
            iterator = self._source.raw_iterator(verify_checksums=True, fill_cache=False)
            try:
                iterator.seek(self._at)
                if is_reverse and not iterator.valid():
                    iterator.seek_to_last()
                step = iterator.prev if is_reverse else iterator.next
                while iterator.valid():
                    step()
            finally:
                iterator.close()
        except plyvel().Error as error:
            raise failure(error) from error

    def close(self) -> None:
        """Release LevelDB's iterator."""
        self._iterator.close()


class LevelCursor(_Cursor):
    """Iterates over a range."""

    __slots__ = ("_end",)

    def __init__(
        self, source: Any, start: bytes, end: bytes, stop_keys: StopKeyWatch, **options: Any
    ) -> None:
        super().__init__(source, start, stop_keys, start=start, **options)
        self._end = end

    def __iter__(self) -> Iterator[tuple[bytes, Any]]:
        return self

    def __next__(self) -> tuple[bytes, Any]:
        while True:
            try:
                pair: tuple[bytes, bytes] = self._next()
            except plyvel().Error as error:
                raise failure(error) from error
            except StopIteration:
                self._check_nothing_follows(is_reverse=False)
                raise
            key, value = pair
            if key >= self._end:
                raise StopIteration
            self._at = key
            if value != STOP_VALUE:
                return pair
            if self._pauses_at(key):
                return key, None

    def take(self, records_max: int, bytes_max: int) -> Taken:
        """Return the next records (see `Cursor.take`)."""
        records: list[tuple[bytes, bytes]] = []
        size, end = 0, self._end
        try:
            for pair in self._iterator:
                key, value = pair
                if key >= end:
                    return Taken(records, size, is_last=True)
                self._at = key
                if value != STOP_VALUE:
                    records.append(pair)
                    size += len(key) + len(value)
                    if size >= bytes_max or len(records) >= records_max:
                        return Taken(records, size, is_last=False)
                elif self._pauses_at(key):
                    return Taken(records, size, is_last=False)
        except plyvel().Error as error:
            raise failure(error) from error
        self._check_nothing_follows(is_reverse=False)
        return Taken(records, size, is_last=True)

    def skip_to(self, key: bytes) -> None:
        """Continue with the first key that is not below `key`."""
        self._at = key
        try:
            self._iterator.seek(key)
        except plyvel().Error as error:
            raise failure(error) from error


class LevelReverseCursor(_Cursor):
    """Iterates downwards.

    (plyvel 1.5.1 given `start` and `reverse` also yields nothing when the range's only key is `start`.)
    """

    __slots__ = ("_start",)

    def __init__(
        self, source: Any, start: bytes, end: bytes, stop_keys: StopKeyWatch, **options: Any
    ) -> None:
        super().__init__(source, end, stop_keys, stop=end, reverse=True, **options)
        self._start = start

    def __iter__(self) -> Iterator[tuple[bytes, Any]]:
        return self

    def __next__(self) -> tuple[bytes, Any]:
        while True:
            try:
                pair: tuple[bytes, bytes] = self._next()
            except plyvel().Error as error:
                raise failure(error) from error
            except StopIteration:
                self._check_nothing_follows(is_reverse=True)
                raise
            key, value = pair
            if key < self._start:
                raise StopIteration
            self._at = key
            if value != STOP_VALUE:
                return pair
            if self._pauses_at(key):
                return key, None

    def take(self, records_max: int, bytes_max: int) -> Taken:
        """Return the next records (see `Cursor.take`)."""
        return take_singly(self, records_max, bytes_max)

    def skip_to(self, key: bytes) -> None:
        """Not supported by reverse cursors."""
        raise NotImplementedError


class RawCursor(_Cursor):
    """LevelDB's own iterator, with its stop keys, for a reader that knows where to seek and to end.

    Attributes:
        records: The iterator. Its errors are for `failure`, and `check_end` must follow its end.
    """

    __slots__ = ("is_reverse", "records")

    def __init__(
        self, source: Any, stop_keys: StopKeyWatch, fills_cache: bool, reverse: bool, pauses: bool
    ) -> None:
        # Each Query opens one, and the bases' constructors would cost twice as much as the iterator.
        self._stop_keys, self._pauses, self._pause_at = stop_keys, pauses, None
        self._source, self._at, self.is_reverse = source, b"", reverse
        try:
            self._iterator = source.iterator(
                reverse=reverse, verify_checksums=True, fill_cache=fills_cache
            )
        except plyvel().Error as error:
            raise failure(error) from error
        self.records: Iterator[tuple[bytes, bytes]] = self._iterator

    def seek(self, key: bytes) -> None:
        """Continue with the first key that is not below `key` or, in reverse, with the last below it."""
        self._at = key
        try:
            self._iterator.seek(key)
        except plyvel().Error as error:
            raise failure(error) from error

    def check_end(self) -> None:
        """Raise `EngineFailure` if the iterator has ended because of an error."""
        self._check_nothing_follows(is_reverse=self.is_reverse)

    def pauses_at(self, stop_key: bytes) -> bool:
        """Note a stop key, and return whether it is time for a pause."""
        return self._pauses_at(stop_key)

    def read(self, first: bytes, last: bytes) -> list[tuple[bytes, bytes]]:
        """Return the records from a first key to a last one, both included. In reverse, they must be the same."""
        self.seek(last + b"\0" if self.is_reverse else first)
        found: list[tuple[bytes, bytes]] = []
        try:
            for pair in self.records:
                if not first <= pair[0] < last:
                    return [*found, pair] if first <= pair[0] == last else found
                found.append(pair)
        except plyvel().Error as error:
            raise failure(error) from error
        self.check_end()
        return found

    def get(self, key: bytes) -> bytes | None:
        """Return a value in the cursor's state of the store. `seek` must follow."""
        return next((value for _, value in self.read(key, key) if value != STOP_VALUE), None)


AnyCursor = LevelCursor | LevelReverseCursor


def open_cursor(
    source: Any, start: bytes, end: bytes, stop_keys: StopKeyWatch, *, reverse: bool, **options: Any
) -> AnyCursor:
    """Open a cursor over a database or a snapshot of plyvel. With `pauses` it is one of `View.walk`."""
    kind = LevelReverseCursor if reverse else LevelCursor
    try:
        return kind(source, start, end, stop_keys, **options)
    except plyvel().Error as error:  # a table that cannot be opened is known at once
        raise failure(error) from error
