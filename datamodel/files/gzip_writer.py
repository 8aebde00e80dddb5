"""Gzip as DynamoDB writes it: a header without name or time, so that equal content gives equal bytes."""

import struct
import zlib
from base64 import b64encode
from hashlib import md5
from typing import Final

from zlib_ng.zlib_ng import crc32

_HEADER: Final = bytes.fromhex("1f8b08000000000000ff")
_LEVEL: Final = 3
"""The compression level: twice as fast as the usual level 6, for files that are about a sixth larger."""


class GzipWriter:
    """Compresses one file piece by piece. The file is what `write` and then `close` return.

    Attributes:
        size_bytes: Compressed bytes returned so far.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self._deflate = zlib.compressobj(_LEVEL, wbits=-zlib.MAX_WBITS)
        self._crc = self._length = 0
        self._md5 = md5(usedforsecurity=False)

    def write(self, data: bytes) -> bytes:
        """Take more content; returns the next bytes of the file, possibly none."""
        self._crc = crc32(data, self._crc)
        self._length += len(data)
        return self._emit(self._deflate.compress(data))

    def close(self) -> bytes:
        """Return the last bytes of the file."""
        trailer = struct.pack("<II", self._crc, self._length & 0xFFFFFFFF)
        return self._emit(self._deflate.flush() + trailer)

    @property
    def md5(self) -> str:
        """Base64 of the MD5 of the bytes returned so far."""
        return b64encode(self._md5.digest()).decode()

    def _emit(self, data: bytes) -> bytes:
        if not self.size_bytes:
            data = _HEADER + data
        self.size_bytes += len(data)
        self._md5.update(data)
        return data
