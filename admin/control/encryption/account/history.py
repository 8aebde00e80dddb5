"""Writes the `KeyHistoryRow`: retired master keys, the KMS keys of tables, and other clusters in the store."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.backups.store_prefix import StorePrefix
from admin.control.encryption.account.survey import cluster_prefixes
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.access_rows import CLUSTER, KeyringRow
from catalog.backups.rows import RestoreRow
from catalog.kms.encryption_rows import KeyHistoryRow, TableKeysRow
from catalog.tables.encryption import KeyName
from runtime.access.secret_cipher import SecretCipher
from runtime.archive.formats import store_prefix_in
from runtime.cluster.catalog import CatalogClient, RowWrite, insert, update
from runtime.encryption.needs import key_history
from runtime.objects.store import StoreError

INTERVAL_S: Final = 600.0
"""Seconds between looks at the backup store for other clusters. Nothing announces those, but they come rarely.
Changes of the catalog start a run at once."""
RETRY_S: Final = 2.0
"""Seconds until a failed run is repeated. It is short, because what was seen is only in memory until then."""
STORE_TIMEOUT_S: Final = 10.0
"""How long the listing of the store may take. A store that hangs must not keep KMS keys from being recorded."""
KEYS_MAX: Final = 500
"""How many keys of each kind are remembered, to keep the row small. A forgotten key is never released."""
PREFIXES_MAX: Final = 100
"""How many other clusters are remembered. Beyond that, the first ones are no longer missed in the store."""


async def retiring(catalog: CatalogClient, master_key_id: str) -> RowWrite:
    """Return the write that records a master key as retired. It goes with the first write of its rotation.

    Raises:
        CatalogUnavailable: The call may be repeated.
    """
    row = await catalog.fetch(KeyHistoryRow, CLUSTER) or KeyHistoryRow()
    others = (each for each in row.retired if each != master_key_id)
    return _write(replace(row, retired=(*others, master_key_id)[-KEYS_MAX:]))


def _write(row: KeyHistoryRow) -> RowWrite:
    following = replace(row, version=row.version + 1)
    return update(following) if row.version else insert(following)


def with_sightings(
    row: KeyHistoryRow, kms_keys: Iterable[KeyName], prefixes: Iterable[str], given: Sequence[str]
) -> KeyHistoryRow:
    """Return the history with these KMS keys, and these prefixes as seen while these master keys are given."""
    seen = {
        prefix: tuple(sorted({*row.homes.get(prefix, ()), *given})) for prefix in sorted(prefixes)
    }
    return replace(
        row,
        kms_keys=tuple(dict.fromkeys((*row.kms_keys, *kms_keys)))[-KEYS_MAX:],
        homes=dict(list((row.homes | seen).items())[-PREFIXES_MAX:]),
    )


class KeyHistoryReconciler(Reconciler):
    """The reconciler that notes the KMS keys of tables, and which other clusters have backups in the store."""

    name = "history of keys"

    def __init__(
        self, catalog: CatalogClient, secret_cipher: SecretCipher, prefix: StorePrefix
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=[RETRY_S], settle_s=0.0)
        self._catalog, self._secret_cipher, self._prefix = catalog, secret_cipher, prefix
        # What was seen and is not stored yet. A table may have left its key again before the next run.
        self._kms_keys: dict[KeyName, None] = {}
        self._store_prefixes: set[str] = set()

        def handle_keys(old: TableKeysRow | None, new: TableKeysRow | None) -> None:
            names = [key.kms_key for row in (old, new) if row is not None for key in row.keys]
            if unknown := [
                each for each in names if each not in key_history(catalog.view).kms_keys
            ]:
                self._kms_keys.update(dict.fromkeys(unknown))
                self.schedule.wake()

        def handle_restore(old: RestoreRow | None, new: RestoreRow | None) -> None:
            if old is None and new is not None and new.status == "IN_PROGRESS":
                self._store_prefixes.add(store_prefix_in(new.moment.backup or new.moment.folder))
                self.schedule.wake()

        catalog.watch(TableKeysRow, handle_keys)
        catalog.watch(RestoreRow, handle_restore)
        catalog.watch(KeyringRow, self.schedule.wake)

    async def reconcile(self) -> None:
        """Add the KMS keys and the other clusters that were seen since the last run to the history."""
        given = [each.key_id for each in self._secret_cipher.master_keys()]
        if given and not self._prefix.why_not:
            with suppress(StoreError, TimeoutError):  # a store that is away shows nothing new
                async with asyncio.timeout(STORE_TIMEOUT_S):
                    self._store_prefixes.update(await cluster_prefixes(self._prefix.store))
        kms_keys, prefixes = list(self._kms_keys), set(self._store_prefixes)
        others = prefixes - {"", self._prefix.folder} if not self._prefix.why_not else ()
        row = key_history(self._catalog.view)
        if (following := with_sightings(row, kms_keys, others, given)) != row:
            await self._catalog.write([_write(following)])
        self._kms_keys = {each: None for each in self._kms_keys if each not in kms_keys}
        self._store_prefixes -= prefixes
