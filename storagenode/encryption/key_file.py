"""The file `keys` of a data directory, version 1. It holds no plain secret.

    line = CRC-32 of the JSON, in eight hexadecimal digits · blank · JSON of `KeyFile`

The whole disk depends on that line, so it stands twice, with a sector of empty lines in between.
"""

from dataclasses import dataclass, field
from typing import Final

import msgspec
from zlib_ng.zlib_ng import crc32

from catalog.kms.encryption_rows import TableKey
from raft.group import NewerRelease
from storagenode.data_directory import DamagedDirectory

VERSION: Final = 1
_GAP: Final = b"\n" * 4096
"""Separates the two copies by the size of a disk sector, so that one bad sector cannot damage both."""


@dataclass(frozen=True, slots=True)
class HeldTable:
    """A table's keys, the newest last. `converted` is the public key of its last finished conversion."""

    uuid: str
    keys: tuple[TableKey, ...]
    converted: bytes = b""


@dataclass(frozen=True, slots=True)
class KeyFile:
    """The keys of a disk.

    Attributes:
        wrapped: All node keys, the newest last, encrypted together under the master key `master_key_id`.
        generation: That of the newest node key; 0 if there is none.
        converted: The generation of the last finished conversion; 0 while the disk may hold plain data.
        tables: By table id.
        hidden: The generation under which the engine has hidden all its keys; 0 while a file may show one.
    """

    version: int = VERSION
    master_key_id: str = ""
    wrapped: bytes = field(default=b"", repr=False)
    generation: int = 0
    converted: int = 0
    tables: dict[int, HeldTable] = field(default_factory=dict)
    hidden: int = 0


def encode_key_file(file: KeyFile) -> bytes:
    """Return the content of the file."""
    text = msgspec.json.encode(file)
    return _GAP.join([b"%08x %s\n" % (crc32(text), text)] * 2)


def decode_key_file(content: bytes) -> KeyFile:
    """Read the first whole line. Raises `DamagedDirectory` or `NewerRelease`."""
    for line in content.split(b"\n"):
        checksum, _, text = line.partition(b" ")
        if text and checksum == b"%08x" % crc32(text):
            if (version := msgspec.json.decode(text)["version"]) > VERSION:
                raise NewerRelease(f"the file `keys` has version {version}")
            return msgspec.json.decode(text, type=KeyFile)
    raise DamagedDirectory("the file `keys` is missing or damaged")
