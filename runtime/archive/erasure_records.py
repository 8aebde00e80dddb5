"""The records of erasures in the backup store. No such object is deleted.

    <prefix>/erasures/<digest of the table's name>/<time>-<erasure id>    `StoredErasure`
    erased-pasts/<digest of a `Past.record_key`>-<erasure id>             `StoredErasure`, under that key

The first is a cluster's copy of its own record. A record whose time is raised gets a further one.

The second says what an erasure takes from a past that another cluster has archived. It lies outside all clusters'
folders, and no master key encrypts it. So a reader of that past needs no key of the cluster that has erased, and
that cluster writes nothing to the other's folder.

`erasure_bundles.py` saves readers most of these objects.
"""

import asyncio
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from hashlib import blake2b
from typing import Final

import msgspec

from catalog.erasures.rows import ErasureRow, of_past
from catalog.tables.lineage import Past
from runtime.access.secret_cipher import DecryptionError, decrypt_salted
from runtime.archive.erasure_bundles import Bundles, encrypted_for
from runtime.archive.formats import (
    ERASED_PASTS,
    Damaged,
    NewerArchive,
    encode_document,
    erasures_prefix,
)
from runtime.archive.listing import read_object
from runtime.objects.store import Listed, NoSuchObject, ObjectStore

NAMED_VERSION: Final = 1
"""The version of a record that a reader may apply to all tables of its name."""
VERSION: Final = 2
"""The version of a record that has TableIds."""
READS_AT_ONCE: Final = 32
"""Concurrent reads of records. They are small, so their time is the store's latency, which overlaps."""


class StoredErasure(msgspec.Struct, frozen=True):
    """The copy of a record. `row` is the msgpack of an `ErasureRow`, which is decoded once the version is known."""

    version: int
    row: bytes


def erasure_key(prefix: str, row: ErasureRow) -> str:
    """Return the key of a record's copy. A table's keys sort by time."""
    return erasures_prefix(prefix, row.table_name) + _name(row)


def _name(row: ErasureRow) -> str:
    return f"{row.at_us:020d}-{row.erasure_id}"


def past_prefix(past: Past) -> str:
    """Return what the keys of the records about a past begin with."""
    return f"{ERASED_PASTS}{blake2b(past.record_key, digest_size=16).hexdigest()}-"


async def write_erasure(store: ObjectStore, prefix: str, row: ErasureRow, version: int) -> None:
    """Write a record's copies and read them back. Raises `StoreError` and `Damaged`."""
    for past in row.pasts:
        key = past_prefix(past) + row.erasure_id
        encrypted = encrypted_for(past, msgspec.msgpack.encode(of_past(row, past)), key)
        await store.put(key, encode_document(StoredErasure(VERSION, encrypted)))
        await _read(store, key, past)
    key = erasure_key(prefix, row)
    await store.put(key, encode_document(StoredErasure(version, msgspec.msgpack.encode(row))))
    await read_erasure(store, key)


async def read_erasure(store: ObjectStore, key: str) -> ErasureRow:
    """Read a record's copy. Raises `StoreError`, and `Damaged` also if it is missing or in another's place."""
    row = await _read(store, key, None)
    if key != erasure_key(key.rpartition("/erasures/")[0], row):
        raise Damaged(f"{key} holds another erasure")
    return row


async def _read(store: ObjectStore, key: str, past: Past | None) -> ErasureRow:
    try:
        stored = await read_object(store, key, StoredErasure)
        if stored.version not in (NAMED_VERSION, VERSION):
            raise NewerArchive(f"{key} has version {stored.version}, which needs a newer release")
        data = stored.row
        if past is not None:
            data = decrypt_salted(past.record_key, data, key.encode())
        return msgspec.msgpack.decode(data, type=ErasureRow)
    except NoSuchObject as error:
        raise Damaged(f"{key} is missing") from error
    except (msgspec.MsgspecError, DecryptionError) as error:
        raise Damaged(f"{key} holds something else") from error


def newest(listed: Iterable[Listed]) -> list[Listed]:
    """Return the newest copy of each record in a listing."""
    found = {}
    for each in listed:
        folder, _, name = each.key.rpartition("/")
        found[folder, name.partition("-")[2] or name] = each
    return list(found.values())


class RecordReader:
    """Reads records, and each object only once.

    Its calls raise as `read_erasure`: a reader that passed over a record would bring its items back.
    """

    def __init__(self) -> None:
        self._read: dict[str, dict[Listed, ErasureRow]] = {}  # by prefix, as of its last listing

    async def named(
        self,
        store: ObjectStore,
        store_prefix: str,
        table_name: str,
        from_us: int,
        known: Iterable[ErasureRow] = (),
        *,
        with_earlier: bool = False,
    ) -> list[ErasureRow]:
        """Return a cluster's records under a table name that are not `known`, from a time on.

        `with_earlier` adds the earlier ones, as far as they are whole.
        """
        prefix = erasures_prefix(store_prefix, table_name)
        listed = [each async for each in store.objects(prefix)]
        skipped, first = {prefix + _name(row) for row in known}, f"{prefix}{from_us:020d}"
        wanted = [
            each
            for each in newest(listed)
            if each.key not in skipped and (each.key >= first or with_earlier)
        ]
        return await self._rows(store, prefix, None, wanted, first)

    async def of_past(self, store: ObjectStore, past: Past) -> list[ErasureRow]:
        """Return what the erasures of other tables take from the states with a TableId."""
        prefix = past_prefix(past)
        listed = [each async for each in store.objects(prefix)]
        return await self._rows(store, prefix, past, listed, prefix)

    async def bundle(self, store: ObjectStore, past: Past) -> None:
        """Keep bundles of what `of_past` has last returned."""
        prefix = past_prefix(past)
        await Bundles(store, prefix, past).keep(self._read.get(prefix, {}))

    async def _rows(
        self,
        store: ObjectStore,
        prefix: str,
        past: Past | None,
        listed: Sequence[Listed],
        first_needed: str,
    ) -> list[ErasureRow]:
        def read(key: str) -> Awaitable[ErasureRow]:
            return read_erasure(store, key) if past is None else _read(store, key, past)

        before: Mapping[Listed, ErasureRow] = self._read.pop(prefix, {})
        rows = {each: before[each] for each in listed if each in before}
        rows |= await Bundles(store, prefix, past).find([e for e in listed if e not in rows])
        unread = [each for each in listed if each not in rows]
        for first in range(0, len(unread), READS_AT_ONCE):
            some = unread[first : first + READS_AT_ONCE]
            results = await asyncio.gather(*(read(e.key) for e in some), return_exceptions=True)
            for each, result in zip(some, results, strict=True):
                if not isinstance(result, BaseException):
                    rows[each] = result
                elif each.key >= first_needed or not isinstance(result, Damaged):
                    raise result
        if rows:
            self._read[prefix] = rows
        return [rows[each] for each in listed if each in rows]
