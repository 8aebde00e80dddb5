"""Keeps a marker in the backup store while the cluster's folder may have both plain and encrypted objects.

If the cluster is lost meanwhile, the marker lets another one read the plain ones (`runtime.encryption.forgeries`).
"""

import logging
from typing import Final

from admin.control.backups.home import Home
from admin.control.encryption.states import encryption_row
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from datamodel.catalog.kms.encryption_rows import EncryptionRow
from runtime.archive.formats import converting_key, encode_document
from runtime.cluster.catalog import CatalogClient
from runtime.objects.store import StoreError

log = logging.getLogger(__name__)

INTERVAL_S: Final = 600.0
"""Seconds between runs when the marker is as it should be. A change of the `EncryptionRow` starts a run at once,
so this only catches changes of the store, and can be long."""
RETRY_S: Final = 5.0
"""Seconds between runs during the conversion and after a failure. Without the marker, the plain backups of a lost
cluster are refused, so it must not be missing for long."""


class ConversionMarker(Reconciler):
    """The reconciler that writes and deletes the marker."""

    name = "conversion marker"

    def __init__(self, catalog: CatalogClient, home: Home) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=[RETRY_S], settle_s=0.0)
        self._view, self._home = catalog.view, home
        catalog.watch(EncryptionRow, self.schedule.wake)

    async def reconcile(self) -> None:
        """Write the marker while the store may still hold plain objects, and delete it afterwards."""
        row = encryption_row(self._view)
        is_wanted = not row.store_key_id
        # Keep checking while the marker is wanted: it may have gone into an empty mount point, and the real store
        # may appear later.
        if row.is_on and is_wanted:
            self.schedule.run_again()
        if not row.is_on or self._home.why_not:
            return
        store, home = self._home.store, self._home.folder
        key = converting_key(home)
        try:
            is_there = bool([each async for each in store.objects(key)])
            if is_there and not is_wanted:
                await store.delete([key])
            elif is_wanted and not is_there and await store.folders(f"{home}/"):
                await store.put(key, encode_document(home))
        except StoreError as error:
            self.schedule.run_again()
            log.debug(
                "cannot update the conversion marker in the backup store",
                extra={"reason": str(error)},
            )
