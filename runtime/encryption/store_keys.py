"""The keys with which a router or an admin uses the backup store: the catalog's, and those of other clusters."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from catalog.access_rows import CLUSTER
from catalog.kms.encryption_rows import EncryptionRow, TableKey, TableKeysRow
from catalog.kms.rows import KmsKey
from catalog.tables.encryption import BUILT_IN
from runtime.access.secret_cipher import MasterKey, SecretCipher, own_keys
from runtime.archive.formats import kms_copy_key
from runtime.archive.listing import read_object
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.key_service import KeyRefused, KeyServiceAway
from runtime.encryption.objects import EncryptedStore, KeyMissing, ObjectKey, Suspicion
from runtime.encryption.table_keys import TableKeys
from runtime.objects.store import NoSuchObject, StoreUnavailable
from runtime.process.platform import Platform

CACHE_S: Final = 60.0
"""How long a secret is reused that was unwrapped by an outside service, or with another cluster's KMS key. It
spares a call for each object, and equals the default of `--key-check-interval`, so a withdrawn key stops as soon
here."""


def is_encrypting(view: CatalogView) -> bool:
    """Whether the cluster encrypts all that it stores. In a new cluster, only the nodes' rows say so."""
    row = view.rows(EncryptionRow).get(CLUSTER)
    return (row is not None and row.is_on) or any(node.encrypts for node in view.nodes.values())


class CatalogStoreKeys:
    """The `StoreKeys` of a process that follows the catalog.

    Attributes:
        store: The platform's backup store behind these keys, if it has one.
        held_secret: Returns the secret of a public key, if this process holds it for a table that serves.
    """

    def __init__(
        self,
        view: CatalogView,
        secret_cipher: SecretCipher,
        table_keys: TableKeys,
        platform: Platform,
        suspicion: Suspicion | None = None,
    ) -> None:
        self._view, self._secret_cipher, self._table_keys, self._now = (
            view,
            secret_cipher,
            table_keys,
            platform.now,
        )
        self._masters: dict[str, MasterKey] = {}
        self._secrets: dict[TableKey, bytes] = {}
        self._emptied_at = platform.now()
        self.held_secret: Callable[[bytes], bytes | None] = lambda _public: None
        stored = platform.archive_store
        self.store = (
            None
            if stored is None
            else EncryptedStore(stored, self, platform.random_bytes, suspicion)
        )

    def key_for(self, table_uuid: str) -> ObjectKey:
        """See `StoreKeys`."""
        rows = self._view.rows(TableKeysRow).values() if table_uuid else ()
        if row := next((each for each in rows if each.table_uuid == table_uuid), None):
            return row.keys[-1]
        if not is_encrypting(self._view):
            return None
        if (keyring := self._secret_cipher.keyring) is not None:
            return self.master_key(keyring.master_key_id)
        if not (given := own_keys(self._secret_cipher.master_keys())):
            raise KeyMissing("the cluster encrypts its backups, and this process has no master key")
        return given[0]  # the keyring will be made with it

    def master_key(self, key_id: str) -> MasterKey:
        """See `StoreKeys`."""
        if key_id not in self._masters:
            self._masters = {each.key_id: each for each in self._secret_cipher.master_keys()}
        if key_id not in self._masters:
            raise KeyMissing(
                f"an object is encrypted under the master key {key_id}, which this process lacks. "
                "Add it to the master key file of every admin and router, with `quorate auth add-master-key`",
                key_id,
            )
        return self._masters[key_id]

    async def secret_of(self, key: TableKey, prefix: str) -> bytes:
        """See `StoreKeys`."""
        if self._now() - self._emptied_at >= CACHE_S:
            self._secrets, self._emptied_at = {}, self._now()
        if secret := self.held_secret(key.public) or self._secrets.get(key):
            return secret
        try:
            if key.kms_key.service == BUILT_IN and key.kms_key.key_id in self._view.rows(KmsKey):
                return await self._unwrap_known(key, prefix)
            secret = self._secrets[key] = await self._table_keys.unwrap(
                key, await self._copy(key, prefix)
            )
        except KeyRefused as error:
            raise KeyMissing(str(error)) from None
        except KeyServiceAway as error:
            raise StoreUnavailable(f"the key service: {error}") from None
        return secret

    async def _unwrap_known(self, key: TableKey, prefix: str) -> bytes:
        """Unwrap a table key whose KMS key is in this cluster's catalog. The result is not cached."""
        try:
            return await self._table_keys.unwrap(key)
        except KeyRefused as error:
            if error.code != "InvalidCiphertextException":
                raise
        # The KMS key was restored from a backup, and its own cluster has rotated it since.
        return await self._table_keys.unwrap(key, await self._copy(key, prefix))

    async def _copy(self, key: TableKey, prefix: str) -> KmsKey | None:
        """Return a built-in KMS key as its cluster has last copied it to the store."""
        if key.kms_key.service == BUILT_IN and self.store is not None:
            with suppress(NoSuchObject):
                return await read_object(
                    self.store, kms_copy_key(prefix, key.kms_key.key_id), KmsKey
                )
        return None
