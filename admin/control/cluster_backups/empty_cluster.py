"""The empty cluster on which a verification tries a restore.

It has the store, the outside key services, and the master keys that are in this admin's file now. It has no row of
this cluster's catalog, and no secret that this process has opened before.
"""

from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.backups.composition import Backups
from admin.control.backups.cuts import Cuts
from admin.control.cluster_backups.context import BackupContext
from admin.control.cluster_backups.stored import CatalogCopy
from admin.control.cluster_backups.targets import Target
from catalog.access_rows import AuthMode
from catalog.identities.directory import Directory
from catalog.kms.rows import KmsKey, master_key_ids
from catalog.stored_rows import row_key
from datamodel.wording import some
from runtime.access.secret_cipher import SecretCipher
from runtime.archive.formats import kms_copy_key, store_prefix_in
from runtime.archive.listing import read_object
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.objects import EncryptedStore
from runtime.encryption.store_keys import CatalogStoreKeys
from runtime.encryption.table_keys import TableKeys
from runtime.objects.store import NoSuchObject
from runtime.process.platform import Platform

NAMES_KEPT: Final = 3
"""Maximum objects that are named for each master key. One rotation that has not ended can leave millions."""


class EmptyCluster:
    """One verification's empty cluster, which notes the master keys that it uses.

    Attributes:
        context: This cluster's, with the store as the empty cluster reads it.
        cuts: Reads items from that store. Like every reader, it refuses a table that is locked in this cluster.
    """

    def __init__(
        self,
        context: BackupContext,
        secret_cipher: SecretCipher,
        table_keys: TableKeys,
        tables: Backups,
        platform: Platform,
    ) -> None:
        """Create it. Raises `Refused` if the admin has no store."""
        self._view = CatalogView()
        self._table_keys = table_keys.apart(self._view)
        self._uses: defaultdict[str, list[str]] = defaultdict(list)
        self._counts: defaultdict[str, int] = defaultdict(int)
        self._kms_copies: set[str] = set()
        keys = CatalogStoreKeys(
            self._view, secret_cipher, self._table_keys, replace(platform, archive_store=None)
        )
        own = context.store
        assert isinstance(own, EncryptedStore), "admins reach the store through their keys"
        # The store decrypts with the keys, and the keys are read from the store.
        keys.store = store = own.with_keys(keys, self._note_object)
        self.context = replace(context, archive_store=store)
        prefix = replace(tables.store_prefix, given=store)
        self.cuts = Cuts(
            context.catalog.view,
            tables.reconciler,
            prefix,
            context.wall_clock,
            tables.pace,
            knows_erasures=False,
        )

    def target(self, region: str, account_id: str) -> Target:
        """Return it as the target of a restore, with the region and the account of the cluster that it replaces."""
        directory = Directory(self._view, account_id)
        return Target(self._view, directory, self._table_keys, region, account_id, AuthMode.ENFORCE)

    def add_keys(self, copy: CatalogCopy) -> None:
        """Give it the KMS keys of a cluster backup, as a restore does before it reads any item."""
        for key in copy.kms.keys:
            self._view.apply(row_key(key), key)
            self._note_materials(key, f"the backup's KMS key {key.key_id}")
        if copy.identities.keyring is not None:
            self._note(copy.identities.keyring.master_key_id, "the backup's access keys")

    async def used_master_keys(self) -> dict[str, str]:
        """Return what has needed each master key since the last call, for people. Raises `StoreError`."""
        for name in sorted(self._kms_copies):
            with suppress(NoSuchObject):
                self._note_materials(await read_object(self.context.store, name, KmsKey), name)
        used = {}
        for key_id, names in sorted(self._uses.items()):
            more = self._counts[key_id] - len(names)
            used[key_id] = some(names) + f" and {more} more" * bool(more)
        for each in (self._uses, self._counts, self._kms_copies):
            each.clear()
        return used

    def _note_object(self, name: str, master_key_id: str) -> None:
        if name.startswith(kms_copy_key(store_prefix_in(name))):
            self._kms_copies.add(name)
        if master_key_id:
            self._note(master_key_id, name)

    def _note_materials(self, key: KmsKey, what: str) -> None:
        for master_key_id in master_key_ids([key]):
            self._note(master_key_id, what)

    def _note(self, master_key_id: str, what: str) -> None:
        names = self._uses[master_key_id]
        if what not in names:
            self._counts[master_key_id] += 1
            if len(names) < NAMES_KEPT:
                names.append(what)
