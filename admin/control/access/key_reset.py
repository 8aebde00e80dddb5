"""Replaces a lost root key or master key. It needs what an admin process has, and no listening port."""

from admin.control.access.root_key import RootKeys
from runtime.access.secret_cipher import KeyringLocked, SecretCipher, own_keys
from runtime.cluster.catalog import CatalogClient, update
from runtime.process.key_files import BadKey


async def reset_root_key(
    catalog: CatalogClient,
    secret_cipher: SecretCipher,
    root_keys: RootKeys,
    *,
    is_master_key_lost: bool,
) -> None:
    """Replace all root keys by a new one.

    With `is_master_key_lost`, first delete every access key and start a new keyring under this process's newest
    master key. That ends all sessions. Users, roles, policies and tables stay.

    Raises:
        KeyringLocked: This process lacks the master key.
        BadKey: The master key is said to be lost, but this process has it.
        CatalogUnavailable, WriteConflict: The call may be repeated.
    """
    if is_master_key_lost:
        keyring, masters = await secret_cipher.committed_keyring(), secret_cipher.master_keys()
        try:
            secret_cipher.check()
        except KeyringLocked:
            if not masters:
                raise
        else:
            raise BadKey("the master key is not lost: run the command without --master-key-lost")
        await root_keys.delete_all()
        await catalog.write([update(secret_cipher.restarted(keyring, own_keys(masters)[-1]))])
    await root_keys.reset()
