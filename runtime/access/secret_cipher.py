"""Encrypts secrets and session tokens with AES-256-GCM, under a master key that the cluster never stores.

Data keys encrypt the values. They are stored in one catalog row, the keyring, encrypted under the master key. So
one atomic write changes the master key, and everything that was encrypted before can still be decrypted.

An encrypted value is: format (1 byte), number of the data key (4), salt (16), ciphertext, tag (16). Each value has
an AES key of its own, HMAC-SHA-256(data key, salt), so GCM's limit on random nonces does not bound how many there
are.
"""

import hmac
import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, TypeAlias

from catalog.access_rows import CLUSTER, KeyringRow
from runtime.cluster.catalog import CatalogClient, RowWrite, WritePlan, insert, unchanged

KEY_SIZE: Final = 32
_FORMAT: Final = 1
_HEADER: Final = struct.Struct(">BI")
SALT_SIZE: Final = 16
# A constant nonce is safe here, because each AES key encrypts only one value.
_NONCE: Final = bytes(12)
_ATTEMPTS: Final = 3
"""Attempts to create the keyring. After a conflict, the next attempt finds the one that another process
has made."""


class DecryptionError(Exception):
    """A value is forged or damaged, belongs to another context, or its data key has been retired."""


class KeyringLocked(Exception):
    """This process lacks the cluster's master key. The message holds no secret."""


@dataclass(frozen=True, slots=True)
class MasterKey:
    """A master key, and the fingerprint that may be shown in its place. One that `is_read_only` is never chosen."""

    key_id: str
    material: bytes = field(repr=False)
    is_read_only: bool = field(default=False, compare=False)

    @classmethod
    def from_text(cls, text: str, *, is_read_only: bool = False) -> "MasterKey":
        """Derive the key from the random text that an operator keeps."""
        seed = text.encode(errors="surrogateescape")
        return cls(
            hmac.digest(seed, b"quorate master key id", "sha256")[:6].hex(),
            hmac.digest(seed, b"quorate master key", "sha256"),
            is_read_only,
        )


MasterKeys: TypeAlias = Callable[[], Sequence[MasterKey]]
"""Returns the master keys that a process is given at this moment, the newest last."""


def own_keys(masters: Sequence[MasterKey]) -> list[MasterKey]:
    """Return the keys among which a cluster chooses its first master key, and its next."""
    return [each for each in masters if not each.is_read_only]


def data_key_of(ciphertext: bytes) -> int:
    """Return the number of the data key that encrypted a value. Raises `DecryptionError` if it is malformed."""
    if len(ciphertext) < _HEADER.size or ciphertext[0] != _FORMAT:
        raise DecryptionError("the value is not in the keyring's encrypted format")
    return int(_HEADER.unpack_from(ciphertext)[1])


class SecretCipher:
    """Encrypts and decrypts values for one process. Nothing is decrypted or imported before the first use."""

    def __init__(
        self, catalog: CatalogClient, master_keys: MasterKeys, random_bytes: Callable[[int], bytes]
    ) -> None:
        """Create a cipher. It calls `master_keys` again whenever it meets a keyring that it has not opened."""
        self.master_keys = master_keys
        self._catalog = catalog
        self._random_bytes = random_bytes
        self._data_keys: dict[int, bytes] = {}
        # The keyring with which `_data_keys` was last compared.
        self._seen: KeyringRow | None = None

    @property
    def keyring(self) -> KeyringRow | None:
        """The keyring as this process knows it; None until something has been encrypted."""
        return self._catalog.view.rows(KeyringRow).get(CLUSTER)

    @property
    def generation(self) -> int:
        """Changes when a data key is retired. A cache of opened tokens must be emptied then."""
        keyring = self.keyring
        return 0 if keyring is None else keyring.oldest

    @property
    def is_usable(self) -> bool:
        """Whether the active data key is in memory, or the cluster has no keyring."""
        keyring = self.keyring
        return keyring is None or keyring.active in self._data_keys

    async def prepare(self) -> None:
        """Create the keyring if the cluster has none. Call this before `encrypt`.

        Raises:
            KeyringLocked: This process has no master key.
            CatalogUnavailable: Trying again may help.
        """
        if self.keyring is None:
            await self.committed_keyring()

    def encrypt(self, plain: bytes, context: bytes) -> bytes:
        """Encrypt a value that is needed no longer than a session lasts. Raises `KeyringLocked`.

        Args:
            plain: The value.
            context: What the value belongs to. `open` needs the same bytes.
        """
        keyring = self.keyring
        if keyring is None:
            raise KeyringLocked("the cluster has no keyring yet")
        return self._encrypt_under(keyring, plain, context)

    async def encrypt_for_row(self, plain: bytes, context: bytes) -> tuple[bytes, RowWrite]:
        """Encrypt a value for a catalog row. Raises what `prepare` raises.

        Returns:
            The encrypted value, and a check to write together with the row. The check keeps a slow writer from
            storing a value under a data key that a rotation has retired meanwhile.
        """
        keyring = await self.committed_keyring()
        return self._encrypt_under(keyring, plain, context), unchanged(keyring)

    def open(self, ciphertext: bytes, context: bytes) -> bytes:
        """Decrypt a value. Raises `DecryptionError` or `KeyringLocked`."""
        keyring, number = self.keyring, data_key_of(ciphertext)
        if keyring is None or not keyring.oldest <= number <= keyring.newest:
            raise DecryptionError("the keyring has no such data key")
        return decrypt_salted(self._data_key(keyring, number), ciphertext[_HEADER.size :], context)

    def check(self) -> None:
        """Raise `KeyringLocked` unless this process can use every data key of the keyring, or may create one."""
        if (keyring := self.keyring) is not None:
            self._data_key(keyring, keyring.newest)
        else:
            self._check_key_of_disks()

    def _check_key_of_disks(self) -> None:
        """Raise `KeyringLocked` without the storage nodes' master key, which counts until there is a keyring."""
        needed = self._catalog.identity.master_key_id
        if needed and all(master.key_id != needed for master in self.master_keys()):
            raise KeyringLocked(f"this process lacks the cluster's master key {needed}")

    def rotated(self, keyring: KeyringRow, master: MasterKey) -> KeyringRow:
        """Return the next keyring: under `master`, with a new data key that is not active yet."""
        keys = [self._data_key(keyring, n) for n in range(keyring.oldest, keyring.newest + 1)]
        return replace(
            keyring,
            master_key_id=master.key_id,
            wrapped=self._wrap(master, keyring.oldest, [*keys, self._random_bytes(KEY_SIZE)]),
            newest=keyring.newest + 1,
            version=keyring.version + 1,
        )

    def pruned(self, keyring: KeyringRow) -> KeyringRow:
        """Return the next keyring: without the data keys before the active one."""
        keys = [self._data_key(keyring, n) for n in range(keyring.active, keyring.newest + 1)]
        return replace(
            keyring,
            wrapped=self._wrap(self.master_of(keyring), keyring.active, keys),
            oldest=keyring.active,
            ends_sessions=False,
            version=keyring.version + 1,
        )

    def restarted(self, keyring: KeyringRow, master: MasterKey) -> KeyringRow:
        """Return the next keyring after the loss of the master key. Earlier values can no longer be decrypted."""
        number = keyring.newest + 1
        wrapped = self._wrap(master, number, [self._random_bytes(KEY_SIZE)])
        return KeyringRow(
            master.key_id, wrapped, number, number, number, version=keyring.version + 1
        )

    async def committed_keyring(self) -> KeyringRow:
        """Read the keyring from the catalog, or create it. Raises what `prepare` raises."""

        async def plan() -> WritePlan[KeyringRow]:
            if (keyring := await self._catalog.fetch(KeyringRow, CLUSTER)) is not None:
                return [], keyring
            masters = own_keys(self.master_keys())
            if not masters:
                raise KeyringLocked("this process has no master key: set --master-key-file")
            self._check_key_of_disks()
            # The oldest key is the one that all other processes have too.
            wrapped = self._wrap(masters[0], 1, [self._random_bytes(KEY_SIZE)])
            keyring = KeyringRow(masters[0].key_id, wrapped)
            return [insert(keyring)], keyring

        return await self._catalog.change(plan, _ATTEMPTS)

    def _encrypt_under(self, keyring: KeyringRow, plain: bytes, context: bytes) -> bytes:
        key, salt = self._data_key(keyring, keyring.active), self._random_bytes(SALT_SIZE)
        return _HEADER.pack(_FORMAT, keyring.active) + encrypt_salted(key, salt, plain, context)

    def _wrap(self, master: MasterKey, oldest: int, keys: Sequence[bytes]) -> bytes:
        salt = self._random_bytes(SALT_SIZE)
        return encrypt_salted(master.material, salt, b"".join(keys), b"keyring %d" % oldest)

    def _data_key(self, keyring: KeyringRow, number: int) -> bytes:
        if self._seen is None or keyring.wrapped != self._seen.wrapped:
            self._follow(keyring)
        if number not in self._data_keys:
            self._data_keys = _unwrap(keyring, self.master_of(keyring))
            if number not in self._data_keys:
                raise KeyringLocked("the cluster's keyring is damaged")
        return self._data_keys[number]

    def _follow(self, keyring: KeyringRow) -> None:
        """Replace the data keys in memory by those of a keyring that has changed.

        A number alone does not identify a key: `quorate recover` can undo a rotation, and the next rotation then
        gives the same number to another key.
        """
        seen, self._seen = self._seen, keyring
        try:
            self._data_keys = _unwrap(keyring, self.master_of(keyring))
        except KeyringLocked:
            # A process that lacks the new master key goes on with the older data keys. It cannot know the one
            # that has come with that master key.
            if seen is not None and seen.master_key_id != keyring.master_key_id:
                self._data_keys.pop(keyring.newest, None)

    def master_of(self, keyring: KeyringRow) -> MasterKey:
        """Return the master key of a keyring. Raises `KeyringLocked` if this process is not given it now."""
        for master in self.master_keys():
            if master.key_id == keyring.master_key_id:
                return master
        raise KeyringLocked(f"this process lacks the cluster's master key {keyring.master_key_id}")


def open_under(keyring: KeyringRow, master: MasterKey, ciphertext: bytes, context: bytes) -> bytes:
    """Decrypt a value from another cluster. Raises `DecryptionError`, or `KeyringLocked` for a damaged keyring."""
    key = _unwrap(keyring, master).get(data_key_of(ciphertext))
    if key is None:
        raise DecryptionError("the keyring has no such data key")
    return decrypt_salted(key, ciphertext[_HEADER.size :], context)


def _unwrap(keyring: KeyringRow, master: MasterKey) -> dict[int, bytes]:
    try:
        keys = decrypt_salted(master.material, keyring.wrapped, b"keyring %d" % keyring.oldest)
    except DecryptionError:
        raise KeyringLocked("the cluster's keyring is damaged") from None
    pieces = (keys[at : at + KEY_SIZE] for at in range(0, len(keys), KEY_SIZE))
    return dict(enumerate(pieces, keyring.oldest))


def encrypt_salted(key: bytes, salt: bytes, plain: bytes, context: bytes) -> bytes:
    """Return salt, ciphertext and tag. The salt must be `SALT_SIZE` fresh random bytes."""
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # slow to import

    return salt + AESGCM(hmac.digest(key, salt, "sha256")).encrypt(_NONCE, plain, context)


def decrypt_salted(key: bytes, salted: bytes, context: bytes) -> bytes:
    """Decrypt what `encrypt_salted` has returned. Raises `DecryptionError`."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    cipher = AESGCM(hmac.digest(key, salted[:SALT_SIZE], "sha256"))
    try:
        return cipher.decrypt(_NONCE, salted[SALT_SIZE:], context)
    except InvalidTag:
        raise DecryptionError("the value does not authenticate") from None
