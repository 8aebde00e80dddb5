"""Finds the KMS key that a table's objects in the backup store are under.

It can differ from the key in a backup's description of the table, because the objects follow every change of key.
"""

from typing import NamedTuple

from catalog.tables.encryption import KeyName
from runtime.archive.formats import Damaged, table_folder
from runtime.encryption.objects import EncryptedStore
from runtime.objects.store import NoSuchObject, ObjectStore


class KeyedObject(NamedTuple):
    """The name of an object with items, and the KMS key that it needs."""

    name: str
    key: KeyName


async def keyed_object(store: ObjectStore, prefix: str, table_uuid: str) -> KeyedObject | None:
    """Return one of a table's objects that is under a KMS key; None if it has none. Raises `StoreError`.

    One stands for all: while they differ, the table is UPDATING and both keys must stay usable.
    """
    assert isinstance(store, EncryptedStore), (
        "routers and admins reach the store through their keys"
    )
    folder = table_folder(prefix, table_uuid)
    for window in await store.folders(f"{folder}/"):
        for kind in ("parts", "changes"):
            async for each in store.objects(f"{folder}/{window}/{kind}/"):
                try:
                    key = await store.table_key_of(each.key)
                except (NoSuchObject, Damaged):
                    continue
                return None if key is None else KeyedObject(each.key, key.kms_key)
    return None
