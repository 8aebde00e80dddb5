"""Pairs the digests of two tables by key, in bounded memory, whatever order they come in.

This is a partitioned hash join. Each entry (side, key, digest) goes to one of `BUCKETS` buckets, by a hash of its
key. A bucket's entries gather in a buffer, and a full buffer is appended to a temporary file as one block. Each
block holds the place of its bucket's previous block, so that memory needs to know only the last. At the end the
buckets are read back one at a time. One that is too large for memory is spread over further buckets, by another
hash.

Keys are users' data. So the file has no name, which lets the system remove it even after `kill -9`, and its blocks
are encrypted under a key that exists only in this process's memory.
"""

import hashlib
import secrets
import struct
import tempfile
import threading
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from enum import IntEnum
from typing import IO, Final, NamedTuple, TypeAlias

import msgspec

from cli.base.failures import CommandFailed
from cli.client.spool import TemporaryKey

BUCKETS: Final = 256
"""One for each value of a byte of the hash."""
BLOCK_BYTES: Final = 16 << 10
"""Size at which a buffer is written. All buffers together then have at most 4 MB, and reads are not too small."""
PAIRED_BYTES_MAX: Final = 8 << 20
"""Memory for the keys of one bucket. It suffices for six million items, and each level for 256 times more."""
_PAIR_BYTES: Final = 300
"""What Python needs for a key with two digests in a dictionary, without the key's own bytes."""

_ENTRY: Final = struct.Struct("<BBI")  # side, size of the digest, size of the key
_PLACE: Final = struct.Struct("<QI")  # offset and size of a block
_NO_BLOCK: Final = (0, 0)


class Side(IntEnum):
    """One of the two tables."""

    SOURCE = 0
    TARGET = 1


Entry: TypeAlias = tuple[int, bytes, bytes]
"""A `Side`, a key, and the digest of that side's item."""

UNKNOWN: Final = b""
"""Stands for the digest of an item that exists, or may, but has to be read to know more."""


class Pair(NamedTuple):
    """A key, and the digest that each side had for it; None if it had no such item."""

    key: bytes
    source: bytes | None
    target: bytes | None

    @property
    def is_equal(self) -> bool:
        """Whether both sides are known to have had the same item."""
        return bool(self.source) and self.source == self.target


class Sum:
    """A digest of texts that come in any order: the sum of their salted SHA-256. Threads can share it.

    It tells only whether all texts are the same, and for that it needs neither keys nor a file. The salt is secret,
    so nobody can write items whose digests add up to those of others.
    """

    def __init__(self, salt: bytes = b"") -> None:
        self.value = 0
        self._salt = salt or secrets.token_bytes(16)
        self._lock = threading.Lock()

    def fresh(self) -> "Sum":
        """Return an empty sum whose `value` can be compared with this one's."""
        return Sum(self._salt)

    def add(self, texts: Iterable[bytes | msgspec.Raw]) -> None:
        """Take texts."""
        salt, sha256 = self._salt, hashlib.sha256
        part = sum(int.from_bytes(sha256(salt + each).digest()) for each in texts)
        with self._lock:
            self.value += part


class Digests:
    """The digests of both tables. Threads may `add` at the same time; then one reads the `pairs`.

    Methods raise `CommandFailed` if the temporary file fails. Few entries need no file at all.
    """

    def __init__(self, level: int = 0) -> None:
        """Create it empty. `level` counts how often the entries were spread before, and selects the hash."""
        self._level = level
        self._buffers = [bytearray() for _ in range(BUCKETS)]
        self._last_blocks = [_NO_BLOCK] * BUCKETS
        self._key = TemporaryKey()
        self._file: IO[bytes] | None = None
        self._file_bytes = 0
        self._lock = threading.Lock()

    def close(self) -> None:
        """Remove the file."""
        if self._file is not None:
            with suppress(OSError):  # a full disk was reported by the write that met it
                self._file.close()

    def add(self, entries: Iterable[Entry]) -> None:
        """Take entries. A key that comes twice from one side, with different digests, gets `UNKNOWN`."""
        salt = bytes([self._level])
        with self._lock:
            for side, key, digest in entries:
                bucket = hashlib.blake2s(key, digest_size=1, salt=salt).digest()[0]
                buffer = self._buffers[bucket]
                buffer += _ENTRY.pack(side, len(digest), len(key)) + digest + key
                if len(buffer) >= BLOCK_BYTES:
                    self._write_block(bucket)

    def pairs(self) -> Iterator[Pair]:
        """Yield each key once, in no useful order."""
        for bucket in range(BUCKETS):
            paired = _paired(self._entries(bucket))
            if paired is None:
                with closing(Digests(self._level + 1)) as spread:
                    spread.add(self._entries(bucket))
                    yield from spread.pairs()
            else:
                yield from (Pair(key, *digests) for key, digests in paired.items())

    def _write_block(self, bucket: int) -> None:
        offset = self._file_bytes
        plain = _PLACE.pack(*self._last_blocks[bucket]) + self._buffers[bucket]
        block = self._key.encrypt(plain, b"%d" % offset)
        try:
            if self._file is None:
                self._file = tempfile.TemporaryFile(prefix="quorate-compare-")  # noqa: SIM115 - see close()
            self._file.seek(offset)  # `pairs` may have been read meanwhile
            self._file.write(block)
            self._file.flush()
        except OSError as error:
            raise _file_failure(str(error)) from error
        self._file_bytes += len(block)
        self._last_blocks[bucket] = offset, len(block)
        self._buffers[bucket].clear()

    def _entries(self, bucket: int) -> Iterator[Entry]:
        yield from _unpacked(bytes(self._buffers[bucket]), 0)
        offset, size = self._last_blocks[bucket]
        while size:
            assert self._file is not None
            try:
                self._file.seek(offset)
                plain = self._key.decrypt(self._file.read(size), b"%d" % offset)
            except OSError as error:
                raise _file_failure(str(error)) from error
            offset, size = _PLACE.unpack_from(plain)
            yield from _unpacked(plain, _PLACE.size)


def _file_failure(reason: str) -> CommandFailed:
    return CommandFailed(f"the temporary file of digests fails: {reason}. TMPDIR names its folder")


def _unpacked(data: bytes, at: int) -> Iterator[Entry]:
    while at < len(data):
        side, digest_size, key_size = _ENTRY.unpack_from(data, at)
        digest_at = at + _ENTRY.size
        key_at = digest_at + digest_size
        at = key_at + key_size
        yield side, data[key_at:at], data[digest_at:key_at]


def _paired(entries: Iterable[Entry]) -> dict[bytes, list[bytes | None]] | None:
    """Return both sides' digests by key; None if they need more memory than `PAIRED_BYTES_MAX`."""
    paired: dict[bytes, list[bytes | None]] = {}
    size = 0
    for side, key, digest in entries:
        digests = paired.get(key)
        if digests is None:
            if size > PAIRED_BYTES_MAX:
                return None
            size += _PAIR_BYTES + len(key)
            digests = paired[key] = [None, None]
        digests[side] = digest if digests[side] in (None, digest) else UNKNOWN
    return paired
