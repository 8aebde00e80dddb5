"""Reads LevelDB's list of its tables, the text of the property `PROPERTY`. Pure."""

import re
from typing import Final

PROPERTY: Final = b"leveldb.sstables"

# A table's line has its number, its size, and its keys, which are escaped.
_TABLE: Final = re.compile(rb"^ (\d+):(\d+)\[", re.MULTILINE)
_FIRST_KEY: Final = re.compile(rb"^ \d+:\d+\['(.*?)' @ \d+ : \d \.\. '", re.MULTILINE)
_ESCAPED: Final = re.compile(rb"\\x([0-9a-f]{2})")
_LEVEL: Final = re.compile(rb"^--- level \d ---$", re.MULTILINE)
_LEVEL_2: Final = b"\n--- level 2 ---\n"

# LevelDB compacts a level from these sizes on. Each deeper one holds ten times as much, and the last has no limit.
_LEVEL_0_FULL_FILES: Final = 4
_LEVEL_1_FULL_BYTES: Final = 10 << 20


def tables(text: bytes) -> set[tuple[int, int]]:
    """Return the number and the size of each table."""
    return {(int(number), int(size)) for number, size in _TABLE.findall(text)}


def deep_bytes(text: bytes) -> int:
    """Return the size of the tables below level 1."""
    return sum(size for _, size in tables(text.partition(_LEVEL_2)[2]))


def first_keys(text: bytes) -> set[bytes]:
    """Return the tables' first keys. LevelDB does not escape backslashes, so one with a backslash may be wrong."""
    firsts = _FIRST_KEY.findall(text)
    return {_ESCAPED.sub(lambda hit: bytes([int(hit[1], 16)]), first) for first in firsts}


def has_full_level(text: bytes) -> bool:
    """Whether a level has reached the size at which LevelDB compacts it (`VersionSet::Finalize`)."""
    first, *deeper = ([size for _, size in tables(each)] for each in _LEVEL.split(text)[1:-1])
    return len(first) >= _LEVEL_0_FULL_FILES or any(
        sum(sizes) >= _LEVEL_1_FULL_BYTES * 10**depth for depth, sizes in enumerate(deeper)
    )
