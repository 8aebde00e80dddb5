"""Decides whether to believe an object of the backup store that no master key authenticates.

Anybody could have written such an object. A plain one needs no key at all, and one under a table key needs only
the public half, which stands in every header. It is believed only in these folders:

- Those that the operator vouches for.
- The cluster's own, until a sweep has authenticated all that is there (`EncryptionRow.refuses_plain` and
  `refuses_unsigned`).
- In a cluster that does not encrypt, another cluster's folder in which no manifest is encrypted.

A part of a base copy under a table key is also believed in any other cluster's folder, if the copy's list of parts
has its digest. The list is under a master key, and the reader compares. Releases up to 1.0.0rc1 signed no part.

No marker in the store can say that all is authenticated, since whoever can forge an object can delete the marker.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from catalog.access_rows import CLUSTER
from catalog.backups.rows import ArchiveRow
from catalog.kms.encryption_rows import EncryptionRow, TableKey
from runtime.archive.formats import base_of_part, is_under_prefix, store_prefix_in
from runtime.archive.listing import read_base
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.objects import PLAIN, EncryptedStore, table_of_items
from runtime.encryption.store_keys import is_encrypting
from runtime.objects.store import NoSuchObject, ObjectChanged
from runtime.settings.encryption import TRUST_PLAIN_BACKUPS

RECHECK_S: Final = 600.0
"""How long another cluster's folder counts as plain. Finding that out reads the start of all its manifests."""

_MANIFEST_FOLDERS: Final = ("clusters", "backups", "archives")


def is_trusted(prefix: str, trusted_prefixes: str) -> bool:
    """Whether a value of `--trust-plain-backups` names a folder."""
    return prefix in (each.strip(" /") for each in trusted_prefixes.split(","))


class ForgeryCheck:
    """The `Suspicion` of a router or an admin."""

    def __init__(
        self,
        view: CatalogView,
        cluster_id: Callable[[], str],
        now: Callable[[], float],
        trusted_prefixes: str,
    ) -> None:
        """Create it. `trusted_prefixes` is the value of `--trust-plain-backups`."""
        self._view, self._cluster_id, self._now = view, cluster_id, now
        self._trusted_prefixes = trusted_prefixes
        self._plain_until: dict[str, float] = {}
        self._encrypted_prefixes: set[str] = set()
        self._digested: set[str] = (
            set()
        )  # the parts with digests of the base copy that was read last
        self._looking = asyncio.Lock()

    async def __call__(self, store: EncryptedStore, name: str, key: TableKey | None) -> str:
        """See `Suspicion`."""
        if key is not None and not self._may_have(name, key):
            return f"{name} is under another table's key"
        prefix = store_prefix_in(name)
        if await self._is_believed(store, prefix, is_plain=key is None):
            return ""
        is_foreign = not is_under_prefix(prefix, self._cluster_id())
        if key is not None and is_foreign and await self._has_digest(store, name):
            return ""
        fault = "is not encrypted" if key is None else "is not authenticated by a master key"
        return (
            f"{name} {fault}, so it may be forged. If you know that it is not, start admins and routers "
            f"(or `quorate up`) with {TRUST_PLAIN_BACKUPS.flag} {prefix}"
        )

    def _may_have(self, name: str, key: TableKey) -> bool:
        """Return whether an object holds items, of the key's table as far as the catalog knows."""
        uuid = table_of_items(name)
        archives = self._view.rows(ArchiveRow).values()
        return bool(uuid) and all(
            each.table_name == key.table_name for each in archives if each.table_uuid == uuid
        )

    async def _has_digest(self, store: EncryptedStore, name: str) -> bool:
        if name not in self._digested and (key := base_of_part(name)):
            with suppress(NoSuchObject):
                parts = (await read_base(store, key)).parts
                self._digested = {part.key for part in parts if part.digest}
        return name in self._digested

    async def _is_believed(self, store: EncryptedStore, prefix: str, *, is_plain: bool) -> bool:
        if is_trusted(prefix, self._trusted_prefixes):
            return True
        if is_under_prefix(prefix, self._cluster_id()):
            row = self._view.rows(EncryptionRow).get(CLUSTER, EncryptionRow())
            if is_plain:
                return not row.refuses_plain
            # A node that last ran 1.0.0rc1 clears `refuses_unsigned` only when it registers.
            nodes = self._view.nodes
            return not row.refuses_unsigned or any(
                not nodes[each].signs for each in row.disks if each in nodes
            )
        if is_encrypting(self._view):
            return False
        async with self._looking:
            if prefix in self._plain_until and self._now() < self._plain_until[prefix]:
                return True
            if prefix in self._encrypted_prefixes or await _has_encrypted_manifest(store, prefix):
                self._encrypted_prefixes.add(prefix)
                return False
            self._plain_until[prefix] = self._now() + RECHECK_S
            return True


async def _has_encrypted_manifest(store: EncryptedStore, prefix: str) -> bool:
    for folder in _MANIFEST_FOLDERS:
        async for listed in store.objects(f"{prefix}/{folder}/"):
            try:
                if await store.needed_keys(listed.key) - {PLAIN}:
                    return True
            except (NoSuchObject, ObjectChanged):
                continue
    return False
