"""Encrypts the objects of the backup store, each as a whole and bound to its key there.

    object = "QRA" · 2 · BLAKE2b-128 of the rest · length of the header u32 · header · salt · ciphertext · tag

That is version 2 of the envelope (`runtime.archive.formats`), around a plain one. The header (msgpack) names a
master key, or holds a wrapped table key: a reader needs no catalog. The checksum tells damage from a missing key.

Anybody can encrypt under a table key. So a cluster that encrypts also *signs* such an object: the header then names
a master key too, and ends with an HMAC-SHA-256 under it, of the object's key and all its other bytes after the
length. Signing needs no table's secret, so the objects of a locked table follow a rotation of the master key.
"""

import asyncio
import hmac
import re
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from copy import copy
from typing import Final, NamedTuple, Protocol, TypeAlias, TypeVar

import msgspec

from catalog.kms.encryption_rows import TableKey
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
    ERASED_PASTS,
    Damaged,
    envelope,
    open_envelope,
    store_prefix_in,
)
from runtime.archive.listing import INLINE_BYTES_MAX
from runtime.encryption.key_pairs import data_key, new_data_key
from runtime.objects.store import Listed, ObjectStore, StoreRefused

POLL_S: Final = 0.05
"""Seconds between looks while a conversion and a write of the same object wait for each other. That is rare, and
lasts for one call to the store, so polling is enough."""
HEADER_BYTES_MAX: Final = 16 << 10
"""No header is longer. Its largest part is a wrapped table key, which AWS's KMS limits to 6,144 bytes."""
PLAIN: Final = ""
"""Stands among the keys that an object needs if no master key authenticates it."""

_MAC_SIZE: Final = 32
_OF_ITEMS: Final = re.compile(r"[^/]+/[^/]+/tables/([^/]+)/[^/]+/(?:changes|parts)/")
_AS_GIVEN: Final = re.compile(rf"[^/]+/[^/]+/imports/|{ERASED_PASTS}")
"""Matches what is stored as it is given. Users read the error lists of imports without Quorate. The records about
other clusters' pasts are encrypted already, for readers that lack this cluster's keys."""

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
    signer_id: str = ""
    mac: bytes = b""


class _Fetched(NamedTuple):
    """An object's header and ciphertext, or None and its plain content.

    `master_key_id` names the key that has signed it, or that it is encrypted under. It is empty if there is none,
    or if this process lacks the signer.
    """

    header: _Header | None
    data: bytes
    master_key_id: str = ""


class StoreKeys(Protocol):
    """The keys of one process for the backup store. Every method may raise a `StoreError`."""

    def key_for(self, table_uuid: str) -> ObjectKey:
        """Return the key for a table's items, or with an empty uuid for all else; None if they stay plain."""

    def master_key(self, key_id: str) -> MasterKey:
        """Return a master key."""

    async def secret_of(self, key: TableKey, prefix: str) -> bytes:
        """Return the secret of a table key that was found under this cluster's store prefix."""


class Suspicion(Protocol):
    """Judges the objects that no master key authenticates (`runtime.encryption.forgeries`)."""

    async def __call__(self, store: "EncryptedStore", name: str, key: TableKey | None) -> str:
        """Return why an object that is plain, or unsigned under this table key, is refused; else nothing."""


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
        # The writes under way, each with the keys that it was encrypted and signed with.
        self._puts: list[tuple[str, ObjectKey, MasterKey | None]] = []
        # The objects that are being written or deleted, and those being converted. Each waits for the other,
        # because a conversion reads and then writes, and would undo a change in between.
        self._changing: Counter[str] = Counter()
        self._converting: set[str] = set()
        self._on_read: Callable[[str, str], None] = lambda _name, _master_key_id: None

    def with_keys(self, keys: StoreKeys, on_read: Callable[[str, str], None]) -> "EncryptedStore":
        """Return the same store for a reader with other keys.

        `on_read` gets the name of each object that is read, and the id of the master key that it needs, if any.
        """
        other = copy(self)
        other._keys, other._on_read = keys, on_read
        return other

    @property
    def has_old_uploads(self) -> bool:
        """Whether an object is being written with another key than it would get now."""
        return any(
            (self._key_for(name), self._signer_for(key)) != (key, signer)
            for name, key, signer in self._puts
        )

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
        header, data, master_key_id = await self._fetch(key)
        self._on_read(key, master_key_id)
        return await self._decrypt(key, header, data)

    async def table_key_of(self, key: str) -> TableKey | None:
        """Return the table key that an object is under, without using it; None if it is under none."""
        header = (await self._fetch(key)).header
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

    async def needed_keys(self, key: str) -> frozenset[str]:
        """Return the id of the master key (or `PLAIN`) and the ARN of any KMS key that an object's header names.

        Only the start of the object is read, and nothing is authenticated. There are none if no key matters: the
        object is meant to be plain, or its header is damaged.
        """
        if _AS_GIVEN.match(key):
            return frozenset()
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
            return frozenset({PLAIN})
        try:
            header, _, _ = _split(key, start[ENVELOPE_SIZE:])
        except Damaged:
            return frozenset()
        if header.table_key is None:
            return frozenset({header.master_key_id})
        return frozenset({header.signer_id or PLAIN, header.table_key.kms_key.arn})

    async def convert(self, key: str) -> None:
        """Rewrite an object under the keys that it would get now, unless it has those.

        Puts, deletions and other conversions of the object through this store wait meanwhile, so none is undone.
        """
        while key in self._converting:  # noqa: ASYNC110  # rare
            await asyncio.sleep(POLL_S)
        self._converting.add(key)
        try:
            while self._changing[key]:  # noqa: ASYNC110  # rare
                await asyncio.sleep(POLL_S)
            header, data, signer_id = await self._fetch(key)
            signer = None if header is None else self._signer_for(header.table_key)
            if header is not None and signer is not None and signer.key_id != signer_id:
                # First, because the next step fails while the table's KMS key is refused.
                signed = await _compute(data, lambda: _sealed(key, header, data, signer))
                await self._store.put(key, signed)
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
        if _AS_GIVEN.match(name):
            return None
        return self._keys.key_for(table_of_items(name))

    def _signer_for(self, key: ObjectKey) -> MasterKey | None:
        """Return the master key that signs an object under this key; None if it stays unsigned."""
        master = self._keys.key_for("") if isinstance(key, TableKey) else None
        return master if isinstance(master, MasterKey) else None

    async def _put(self, name: str, data: bytes) -> None:
        key = self._key_for(name)
        put = name, key, self._signer_for(key)
        self._puts.append(put)
        try:
            await self._store.put(
                name, data if key is None else await self._encrypt(name, data, key)
            )
        finally:
            self._puts.remove(put)

    async def _encrypt(self, name: str, data: bytes, key: MasterKey | TableKey) -> bytes:
        if isinstance(key, MasterKey):
            aes_key, header = key.material, _Header(key.key_id)
        else:
            aes_key, ephemeral = new_data_key(key.public, self._random_bytes)
            header = _Header("", key, ephemeral)
        salt, signer = self._random_bytes(SALT_SIZE), self._signer_for(key)
        return await _compute(
            data,
            lambda: _sealed(
                name, header, encrypt_salted(aes_key, salt, data, _context(name)), signer
            ),
        )

    async def _fetch(self, name: str) -> _Fetched:
        """Return an object, unless it may be forged."""
        found = await self._fetch_unchecked(name)
        if await self._why_refused(name, found):
            # It may have been read just before the end of a conversion.
            found = await self._fetch_unchecked(name)
            if reason := await self._why_refused(name, found):
                if found.header is not None and found.header.signer_id:
                    self._keys.master_key(found.header.signer_id)  # says which key is missing
                raise Damaged(reason)
        return found

    async def _why_refused(self, name: str, found: _Fetched) -> str:
        if found.master_key_id or self._suspicion is None or _AS_GIVEN.match(name):
            return ""
        key = None if found.header is None else found.header.table_key
        return await self._suspicion(self, name, key)

    async def _fetch_unchecked(self, name: str) -> _Fetched:
        stored = await self._store.get(name)
        if not stored.startswith(ENCRYPTED_HEAD):
            return _Fetched(None, stored)
        header, packed, data = _split(
            name, await _compute(stored, lambda: open_envelope(stored, name))
        )
        if header.table_key is None or not header.signer_id:
            return _Fetched(header, data, "" if header.table_key else header.master_key_id)
        try:
            signer = self._keys.master_key(header.signer_id)
        except KeyMissing:
            return _Fetched(header, data)  # it is worth no less than an unsigned one
        mac = await _compute(data, lambda: _mac(signer, name, packed[:-_MAC_SIZE], data))
        if not hmac.compare_digest(mac, header.mac):
            raise Damaged(f"{name} holds another object, or is forged")
        return _Fetched(header, data, signer.key_id)

    async def _decrypt(self, name: str, header: _Header | None, data: bytes) -> bytes:
        if header is None:
            return data
        try:
            if header.table_key is None:
                aes_key = self._keys.master_key(header.master_key_id).material
            else:
                aes_key = data_key(
                    await self._keys.secret_of(header.table_key, store_prefix_in(name)),
                    header.ephemeral,
                )
            return await _compute(data, lambda: decrypt_salted(aes_key, data, _context(name)))
        except DecryptionError:
            raise Damaged(f"{name} holds another object, or is forged") from None


def table_of_items(name: str) -> str:
    """Return the uuid of the table whose items an object holds; empty if it holds something else."""
    return found[1] if (found := _OF_ITEMS.match(name)) else ""


def _sealed(name: str, header: _Header, ciphertext: bytes, signer: MasterKey | None) -> bytes:
    """Return an encrypted object in its envelope, signed if there is a `signer`."""
    if signer is None:
        packed = msgspec.msgpack.encode(header)
    else:
        blank = msgspec.structs.replace(header, signer_id=signer.key_id, mac=bytes(_MAC_SIZE))
        packed = msgspec.msgpack.encode(blank)[:-_MAC_SIZE]
        packed += _mac(signer, name, packed, ciphertext)
    return envelope(ENCRYPTED_HEAD, len(packed).to_bytes(4, "big") + packed + ciphertext)


def _mac(signer: MasterKey, name: str, packed: bytes, ciphertext: bytes) -> bytes:
    """Return the signature of an object. `packed` is its header up to the signature."""
    key = hmac.digest(signer.material, b"signature of " + _context(name), "sha256")
    mac = hmac.new(key, len(packed).to_bytes(4, "big") + packed, "sha256")
    mac.update(ciphertext)
    return mac.digest()


def _split(name: str, content: bytes) -> tuple[_Header, bytes, bytes]:
    """Return the header in an envelope's content, its bytes, and all that follows it."""
    end = 4 + int.from_bytes(content[:4], "big")
    try:
        return msgspec.msgpack.decode(content[4:end], type=_Header), content[4:end], content[end:]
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
