"""Reads hidden keys as whoever has the node keys could, with code that shares nothing with the product.

It follows the formats in `storagenode/engines/hidden/` and `storagenode/engines/blobs/`.
"""

import struct
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from hashlib import blake2s

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, AESSIV

RECORDS, PAGES, HEAD_SIZES, LAYOUT = b"Br", b"Bp", b"Bm", b"Bs"
_FIXED_SIZES = {b"e": 21, b"k": 5}


@cache
def _derived(node_key: bytes, use: bytes) -> bytes:
    return blake2s(key=node_key, person=use).digest()


def true_key(stored: bytes, own: Mapping[bytes, bytes], node_keys: Sequence[bytes]) -> bytes | None:
    """Return the key of a record in a bucket; None for a fence. `own` has the records with the sizes of heads."""
    node_key, rest = node_keys[int.from_bytes(stored[2:4])], stored[4:]
    size = _FIXED_SIZES.get(rest[:1]) or own[HEAD_SIZES + rest[:11]][0]
    tail = rest[size + (12 if any(rest[size : size + 1]) else 1) :]
    if len(tail) < 32 or len(tail) % 16:
        return None
    cipher = Cipher(algorithms.AES(_derived(node_key, b"tail")), modes.CBC(bytes(16)))
    plain = cipher.decryptor().update(tail)
    return (rest[:size] + plain[16:])[: -plain[-1]]


def unsealed(node_key: bytes, sealed: bytes, place: bytes) -> bytes:
    """Return the content of a page of a directory, or the bound of a layout."""
    key = _derived(node_key, b"siv-mac") + _derived(node_key, b"siv-ctr")
    return AESSIV(key).decrypt(sealed, [place])


def decrypted(block: bytes, place: bytes, node_keys: Sequence[bytes]) -> bytes:
    """Return what a node key has encrypted for a place, or else the block itself. A wrapping is taken off."""
    block = block.removeprefix(b"\xc1W") if block.startswith(b"\xc1W\xc1N") else block
    if not block.startswith(b"\xc1N"):
        return block
    return AESGCM(node_keys[int.from_bytes(block[2:4])]).decrypt(block[4:16], block[16:], place)


def blob_indexes(number: int, data: bytes, node_keys: Sequence[bytes]) -> Iterator[bytes]:
    """Yield the decrypted indexes of a blob file's whole chunks."""
    at = 0
    while data.startswith(b"QBL\1", at) and at + 20 <= len(data):
        index_bytes, value_bytes = struct.unpack_from(">II", data, at + 4)
        if len(index := data[at + 20 : at + 20 + index_bytes]) == index_bytes:
            yield decrypted(index, b"l" + struct.pack(">II", number, at), node_keys)
        at += 20 + index_bytes + value_bytes
