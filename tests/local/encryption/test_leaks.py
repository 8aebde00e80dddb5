"""The manual's steps after a leak of the master key, against somebody who has that key and old copies."""

import os
from contextlib import closing, suppress
from dataclasses import replace

from admin.control.access import rotation
from admin.control.cluster_backups.stored import CatalogCopy
from admin.control.encryption.states import encryption_row
from datamodel.errors import Corruption
from datamodel.items.stored_items import LockedRecord
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import DecryptionError, MasterKey
from runtime.archive.listing import read_object
from runtime.encryption.objects import EncryptedStore, KeyMissing, table_of_items
from runtime.encryption.table_keys import encryption_context
from runtime.objects.directory import DirectoryStore
from storagenode.encryption.disk_keys import DiskKeys
from storagenode.encryption.key_file import encode_key_file
from storagenode.engines.engine import DATA, EXPIRY
from tests.local.database import HERE, on_loop
from tests.local.encryption.keyed import NEW_KEY, OLD_KEY, keyed
from tests.simulation.patching import mutated
from tests.support.keyed_tables import under

LEAKED = MasterKey.from_text(OLD_KEY)
TABLES = {"default", "managed", "customer", "later"}


class Thief:
    """Has the leaked master key, the KMS keys of an old copy of the store, and an old copy of a disk's `keys`."""

    def __init__(self, folder, node):
        self._store, self._node = EncryptedStore(DirectoryStore(folder), self, os.urandom), node
        self._old_file, self._kms_keys = node.keys.file, {}

    async def copy_store(self, prefix):
        async for each in self._store.objects(f"{prefix}/clusters/"):
            if "/catalog-" in each.key:
                copy = await read_object(self._store, each.key, CatalogCopy)
                self._kms_keys = {key.key_id: key for key in copy.kms.keys}

    def master_key(self, key_id):
        if key_id != LEAKED.key_id:
            raise KeyMissing(key_id)
        return LEAKED

    async def secret_of(self, key, _prefix):
        context = encryption_context(key.table_name, key.account_id)
        cipher = KmsCipher(lambda: [LEAKED], os.urandom)
        try:
            return cipher.decrypt(self._kms_keys[key.kms_key.key_id], key.wrapped, context)[0]
        except DecryptionError:
            raise KeyMissing(key.table_name) from None

    async def opens_in_store(self):
        """Return the objects of the store, as it is now, that can be read."""
        opened = []
        async for each in self._store.objects("us-east-1/"):
            with suppress(KeyMissing):
                await self._store.get(each.key)
                opened.append(each.key)
        return opened

    async def reads_on_disk(self, mark):
        """Return the tables whose items with this mark can be read on the disk as it is now."""
        tables = self._node.keys.file.tables  # they lie in the file `keys`, under KMS keys only
        file = replace(self._old_file, tables=tables)
        keys = DiskKeys(encode_key_file(file), lambda _: None, lambda: [LEAKED], os.urandom)
        for key in (key for table in tables.values() for key in table.keys):
            with suppress(KeyMissing):
                keys.secrets[key.public] = await self.secret_of(key, "")
        await keys.note_converted(file.converted)  # makes the cipher take the secrets
        records = b""
        with closing(self._node.engine.stored.walk(DATA, EXPIRY)) as values:
            for key, value in values:
                with suppress(Corruption, LockedRecord):
                    records += keys.cipher.decrypt(key, value or b"", True)
        return {name for name in TABLES if f"{mark} in {name}".encode() in records}


async def write_and_back_up(cluster, mark, tables):
    for name in tables:
        await cluster.put(name, mark, secret={"S": f"{mark} in {name}"})
    await cluster.done("backup", mark)


@on_loop
async def test_after_the_steps_for_a_leak_the_old_key_opens_no_later_backup_or_disk(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        used, spare = await cluster.new_kms_key(), await cluster.new_kms_key()
        await cluster.call("KMS.DisableKey", KeyId=spare)
        await cluster.table("default")
        await cluster.table("managed", {"Enabled": True})
        await cluster.table("customer", under(used))
        first = TABLES - {"later"}
        await write_and_back_up(cluster, "before", first)
        thief = Thief(tmp_path / "store", cluster.database._instance.regions[HERE].storage.core)
        await thief.copy_store(cluster.store_prefix)

        # The first step alone does not help, which also shows that the thief's tools work.
        await cluster.rotate_to(NEW_KEY, "--end-sessions")
        await write_and_back_up(cluster, "between", first)
        assert await thief.reads_on_disk("between") == first
        assert len({table_of_items(each) for each in await thief.opens_in_store()}) == 2

        await cluster.said("encryption", "rotate")
        await cluster.call("KMS.EnableKey", KeyId=spare)
        await cluster.table("later", under(spare))
        await write_and_back_up(cluster, "after", TABLES)
        assert await thief.opens_in_store() == []
        assert await thief.reads_on_disk("after") == set()
        assert await thief.reads_on_disk("between") == set()
        await cluster.admin.reconcile_now()
    async with keyed(tmp_path, NEW_KEY) as new:
        await new.done("restore", "between")  # its tables follow material that its own copy lacks
        assert await new.keys("customer") == ["a", "b", "before", "between"]


@on_loop
async def test_kms_keys_get_no_material_while_routers_may_lack_the_new_master_key(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.new_kms_key()
        cluster.give(OLD_KEY, NEW_KEY)
        with mutated([(rotation, "ANNOUNCE_S", 3600.0)]):
            await cluster.admin.access.rotation.begin(ends_sessions=False)
            ran = await cluster.command("encryption", "rotate")
        assert (ran.code, "the master key is being rotated" in ran.err) == (1, True)
        assert encryption_row(cluster.admin.catalog.view).generation == 1
