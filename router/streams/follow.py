"""Following a whole stream: all shards at once, parents to their end before their children, without polling.

Each shard has a reader that asks its partition for what comes next and is answered when there is something. Readers
put batches into one queue of bounded length: a slow client slows the reading. A batch says up to where its shard
has been read, so a client that kept the newest of those for each shard can go on there.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any, Final

from datamodel.catalog.rows import StreamRow
from datamodel.errors import (
    DynamoDBError,
    ServiceUnavailableError,
    TrimmedDataAccessError,
    ValidationError,
)
from router.access.authentication import admit
from router.access.authorisation import authorise
from router.access.permissions.streams import check_stream
from router.context import Caller, RequestContext, Services
from router.streams.stream_access import Shard, find_stream, read, shards_of, stream_of
from router.tables.lookup import Visit
from runtime.cluster.key_gate import check_key
from runtime.streams.stream_ids import parse_sequence_number, parse_shard_id, sequence_number
from runtime.streams.stream_records import stream_record

BATCHES_QUEUED_MAX: Final = 8
"""Maximum batches (of up to 1,000 records, or about 1 MB) that are queued for a slow client."""
WAIT_MS: Final = 5_000
"""How long a partition is asked to wait for something new."""
READ_TIMEOUT_S: Final = 15.0
POLL_S: Final = 1.0
"""The interval for polling for new shards. A shard that ends is followed by its children at once."""
RETRY_S: Final = 0.2
UNAVAILABLE_S_MAX: Final = 30.0
"""How long a shard's partition may be unavailable before the call ends. The client then resumes where it was."""

TRIM_HORIZON: Final = "TRIM_HORIZON"
LATEST: Final = "LATEST"
STARTS: Final = (TRIM_HORIZON, LATEST)


@dataclass(frozen=True, slots=True)
class ShardRecords:
    """Records of one shard.

    Attributes:
        shard: Its id.
        records: `Record`s of the API, in order; none when the shard has ended.
        resume_after: Sequence number up to which the shard was read with this batch; None: nothing was read of it.
        has_ended: Whether the shard is closed and read to its end.
    """

    shard: str
    records: list[dict[str, Any]]
    resume_after: str | None
    has_ended: bool = False


@dataclass
class _Following:
    """The state of one call that follows a stream."""

    stream: StreamRow
    caller: Caller
    start: str
    after: Mapping[str, str]
    queue: asyncio.Queue[ShardRecords | DynamoDBError] = field(
        default_factory=lambda: asyncio.Queue(BATCHES_QUEUED_MAX)
    )
    begun: set[str] = field(default_factory=set)
    ended: set[str] = field(default_factory=set)
    look_again: asyncio.Event = field(default_factory=asyncio.Event)


async def follow(
    arn: str, start: str, after: Mapping[str, str], context: RequestContext, services: Services
) -> AsyncIterator[ShardRecords]:
    """Batches of all shards of a stream, until it is disabled and read to its end.

    Args:
        arn: The stream's ARN.
        start: `TRIM_HORIZON` or `LATEST`: where shards that exist are read from, if `after` does not say.
        after: By shard id, the sequence number behind which to go on (of the last batch that was dealt with). With
            any, shards that are not named are read from their beginning, except for ancestors of those named.
        context: What the transport knows of the client.
        services: The router's services.

    Raises:
        ValidationError, ResourceNotFoundError, AccessDeniedError: The request is wrong, or the table's KMS key
            cannot be used.
        TrimmedDataAccessError: What is to be gone on with is no longer kept.
        ServiceUnavailableError: A partition did not answer for long; go on later.
    """
    caller = Visit(services, "FollowStream", arn, context)
    failure = None
    try:
        await admit(caller, "dynamodb", b"")
        async with aclosing(_batches(caller, start, after)) as batches:
            async for batch in batches:
                yield batch
    except DynamoDBError as error:
        failure = error
        raise
    finally:
        if context.is_observed or caller.operation in services.access.observed:
            services.access.finished(caller, b"", failure)


async def _batches(
    caller: Caller, start: str, after: Mapping[str, str]
) -> AsyncGenerator[ShardRecords, None]:
    arn, services = caller.request, caller.services
    if start not in STARTS:
        raise ValidationError(f"start must be one of {', '.join(STARTS)}")
    stream = await find_stream(arn, caller, services.now() + READ_TIMEOUT_S)
    for name, number in after.items():
        parse_sequence_number(number, parse_shard_id(name)[0])
    following = _Following(stream, caller, start, after)
    tasks: set[asyncio.Task[None]] = set()
    try:
        tasks.add(asyncio.create_task(_watch(following, tasks)))
        while True:
            found = await following.queue.get()
            if isinstance(found, DynamoDBError):
                raise found
            await admit(caller, "dynamodb", b"")  # the key may have been revoked since
            authorise(check_stream, caller, stream.table_name, stream.label, stream)
            # The batch may have been queued long ago.
            check_key(services.catalog.view, stream.table_id)
            yield found
            if found.has_ended and not found.shard:
                return
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _watch(following: _Following, tasks: set[asyncio.Task[None]]) -> None:
    """Begin to read shards as they come, and those whose parents have ended."""
    services = following.caller.services
    unavailable_since: float | None = None
    is_first = True
    while True:
        following.look_again.clear()
        now = services.now()
        try:
            # The readers of idle shards would notice only when their wait ends.
            check_key(services.catalog.view, following.stream.table_id)
            # The row first: a strong table's says where the shards are, and once it is DISABLED they are all there.
            stream = following.stream
            stream = following.stream = await stream_of(
                stream.table_id, stream.label, following.caller, now + READ_TIMEOUT_S
            )
            shards = await shards_of(stream, services, now + READ_TIMEOUT_S)
            unavailable_since = None
        except ServiceUnavailableError as error:
            unavailable_since = unavailable_since or now
            if now - unavailable_since > UNAVAILABLE_S_MAX:
                await following.queue.put(error)
                return
            await asyncio.sleep(RETRY_S)
            continue
        except DynamoDBError as error:
            # The stream's retention is over, the caller may read it no longer, or the table is locked.
            await following.queue.put(error)
            return
        _skip_what_was_read(following, shards, is_first=is_first)
        is_first = False
        names = {shard.name for shard in shards}
        for shard in shards:
            parent = shard.parent
            may_begin = parent is None or parent in following.ended or parent not in names
            if shard.name not in following.begun and may_begin:
                following.begun.add(shard.name)
                task = asyncio.create_task(_read_shard(following, shard))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
        if stream.status == "DISABLED" and names <= following.ended:
            await following.queue.put(ShardRecords("", [], None, has_ended=True))
            return
        try:
            async with asyncio.timeout(POLL_S):
                await following.look_again.wait()
        except TimeoutError:
            continue


def _skip_what_was_read(following: _Following, shards: list[Shard], *, is_first: bool) -> None:
    """Mark the shards to skip: ancestors of those that the client resumes, and from LATEST, closed ones."""
    parents = {shard.name: shard.parent for shard in shards}
    for name in following.after:
        parent = parents.get(name)
        while parent is not None:
            following.begun.add(parent)
            following.ended.add(parent)
            parent = parents.get(parent)
    if is_first and following.start == LATEST and not following.after:
        for shard in shards:
            if shard.shard.last is not None:
                following.begun.add(shard.name)
                following.ended.add(shard.name)


async def _read_shard(following: _Following, shard: Shard) -> None:
    try:
        await _read_to_its_end(following, shard)
    except DynamoDBError as error:
        await following.queue.put(error)
    following.look_again.set()


async def _read_to_its_end(following: _Following, shard: Shard) -> None:
    services, stream = following.caller.services, following.stream
    group, first = shard.group, shard.shard.first
    position, is_horizon = first, True
    number = following.after.get(shard.name)
    if number is not None:
        position, is_horizon = parse_sequence_number(number, group) + 1, False
    elif following.start == LATEST and not following.after and not shard.shard.parent_group:
        position, is_horizon = shard.position + 1, False
    unavailable_since: float | None = None
    while True:
        now = services.now()
        try:
            page = await read(
                stream,
                group,
                first,
                position,
                services,
                now + READ_TIMEOUT_S,
                wait_ms=WAIT_MS,
            )
            unavailable_since = None
        except ServiceUnavailableError:
            unavailable_since = unavailable_since or now
            if now - unavailable_since > UNAVAILABLE_S_MAX:
                raise
            await asyncio.sleep(RETRY_S)
            continue
        if page.trimmed:
            if not is_horizon:
                raise TrimmedDataAccessError
            position = page.position + 1
            continue
        if page.records or page.has_ended:
            resume = sequence_number(group, page.position) if page.position >= first else None
            records = [
                stream_record(record, group, stream, services.region) for record in page.records
            ]
            if page.has_ended:
                following.ended.add(shard.name)
            await following.queue.put(ShardRecords(shard.name, records, resume, page.has_ended))
            is_horizon = False
        position = page.position + 1
        if page.has_ended:
            return
