"""Encrypts the objects of the backup store, each as a whole and bound to its key there.

    object = "QRA" · 2 · BLAKE2b-128 of the rest · length of the header u32 · header · salt · ciphertext · tag

That is version 2 of the envelope (`runtime.archive.formats`), around a plain one. The header (msgpack) names a
master key, or holds a wrapped table key: a reader needs no catalog. The checksum tells damage from a missing key.
"""

import asyncio
import re
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from copy import copy
from typing import Final, Protocol, TypeAlias, TypeVar

import msgspec

from datamodel.catalog.kms.encryption_rows import TableKey
from runtime.access.secret_cipher import (
    SALT_SIZE,
    DecryptionError,
    MasterKey,
    decrypt_salted,
    encrypt_salted,
)
from runtime.archive.formats import (
    ENCRYPTED_HEAD,
    ENVELOPE_SIZE,
    Damaged,
    envelope,
    home_in,
    open_envelope,
)
from runtime.archive.listing import INLINE_BYTES_MAX
from runtime.encryption.key_pairs import data_key, new_data_key
from runtime.objects.store import Listed, ObjectStore, StoreRefused

POLL_S: Final = 0.05
"""Seconds between looks while a conversion and a write of the same object wait for each other. That is rare, and
lasts for one call to the store, so polling is enough."""
HEADER_BYTES_MAX: Final = 16 << 10
"""No header is longer. Its largest part is a wrapped table key, which AWS's KMS limits to 6,144 bytes."""

_OF_ITEMS: Final = re.compile(r"[^/]+/[^/]+/tables/([^/]+)/[^/]+/(?:changes|parts)/")
_FOR_PEOPLE: Final = re.compile(r"[^/]+/[^/]+/imports/")
"""Matches the error lists of imports. Users read those without Quorate, so they stay plain."""

ObjectKey: TypeAlias = MasterKey | TableKey | None
_T = TypeVar("_T")


class KeyMissing(StoreRefused):
    """An object needs a key that this process cannot use. `master_key_id` is set if that is a master key."""

    def __init__(self, message: str, master_key_id: str = "") -> None:
        super().__init__(message)
        self.master_key_id = master_key_id


class _Header(msgspec.Struct, array_like=True, frozen=True):
    master_key_id: str
    table_key: TableKey | None = None
    ephemeral: bytes = b""


class StoreKeys(Protocol):
    """The keys of one process for the backup store. Every method may raise a `StoreError`."""

    def key_for(self, table_uuid: str) -> ObjectKey:
        """Return the key for a table's items, or with an empty uuid for all else; None if they stay plain."""

    def master_key(self, key_id: str) -> MasterKey:
        """Return a master key."""

    async def secret_of(self, key: TableKey, home: str) -> bytes:
        """Return the secret of a table key that was found in this cluster's home."""


class Suspicion(Protocol):
    """Judges the objects that no master key authenticates (`runtime.encryption.forgeries`)."""

    async def __call__(self, store: "EncryptedStore", name: str, key: TableKey | None) -> str:
        """Return why an object that is plain, or under this table key, is refused; empty if it is not."""


class EncryptedStore:
    """An `ObjectStore` on top of the backup store. Reading may raise `Damaged`.

    It also reads plain objects, unless its `suspicion` objects. A storage node has none, since it only writes.
    """

    def __init__(
        self,
        store: ObjectStore,
        keys: StoreKeys,
        random_bytes: Callable[[int], bytes],
        suspicion: Suspicion | None = None,
    ) -> None:
        self._store, self._keys, self._random_bytes = store, keys, random_bytes
        self._suspicion = suspicion
        # The writes under way, each with the key that it was encrypted with.
        self._puts: list[tuple[str, ObjectKey]] = []
        # The objects that are being written or deleted, and those being converted. Each waits for the other,
        # because a conversion reads and then writes, and would undo a change in between.
        self._changing: Counter[str] = Counter()
        self._converting: set[str] = set()
        self._on_read: Callable[[str, str], None] = lambda _name, _master_key_id: None

    def with_keys(self, keys: StoreKeys, on_read: Callable[[str, str], None]) -> "EncryptedStore":
        """Return the same store for a reader with other keys.

        `on_read` gets the name of each object that is read, and the id of the master key that it is under, if any.
        """
        other = copy(self)
        other._keys, other._on_read = keys, on_read
        return other

    @property
    def has_old_uploads(self) -> bool:
        """Whether an object is being written with another key than it would get now."""
        return any(self._key_for(name) != key for name, key in self._puts)

    async def put(self, key: str, data: bytes) -> None:
        """Encrypt and write an object."""
        async with self._change([key]):
            await self._put(key, data)

    async def upload(self, key: str, chunks: AsyncIterable[bytes]) -> str:
        """Refuse: an object of the backup store is authenticated as a whole, so it is never streamed."""
        del chunks
        raise StoreRefused(f"{key} cannot be written in parts")

    async def get(self, key: str) -> bytes:
        """Read and decrypt an object."""
        header, data = await self._fetch(key)
        self._on_read(key, "" if header is None else header.master_key_id)
        return await self._decrypt(key, header, data)

    async def table_key_of(self, key: str) -> TableKey | None:
        """Return the table key that an object is under, without using it; None if it is under none."""
        header, _ = await self._fetch(key)
        return None if header is None else header.table_key

    def read(self, key: str, etag: str = "", start: int = 0) -> AsyncIterator[bytes]:
        """Refuse, as `upload` does."""
        del etag, start
        raise StoreRefused(f"{key} cannot be read in parts")

    def objects(self, prefix: str, after: str = "") -> AsyncIterator[Listed]:
        """List objects, with their stored sizes."""
        return self._store.objects(prefix, after)

    async def folders(self, prefix: str) -> list[str]:
        """List folders."""
        return await self._store.folders(prefix)

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete objects."""
        async with self._change(keys):
            await self._store.delete(keys)

    async def needed_key(self, key: str) -> str | None:
        """Return the id of the master key, or the ARN of the KMS key, that an object's header names.

        Only the start of the object is read, and nothing is authenticated. The text is empty for a plain object.
        None says that no key matters: the object is meant to be plain, or its header is damaged.
        """
        if _FOR_PEOPLE.match(key):
            return None
        start, chunks = b"", self._store.read(key)
        try:
            async for chunk in chunks:
                start += chunk
                if len(start) >= HEADER_BYTES_MAX:
                    break
        finally:
            if isinstance(chunks, AsyncGenerator):
                await chunks.aclose()
        if not start.startswith(ENCRYPTED_HEAD):
            return ""
        try:
            header, _ = _split(key, start[ENVELOPE_SIZE:])
        except Damaged:
            return None
        return header.master_key_id if header.table_key is None else header.table_key.kms_key.arn

    async def convert(self, key: str) -> None:
        """Rewrite an object under the key that it would get now, unless it has that key.

        Puts and deletions of the object through this store wait meanwhile, so none of them is undone.
        """
        self._converting.add(key)
        try:
            while self._changing[key]:  # noqa: ASYNC110  # rare
                await asyncio.sleep(POLL_S)
            header, data = await self._fetch(key)
            if not _fits(header, self._key_for(key)):
                await self._put(key, await self._decrypt(key, header, data))
        finally:
            self._converting.discard(key)

    @asynccontextmanager
    async def _change(self, keys: Sequence[str]) -> AsyncIterator[None]:
        while not self._converting.isdisjoint(keys):  # noqa: ASYNC110  # rare
            await asyncio.sleep(POLL_S)
        self._changing.update(keys)
        try:
            yield
        finally:
            self._changing -= Counter(keys)

    def _key_for(self, name: str) -> ObjectKey:
        if _FOR_PEOPLE.match(name):
            return None
        return self._keys.key_for(table_of_items(name))

    async def _put(self, name: str, data: bytes) -> None:
        key = self._key_for(name)
        self._puts.append((name, key))
        try:
            await self._store.put(
                name, data if key is None else await self._encrypt(name, data, key)
            )
        finally:
            self._puts.remove((name, key))

    async def _encrypt(self, name: str, data: bytes, key: MasterKey | TableKey) -> bytes:
        if isinstance(key, MasterKey):
            aes_key, header = key.material, _Header(key.key_id)
        else:
            aes_key, ephemeral = new_data_key(key.public, self._random_bytes)
            header = _Header("", key, ephemeral)
        packed, salt = msgspec.msgpack.encode(header), self._random_bytes(SALT_SIZE)
        head = len(packed).to_bytes(4, "big") + packed
        return await _compute(
            data,
            lambda: envelope(
                ENCRYPTED_HEAD, head + encrypt_salted(aes_key, salt, data, _context(name))
            ),
        )

    async def _fetch(self, name: str) -> tuple[_Header | None, bytes]:
        """Return an object's header and ciphertext, or None and its plain content, unless it may be forged."""
        header, data = await self._fetch_unchecked(name)
        if reason := await self._why_refused(name, header):
            # It may have been read just before the end of a conversion.
            header, data = await self._fetch_unchecked(name)
            if header is None or await self._why_refused(name, header):
                raise Damaged(reason)
        return header, data

    async def _why_refused(self, name: str, header: _Header | None) -> str:
        is_authentic = header is not None and header.table_key is None
        if is_authentic or self._suspicion is None or _FOR_PEOPLE.match(name):
            return ""
        return await self._suspicion(self, name, None if header is None else header.table_key)

    async def _fetch_unchecked(self, name: str) -> tuple[_Header | None, bytes]:
        data = await self._store.get(name)
        if not data.startswith(ENCRYPTED_HEAD):
            return None, data
        return _split(name, await _compute(data, lambda: open_envelope(data, name)))

    async def _decrypt(self, name: str, header: _Header | None, data: bytes) -> bytes:
        if header is None:
            return data
        try:
            if header.table_key is None:
                aes_key = self._keys.master_key(header.master_key_id).material
            else:
                aes_key = data_key(
                    await self._keys.secret_of(header.table_key, home_in(name)), header.ephemeral
                )
            return await _compute(data, lambda: decrypt_salted(aes_key, data, _context(name)))
        except DecryptionError:
            raise Damaged(f"{name} holds another object, or is forged") from None


def table_of_items(name: str) -> str:
    """Return the uuid of the table whose items an object holds; empty if it holds something else."""
    return found[1] if (found := _OF_ITEMS.match(name)) else ""


def _split(name: str, content: bytes) -> tuple[_Header, bytes]:
    """Return the header in an envelope's content, and all that follows it."""
    end = 4 + int.from_bytes(content[:4], "big")
    try:
        return msgspec.msgpack.decode(content[4:end], type=_Header), content[end:]
    except msgspec.MsgspecError:
        raise Damaged(f"{name} has an encryption header that cannot be decoded") from None


def _fits(header: _Header | None, wanted: ObjectKey) -> bool:
    """Whether an object with this header needs no conversion to the key `wanted`."""
    if header is None or wanted is None:
        return wanted is None
    if isinstance(wanted, TableKey):
        return header.table_key == wanted
    # The backups of a deleted table stay under its key.
    return header.table_key is not None or header.master_key_id == wanted.key_id


def _context(name: str) -> bytes:
    return b"object " + name.encode()


async def _compute(data: bytes, work: Callable[[], _T]) -> _T:
    return work() if len(data) <= INLINE_BYTES_MAX else await asyncio.to_thread(work)
