"""Decrypts the secrets of a backup's access keys, so that this cluster can encrypt them under its own keyring."""

import asyncio
from collections.abc import Sequence

from admin.control.cluster_backups.context import Refused
from catalog.access_rows import KeyringRow
from catalog.identities.rows import AccessKey, secret_context
from runtime.access.secret_cipher import DecryptionError, KeyringLocked, SecretCipher, open_under
from runtime.archive.formats import Damaged


async def secrets_of(
    keys: Sequence[AccessKey], keyring: KeyringRow | None, secret_cipher: SecretCipher
) -> dict[str, str]:
    """Return the secrets by key id.

    Raises:
        Refused: This admin lacks the master key of the backup's `keyring`.
        Damaged: A secret cannot be decrypted.
    """
    if not keys or keyring is None:
        return {}
    master = next(
        (each for each in secret_cipher.master_keys() if each.key_id == keyring.master_key_id), None
    )
    if master is None:
        raise Refused(
            f"the backup's access keys are sealed under the master key {keyring.master_key_id}, which this admin "
            "lacks. Give it to every admin, with `quorate auth add-master-key`. If it is lost, "
            "--without-keys restores the users without their keys"
        )

    def opened(key: AccessKey) -> str:
        try:
            return open_under(keyring, master, key.sealed_secret, secret_context(key)).decode()
        except (DecryptionError, KeyringLocked) as error:
            raise Damaged(
                f"the secret of the access key {key.id} does not open ({error}); --without-keys leaves all keys out"
            ) from None

    return await asyncio.to_thread(lambda: {key.id: opened(key) for key in keys})
