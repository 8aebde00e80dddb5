"""Encrypts what a storage node writes, with AES-256-GCM: items and feed records singly, all else in blocks.

    under a node key     C1 'N' · number of the key u16 · nonce · ciphertext · tag
    under a table key    C1 'T' · start of the public key (8) · ephemeral public key (32) · nonce · ciphertext · tag
                         · CRC-32 of the engine key and all before
    wrapped              C1 'W' · an item under a table key, as a value under a node key

No plain record begins with C1. The associated data is a value's engine key, or a block's place. The checksum lets a
node verify and copy a table that it cannot read. It would also confirm a guess of the engine key, so a disk that
hides its keys stores such an item wrapped.

A virtual machine can be set back or cloned with its memory, so no nonce comes from a state in this process. Each
call asks the kernel for 96 bits, and the values of one batch count up from those. It asks only when it has all the
plaintext: two continuations from within a call then encrypt the same bytes, which shows nothing. These are random
nonces in the sense of NIST SP 800-38D 8.2.2. Among 2^32 of them, about as many as a full disk holds, the chance of
a repeat is below 2^-32.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING, Final, TypeAlias

from zlib_ng.zlib_ng import crc32

from datamodel.errors import Corruption
from datamodel.items.key_encoding import table_id_of
from datamodel.items.stored_items import LockedRecord
from runtime.access.secret_cipher import DecryptionError
from runtime.encryption.key_pairs import data_key, new_data_key
from storagenode.encryption.inventory import Protection, kinds_with
from storagenode.engines.engine import DATA, TOKENS, Mutation
from storagenode.feed.records import decode_feed_record

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

Decrypt: TypeAlias = Callable[[bytes, bytes, bool], bytes]
"""`DiskCipher.decrypt` or `DiskCipher.export`."""

NODE_MARK: Final = b"\xc1N"
TABLE_MARK: Final = b"\xc1T"
WRAPPED_MARK: Final = b"\xc1W"
ENCRYPTED_KINDS: Final = kinds_with(Protection.RECORD, Protection.NODE_KEY)
"""The first bytes of the engine keys whose values are encrypted."""
RECORD_KINDS: Final = kinds_with(Protection.RECORD)
"""Those of them whose values may be under a table key."""

# Offsets into the two formats above. A head ends at `_HEAD`, and the ciphertext begins at `_BODY`. The first
# `_TABLE_NAME` bytes name a table key, whichever ephemeral key follows.
_NONCE_SIZE: Final = 12
_NONCES: Final = 1 << 8 * _NONCE_SIZE
_NODE_HEAD: Final = 4
_NODE_BODY: Final = _NODE_HEAD + _NONCE_SIZE
_NODE_VALUE_MIN: Final = _NODE_BODY + 16  # with its tag; a plain token's record is shorter
_TABLE_NAME: Final = 10
_TABLE_HEAD: Final = _TABLE_NAME + 32
_TABLE_BODY: Final = _TABLE_HEAD + _NONCE_SIZE
_VIEWED_BYTES: Final = 8 << 10


def check_table_value(key: bytes, value: bytes) -> None:
    """Verify a value under a table key without that key. Raises `Corruption`."""
    if crc32(value[:-4], crc32(key)).to_bytes(4, "big") != value[-4:]:
        raise Corruption("encrypted record", "its checksum", "another")


class DiskCipher:
    """Encrypts and decrypts with the keys of one node. Only the event loop sets the keys; any thread may use them.

    A value's *head* is its prefix up to the nonce, which names the key that has encrypted it.

    Attributes:
        is_used: Whether the disk may hold anything encrypted.
        changes: How often its keys have been replaced.
        allows_plain: Whether the disk may hold plain records. Otherwise such a record is forged or from an old
            file.
        node_head: Prefix of every value encrypted with the newest node key; empty if there is no node key.
        node_keys: The disk's node keys, the newest last. The engine derives those that hide its keys from them.
        allows_plain_keys: Whether the engine may still have keys that are not hidden.
    """

    def __init__(self) -> None:
        self.is_used = False
        self.changes = 0
        self.allows_plain = True
        self.node_head = b""
        self.node_keys: Sequence[bytes] = ()
        self.allows_plain_keys = True
        self._random_bytes: Callable[[int], bytes]  # comes with the keys
        self._failures: tuple[type[Exception], ...] = ()
        self._node_keys: dict[bytes, AESGCM] = {}  # by head
        # By table id, the head and the AES key with which this process encrypts. The key is derived from the
        # table's public key and an ephemeral pair (`runtime.encryption.key_pairs`).
        self._writers: dict[int, tuple[bytes, AESGCM]] = {}
        # The secret of each known table key, by the start of the head; None while this node lacks it.
        self._secrets: dict[bytes, bytes | None] = {}
        # A cache of derived AES keys by head, so that only a writer's first record costs a key exchange.
        self._readers: dict[bytes, AESGCM] = {}

    def set_keys(
        self,
        node_keys: Sequence[bytes],
        tables: Mapping[int, Sequence[bytes]],
        secrets: Mapping[bytes, bytes],
        random_bytes: Callable[[int], bytes],
    ) -> None:
        """Replace all keys.

        Args:
            node_keys: The disk's node keys, the newest last.
            tables: The public halves of each table's keys by table id, the newest last.
            secrets: The secret halves that this node has, by public half. Without one, a table can only be written.
            random_bytes: The source of nonces and ephemeral keys. It must keep no state in this process.
        """
        from cryptography.exceptions import InvalidTag  # slow to import

        self._random_bytes = random_bytes
        self._failures = InvalidTag, ValueError, DecryptionError
        self._node_keys = {
            NODE_MARK + n.to_bytes(2, "big"): _aes(key) for n, key in enumerate(node_keys)
        }
        self.node_keys = tuple(node_keys)
        self.node_head = max(self._node_keys, default=b"")
        self._secrets = {
            _name(public): secrets.get(public) for keys in tables.values() for public in keys
        }
        self._readers = {}  # a table that has just been locked must lose its derived keys too
        writers = {}
        for table_id, (*_, public) in tables.items():
            writer = self._writers.get(table_id)
            # The writer of a locked table is replaced, since it could read what it has written.
            if writer is None or not writer[0].startswith(_name(public)) or public not in secrets:
                key, ephemeral = new_data_key(public, random_bytes)
                writer = _name(public) + ephemeral, _aes(key)
            writers[table_id] = writer
        self._writers = writers
        self.is_used = True
        self.changes += 1

    # --- blocks: batches of the log, and chunks of staging files ---

    def encrypt_block(self, data: bytes, place: bytes) -> bytes:
        """Encrypt with the newest node key. Without one, return `data` itself."""
        if not (head := self.node_head):
            return data
        nonce = self._random_bytes(_NONCE_SIZE)
        return head + nonce + self._node_keys[head].encrypt(nonce, data, place)

    def decrypt_block(self, block: bytes, place: bytes) -> bytes | None:
        """Return what a node key has encrypted for this place; None if the block is anything else."""
        if (aes := self._node_keys.get(block[:_NODE_HEAD])) is None:
            return None
        try:
            return aes.decrypt(block[_NODE_HEAD:_NODE_BODY], block[_NODE_BODY:], place)
        except self._failures:
            return None

    # --- values of the engine ---

    def encrypt(self, key: bytes, record: bytes) -> bytes:
        """Return the value to store under a key of `ENCRYPTED_KINDS`: under its table's key, or else the node key.

        `record` is plain, or comes from another node's `export` and is still under a table key.
        """
        if not self.is_used:
            return record
        return self._encrypt(key, record, self._random_bytes(_NONCE_SIZE))

    def _encrypt(self, key: bytes, record: bytes, nonce: bytes) -> bytes:
        if self._writers and key[0] in RECORD_KINDS:
            if record.startswith(TABLE_MARK):
                # The sender may have used an older table key, so encrypt the record anew. If this node cannot
                # read it, it is stored as it came.
                try:
                    record = self.decrypt(key, record, False)
                except (Corruption, LockedRecord):
                    return self._wrapped(key, record)
            if (writer := self._writers.get(_table_of(key, record))) is not None:
                value = writer[0] + nonce + writer[1].encrypt(nonce, record, key)
                return self._wrapped(key, value + crc32(value, crc32(key)).to_bytes(4, "big"))
        head = self.node_head
        return head + nonce + self._node_keys[head].encrypt(nonce, record, key) if head else record

    def _wrapped(self, key: bytes, value: bytes) -> bytes:
        """Return a value under a table key as this disk stores it. The key of a feed record is no secret."""
        if self.node_head and key.startswith(DATA):
            return WRAPPED_MARK + self.encrypt_block(value, key)
        return value

    def _unwrapped(self, key: bytes, value: bytes) -> bytes:
        """Undo `_wrapped`. Raises `Corruption`."""
        if not _is_wrapped(key, value):
            return value
        if (inner := self.decrypt_block(value[len(WRAPPED_MARK) :], key)) is None:
            raise Corruption("encrypted record", "its tag", "another")
        return inner

    def encrypt_all(self, mutations: Iterable[Mutation]) -> list[Mutation]:
        """Return mutations as they are stored: `encrypt` is applied to the values of `ENCRYPTED_KINDS`."""
        head, kinds = self.node_head, ENCRYPTED_KINDS
        batch = list(mutations)
        if not self.is_used:
            return batch
        first = int.from_bytes(self._random_bytes(_NONCE_SIZE))
        nonces = count(min(first, _NONCES - len(batch)))
        if self._writers or not head:
            return [
                (key, self._encrypt(key, value, next(nonces).to_bytes(_NONCE_SIZE)))
                if value and key[0] in kinds
                else (key, value)
                for key, value in batch
            ]
        # With the node key alone, a value needs no call of a Python function.
        seal = self._node_keys[head].encrypt
        return [
            (key, head + (nonce := next(nonces).to_bytes(_NONCE_SIZE)) + seal(nonce, value, key))
            if value and key[0] in kinds
            else (key, value)
            for key, value in batch
        ]

    def decrypt_all(
        self, pairs: Sequence[tuple[bytes, bytes]], singly: Decrypt, allows_plain: bool
    ) -> list[tuple[bytes, bytes]]:
        """Apply `singly`, which is `decrypt` or `export`, to each value. The newest node key needs no call."""
        if head := self.node_head:
            unseal = self._node_keys[head].decrypt
            with suppress(*self._failures):  # `singly` tells damage from a digest that begins alike
                return [
                    (key, unseal(value[_NODE_HEAD:_NODE_BODY], value[_NODE_BODY:], key))
                    if value[:_NODE_HEAD] == head
                    else (key, value and singly(key, value, allows_plain))
                    for key, value in pairs
                ]
        return [(key, value and singly(key, value, allows_plain)) for key, value in pairs]

    def decrypt(self, key: bytes, value: bytes, allows_plain: bool) -> bytes:
        """Return the plain record for a value that is stored under the engine key `key`, of whichever kind.

        Raises:
            LockedRecord: The value is undamaged, but this node lacks its table's secret.
            Corruption: The value is damaged, or was written under another engine key.
        """
        # Copying a slice of a small value is faster than making a view of it.
        view = value if len(value) < _VIEWED_BYTES else memoryview(value)
        try:
            # A query calls this for each item, so a known key costs no further call.
            if (aes := self._node_keys.get(value[:_NODE_HEAD])) is not None:
                return aes.decrypt(value[_NODE_HEAD:_NODE_BODY], view[_NODE_BODY:], key)
            if _is_wrapped(key, value):
                view = value = self._unwrapped(key, value)
            if (aes := self._readers.get(value[:_TABLE_HEAD])) is None:
                if not value.startswith(TABLE_MARK) or key[0] not in RECORD_KINDS:
                    return _plain(key, value, allows_plain)
                aes = self._reader(key, value)
            return aes.decrypt(value[_TABLE_HEAD:_TABLE_BODY], view[_TABLE_BODY:-4], key)
        except self._failures:
            if not _may_be_encrypted(key, value):
                return value
            raise Corruption("encrypted record", "its tag", "another") from None

    def _reader(self, key: bytes, value: bytes) -> "AESGCM":
        """Derive and cache the AES key of a value under a table key. Raises as `decrypt`."""
        check_table_value(key, value)
        # Take the cache before the secret. If `set_keys` locks the table in between, the derived key then goes
        # into the discarded cache, and not into the new one.
        readers = self._readers
        if (secret := self._secrets.get(value[:_TABLE_NAME])) is None:
            raise LockedRecord("encrypted record: expected its table's key, found none")
        aes = readers[value[:_TABLE_HEAD]] = _aes(data_key(secret, value[_TABLE_NAME:_TABLE_HEAD]))
        return aes

    def export(self, key: bytes, value: bytes, allows_plain: bool) -> bytes:
        """Verify a value, and return it as a snapshot carries it to another node.

        Node keys differ from disk to disk, so a value under one is decrypted. A value under a table key stays
        encrypted, so that even a locked table can be repaired and moved.
        """
        value = self._unwrapped(key, value)
        try:
            record = self.decrypt(key, value, allows_plain)
        except LockedRecord:
            return value
        return value if value.startswith(TABLE_MARK) else record

    def can_import(self, key: bytes, value: bytes) -> bool:
        """Whether a value of `export` is plain, or under a table key that this node has been given."""
        is_plain = not value.startswith(TABLE_MARK) or key[0] not in RECORD_KINDS
        return is_plain or value[:_TABLE_NAME] in self._secrets

    def convert(self, key: bytes, value: bytes) -> bytes | None:
        """Return a value under the key that it would get now; None if it is already. Raises as `decrypt`."""
        converted = self.encrypt(key, self.decrypt(key, value, self.allows_plain))
        return None if self._keys_of(key, converted) == self._keys_of(key, value) else converted

    def convert_locked(self, key: bytes, value: bytes) -> bytes | None:
        """Do `convert` for a value that has raised `LockedRecord`. Only its wrapping can change."""
        converted = self._wrapped(key, self._unwrapped(key, value))
        return None if self._keys_of(key, converted) == self._keys_of(key, value) else converted

    def _keys_of(self, key: bytes, value: bytes) -> bytes:
        """Return the bytes that name the keys under which a value lies."""
        outer = value[: len(WRAPPED_MARK) + _NODE_HEAD] if _is_wrapped(key, value) else b""
        inner = self._unwrapped(key, value)
        return outer + inner[: _TABLE_NAME if inner.startswith(TABLE_MARK) else _NODE_HEAD]


PLAIN: Final = DiskCipher()
"""The cipher of a node that never gets a key."""


def _is_wrapped(key: bytes, value: bytes) -> bool:
    return value.startswith(WRAPPED_MARK) and key.startswith(DATA)


def _may_be_encrypted(key: bytes, value: bytes) -> bool:
    """Whether a mark at the start of a value counts. A plain token's record is a digest, which may begin alike."""
    return len(value) >= _NODE_VALUE_MIN if key.startswith(TOKENS) else key[0] in ENCRYPTED_KINDS


def _plain(key: bytes, value: bytes, allows_plain: bool) -> bytes:
    """Return a value that no known key has encrypted. Raises `Corruption` if it ought to be encrypted."""
    has_unknown_key = value.startswith(NODE_MARK) and _may_be_encrypted(key, value)
    if has_unknown_key or (key[0] in RECORD_KINDS and not allows_plain):
        raise Corruption("encrypted record", "one of this node's keys", "none")
    return value


def _table_of(key: bytes, record: bytes) -> int:
    """Return the id of the table that an item or a feed record belongs to; 0 if the record is damaged."""
    try:
        return table_id_of(
            key[len(DATA) :] if key.startswith(DATA) else decode_feed_record(record).key
        )
    except Corruption:
        return 0  # whoever reads the record reports the damage


def _name(public: bytes) -> bytes:
    """Return the prefix of every value that is encrypted with this table key."""
    return (TABLE_MARK + public)[:_TABLE_NAME]


def _aes(key: bytes) -> "AESGCM":
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    return AESGCM(key)
