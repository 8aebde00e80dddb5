"""A temporary file for users' data. It has no name, and is encrypted under a key that exists only in memory."""

import io
import secrets
import tempfile
from typing import IO, Any

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes


class Spool(io.RawIOBase):
    """Is written once with `append`, and then read once through `reader`. Methods raise `OSError`."""

    def __init__(self) -> None:
        # Each file has its own key, so the counter may begin at zero.
        cipher = Cipher(algorithms.AES(secrets.token_bytes(32)), modes.CTR(bytes(16)))
        self._encryptor, self._decryptor = cipher.encryptor(), cipher.decryptor()
        self._file = tempfile.TemporaryFile()  # noqa: SIM115 - see close()

    def append(self, data: bytes) -> None:
        """Add bytes at the end."""
        self._file.write(self._encryptor.update(data))

    def reader(self) -> IO[bytes]:
        """Return the content from its start. Closing that removes the file."""
        self._file.seek(0)
        return io.BufferedReader(self)

    def readable(self) -> bool:
        """Return True."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Fill the buffer with the next bytes, and return their number."""
        data = self._decryptor.update(self._file.read(len(buffer)))
        buffer[: len(data)] = data
        return len(data)

    def close(self) -> None:
        """Remove the file."""
        super().close()
        self._file.close()
