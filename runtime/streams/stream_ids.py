"""Names in a stream: shards, sequence numbers, iterators. Pure.

    shard id         shardId-<opened in Unix ms, 20 digits>-<first position, 16 hex digits><group, 8 or more>
    older shard id   shardId-<first position, 20 digits>-<partition group, 8 or more hex digits>
    sequence number  <1 + recoveries before its shard><position, 15 digits><partition group, 10 digits>
    iterator         base64 of [version, table id, label, group, first, position, is from the beginning, issued ms,
    check]

Consumers such as Flink's read a shard's time from its id, as AWS puts it there. They also store ids, so shards from
before the catalog's setting `TIMED_SHARD_IDS` keep the older form, which sorts first.

A sequence number is unique in its stream and ascends within a shard; the children of a shard go on where it ended,
so those of one item ascend across shards, too. `quorate recover` makes a feed use lost positions again, but under a
higher first digit. So does a later part of a stream (`catalog.stream_parts`). An iterator says where to go on and
when it was given out.

Sources: lengths from the service's model; texts as reported by users of the service, among them the authors of
ExtendDB; what is said of an iterator that has expired is not on record.
"""

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec
from zlib_ng.zlib_ng import crc32

from catalog.rows import TIMED_SHARD_IDS, SettingRow
from datamodel.errors import ExpiredIteratorError, ResourceNotFoundError, ValidationError

ITERATOR_LIFE_MS: Final = 15 * 60 * 1000
UNKNOWN_TIME_MS: Final = 1 << 62
"""The `issued_ms` of an iterator from a router that does not know the cluster's time. It never expires,
and such a router lets none expire. Its own clock could make a new iterator look old.
"""
_VERSION: Final = 1
_SHARD: Final = re.compile(r"shardId-([0-9]{20})-([0-9a-f]{16})?([0-9a-f]{8,16})")
_SEQUENCE: Final = re.compile(r"[1-9][0-9]{0,14}([0-9]{15})([0-9]{10})")
NO_SHARD: Final = "Requested resource not found: Shard does not exist"
_INVALID_ITERATOR: Final = "Invalid ShardIterator"


class ShardName(NamedTuple):
    """What a shard's id says: its partition group, its first position, and unless it is an older id, its time."""

    group: int
    first: int
    opened_ms: int | None = None


def shard_id(group: int, first: int, opened_ms: int, settings: Mapping[str, SettingRow]) -> str:
    """Return the id of a partition group's shard. `settings` are those of the catalog that has its stream."""
    timed = settings.get(TIMED_SHARD_IDS)
    if timed is None or opened_ms < int(timed.values["from_ms"]):
        return f"shardId-{first:020d}-{group:08x}"
    return f"shardId-{opened_ms:020d}-{first:016x}{group:08x}"


def parse_shard_id(name: str) -> ShardName:
    """Take a shard's id of either form apart.

    Raises:
        ResourceNotFoundError: No shard has such a name.
    """
    match = _SHARD.fullmatch(name)
    if match is None:
        raise ResourceNotFoundError(NO_SHARD)
    if match[2] is None:
        return ShardName(int(match[3], 16), int(match[1]))
    return ShardName(int(match[3], 16), int(match[2], 16), int(match[1]))


def no_shard() -> ResourceNotFoundError:
    """The error for a shard that the stream does not have."""
    return ResourceNotFoundError(NO_SHARD)


def sequence_number(group: int, position: int, recoveries: int) -> str:
    """Return the sequence number of the record at a position of a group's feed. `recoveries` is its shard's."""
    return f"{1 + recoveries}{position:015d}{group:010d}"


def parse_sequence_number(text: str, group: int) -> int:
    """Return the feed position in a sequence number.

    Raises:
        ValidationError: It is no sequence number of that group's shards.
    """
    match = _SEQUENCE.fullmatch(text)
    if match is None or int(match[2]) != group:
        raise foreign_number()
    return int(match[1])


def no_stream(arn: str) -> ResourceNotFoundError:
    """The error for a stream that is not there, or no longer."""
    return ResourceNotFoundError(f"Requested resource not found: Stream: {arn} not found")


def foreign_number() -> ValidationError:
    """The error for a sequence number that is none of the shard's."""
    return ValidationError("Invalid SequenceNumber for the shard")


@dataclass(frozen=True, slots=True)
class ShardIterator:
    """A position in a shard from which to continue reading.

    Attributes:
        table_id: The id of the stream's table.
        label: The stream's label.
        group: Partition group of the shard.
        first: Its first position.
        position: The position of the next record.
        is_horizon: Whether it goes on with the oldest record there is, if that one is gone.
        issued_ms: When it was given out.
    """

    table_id: int
    label: str
    group: int
    first: int
    position: int
    is_horizon: bool
    issued_ms: int


def encode_iterator(iterator: ShardIterator) -> str:
    """Encode an iterator as the text that clients get."""
    content = msgspec.msgpack.encode(
        (
            _VERSION,
            iterator.table_id,
            iterator.label,
            iterator.group,
            iterator.first,
            iterator.position,
            iterator.is_horizon,
            iterator.issued_ms,
        )
    )
    return urlsafe_b64encode(crc32(content).to_bytes(4, "big") + content).decode()


_decode = msgspec.msgpack.Decoder(tuple[int, int, str, int, int, int, bool, int]).decode


def decode_iterator(text: str, now_ms: int) -> ShardIterator:
    """Decode the text that `encode_iterator` made.

    Raises:
        ValidationError: The text is no iterator.
        ExpiredIteratorError: It was given out too long ago.
    """
    try:
        data = urlsafe_b64decode(text.encode("ascii"))
        content = data[4:]
        if crc32(content).to_bytes(4, "big") != data[:4]:
            raise ValidationError(_INVALID_ITERATOR)
        version, table_id, label, group, first, position, is_horizon, issued_ms = _decode(content)
    except (ValueError, msgspec.MsgspecError) as error:
        raise ValidationError(_INVALID_ITERATOR) from error
    if version != _VERSION:
        raise ValidationError(_INVALID_ITERATOR)
    iterator = ShardIterator(table_id, label, group, first, position, is_horizon, issued_ms)
    if now_ms != UNKNOWN_TIME_MS and now_ms - iterator.issued_ms > ITERATOR_LIFE_MS:
        raise ExpiredIteratorError("The iterator has expired")
    return iterator
