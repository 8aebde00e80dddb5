"""The codec of stored items: the only code that knows their layout and opens their bodies. For storage nodes only.

    record  = header body
    header  = version u8 · flags u8 · region u16 · item size u32 · timestamp u64 · log index u64 · checksum u32
    body    = JSON of the normal item (`items.encode_item`)

All numbers are big-endian. The checksum is the CRC-32 of everything else: the header before it, then the body.
`version` 1 is the only one so far; versions and flags are never reused, and whoever writes a new version keeps
reading the old. No flag is defined yet. Later versions keep the first two bytes, and the checksum where and what it
is: so a record of a newer release is known from a damaged one.

A record of a change feed holds images of items, so it is packed and opened here too:

    feed record = version u8 = 1 · checksum u32 · content (msgpack)

Its checksum is the CRC-32 of the content, in later versions too. Records without a version are the msgpack array
alone.

A body leaves this module through `open_record`, `record_to_wire` or `open_feed_record`, and each verifies the
record first. `check_record` only verifies, for code that copies or scrubs records as they are stored.
"""

import struct
from typing import Final

from zlib_ng.zlib_ng import crc32

from datamodel.errors import Corruption

FORMAT_VERSION: Final = 1

_FIELDS = struct.Struct(">BBHIQQ")
_SIZE_OFFSET: Final = 4
_CHECKSUM_OFFSET: Final = _FIELDS.size
_HEADER_SIZE: Final = _CHECKSUM_OFFSET + 4

_FEED_VERSION: Final = 1
_FEED_HEADER_SIZE: Final = 5

_PLAIN: Final = bytes((FORMAT_VERSION, 0))
_SMALL: Final = 2048

_pack = _FIELDS.pack
_unpack_u32 = struct.Struct(">I").unpack_from


class NewerRecord(Corruption):
    """A record is whole, and has a version or flags that only a newer release knows. It must not be replaced."""


class LockedRecord(Exception):
    """A record is whole, but its table's key is not at hand. Its reader gives up, and the replica stays sound."""


def pack_record(body: bytes, size: int, timestamp: int, log_index: int, region: int = 0) -> bytes:
    """The record of an item.

    Args:
        body: The item's body.
        size: Item size in bytes by the service's rule (not the length of the body).
        timestamp: Time of the write, microseconds of the hybrid logical clock.
        log_index: Position of the write in its partition group's log.
        region: Number of the region where the write was made; 0 is this one.
    """
    fields = _pack(FORMAT_VERSION, 0, region, size, timestamp, log_index)
    return fields + crc32(body, crc32(fields)).to_bytes(4, "big") + body


def open_record(record: bytes, where: str = "item") -> bytes:
    """Verify a record and return the item's body. Arguments and errors are those of `check_record`."""
    body = record[_HEADER_SIZE:]
    # A query calls this for each item, so a sound record costs no further call and no second copy.
    if (
        len(record) < _HEADER_SIZE
        or crc32(body, crc32(record[:_CHECKSUM_OFFSET])) != _unpack_u32(record, _CHECKSUM_OFFSET)[0]
        or record[:2] != _PLAIN
    ):
        check_record(record, where)
    return body


def record_to_wire(record: bytes) -> bytes:
    """Verify a record and return the item as routers read it (`proto.wire.items`). It raises as `check_record`.

    A record of version 1 without flags already has that layout, so it is not copied.
    """
    # A batch calls this for each item, so a small sound record costs no further call.
    if (
        not _HEADER_SIZE <= len(record) < _SMALL
        or crc32(record[_HEADER_SIZE:], crc32(record[:_CHECKSUM_OFFSET]))
        != _unpack_u32(record, _CHECKSUM_OFFSET)[0]
        or record[:2] != _PLAIN
    ):
        check_record(record, "item")
    return record


def record_size(record: bytes) -> int:
    """The item's size in bytes by the service's rule."""
    try:
        size: int = _unpack_u32(record, _SIZE_OFFSET)[0]
    except struct.error:
        return 0  # damage, which whoever opens the record reports
    return size


def record_timestamp(record: bytes) -> int:
    """Time of the write, microseconds of the hybrid logical clock."""
    return int.from_bytes(record[8:16], "big")


def record_region(record: bytes) -> int:
    """Number of the region where the write was made."""
    return int.from_bytes(record[2:4], "big")


def check_record(record: bytes, where: str) -> None:
    """Verify a record against its own header.

    Args:
        record: The bytes as found.
        where: What the error says about the place, such as the key in hexadecimal.

    Raises:
        NewerRecord: The record is whole, but has an unknown version or unknown flags.
        Corruption: Too short, or the checksum does not match.
    """
    if len(record) < _HEADER_SIZE:
        raise Corruption(where, f"at least {_HEADER_SIZE} bytes", f"{len(record)} bytes")
    # Copying a slice of a small record is faster than making a view of it.
    view = record if len(record) < _SMALL else memoryview(record)
    found = crc32(view[_HEADER_SIZE:], crc32(record[:_CHECKSUM_OFFSET]))
    expected = _unpack_u32(record, _CHECKSUM_OFFSET)[0]
    if found == expected and record[:2] == _PLAIN:
        return
    if found == expected:
        raise NewerRecord(where, f"format version {FORMAT_VERSION} without flags", record[:2].hex())
    raise Corruption(where, f"checksum {expected:#010x}", f"{found:#010x}")


def pack_feed_record(content: bytes) -> bytes:
    """Return the stored form of a feed record's content."""
    return b"\x01" + crc32(content).to_bytes(4, "big") + content


def open_feed_record(data: bytes) -> bytes:
    """Verify a stored feed record and return its content.

    Raises:
        NewerRecord: A newer release wrote it.
        Corruption: It is damaged.
    """
    if data[:1] >= b"\x90":  # a msgpack array
        return data
    content = data[_FEED_HEADER_SIZE:]
    found = crc32(content)
    if found != int.from_bytes(data[1:_FEED_HEADER_SIZE], "big"):
        raise Corruption("feed record", "its checksum", f"{found:#010x}")
    if data[:1] > b"\x01":
        raise NewerRecord("feed record", f"format version {_FEED_VERSION}", f"version {data[0]}")
    if data[:1] != b"\x01":
        raise Corruption(
            "feed record", f"format version {_FEED_VERSION}", f"version {data[:1].hex()}"
        )
    return content
