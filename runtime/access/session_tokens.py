"""Encrypts a session and its secret into a token that every router and admin of the cluster can open.

A token is Base64 of an encrypted value (`secret_cipher`) that is bound to the session's access key id. The value
is the JSON array `[secret, session]`, compressed by zlib, and then any number of zero bytes.
"""

import zlib
from base64 import b64decode, b64encode
from typing import Final

import msgspec

from catalog.identities.sessions import Session
from runtime.access.secret_cipher import DecryptionError, SecretCipher

TOKEN_BYTES_MAX: Final = 4096
"""Maximum size of a token that is issued or accepted. It fits the default header limits of proxies and of gRPC."""


def encrypt_session(
    secret_cipher: SecretCipher, session: Session, key_id: str, secret: str, bytes_min: int
) -> str:
    """Return a token of at least `bytes_min` characters. Raises `KeyringLocked`."""
    packed = zlib.compress(msgspec.json.encode((secret, session)))
    ciphertext = secret_cipher.encrypt(packed, _context(key_id))
    if (padding := (bytes_min + 3) // 4 * 3 - len(ciphertext)) > 0:
        ciphertext = secret_cipher.encrypt(packed + bytes(padding), _context(key_id))
    return b64encode(ciphertext).decode()


def open_session(secret_cipher: SecretCipher, key_id: str, token: str) -> tuple[str, Session]:
    """Return a token's secret and its session, expired or not. Raises `DecryptionError` or `KeyringLocked`."""
    try:
        ciphertext = b64decode(token[:TOKEN_BYTES_MAX])
        if b64encode(ciphertext).decode() != token:
            raise DecryptionError("the token is not spelt as it was issued")
        packed = zlib.decompressobj().decompress(secret_cipher.open(ciphertext, _context(key_id)))
        return msgspec.json.decode(packed, type=tuple[str, Session])
    except (ValueError, zlib.error, msgspec.DecodeError):
        raise DecryptionError("not a session token of this release") from None


def _context(key_id: str) -> bytes:
    return f"session/{key_id}".encode()
