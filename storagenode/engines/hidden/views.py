"""Snapshots of the hidden store, and cursors over ranges whose parts are stored differently."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from storagenode.engines.engine import Cursor, Taken
from storagenode.engines.hidden.cursors import BucketCursor
from storagenode.engines.hidden.directories import Generation, Read
from storagenode.engines.hidden.heads import Heads
from storagenode.engines.hidden.layout import Layout, Part
from storagenode.engines.leveldb.engine import LevelEngine, LevelSnapshot
from storagenode.engines.plain import PlainView


class State(NamedTuple):
    """All that it takes to find true keys in one state of LevelDB.

    Attributes:
        report: Gets the buckets that the writer should inspect.
    """

    level: LevelEngine | LevelSnapshot
    layout: Layout
    epoch: int
    heads: Heads
    report: Callable[[bytes], None]

    def place(self, key: bytes, read: Read) -> bytes:
        """Return the key under which LevelDB has a true key. `read` gets the pages that are not cached."""
        new, old, bound, _ = self.layout
        generation = new if key < bound else old
        if generation is None or not (size := self.heads.size_of(key)):
            return key
        bucket = generation.bucket(key, size, read, self.epoch)
        return bucket + generation.cipher.encrypt_tail(key, size)

    def bucket(self, key: bytes, read: Read) -> bytes | None:
        """Return the bucket of a true key, if it is hidden."""
        new, old, bound, _ = self.layout
        generation, size = new if key < bound else old, self.heads.size_of(key)
        return generation.bucket(key, size, read, self.epoch) if generation and size else None

    def parts(self, start: bytes, end: bytes) -> list[Part]:
        """Divide a range into the parts that are stored alike."""
        return self.layout.parts(self.heads.zones, start, end)

    def open(self, part: Part, *, reverse: bool, pauses: bool) -> Cursor[Any]:
        """Open a cursor over one part."""
        level, (start, end, zone, generation) = self.level, part
        if zone is None or generation is None:
            return (level.walk if pauses else level.iterate)(start, end, reverse=reverse)
        raw = level.raw(reverse, pauses)
        return BucketCursor(raw, start, end, zone, generation, epoch=self.epoch, report=self.report)


class HiddenSnapshot(PlainView):
    """A snapshot of LevelDB, read with the directories of its epoch."""

    def __init__(self, state: State, release: Callable[[], None]) -> None:
        self._state, self._release = state, release

    def get(self, key: bytes) -> bytes | None:
        """The value of a key."""
        return self._state.level.get(self.place(key))

    def place(self, key: bytes) -> bytes:
        """Return the key under which LevelDB has a true key."""
        return self._state.place(key, self._state.level.get)

    def bucket(self, generation: Generation, key: bytes, size: int) -> bytes:
        """Return the bucket of a key under a generation."""
        return generation.bucket(key, size, self._state.level.get, self._state.epoch)

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes]:
        """Iterate over a range."""
        return self.cursor(start, end, reverse, False)

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes | None]:
        """Iterate over a range, with pauses (see `View.walk`)."""
        return self.cursor(start, end, reverse, True)

    def cursor(
        self, start: bytes, end: bytes, reverse: bool, pauses: bool, *, owns: bool = False
    ) -> Cursor[Any]:
        """Open a cursor. One that `owns` the snapshot closes it."""
        parts = self._state.parts(start, end)
        open_part = partial(self._state.open, reverse=reverse, pauses=pauses)
        if len(parts) == 1 and not owns:
            return open_part(parts[0])
        return _ChainedCursor(parts, open_part, reverse, self if owns else None)

    def close(self) -> None:
        """Release the snapshot."""
        self._release()


class _ChainedCursor:
    """A cursor over the consecutive parts of a range in one snapshot."""

    def __init__(
        self,
        parts: list[Part],
        open_part: Callable[[Part], Cursor[Any]],
        is_reverse: bool,
        owned: HiddenSnapshot | None,
    ) -> None:
        self._parts = parts if is_reverse else parts[::-1]  # the present one is the last
        self._open, self._is_reverse, self._owned = open_part, is_reverse, owned
        self._cursor: Cursor[Any] | None = None

    def __iter__(self) -> Iterator[tuple[bytes, Any]]:
        return self

    def _present(self) -> Cursor[Any]:
        if self._cursor is None:
            self._cursor = self._open(self._parts[-1])
        return self._cursor

    def _end_part(self) -> None:
        self._parts.pop()
        if self._cursor is not None:
            self._cursor.close()
            self._cursor = None

    def __next__(self) -> tuple[bytes, Any]:
        while self._parts:
            if (pair := next(self._present(), None)) is not None:
                return pair
            self._end_part()
        raise StopIteration

    def take(self, records_max: int, bytes_max: int) -> Taken:
        """Return the next records (see `Cursor.take`)."""
        records: list[tuple[bytes, Any]] = []
        size = 0
        while self._parts:
            taken = self._present().take(records_max - len(records), bytes_max - size)
            records += taken.records
            size += taken.size
            if not taken.is_last:
                break
            self._end_part()
        return Taken(records, size, is_last=not self._parts)

    def skip_to(self, key: bytes) -> None:
        """Continue with the first key that is not below `key`. Reverse cursors do not support this."""
        if self._is_reverse:
            raise NotImplementedError
        while self._parts and self._parts[-1].end <= key:
            self._end_part()
        if self._parts and key > self._parts[-1].start:
            self._present().skip_to(key)

    def close(self) -> None:
        """Release the cursor, and the snapshot if it is its own."""
        while self._parts:
            self._end_part()
        if self._owned is not None:
            self._owned.close()
