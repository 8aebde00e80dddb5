"""Lets the product's hidden store run on a simulated disk, and the checks read what it has stored there."""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from storagenode.engines.engine import Mutation
from tests.support import hidden_keys
from tests.support.memory_engine import MemoryEngine, MemoryView


class RawCursor:
    """`leveldb.cursors.RawCursor` on one state of a simulated engine, which has no stop keys."""

    def __init__(self, view: MemoryView, is_reverse: bool) -> None:
        self._view, self.is_reverse, self._at = view, is_reverse, 0
        self.records, self.get = self, view.get

    def __iter__(self) -> Iterator[tuple[bytes, Any]]:
        return self

    def __next__(self) -> tuple[bytes, Any]:
        keys, at = self._view._keys, self._at - self.is_reverse
        if not 0 <= at < len(keys):
            raise StopIteration
        self._at += -1 if self.is_reverse else 1
        return keys[at], self.get(keys[at])

    def seek(self, key: bytes) -> None:
        self._at = bisect_left(self._view._keys, key)

    def read(self, first: bytes, last: bytes) -> list[tuple[bytes, bytes]]:
        return list(self._view.iterate(first, last + b"\0"))

    def check_end(self) -> None:
        """Do nothing: a block that cannot be read has raised already."""

    def close(self) -> None:
        """Do nothing: the view holds no resources."""


class Level:
    """A simulated engine or one of its snapshots, with what the hidden store needs of LevelDB besides."""

    def __init__(self, stored: Any) -> None:
        self._stored = stored

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stored, name)

    def snapshot(self) -> "Level":
        return Level(self._stored.snapshot())

    def raw(self, reverse: bool, _pauses: bool) -> RawCursor:
        is_engine = isinstance(self._stored, MemoryEngine)
        return RawCursor(self._stored.snapshot() if is_engine else self._stored, reverse)


class TrueKeys(MemoryEngine):
    """Follows the writes to a simulated engine, and has its records under their true keys.

    It reads no directory, so it also has a record that the product can no longer find.
    """

    def __init__(self, node_keys: Callable[[], Sequence[bytes]]) -> None:
        super().__init__()
        self._node_keys = node_keys
        self._sizes: dict[bytes, bytes] = {}
        self._places: dict[bytes, dict[bytes, bytes]] = {}

    def follow(self, batch: Sequence[Mutation]) -> None:
        """Apply a batch of stored keys."""
        self._sizes |= {k: v for k, v in batch if v and k.startswith(hidden_keys.HEAD_SIZES)}
        changed: dict[bytes, dict[bytes, bytes]] = {}
        for stored, value in batch:
            key: bytes | None = stored
            if stored.startswith(hidden_keys.RECORDS):
                key = hidden_keys.true_key(stored, self._sizes, self._node_keys())
            if key is not None:
                places = changed[key] = self._places.setdefault(key, {})
                if value is None:
                    places.pop(stored, None)
                else:
                    places[stored] = value
        for key, places in changed.items():
            assert len(places) <= 1, f"{key!r} lies in two places"
            self.write([(key, next(iter(places.values()), None))])
