"""The format of a held file: a run of one group's committed entries, written once and read a block at a time.

    name   := group "-" replica "-" previous index "-" previous term "-" last index "-" last term ".held"
    file   := block, block, ..., row, row, ..., footer                                       (little endian)
    block  := msgpack [term of the entry before, [[command, index, term], ...]], or its ciphertext
    row    := last index:u64  offset:u64  length:u32  crc32:u32  is encrypted:u8             one for each block
    footer := number of rows:u32  crc32 of the name and the rows:u32  magic[8]

The name says all that a starting node needs, so it opens no file. Checksum and encryption are bound to the name,
so one file cannot pass for another. The last byte of `magic` is the format's number.

The functions that take a storage block. They are called off the loop.
"""

import re
import struct
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec
from zlib_ng.zlib_ng import crc32

from raft.group import HeldStorage, LogCipher
from raft.wire import INDEX, TERM, Entry

MAGIC = b"quorhld1"
SUFFIX = ".held"
BLOCKS_MAX = 64
"""The most blocks in a file. Further entries go into the next one."""

_ROW = struct.Struct("<QQII?")
_FOOTER = struct.Struct("<II8s")
_NAME = re.compile("-".join(["(0|[1-9][0-9]*)"] * 6) + re.escape(SUFFIX))


class DamagedFile(Exception):
    """A held file differs from what was written."""


class HeldFile(NamedTuple):
    """The identity of a file, which has the entries after `previous_index`, up to `last_index`."""

    group: int
    replica_id: int
    previous_index: int
    previous_term: int
    last_index: int
    last_term: int

    @property
    def name(self) -> str:
        """The file's name."""
        return "-".join(map(str, self)) + SUFFIX


class Block(msgspec.Struct, array_like=True, frozen=True):
    """One or more consecutive entries, with the term of the entry before them."""

    previous_term: int
    entries: list[Entry]


class _Row(NamedTuple):
    last_index: int
    offset: int
    length: int
    checksum: int
    is_encrypted: bool


def parse_name(name: str) -> HeldFile | None:
    """Return the file that has this name; None for any other name, such as that of an unfinished file."""
    found = _NAME.fullmatch(name)
    return None if found is None else HeldFile(*map(int, found.groups()))


def write_file(
    storage: HeldStorage, cipher: LogCipher | None, file: HeldFile, blocks: Iterable[Block]
) -> int:
    """Write a file durably, with one block in memory at a time, and return its size."""

    def parts() -> Iterator[bytes]:
        rows, offset = b"", 0
        for block in blocks:
            last = block.entries[-1][INDEX]
            plain = msgspec.msgpack.encode(block)
            data = plain if cipher is None else cipher.encrypt_block(plain, _place(file, last))
            rows += _ROW.pack(last, offset, len(data), crc32(data), data is not plain)
            offset += len(data)
            yield data
        yield rows + _FOOTER.pack(len(rows) // _ROW.size, crc32(file.name.encode() + rows), MAGIC)

    return storage.write(file.name, parts())


def rewrite_file(storage: HeldStorage, cipher: LogCipher | None, file: HeldFile) -> int:
    """Write a file again under the newest key, and return its size. Raises `DamagedFile` or `OSError`."""
    blocks = (_read_block(storage, cipher, file, row) for row in _read_rows(storage, file))
    return write_file(storage, cipher, file, blocks)


def read_after(storage: HeldStorage, cipher: LogCipher | None, file: HeldFile, index: int) -> Block:
    """Return the entries after `index`, to the end of their block. Raises `DamagedFile` or `OSError`."""
    row = next(row for row in _read_rows(storage, file) if row.last_index > index)
    block = _read_block(storage, cipher, file, row)
    skipped = index + 1 - block.entries[0][INDEX]
    if skipped < 0:
        raise DamagedFile(f"no block has entry {index + 1}")
    return Block(block.entries[skipped - 1][TERM], block.entries[skipped:]) if skipped else block


def _read_rows(storage: HeldStorage, file: HeldFile) -> list[_Row]:
    size = BLOCKS_MAX * _ROW.size + _FOOTER.size
    end = storage.read(file.name, -size, size)
    if len(end) < _FOOTER.size:
        raise DamagedFile("it is cut off")
    count, checksum, magic = _FOOTER.unpack(end[-_FOOTER.size :])
    rows = end[-_FOOTER.size - count * _ROW.size : -_FOOTER.size]
    if magic != MAGIC or crc32(file.name.encode() + rows) != checksum:
        raise DamagedFile("its list of blocks is damaged, or of another format")
    return [_Row(*fields) for fields in _ROW.iter_unpack(rows)]


def _read_block(storage: HeldStorage, cipher: LogCipher | None, file: HeldFile, row: _Row) -> Block:
    data = storage.read(file.name, row.offset, row.length)
    if crc32(data) != row.checksum:
        raise DamagedFile(f"the block at {row.offset} is damaged")
    if row.is_encrypted:
        plain = None if cipher is None else cipher.decrypt_block(data, _place(file, row.last_index))
        if plain is None:
            raise DamagedFile(f"the block at {row.offset} is under none of this node's keys")
        data = plain
    return msgspec.msgpack.decode(data, type=Block)


def _place(file: HeldFile, last_index: int) -> bytes:
    return f"{file.name}/{last_index}".encode()
