"""Copies the built-in KMS keys into the backup store, still wrapped under the master key.

Without that, the loss of a cluster would take with it all that its keys have encrypted. Routers encrypt with new
material only once the catalog says that it is copied. A copy follows its key: it is disabled with it, and deleted
with it.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.backups.store_prefix import StorePrefix
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.backups.rows import ArchiveRow
from catalog.kms.encryption_rows import EncryptionRow, TableKeysRow
from catalog.kms.rows import KmsKey
from runtime.archive.formats import Damaged, encode_document, kms_copy_key
from runtime.archive.identity import watch_identity
from runtime.archive.listing import read_object
from runtime.cluster.catalog import CatalogClient, update
from runtime.objects.store import NoSuchObject, StoreError

log = logging.getLogger(__name__)

INTERVAL_S: Final = 600.0
"""Seconds between runs when the copies are current. Changes of the catalog start a run at once, so this only
catches a store that was exchanged, and can be long."""
RETRY_S: Final = 5.0
"""Seconds until a failed run is repeated. It is short, because a new key cannot be used without its copy."""


class KmsCopies(Reconciler):
    """The reconciler that writes and deletes the copies."""

    name = "copies of KMS keys"

    def __init__(
        self, catalog: CatalogClient, prefix: StorePrefix, deletion_clock: Callable[[], float]
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=[RETRY_S], settle_s=0.0)
        self._catalog = catalog
        self._view, self._prefix, self._deletion_clock = catalog.view, prefix, deletion_clock
        # The copies in the store by key id: what this admin has written there, with its ETag, or else None.
        self._copies: dict[str, tuple[KmsKey, str] | None] = {}
        catalog.watch(KmsKey, self.schedule.wake)
        watch_identity(catalog, self.schedule.wake)
        # This row changes when a sweep ends, which may mean that the real store is mounted again.
        catalog.watch(EncryptionRow, self.schedule.wake)
        catalog.watch(TableKeysRow, self.schedule.wake)
        catalog.watch(ArchiveRow, lambda old, _new: self.schedule.wake() if old is None else None)

    def forget(self) -> None:
        """Forget which copies this admin has written, because another admin may change them."""
        self._copies = {}

    async def reconcile(self) -> None:
        """Bring the copies up to date."""
        try:
            if (self._copies or self._view.rows(KmsKey)) and self._prefix.given is not None:
                await self._update()
        except StoreError as error:
            self.schedule.run_again()
            log.warning("cannot copy KMS keys to the backup store", extra={"reason": str(error)})

    async def _update(self) -> None:
        """Write each copy that is missing or outdated, and delete those of deleted keys."""
        view, store, prefix = self._view, self._prefix.store, kms_copy_key(self._prefix.folder)
        # The store may have been exchanged, or an empty mount point may have taken the last writes.
        written, keys = self._copies, view.rows(KmsKey)
        etags = await self._etags(prefix)
        self._copies = copies = {key_id: written.get(key_id) for key_id in etags}
        for known in sorted(keys.values(), key=lambda each: not each.awaits_copy):
            key = _as_copied(known)
            if copies.get(key.key_id) != (key, etags.get(key.key_id)):
                await store.put(prefix + key.key_id, encode_document(key))
                etag = (await self._etags(prefix + key.key_id)).get("")
                copies[key.key_id] = None if etag is None else (key, etag)
            if key is not known and copies[key.key_id] is not None:
                await self._catalog.write([update(key)])
        for key_id in sorted(copies.keys() - keys.keys()):
            if not self._deletion_clock():
                self.schedule.run_again()  # deletions are paused
                return
            with suppress(NoSuchObject, Damaged):
                # The catalog no longer has this key. The copy goes only if it says itself that its deletion is
                # due: a key that `quorate recover` has lost from the catalog keeps its copy.
                if (await read_object(store, prefix + key_id, KmsKey)).is_deleted(
                    int(self._deletion_clock() * 1000)
                ):
                    await store.delete([prefix + key_id])
            del copies[key_id]

    async def _etags(self, prefix: str) -> dict[str, str]:
        """Return the ETags of the objects whose keys begin with a prefix, by the rest of their keys."""
        listing = self._prefix.store.objects(prefix)
        return {each.key.removeprefix(prefix): each.etag async for each in listing}


def _as_copied(key: KmsKey) -> KmsKey:
    """Return a key as the catalog is to have it once its copy is written."""
    if not key.awaits_copy:
        return key
    materials = tuple(replace(each, awaits_copy=False) for each in key.materials)
    return replace(key, materials=materials, version=key.version + 1)
