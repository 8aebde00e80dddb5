"""Bundles: objects that repeat many records of erasures, so that a reader need not fetch each.

    <prefix>/erasure-bundles/<digest of the table's name>/<number>    `StoredBundle`
    erased-pasts/bundles/<digest of a `Past.record_key`>-<number>     `StoredBundle`, under that key

A bundle is only a cache. The listing of the records says which there are, and an entry counts only for an object
with its key, size and ETag. So a bundle that is old, damaged or missing costs reads, and hides no record.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from hashlib import blake2b
from typing import Final

import msgspec

from catalog.erasures.rows import ErasureRow
from catalog.tables.lineage import Past
from runtime.access.secret_cipher import SALT_SIZE, DecryptionError, decrypt_salted, encrypt_salted
from runtime.archive.formats import ERASED_PASTS, Damaged, encode_document
from runtime.archive.listing import read_object
from runtime.objects.store import Listed, NoSuchObject, ObjectStore, StoreRefused

VERSION: Final = 1
RECORDS_MIN: Final = 8
"""Fewer records than this are read singly, and get no bundle."""
RECORDS_MAX: Final = 256
"""The records of one bundle. With 100 keys each, that is less than a megabyte."""

_Entries = list[tuple[Listed, ErasureRow]]


class StoredBundle(msgspec.Struct, frozen=True):
    """A bundle. `entries` is the msgpack of pairs of a listed object and its `ErasureRow`."""

    version: int
    entries: bytes


def encrypted_for(past: Past, plain: bytes, key: str) -> bytes:
    """Return the content of the object with this key, for those who can read a past."""
    # Only equal contents get the same salt.
    salt = blake2b(plain, key=past.record_key, digest_size=SALT_SIZE).digest()
    return encrypt_salted(past.record_key, salt, plain, key.encode())


class Bundles:
    """The bundles of the records whose keys have one prefix. Its calls raise `StoreError`."""

    def __init__(self, store: ObjectStore, records_prefix: str, past: Past | None = None) -> None:
        """Take a table's `erasures_prefix`, or a past with its `past_prefix`."""
        self._store, self._past = store, past
        if past is None:
            folder, _, table = records_prefix.rpartition("/erasures/")
            self._prefix = f"{folder}/erasure-bundles/{table}"
        else:
            self._prefix = f"{ERASED_PASTS}bundles/{records_prefix.removeprefix(ERASED_PASTS)}"

    async def find(self, wanted: Collection[Listed]) -> dict[Listed, ErasureRow]:
        """Return the records of those listed objects that a bundle has."""
        left, found = set(wanted), dict[Listed, ErasureRow]()
        if len(left) >= RECORDS_MIN:
            keys = [each.key async for each in self._store.objects(self._prefix)]
            # The reader of a recent moment wants only the last records.
            while keys and len(left) >= RECORDS_MIN:
                found |= {each: row for each, row in await self._read(keys.pop()) if each in left}
                left -= found.keys()
        return found

    async def keep(self, records: Mapping[Listed, ErasureRow]) -> None:
        """Write those bundles of these records that the store lacks. Each record was read after it was listed."""
        listed = sorted(records)
        for number, first in enumerate(range(0, len(listed) - RECORDS_MIN + 1, RECORDS_MAX)):
            key, some = f"{self._prefix}{number:06d}", listed[first : first + RECORDS_MAX]
            if [each for each, _ in await self._read(key)] != some:
                data = msgspec.msgpack.encode([(each, records[each]) for each in some])
                if self._past is not None:
                    data = encrypted_for(self._past, data, key)
                await self._store.put(key, encode_document(StoredBundle(VERSION, data)))

    async def _read(self, key: str) -> _Entries:
        with suppress(NoSuchObject, StoreRefused, Damaged, DecryptionError, msgspec.MsgspecError):
            stored = await read_object(self._store, key, StoredBundle)
            if stored.version == VERSION:
                data = stored.entries
                if self._past is not None:
                    data = decrypt_salted(self._past.record_key, data, key.encode())
                return msgspec.msgpack.decode(data, type=_Entries)
        return []
