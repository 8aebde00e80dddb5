"""GetShardIterator: a place in a shard to read from.

Source: which members go together, in which order that is checked, and that times count in milliseconds, as seen on
the service by the authors of ExtendDB in October and November 2026.
"""

import math
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final

from catalog.tables.table_descriptions import INVALID
from datamodel.api.requests.streams import GetShardIteratorInput
from datamodel.api.stream_arns import parse_stream_arn
from datamodel.errors import ResourceNotFoundError, TrimmedDataAccessError, ValidationError
from proto.wire.feed_messages import FeedPage
from router.call import Call
from router.streams.stream_access import Shard, find_shard, iterator_time_ms, look_for_stream, read
from runtime.streams.stream_ids import (
    ShardIterator,
    encode_iterator,
    foreign_number,
    parse_sequence_number,
    parse_shard_id,
)

_NO_NUMBER: Final = f"{INVALID}SequenceNumber should not be passed for this iterator type"
_LEAST_S: Final = 0.0005
"""The earliest valid timestamp. Earlier ones round to zero milliseconds."""
_AHEAD_S_MAX: Final = 1.0
"""How far in the future a time may lie: clocks differ."""
_SEARCHED_BACK_MAX: Final = 50_000
"""Positions before a shard's end at which the search for its newest records gives up."""


async def handle(request: GetShardIteratorInput, call: Call) -> Mapping[str, Any]:
    """Return an iterator, which is valid for fifteen minutes."""
    services = call.services
    name, label = parse_stream_arn(request.StreamArn, services.region, services.account_id)
    _check_members(request, services.wall_clock())
    stream = await look_for_stream(name, label, call, call.deadline)
    if stream is None:
        raise ResourceNotFoundError("Requested resource not found: Stream does not exist")
    shard = await find_shard(stream, parse_shard_id(request.ShardId), services, call.deadline)
    group, first = shard.group, shard.shard.first
    kind = request.ShardIteratorType
    if request.SequenceNumber is not None and kind in ("LATEST", "TRIM_HORIZON"):
        raise ValidationError(_NO_NUMBER)
    position = first
    match kind:
        case "LATEST":
            position = await _before_newest(shard, call.context.records_back(), call)
        case "AT_SEQUENCE_NUMBER" | "AFTER_SEQUENCE_NUMBER":
            assert request.SequenceNumber is not None, "checked before"
            position = parse_sequence_number(request.SequenceNumber, group)
            if not await _is_lost(shard, position, call):
                _check(shard, position)
            if kind == "AFTER_SEQUENCE_NUMBER":
                position += 1
        case "AT_TIMESTAMP":
            assert request.Timestamp is not None, "checked before"
            position = await _first_since(shard, request.Timestamp, call)
        case "TRIM_HORIZON":
            pass
    iterator = ShardIterator(
        shard.part.table_id,
        stream.label,
        group,
        first,
        position,
        kind in ("TRIM_HORIZON", "AT_TIMESTAMP"),
        iterator_time_ms(services),
    )
    return {"ShardIterator": encode_iterator(iterator)}


def _check_members(request: GetShardIteratorInput, now_s: float) -> None:
    """Refuse a type of iterator without what it needs, or with a time that it does not take.

    A sequence number that it does not take is refused later, when there is such a shard.
    """
    kind, number, since_s = request.ShardIteratorType, request.SequenceNumber, request.Timestamp
    if kind == "AT_TIMESTAMP":
        if since_s is None or since_s < _LEAST_S:
            raise ValidationError(
                f"{INVALID}Valid timestamp must be provided when the iterator type is AT_TIMESTAMP"
            )
        if number is not None:
            raise ValidationError(_NO_NUMBER)
        if since_s > now_s + _AHEAD_S_MAX:
            raise ValidationError(
                f"{INVALID}Timestamp parameter cannot be greater than the current timestamp"
            )
        return
    if number is None and kind in ("AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER"):
        raise ValidationError(f"{INVALID}SequenceNumber cannot be null")
    if since_s is not None:
        raise ValidationError(f"{INVALID}Timestamp should not be passed for this iterator type")


def _milliseconds(time_s: float) -> int:
    return math.floor(time_s * 1000 + 0.5)


async def _is_lost(shard: Shard, position: int, call: Call) -> bool:
    """Whether a position is past the end at which `quorate recover` has cut the shard: its reader is at that end.

    Such a shard ends with many records that streams do not show. One that a split has filled has a single one.
    """
    first, last = shard.shard.first, shard.shard.last
    if last is None or not first < last < position:
        return False
    page = await read(shard.part, shard.group, first, last, call.services, call.deadline)
    return not page.records and not page.trimmed


def _check(shard: Shard, position: int) -> None:
    """Check that a sequence number is one of the shard's, and that its record still exists."""
    if not shard.shard.first <= position <= max(shard.newest, shard.shard.first):
        raise foreign_number()
    if position < shard.oldest:
        raise TrimmedDataAccessError


async def _before_newest(shard: Shard, count: int, call: Call) -> int:
    """Position of the first of a shard's newest `count` records; the shard's end if there are none.

    Not every position has a record, so this reads stretches of doubling length, from the end backwards.
    """
    end = shard.newest + 1
    lowest = max(shard.shard.first, shard.oldest, end - _SEARCHED_BACK_MAX)
    found, length = [end], count
    while len(found) <= count and end > lowest:
        start = max(lowest, end - length)
        found[:0] = [
            record.position
            async for page in _pages(shard, start, end, call)
            for record in page.records
            if record.position < end
        ]
        end, length = start, 2 * length
    return found[-count - 1 :][0]


async def _first_since(shard: Shard, timestamp_s: float, call: Call) -> int:
    """Position of the first record that is not older than a time."""
    position = max(shard.shard.first, shard.oldest)
    since_us = _milliseconds(timestamp_s) * 1000
    async for page in _pages(shard, position, shard.newest + 1, call):
        for record in page.records:
            if record.timestamp >= since_us:
                return record.position
        position = page.position + 1
    return position


async def _pages(shard: Shard, position: int, end: int, call: Call) -> AsyncIterator[FeedPage]:
    """Read from `position` until `end` is reached. The last page may go beyond it."""
    # A page without records is not the end: it may be trimmed, or hold only writes that changed nothing.
    while position < end:
        page = await read(
            shard.part, shard.group, shard.shard.first, position, call.services, call.deadline
        )
        yield page
        position = page.position + 1
