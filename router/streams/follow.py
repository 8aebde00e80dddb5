"""Following a whole stream: all shards at once, parents to their end before their children, without polling.

A call has a task for each shard, which takes pages from the router's shared reader and queues them as batches. The
call holds few batches at a time, so a slow client slows only its own reading. A batch says up to where its shard
has been read, so a client that kept the newest of those for each shard can go on there. The first batch also hands
over the positions at which the call begins.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, TypeVar

from catalog.rows import StreamRow
from catalog.stream_parts import newest_part
from datamodel.errors import (
    DynamoDBError,
    OverloadError,
    ResourceNotFoundError,
    ServiceUnavailableError,
    TrimmedDataAccessError,
    ValidationError,
)
from datamodel.items.items import normalise_item
from datamodel.items.key_encoding import KeySchema, key_bytes
from datamodel.items.key_encoding import check_key as check_key_values
from router.access.authorisation import authorise
from router.access.long_calls import LongCall
from router.access.permissions.streams import check_stream
from router.context import RequestContext, Services
from router.streams.page_cache import Page
from router.streams.positions import COMPLETE, Positions, first_positions, latest_positions
from router.streams.shared_reader import Listing, SharedReader, SharedReaders
from router.streams.stream_access import Shard, find_stream, stream_of
from runtime.cluster.key_gate import check_key

BATCHES_QUEUED_MAX: Final = 8
"""Maximum batches (of up to 1,000 records, or about 1 MB) that a call holds for a slow client."""
READ_TIMEOUT_S: Final = 15.0
POLL_S: Final = 1.0
"""The interval for polling for new shards. A shard that ends is followed by its children at once."""
RETRY_S: Final = 0.2
UNAVAILABLE_S_MAX: Final = 30.0
"""How long a shard's partition may be unavailable or busy before the call ends. The client then resumes."""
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
        positions: In a call's first batch, where it begins in the shards for which the client had no position.
        listed: In a watch, each listing gives a batch of no shard, with the ids of all shards and their parents.
    """

    shard: str
    records: list[dict[str, Any]]
    resume_after: str
    has_ended: bool = False
    positions: Mapping[str, str] = field(default_factory=dict)
    listed: frozenset[str] | None = None


@dataclass
class _Following:
    """The state of one call that follows a stream.

    Attributes:
        keys: The watched partition keys; empty if all are watched, and None unless it is a watch.
        outdated: The number of the last listing that is too old for what the call needs next.
        origin: The positions that the next batch hands over.
        room: Has a place for each batch of a shard, which is free again when the client has taken that.
        has_listing_queued: Whether a listing's batch waits. It takes no place, so that no backlog delays it.
    """

    stream: StreamRow
    caller: LongCall
    reader: SharedReader
    positions: Positions
    keys: frozenset[bytes] | None
    outdated: int
    origin: dict[str, str] = field(default_factory=dict)
    queue: asyncio.Queue[ShardRecords | Exception] = field(default_factory=asyncio.Queue)
    room: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(BATCHES_QUEUED_MAX))
    has_listing_queued: bool = False
    tasks: set[asyncio.Task[None]] = field(default_factory=set)
    look_again: asyncio.Event = field(default_factory=asyncio.Event)

    def put(self, batch: ShardRecords) -> None:
        """Queue a batch. That of a shard must have its place in `room`."""
        if self.origin:
            batch, self.origin = replace(batch, positions=self.origin), {}
        self.queue.put_nowait(batch)

    def spawn(self, work: Callable[[], Awaitable[None]]) -> None:
        """Begin a task of the call. Its failure ends the call, after the batches that are queued."""

        async def run() -> None:
            try:
                await work()
            except Exception as error:  # noqa: BLE001 - the call raises it
                if isinstance(error, DynamoDBError):  # the client may never read that far
                    self.caller.note_failure(error)
                self.queue.put_nowait(error)

        task = asyncio.create_task(run())
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)


async def follow(
    arn: str,
    start: str,
    after: Mapping[str, str],
    context: RequestContext,
    services: Services,
    readers: SharedReaders,
    *,
    watched: Sequence[Any] | None = None,
    poll_s: float = POLL_S,
) -> AsyncGenerator[ShardRecords, None]:
    """Batches of all shards of a stream, until it is disabled and read to its end.

    Args:
        arn: The stream's ARN.
        start: `TRIM_HORIZON` or `LATEST`: where a call without `after` begins.
        after: By shard id, the sequence number behind which to go on (of the last batch that was dealt with). With
            any, shards that are not named are read from their beginning, except for ancestors of those named.
        context: What the transport knows of the client.
        services: The router's services.
        readers: The router's readers of streams.
        watched: Makes the call a watch of these values of the partition key, or of all if there are none. The
            first batch of a watch has no records.
        poll_s: The interval between listings of the shards.

    Raises:
        ValidationError, ResourceNotFoundError, AccessDeniedError: The request is wrong, or the table's KMS key
            cannot be used.
        TrimmedDataAccessError: What is to be gone on with is no longer kept.
        ServiceUnavailableError: A partition did not answer for long; go on later.
    """
    caller = LongCall(services, "FollowStream", arn, context)
    try:
        await caller.admit()
        if start not in STARTS:
            raise ValidationError(f"start must be one of {', '.join(STARTS)}")
        stream = await find_stream(arn, caller, services.now() + READ_TIMEOUT_S)
        # A client may have kept an empty position for a shard that ended without records.
        after = {name: number for name, number in after.items() if number}
        keys = None if watched is None else _partition_keys(stream, watched)
        positions = Positions(after)
        check_key(services.catalog.view, stream.table_id)
        caller.note_served()
        with readers.reader_of(stream) as reader:
            # A listing from before the call would make `LATEST` begin in the past.
            following = _Following(stream, caller, reader, positions, keys, reader.listings_begun)
            is_latest = start == LATEST and not after
            following.spawn(partial(_poll, following, poll_s, is_latest=is_latest))
            async with aclosing(_batches(following)) as batches:
                async for batch in batches:
                    yield batch
    except DynamoDBError as error:
        caller.note_failure(error)
        raise


async def _batches(following: _Following) -> AsyncGenerator[ShardRecords, None]:
    """Yield what the call's tasks queue, while the caller may have it. End those tasks afterwards."""
    caller = following.caller
    try:
        while True:
            found = await following.queue.get()
            if isinstance(found, Exception):
                raise found
            await caller.admit()  # the key may have been revoked since
            stream = following.stream
            authorise(check_stream, caller, stream.table_name, stream.label, stream)
            # The batch may have been queued long ago, or come from the cache.
            check_key(caller.services.catalog.view, stream.table_id)
            caller.note_served()
            yield found
            if found.shard:
                following.room.release()
            elif found.has_ended:
                return
            else:
                following.has_listing_queued = False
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


async def _poll(following: _Following, poll_s: float, *, is_latest: bool) -> None:
    """Begin to read shards as they come, and those whose parents have ended."""
    services, origin_in, announced = following.caller.services, latest_positions, 0
    while True:
        following.look_again.clear()
        listing = await _retried(partial(_list_shards, following), services)
        following.stream, shards = listing.stream, listing.shards
        if is_latest and shards:
            await _hand_over(following, origin_in(shards))
            is_latest = False
        # If the stream has no shards yet, all its records will be later than the call.
        origin_in = first_positions
        if listing.stream.former_table_id:
            following.positions.check_parts(shards)
        if not is_latest:
            due = following.positions.begin(shards)
            following.origin |= following.positions.complete(shards, due)
            is_new = listing.number > announced and not following.has_listing_queued
            if following.keys is not None and is_new:
                following.has_listing_queued, announced = True, listing.number
                following.put(ShardRecords("", [], "", listed=listing.names))
            for shard in due:
                following.spawn(partial(_read_to_its_end, following, shard))
        if listing.stream.status == "DISABLED" and following.positions.has_read(shards):
            following.put(ShardRecords("", [], "", has_ended=True))
            return
        try:
            # Counted from the listing, so that all calls want the next one at the same moment.
            async with asyncio.timeout(listing.began_at + poll_s - services.now()):
                await following.look_again.wait()
        except TimeoutError:
            following.outdated = max(following.outdated, listing.number)


async def _list_shards(following: _Following, deadline: float) -> Listing:
    stream, caller = following.stream, following.caller
    # A call without batches must also end with its key or its permission.
    await caller.admit()
    check_key(caller.services.catalog.view, stream.table_id)
    # The row first: a strong table's says where the shards are, and once it is DISABLED they are all there.
    stream = await stream_of(stream.table_id, stream.label, caller, deadline)
    stream = newest_part(stream, caller.services.catalog.view.streams)
    caller.note_served()
    return await following.reader.listing(stream, following.outdated, deadline)


async def _hand_over(following: _Following, origin: dict[str, str]) -> None:
    """Begin at these positions, and give them to the client.

    The first batch has them all, so they cannot arrive in part. Each also gets a batch of its own, for clients that
    only know `resume_after`.
    """
    following.origin = origin | COMPLETE
    following.positions = Positions(following.origin)
    for name, number in origin.items():
        await following.room.acquire()
        following.put(ShardRecords(name, [], number))


async def _read_to_its_end(following: _Following, shard: Shard) -> None:
    positions = following.positions
    position, skippable = positions.start_of(shard)
    if shard.earlier and not shard.shard.parent_group:
        # A position in this part shows that the client has read the earlier ones, also when they have expired.
        await following.room.acquire()
        following.put(ShardRecords(shard.name, [], shard.sequence_number(position - 1)))
        positions.reach(shard.group, position - 1)
    while True:
        page = await _page_with_room(following, shard, position)
        if page.is_trimmed and page.last > skippable:
            raise TrimmedDataAccessError
        records = page.records_from(position, following.keys)
        resume_after = shard.sequence_number(page.last)
        following.put(ShardRecords(shard.name, records, resume_after, page.has_ended))
        positions.reach(shard.group, page.last)
        if page.entries:
            positions.enter(shard)
            skippable = 0
        if page.has_ended:
            # Only now, or a child's batch could overtake this one.
            positions.ended.add(shard.name)
            following.outdated = max(following.outdated, page.listings_begun)
            following.look_again.set()
            return
        position = page.last + 1
        del page, records  # or each waiting shard would keep a page in memory


async def _page_with_room(following: _Following, shard: Shard, position: int) -> Page:
    """Return the next page of a shard, and take a place in the call's `room` for it.

    A quiet shard must not hold a place while it waits for a page, or it would stop the others. A shard must not
    hold a page while it waits for a place either, or a slow client would cost a page for each partition.
    """
    page = None
    if position > shard.newest:
        page = await _news(following, shard, position)
        if page.entries and following.room.locked():
            page = None
    await following.room.acquire()
    try:
        return page or await _news(following, shard, position)
    except ResourceNotFoundError:
        # The shard had records here, and has been trimmed away since.
        if shard.shard.last is None:
            raise TrimmedDataAccessError from None
        return Page(position, shard.shard.last, [], is_trimmed=True, has_ended=True)


async def _news(following: _Following, shard: Shard, position: int) -> Page:
    """Wait until a shard has something at a position, or has ended."""
    reading = partial(following.reader.page, shard.part, shard, position)
    while True:
        page = await _retried(reading, following.caller.services)
        if page.has_news:
            return page


async def _retried(attempt: Callable[[float], Awaitable[_T]], services: Services) -> _T:
    """Call `attempt` with a deadline until the cluster answers, but no longer than `UNAVAILABLE_S_MAX`."""
    began = services.now()
    while True:
        now = services.now()
        try:
            return await attempt(now + READ_TIMEOUT_S)
        except (ServiceUnavailableError, OverloadError) as error:
            if now - began > UNAVAILABLE_S_MAX:
                # Clients resume after this error.
                raise ServiceUnavailableError(error.message) from None
            await asyncio.sleep(RETRY_S)
