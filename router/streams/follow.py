"""Following a whole stream: all shards at once, parents to their end before their children, without polling.

Each shard has a reader that asks its partition for what comes next and is answered when there is something. Readers
put batches into one queue of bounded length: a slow client slows the reading. A batch says up to where its shard
has been read, so a client that kept the newest of those for each shard can go on there. A call from `LATEST`
first hands over the positions at which it begins, and is from then on like one that resumes there.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeVar

from datamodel.catalog.rows import StreamRow
from datamodel.errors import (
    DynamoDBError,
    ServiceUnavailableError,
    TrimmedDataAccessError,
    ValidationError,
)
from datamodel.items.items import normalise_item
from datamodel.items.key_encoding import KeySchema, key_bytes
from datamodel.items.key_encoding import check_key as check_key_values
from router.access.authentication import admit
from router.access.authorisation import authorise
from router.access.permissions.streams import check_stream
from router.context import Caller, RequestContext, Services
from router.streams.positions import Positions, first_positions, latest_positions
from router.streams.stream_access import Shard, find_stream, read, shards_of, stream_of
from router.tables.lookup import Visit
from runtime.cluster.key_gate import check_key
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
WATCHED_KEYS_MAX: Final = 1000

TRIM_HORIZON: Final = "TRIM_HORIZON"
LATEST: Final = "LATEST"
STARTS: Final = (TRIM_HORIZON, LATEST)

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class ShardRecords:
    """Records of one shard.

    Attributes:
        shard: Its id.
        records: `Record`s of the API, in order; there may be none.
        resume_after: Sequence number up to which the shard was read with this batch.
        has_ended: Whether the shard is closed and read to its end.
        positions: In the first batch of a call from `LATEST`, where it begins in all shards.
        listed: In a watch, each poll gives a batch of no shard, with the ids of all shards and their parents.
    """

    shard: str
    records: list[dict[str, Any]]
    resume_after: str
    has_ended: bool = False
    positions: Mapping[str, str] = field(default_factory=dict)
    listed: frozenset[str] = frozenset()


@dataclass
class _Following:
    """The state of one call that follows a stream."""

    stream: StreamRow
    caller: Caller
    positions: Positions
    keys: frozenset[bytes] | None  # None unless it is a watch; empty if all are watched
    queue: asyncio.Queue[ShardRecords | Exception] = field(
        default_factory=lambda: asyncio.Queue(BATCHES_QUEUED_MAX)
    )
    tasks: set[asyncio.Task[None]] = field(default_factory=set)
    look_again: asyncio.Event = field(default_factory=asyncio.Event)

    def spawn(self, work: Callable[[], Awaitable[None]]) -> None:
        """Begin a task of the call. Its failure ends the call, after the batches that are queued."""

        async def run() -> None:
            try:
                await work()
            except Exception as error:  # noqa: BLE001 - the call raises it
                await self.queue.put(error)

        task = asyncio.create_task(run())
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)


async def follow(
    arn: str,
    start: str,
    after: Mapping[str, str],
    context: RequestContext,
    services: Services,
    *,
    watched: Sequence[Any] | None = None,
) -> AsyncGenerator[ShardRecords, None]:
    """Batches of all shards of a stream, until it is disabled and read to its end.

    Args:
        arn: The stream's ARN.
        start: `TRIM_HORIZON` or `LATEST`: where a call without `after` begins.
        after: By shard id, the sequence number behind which to go on (of the last batch that was dealt with). With
            any, shards that are not named are read from their beginning, except for ancestors of those named.
        context: What the transport knows of the client.
        services: The router's services.
        watched: Makes the call a watch of these values of the partition key, or of all if there are none. The
            first batch of a watch has no records.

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
        async with aclosing(_batches(caller, start, after, watched)) as batches:
            async for batch in batches:
                yield batch
    except DynamoDBError as error:
        failure = error
        raise
    finally:
        if context.is_observed or caller.operation in services.access.observed:
            services.access.finished(caller, b"", failure)


async def _batches(
    caller: Caller, start: str, after: Mapping[str, str], watched: Sequence[Any] | None
) -> AsyncGenerator[ShardRecords, None]:
    arn, services = caller.request, caller.services
    if start not in STARTS:
        raise ValidationError(f"start must be one of {', '.join(STARTS)}")
    stream = await find_stream(arn, caller, services.now() + READ_TIMEOUT_S)
    # Routers up to 0.12.1 gave an empty position for a shard that ended without records.
    after = {name: number for name, number in after.items() if number}
    keys = None if watched is None else _partition_keys(stream, watched)
    following = _Following(stream, caller, Positions(after), keys)
    try:
        following.spawn(partial(_poll, following, is_latest=start == LATEST and not after))
        while True:
            found = await following.queue.get()
            if isinstance(found, Exception):
                raise found
            await admit(caller, "dynamodb", b"")  # the key may have been revoked since
            authorise(check_stream, caller, stream.table_name, stream.label, stream)
            # The batch may have been queued long ago.
            check_key(services.catalog.view, stream.table_id)
            yield found
            if found.has_ended and not found.shard:
                return
    finally:
        for task in following.tasks:
            task.cancel()
        await asyncio.gather(*following.tasks, return_exceptions=True)


def _partition_keys(stream: StreamRow, values: Sequence[Any]) -> frozenset[bytes]:
    """Return the bytes of each value, or raise `ValidationError` as GetItem does for a wrong key."""
    if len(values) > WATCHED_KEYS_MAX:
        raise ValidationError(f"A watch takes at most {WATCHED_KEYS_MAX} partition keys")
    name = stream.key_schema.partition_name
    keys = [normalise_item({name: value})[0] for value in values]
    for key in keys:
        check_key_values(KeySchema(name, stream.key_schema.partition_type), key)
    return frozenset(key_bytes(key[name]) for key in keys)


async def _poll(following: _Following, *, is_latest: bool) -> None:
    """Begin to read shards as they come, and those whose parents have ended."""
    origin_in = latest_positions
    while True:
        following.look_again.clear()
        shards = await _retried(partial(_list_shards, following), following.caller.services)
        if is_latest and shards:
            await _hand_over(following, origin_in(shards))
            is_latest = False
        # If the stream has no shards yet, all its records will be later than the call.
        origin_in = first_positions
        due = following.positions.begin(shards)
        if following.keys is not None and not is_latest:
            listed = frozenset(name for each in shards for name in (each.name, each.parent) if name)
            await following.queue.put(ShardRecords("", [], "", listed=listed))
        for shard in due:
            following.spawn(partial(_read_to_its_end, following, shard))
        ended = following.positions.ended
        if following.stream.status == "DISABLED" and all(each.name in ended for each in shards):
            await following.queue.put(ShardRecords("", [], "", has_ended=True))
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(POLL_S):
                await following.look_again.wait()


async def _list_shards(following: _Following, deadline: float) -> list[Shard]:
    stream, services = following.stream, following.caller.services
    # The readers of idle shards would notice only when their wait ends.
    await admit(following.caller, "dynamodb", b"")
    check_key(services.catalog.view, stream.table_id)
    # The row first: a strong table's says where the shards are, and once it is DISABLED they are all there.
    following.stream = await stream_of(stream.table_id, stream.label, following.caller, deadline)
    return await shards_of(following.stream, services, deadline)


async def _hand_over(following: _Following, origin: dict[str, str]) -> None:
    """Begin at these positions, and give them to the client.

    The first batch has them all, so they cannot arrive in part. Each also gets a batch of its own, for clients that
    only know `resume_after`.
    """
    following.positions = Positions(origin)
    for index, (name, number) in enumerate(origin.items()):
        await following.queue.put(ShardRecords(name, [], number, positions={} if index else origin))


async def _read_to_its_end(following: _Following, shard: Shard) -> None:
    services, stream = following.caller.services, following.stream
    group, first = shard.group, shard.shard.first
    position, is_horizon = following.positions.start_of(shard)
    while True:
        reading = partial(read, stream, group, first, position, services, wait_ms=WAIT_MS)
        page = await _retried(reading, services)
        if page.trimmed and not is_horizon:
            raise TrimmedDataAccessError
        if page.records or page.has_ended:
            records = [
                stream_record(each, group, page.recoveries, stream, services.region)
                for each in page.records
            ]
            if keys := following.keys:
                name = stream.key_schema.partition_name
                records = [r for r in records if key_bytes(r["dynamodb"]["Keys"][name]) in keys]
            resume = shard.sequence_number(page.position)
            await following.queue.put(ShardRecords(shard.name, records, resume, page.has_ended))
        if page.records:
            following.positions.reach(group, first, page.position)
            is_horizon = False
        if page.has_ended:
            # Only now, or a child's batch could overtake this one while the queue is full.
            following.positions.ended.add(shard.name)
            following.look_again.set()
            return
        position = page.position + 1


async def _retried(attempt: Callable[[float], Awaitable[_T]], services: Services) -> _T:
    """Call `attempt` with a deadline until the cluster answers, but no longer than `UNAVAILABLE_S_MAX`."""
    began = services.now()
    while True:
        now = services.now()
        try:
            return await attempt(now + READ_TIMEOUT_S)
        except ServiceUnavailableError:
            if now - began > UNAVAILABLE_S_MAX:
                raise
            await asyncio.sleep(RETRY_S)
