"""Keeps KMS keys under the cluster's master key, and rotates and deletes them when their time has come."""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.access_rows import CLUSTER, KeyringRow
from catalog.kms.rows import KeyMaterial, KmsAlias, KmsGrant, KmsKey
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import KeyringLocked
from runtime.cluster.catalog import CatalogClient, remove, unchanged, update

log = logging.getLogger(__name__)

INTERVAL_S: Final = 10.0
"""Seconds between runs. Rotations and deletions are scheduled in days, and a key is hidden from clients as soon
as its deletion is due, so a delay of seconds does no harm."""
REMOVALS_PER_WRITE: Final = 20
"""Aliases and grants that one write removes. A key may have thousands, and a write is one entry of the catalog's
log."""


class KmsReconciler(Reconciler):
    """The reconciler of the built-in KMS's keys. `KmsKey` lists their states."""

    name = "KMS keys"

    def __init__(
        self,
        catalog: CatalogClient,
        cipher: KmsCipher,
        wall_clock: Callable[[], float],
        deletion_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._cipher = cipher
        self._wall_clock = wall_clock
        self._deletion_clock = deletion_clock
        self._keys = catalog.view.rows(KmsKey)
        self._logged: set[str] = set()

    async def reconcile(self) -> None:
        """Delete the keys that are due, rewrap material under an old master key, and rotate the keys that
        are due.
        """
        now_ms = int(self._wall_clock() * 1000)
        for key in list(self._keys.values()):
            if key.is_deleted(int(self._deletion_clock() * 1000)):
                await self._delete(key)
        keyring = self._catalog.view.rows(KeyringRow).get(CLUSTER)
        # While a new master key is announced, some routers may lack it.
        if keyring is not None and keyring.active == keyring.newest:
            await self.rewrap(keyring)
            for key in [each for each in self._keys.values() if each.is_rotation_due(now_ms)]:
                await self._rotate(key, keyring, now_ms)

    async def rewrap(self, keyring: KeyringRow) -> None:
        """Bring all material that this admin can open under the keyring's master key.

        Raises:
            CatalogUnavailable, WriteConflict: The call may be repeated.
        """
        for key in list(self._keys.values()):
            materials = tuple(self._rewrapped(key, each, keyring) for each in key.materials)
            if materials != key.materials:
                await self._store(replace(key, materials=materials), keyring)

    def _rewrapped(self, key: KmsKey, material: KeyMaterial, keyring: KeyringRow) -> KeyMaterial:
        """Return the material under the keyring's master key, or unchanged if this admin lacks its present one."""
        if material.master_key_id != keyring.master_key_id:
            try:
                return self._cipher.rewrap(key.key_id, material, keyring.master_key_id)
            except KeyringLocked as error:
                self._log_once(error)
        return material

    async def _rotate(self, key: KmsKey, keyring: KeyringRow, now_ms: int) -> None:
        try:
            new = self._cipher.new_material(key.key_id, keyring.master_key_id, now_ms, "AUTOMATIC")
        except KeyringLocked as error:
            self._log_once(error)
            return
        rotated = replace(key, materials=(*key.materials, new), rotation_from_ms=now_ms)
        await self._store(rotated, keyring)
        log.info("KMS key rotated", extra={"key_id": key.key_id})

    async def _store(self, key: KmsKey, keyring: KeyringRow) -> None:
        """Store a key's next version, unless the key or the keyring has changed since they were read."""
        following = replace(key, version=key.version + 1)
        await self._catalog.write([update(following), unchanged(keyring)])

    async def _delete(self, key: KmsKey) -> None:
        """Remove a key's aliases and grants, and the key last, so that a later run finishes after a crash."""
        view = self._catalog.view
        rows: list[KmsAlias | KmsGrant] = [
            *view.rows(KmsAlias).values(),
            *view.rows(KmsGrant).values(),
        ]
        removals = [remove(row) for row in rows if row.key_id == key.key_id]
        for first in range(0, len(removals), REMOVALS_PER_WRITE):
            await self._catalog.write(
                [*removals[first : first + REMOVALS_PER_WRITE], unchanged(key)]
            )
        await self._catalog.write([remove(key)])
        log.warning("KMS key deleted after its waiting period", extra={"key_id": key.key_id})

    def _log_once(self, error: KeyringLocked) -> None:
        if str(error) not in self._logged:
            self._logged.add(str(error))
            log.error("cannot decrypt the material of a KMS key", extra={"reason": str(error)})
