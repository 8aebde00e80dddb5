"""Encrypts the tails of keys, and the engine's own records that quote keys.

    encrypted tail = AES-256-CBC with a zero IV of: digest · tail · PKCS#7 padding
    digest         = 16 bytes of keyed BLAKE2s of the whole key
    sealed record  = AES-SIV, with the record's place as associated data

Both are deterministic, so there is no nonce that could repeat. A tail's first block is a synthetic IV for the
others, as in SIV, but with CBC in place of CTR. CBC needs only the block before to decrypt the next, so one call
decrypts a whole bucket. The digest is not verified here: the tag of a record's value covers its true key.
"""

import struct
import threading
from collections.abc import Callable, Sequence
from functools import lru_cache
from hashlib import blake2s
from itertools import accumulate
from typing import Final

from storagenode.engines.engine import EngineDamage

_BLOCK: Final = 16
_ZEROS: Final = bytes(_BLOCK)
_PADDINGS: Final = [bytes([_BLOCK - rest]) * (_BLOCK - rest) for rest in range(_BLOCK)]
_number: Final = int.from_bytes
_NO_LENGTH: Final = 255


@lru_cache(maxsize=256)
def _shape(size: int, begin: int) -> tuple[bytes, slice, bytes, slice, str] | None:
    """Return what `decrypt_alike` needs for keys of one size. None if their tails are damaged, or too long for it.

    That is: the filler that aligns a key's blocks, where the paddings end, the true length
    for each padding, where those lengths go, and the format that then reads one tail.
    """
    room, filler = size - begin - _BLOCK, bytes(-begin % _BLOCK)
    if room % _BLOCK or not 0 < room < _NO_LENGTH:
        return None
    step = len(filler) + size
    lengths = bytes(room - last if 0 < last <= _BLOCK else _NO_LENGTH for last in range(256))
    at = step - room - 1
    return filler, slice(step - 1, None, step), lengths, slice(at, None, step), f"{at}x{room + 1}p"


class _Contexts(threading.local):
    """A thread's own contexts of CBC. A new one for each key would cost ten times as much as the key."""

    def __init__(self, key: bytes) -> None:
        from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

        cipher = Cipher(algorithms.AES(key), modes.CBC(_ZEROS))
        self.encrypt: Callable[[bytes], bytes] = cipher.encryptor().update
        self.decrypt: Callable[[bytes], bytes] = cipher.decryptor().update


class KeyCipher:
    """The keys that are derived from one node key. Any thread may use them."""

    def __init__(self, node_key: bytes) -> None:
        # Imported late: a node without encryption does not pay for the library's memory.
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESSIV

        digests, tails, *records = (
            blake2s(key=node_key, person=use).digest()
            for use in (b"digest", b"tail", b"siv-mac", b"siv-ctr")
        )
        self._new_digest = blake2s(key=digests, digest_size=_BLOCK).copy
        self._contexts = _Contexts(tails)
        self._siv, self._invalid_tag = AESSIV(b"".join(records)), InvalidTag

    def encrypt_tail(self, key: bytes, head_size: int) -> bytes:
        """Return what stands for a key behind its head. The same key always gets the same."""
        digest, encrypt = self._new_digest(), self._contexts.encrypt
        digest.update(key)
        size = len(key) - head_size
        # A key that is shorter than a head is filled up with zeros there, and its padding counts those too.
        padding = _PADDINGS[size % _BLOCK] if size >= 0 else bytes([_BLOCK - size]) * _BLOCK
        # The context would chain this key to its last block of output. So it gives one more, which is cancelled.
        first = (_number(digest.digest()) ^ _number(encrypt(_ZEROS))).to_bytes(_BLOCK)
        return encrypt(first + key[head_size:] + padding)

    def decrypt_keys(self, heads: Sequence[bytes], tails: Sequence[bytes]) -> list[bytes]:
        """Return the true keys of these heads and encrypted tails. Raises `EngineDamage`."""
        joined = b"".join(tails)
        if len(joined) % _BLOCK:
            raise EngineDamage("a hidden key has a wrong length")
        plain = self._contexts.decrypt(joined)
        edges = list(accumulate(map(len, tails), initial=0))
        return [
            (head + plain[begin + _BLOCK : end])[: -plain[end - 1]]
            for head, begin, end in zip(heads, edges, edges[1:])  # noqa: B905  # it is quicker
        ]

    def decrypt_alike(self, stored: list[bytes], begin: int) -> tuple[bytes, ...] | None:
        """Return the true tails of stored keys, whose encrypted ones start at `begin`. It runs no Python for each.

        None means that they need `decrypt_keys`: they differ in length, or one is very long or shorter than a head.
        """
        if len(sizes := set(map(len, stored))) != 1 or not (shape := _shape(sizes.pop(), begin)):
            return None
        filler, paddings, length_of, before_tails, one_tail = shape
        # What precedes a tail is decrypted to noise, which costs less than cutting it off.
        plain = bytearray(self._contexts.decrypt(filler + filler.join(stored)))
        lengths = plain[paddings].translate(length_of)
        if _NO_LENGTH in lengths:
            return None
        plain[before_tails] = lengths  # each tail is now a Pascal string
        return struct.unpack(one_tail * len(stored), plain)

    def seal(self, record: bytes, place: bytes) -> bytes:
        """Encrypt a record, which is not empty, for its place."""
        return self._siv.encrypt(record, [place])

    def unseal(self, sealed: bytes, place: bytes) -> bytes:
        """Return what `seal` was given. Raises `EngineDamage`."""
        try:
            return self._siv.decrypt(sealed, [place])
        except (self._invalid_tag, ValueError):
            raise EngineDamage("a record of the engine's own does not authenticate") from None
