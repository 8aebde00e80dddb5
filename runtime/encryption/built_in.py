"""The cluster's own KMS as a key service, and the key that it keeps for DynamoDB."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final
from uuid import UUID

from catalog.kms.rows import KmsAlias, KmsKey
from catalog.tables.encryption import MANAGED_ALIAS
from datamodel.errors import DynamoDBError
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import KEY_SIZE, DecryptionError, KeyringLocked, SecretCipher
from runtime.cluster.catalog import CatalogClient, WritePlan, insert, unchanged
from runtime.encryption.key_service import Context, KeyRefused, KeyServiceAway
from services.kms.directory import KeyDirectory
from services.kms.errors import InvalidCiphertext
from services.kms.policies import managed_policy

ATTEMPTS_MAX: Final = 5
"""Attempts to create the managed key. After a conflict the next attempt usually finds that another process has."""
MANAGED_ROTATION_DAYS: Final = 365
"""AWS rotates its managed keys every year."""


class BuiltInKms:
    """A `KeyService` on the keys that `directory` returns."""

    def __init__(
        self,
        directory: Callable[[], KeyDirectory],
        cipher: KmsCipher,
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self._directory = directory
        self._cipher = cipher
        self._random_bytes = random_bytes

    async def generate(self, key: str, context: Context) -> tuple[str, bytes, bytes]:
        """See `KeyService`."""
        secret = self._random_bytes(KEY_SIZE)
        with self._using(key) as found:
            return (
                self._directory().arn(found.key_id),
                secret,
                self._cipher.encrypt(found, secret, context),
            )

    async def unwrap(self, arn: str, wrapped: bytes, context: Context) -> bytes:
        """See `KeyService`. Only the key's id counts, since a cluster may be started under another region."""
        with self._using(arn.rpartition("/")[2]) as found:
            return self._cipher.decrypt(found, wrapped, context)[0]

    async def wrap(self, arn: str, secret: bytes, context: Context) -> bytes:
        """See `KeyService`."""
        with self._using(arn.rpartition("/")[2]) as found:
            return self._cipher.encrypt(found, secret, context)

    @contextmanager
    def _using(self, key: str) -> Iterator[KmsKey]:
        """Yield an enabled key, and translate failures into those of a `KeyService`.

        A missing master key is this process's fault and says nothing about the KMS key, so it counts as an outage.
        """
        directory = self._directory()
        try:
            yield directory.enabled(directory.key(key, allows_alias=True))
        except DynamoDBError as error:
            raise KeyRefused(error.code, error.message) from None
        except DecryptionError as error:
            raise KeyRefused(InvalidCiphertext.code, str(error)) from None
        except KeyringLocked as error:
            raise KeyServiceAway(str(error)) from None


async def provide_managed_key(
    catalog: CatalogClient,
    secret_cipher: SecretCipher,
    directory: KeyDirectory,
    random_bytes: Callable[[int], bytes],
) -> None:
    """Create the key behind `MANAGED_ALIAS` unless it exists. Raises `KeyringLocked` or `CatalogUnavailable`."""

    async def plan() -> WritePlan[None]:
        keyring, now_ms = await secret_cipher.committed_keyring(), directory.now_ms
        await catalog.catch_up()
        if MANAGED_ALIAS in directory.aliases:
            return [], None
        key_id, cipher = (
            str(UUID(bytes=random_bytes(16), version=4)),
            KmsCipher(secret_cipher.master_keys, random_bytes),
        )
        key = KmsKey(
            key_id,
            now_ms,
            (cipher.new_material(key_id, keyring.master_key_id, now_ms),),
            managed_policy(directory.account_id),
            description="Default key that protects my DynamoDB data when no other key is defined",
            rotation_days=MANAGED_ROTATION_DAYS,
            rotation_from_ms=now_ms,
            is_managed=True,
        )
        return [
            insert(key),
            insert(KmsAlias(MANAGED_ALIAS, key_id, now_ms, now_ms)),
            unchanged(keyring),
        ], None

    if MANAGED_ALIAS not in directory.aliases:
        await catalog.change(plan, ATTEMPTS_MAX)
