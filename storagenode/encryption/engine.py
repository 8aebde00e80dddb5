"""The engine as replicas see it: values are encrypted on their way in, and decrypted on their way out.

Reads also raise what `DiskCipher.decrypt` raises. The stored engine hides the keys (`engines.hidden`).
"""

import asyncio
from collections.abc import Coroutine, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from typing import Any, Final

from runtime.time_slice import TimeSlice
from storagenode.encryption.cipher import Decrypt, DiskCipher
from storagenode.engines.engine import (
    BlobFigures,
    Cursor,
    Engine,
    Maintenance,
    Mutation,
    Permit,
    Snapshot,
    Taken,
    View,
)
from storagenode.engines.snapshot_bounds import ExpiringSnapshot, SnapshotBounds
from storagenode.engines.write_budget import Backlog

TIMED_MUTATIONS: Final = 32
"""While a bulk write is encrypted, the clock is read after every so many mutations."""


class _DecryptingCursor:
    __slots__ = ("_allows_plain", "_cipher", "_cursor", "_decrypt", "_next")

    def __init__(
        self, cursor: Cursor[Any], cipher: DiskCipher, decrypt: Decrypt, allows_plain: bool
    ) -> None:
        self._cursor, self._next = cursor, cursor.__next__
        self._cipher, self._decrypt, self._allows_plain = cipher, decrypt, allows_plain

    def __iter__(self) -> Iterator[tuple[bytes, Any]]:
        return self

    def __next__(self) -> tuple[bytes, Any]:
        key, value = self._next()
        return key, value and self._decrypt(key, value, self._allows_plain)

    def take(self, records_max: int, bytes_max: int) -> Taken:
        stored, _, is_last = self._cursor.take(records_max, bytes_max)
        records = self._cipher.decrypt_all(stored, self._decrypt, self._allows_plain)
        return Taken(records, sum([len(key) + len(value) for key, value in records]), is_last)

    def skip_to(self, key: bytes) -> None:
        self._cursor.skip_to(key)

    def close(self) -> None:
        self._cursor.close()


class _DecryptingView:
    """A `View` that decrypts the values of another. `state` says whether those may be encrypted or plain."""

    def __init__(
        self, stored: View, cipher: DiskCipher, decrypt: Decrypt, state: DiskCipher
    ) -> None:
        self._view, self._decrypt, self._state = stored, decrypt, state
        self.cipher = cipher

    def get(self, key: bytes) -> bytes | None:
        value, state = self._view.get(key), self._state
        return self._decrypt(key, value, state.allows_plain) if value and state.is_used else value

    def get_cached(self, key: bytes) -> bytes | None:
        value, state = self._view.get_cached(key), self._state
        return self._decrypt(key, value, state.allows_plain) if value and state.is_used else value

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes]:
        return self._decrypting(self._view.iterate(start, end, reverse=reverse))

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> Cursor[bytes | None]:
        return self._decrypting(self._view.walk(start, end, reverse=reverse))

    def sizes(self, start: bytes, end: bytes) -> Cursor[int | None]:
        return self._view.sizes(start, end)

    def _decrypting(self, cursor: Cursor[Any]) -> Cursor[Any]:
        state = self._state
        return (
            _DecryptingCursor(cursor, self.cipher, self._decrypt, state.allows_plain)
            if state.is_used
            else cursor
        )


class _DecryptingSnapshot(_DecryptingView):
    is_expired = False

    def __init__(self, snapshot: Snapshot, decrypt: Decrypt, cipher: DiskCipher) -> None:
        # Freeze the two flags. A snapshot from before the end of a conversion still holds plain records, which
        # the live cipher would then take for damage.
        state = DiskCipher()
        state.is_used, state.allows_plain = cipher.is_used, cipher.allows_plain
        super().__init__(snapshot, cipher, decrypt, state)
        self._snapshot = snapshot

    def close(self) -> None:
        self._snapshot.close()


class EncryptingEngine(_DecryptingView):
    """An `Engine` that encrypts values and keeps them in another engine, `stored`.

    All snapshots of a node's features are taken here, whatever the stored engine is. So `snapshots` bounds them.
    """

    def __init__(self, stored: Engine, cipher: DiskCipher) -> None:
        super().__init__(stored, cipher, cipher.decrypt, cipher)
        self.stored, self.budget = stored, stored.budget
        self.snapshots = SnapshotBounds(stored.budget)
        self._written: set[bytes] | None = None

    def write(self, mutations: Iterable[Mutation], *, sync: bool = False) -> None:
        """See `Engine`."""
        self.stored.write(
            self._encrypted(mutations) if self.cipher.is_used else mutations, sync=sync
        )

    def write_behind(self, mutations: Sequence[Mutation]) -> None:
        """See `Engine`."""
        self.stored.write_behind(self._encrypted(mutations) if self.cipher.is_used else mutations)

    async def write_bulk(self, mutations: Sequence[Mutation]) -> None:
        """See `Engine`. The mutations are encrypted in time slices, and then written together."""
        cipher = self.cipher
        if not cipher.is_used:
            await self.stored.write_bulk(mutations)
            return
        encrypted: list[Mutation] = []
        changes, time_slice = cipher.changes, TimeSlice(asyncio.get_running_loop().time)
        for at in range(0, len(mutations), TIMED_MUTATIONS):
            encrypted += cipher.encrypt_all(mutations[at : at + TIMED_MUTATIONS])
            await time_slice.give_way()
        if cipher.changes != changes:
            # A conversion may have passed these keys meanwhile, and would leave them under a retired key.
            encrypted = cipher.encrypt_all(mutations)
        await self.stored.write_bulk(self._noted(encrypted))

    async def write_durably(self, mutations: Sequence[Mutation]) -> None:
        """See `Engine`."""
        await self.stored.write_durably(
            self._encrypted(mutations) if self.cipher.is_used else mutations
        )

    def _encrypted(self, mutations: Iterable[Mutation]) -> list[Mutation]:
        return self._noted(self.cipher.encrypt_all(mutations))

    def _noted(self, encrypted: list[Mutation]) -> list[Mutation]:
        if self._written is not None:
            self._written.update([key for key, _ in encrypted])
        return encrypted

    @contextmanager
    def watching(self) -> Iterator[set[bytes]]:
        """Collect the keys that are written within the context. There is one such context at a time."""
        self._written = set()
        try:
            yield self._written
        finally:
            self._written = None

    def snapshot(self) -> ExpiringSnapshot:
        """See `Engine`."""
        return self._snapshot(self.cipher.decrypt)

    def snapshot_to_send(self) -> ExpiringSnapshot:
        """Return a snapshot whose values another node can store (`DiskCipher.export`)."""
        return self._snapshot(self.cipher.export)

    def _snapshot(self, decrypt: Decrypt) -> ExpiringSnapshot:
        snapshot = _DecryptingSnapshot(self.stored.snapshot(), decrypt, self.cipher)
        return self.snapshots.bounded(snapshot)

    # --- the rest is the stored engine's ---

    async def drain(self) -> None:
        """See `Engine`."""
        await self.stored.drain()

    def expect(self, start: bytes, end: bytes, size_bytes: int) -> None:
        """See `Engine`."""
        self.stored.expect(start, end, size_bytes)

    async def delete_range(self, start: bytes, end: bytes, step_keys: int) -> None:
        """See `Engine`."""
        await self.stored.delete_range(start, end, step_keys)

    async def purge(self, start: bytes, end: bytes, *, keys: bool = False) -> None:
        """See `Engine`."""
        await self.stored.purge(start, end, keys=keys)

    async def hide_keys(self, permit: Permit | None) -> None:
        """See `Engine`."""
        await self.stored.hide_keys(permit)

    def maintenance(self, node: Maintenance) -> list[Coroutine[None, None, None]]:
        """See `Engine`."""
        return self.stored.maintenance(node)

    def blob_figures(self) -> BlobFigures:
        """See `Engine`."""
        return self.stored.blob_figures()

    def backlog(self) -> Backlog:
        """See `Engine`."""
        return self.stored.backlog()

    def lacks(self, key: bytes) -> bool:
        """See `Engine`."""
        return self.stored.lacks(key)

    def read_ahead(self, keys: Sequence[bytes]) -> AbstractAsyncContextManager[None]:
        """See `Engine`."""
        return self.stored.read_ahead(keys)

    def sync_log(self) -> None:
        """See `Engine`."""
        self.stored.sync_log()

    def make_durable(self) -> None:
        """See `Engine`."""
        self.stored.make_durable()

    def check_files(self) -> None:
        """See `Engine`."""
        self.stored.check_files()

    def approximate_size_bytes(self, start: bytes, end: bytes) -> int:
        """See `Engine`."""
        return self.stored.approximate_size_bytes(start, end)

    def close(self) -> None:
        """See `Engine`."""
        self.snapshots.stop()
        self.stored.close()
