"""Chooses the KMS key of each table that a restore makes, and finds it again when the table is created."""

from collections.abc import Container
from dataclasses import replace
from typing import Final

from admin.control.cluster_backups.choice import Source
from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.stored import PlannedTable
from admin.control.cluster_backups.targets import Target
from catalog.cluster_backups.kms_keys import SavedKms
from catalog.json_rows import table_of_text
from catalog.tables.encryption import BUILT_IN, MANAGED_ALIAS, Encryption, KeyName
from datamodel.errors import DynamoDBError
from runtime.encryption.archived_keys import KeyedObject, keyed_object
from runtime.encryption.key_service import KeyServiceAway, KeyServiceError
from runtime.encryption.objects import KeyMissing
from runtime.encryption.table_keys import TableKeys
from services.kms.errors import InvalidArn, NotFound

DEFAULT_KEY: Final = "default"
"""The value of `--kms-key` that gives a table no KMS key."""


class Unusable(Exception):
    """A table cannot get a key. The text names the key."""


class KeyChooser:
    """Chooses keys for the tables of the cluster in `store_prefix`.

    It judges them as the target will have them, once the restore has added the KMS keys in `coming`. With
    `without_keys` the operator has accepted that a table whose key stays behind gets the managed key.
    """

    def __init__(
        self,
        context: BackupContext,
        target: Target,
        prefix: str,
        coming: SavedKms,
        *,
        without_keys: bool = False,
    ) -> None:
        self._without_keys = without_keys
        self._prefix = prefix
        self._context = context
        self._target = target
        there = target.table_keys.directory()
        self._directory = replace(
            there,
            region=target.region,
            account_id=target.account_id,
            keys={key.key_id: key for key in coming.keys} | dict(there.keys),
            aliases={alias.name: alias for alias in coming.aliases} | dict(there.aliases),
        )
        self._unopened = coming.unopened
        self._managed = KeyName(self._directory.arn(MANAGED_ALIAS), is_managed=True)

    async def named(self, reference: str, table_name: str) -> KeyName | None:
        """Return the key that the operator asks for. Raises `Refused` if it cannot be used."""
        if reference == DEFAULT_KEY:
            return None
        if reference in (MANAGED_ALIAS, self._managed.arn):
            return self._managed
        try:
            try:
                found = self._directory.key(reference, allows_alias=True)
            except (NotFound, InvalidArn):
                return await self._target.table_keys.find(reference, table_name)
            key = KeyName(self._directory.arn(found.key_id), is_managed=found.is_managed)
            return await self._usable(key, table_name)
        except (KeyServiceError, Unusable) as error:
            raise Refused(f"--kms-key {reference} cannot be used: {error}") from None

    async def inherited(self, source: Source) -> KeyName | None:
        """Return the key that a table had, or the one that has taken its place. Raises `Unusable`.

        A backup names the table's key at its time. When the table gets another, the backup's objects follow, and
        the first key may be retired. But if the objects still need a key that cannot be used, no other helps.
        """
        if (key := source.table.kms_key) is None:
            return None
        try:
            return await self._usable(key, source.table.name)
        except Unusable as error:
            found = await keyed_object(self._context.store, self._prefix, source.table.uuid)
            if found is not None:
                return await self._key_of(found, source.table.name)
            if isinstance(error.__cause__, KeyServiceAway):
                raise  # nothing says that the key is retired
            # The table has no items. Its own cluster has retired the key, whereas another may just lack it.
            is_foreign = self._prefix != self._context.store_prefix
            if is_foreign and _is_left_behind(key, self._directory.keys):
                return self._in_place_of(key)
            return self._managed

    async def _key_of(self, found: KeyedObject, table_name: str) -> KeyName:
        """Return the key that a table's objects are under, or the managed one if they open without that."""
        store = self._context.store
        if not _is_left_behind(found.key, self._directory.keys):
            return await self._usable(found.key, table_name)
        try:
            # The store decrypts it with the copy of the KMS key that its cluster has left there.
            await store.get(found.name)
        except KeyMissing as error:
            raise Unusable(f"it needs the key {found.key.arn}: {error}") from None
        return self._in_place_of(found.key)

    def _in_place_of(self, key: KeyName) -> KeyName:
        """Return the managed key for a table whose own this cluster lacks. Raises `Unusable` without consent."""
        if not self._without_keys:
            raise Unusable(
                f"this cluster lacks its key {key.arn}, which limits who may read it. --kms-key chooses another, "
                f"such as {MANAGED_ALIAS}"
            )
        return self._managed

    async def _usable(self, key: KeyName, table_name: str) -> KeyName:
        """Return a key after a trial. Raises `Unusable`."""
        if key.is_managed:
            return key
        try:
            if key.service != BUILT_IN:
                await self._target.table_keys.generate(key, table_name)
            else:
                found = self._directory.enabled(self._directory.key(key.key_id))
                if found.materials[-1].material_id in self._unopened:
                    raise Unusable(f"{key.arn} needs a master key that this admin lacks")
        except (KeyServiceError, DynamoDBError) as error:
            raise Unusable(f"it needs the key {key.arn}: {error}") from error
        return key


async def restored_key(planned: PlannedTable, table_keys: TableKeys) -> Encryption | None:
    """Return the KMS key of a planned table. Raises `Refused` if that cannot be used."""
    if (key := table_of_text(planned.source).kms_key) is None:
        return None
    # A stored plan may name a key that was not restored.
    reference = (
        MANAGED_ALIAS if _is_left_behind(key, table_keys.directory().keys) else key.reference
    )
    try:
        return Encryption(await table_keys.find(reference, planned.name))
    except KeyServiceError as error:
        raise Refused(f"table {planned.name} needs the key {key.arn}: {error}") from None


def _is_left_behind(key: KeyName, key_ids: Container[str]) -> bool:
    """Whether this is a customer's key of the built-in KMS that is not among the target cluster's `key_ids`."""
    return key.service == BUILT_IN and not key.is_managed and key.key_id not in key_ids
