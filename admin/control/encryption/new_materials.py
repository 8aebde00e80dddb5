"""Gives every built-in KMS key new material, as the first step of `quorate encryption rotate`.

Whoever has a leaked master key and an old copy of the catalog or the store knows all material of that time.
New table keys that were wrapped with such material would be open to them too.
"""

from dataclasses import replace
from functools import partial
from typing import Final

from catalog.kms.rows import KmsKey
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import KeyringLocked, SecretCipher
from runtime.cluster.catalog import CatalogClient, WritePlan, unchanged, update

KEYS_PER_WRITE: Final = 20
"""KMS keys that one write to the catalog changes. A write is one log entry, and a key with its policy can have
tens of kilobytes, so this keeps the entry small."""
ATTEMPTS_MAX: Final = 10
"""Attempts at one write. It conflicts only if a client or a rotation changes one of its rows at the same moment."""


async def renew_materials(
    catalog: CatalogClient, secret_cipher: SecretCipher, cipher: KmsCipher, now_ms: int
) -> None:
    """Add a material to each key, whatever its state: a disabled key can be enabled again.

    Raises:
        KeyringLocked, CatalogUnavailable: Some keys may have got one. The call may be repeated.
    """

    async def plan(key_ids: list[str]) -> WritePlan[None]:
        keyring = await secret_cipher.committed_keyring()
        if keyring.active < keyring.newest:  # some routers may lack the new master key
            raise KeyringLocked("the master key is being rotated: wait until that has ended")
        await catalog.catch_up()
        # The write fails if the master key has changed meanwhile, so no material ends up under a retired one.
        writes = [unchanged(keyring)]
        for key in filter(None, map(catalog.view.rows(KmsKey).get, key_ids)):
            # Not ON_DEMAND, because the number of those rotations is limited.
            new = cipher.new_material(key.key_id, keyring.master_key_id, now_ms, "AUTOMATIC")
            renewed = replace(key, materials=(*key.materials, new), version=key.version + 1)
            writes.append(update(renewed))
        return writes, None

    key_ids = [key.key_id for key in await catalog.fetch_all(KmsKey)]
    for first in range(0, len(key_ids), KEYS_PER_WRITE):
        await catalog.change(partial(plan, key_ids[first : first + KEYS_PER_WRITE]), ATTEMPTS_MAX)
