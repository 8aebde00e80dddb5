"""A temporary file for users' data. It has no name, and is encrypted under a key that exists only in memory."""

import io
import secrets
import struct
import tempfile
from typing import IO, Any, Final

_NONCE_BYTES: Final = 12
_LENGTH: Final = struct.Struct("<I")


class TemporaryKey:
    """A new key of AES-256-GCM, for what one command keeps in a temporary file.

    Each nonce comes from the kernel. A counter would repeat in a virtual machine that is set back with its memory.
    """

    def __init__(self) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # slow to import

        self._aes = AESGCM(secrets.token_bytes(32))

    def encrypt(self, plain: bytes, context: bytes = b"") -> bytes:
        """Return nonce, ciphertext and tag. The tag also covers `context`."""
        nonce = secrets.token_bytes(_NONCE_BYTES)
        return nonce + self._aes.encrypt(nonce, plain, context)

    def decrypt(self, sealed: bytes, context: bytes = b"") -> bytes:
        """Return what `encrypt` was given. Raises `OSError` for anything else."""
        from cryptography.exceptions import InvalidTag

        try:
            return self._aes.decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], context)
        except (InvalidTag, ValueError):
            raise OSError("a temporary file is damaged") from None


class Spool(io.RawIOBase):
    """Is written once with `append`, and then read once through `reader`. Methods raise `OSError`."""

    def __init__(self) -> None:
        self._key = TemporaryKey()
        self._file = tempfile.TemporaryFile()  # noqa: SIM115 - see close()
        self._unread = io.BytesIO()

    def append(self, data: bytes) -> None:
        """Add bytes at the end."""
        sealed = self._key.encrypt(data, b"%d" % self._file.tell())
        self._file.write(_LENGTH.pack(len(sealed)) + sealed)

    def reader(self) -> IO[bytes]:
        """Return the content from its start. Closing that removes the file."""
        self._file.seek(0)
        return io.BufferedReader(self)

    def readable(self) -> bool:
        """Return True."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Fill the buffer with the next bytes, and return their number."""
        while not (count := self._unread.readinto(buffer)):
            place = self._file.tell()
            if not (length := self._file.read(_LENGTH.size)):
                break
            sealed = self._file.read(*_LENGTH.unpack(length))
            self._unread = io.BytesIO(self._key.decrypt(sealed, b"%d" % place))
        return count

    def close(self) -> None:
        """Remove the file."""
        super().close()
        self._file.close()
