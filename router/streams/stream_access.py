"""What the operations on streams share: finding a stream, its shards, and reading one.

A stream's row is always in the region's own catalog. The shards of a strong table's stream are in the stretch
cluster, so every group number here is one of `cluster_of` that stream.

A stream may have several parts (`catalog.stream_parts`). An ARN leads to the newest, and a shard or an iterator to
its own.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from itertools import cycle
from typing import Final, NamedTuple

from msgspec.structs import replace

from catalog.row_kinds import Row
from catalog.rows import TIMED_SHARD_IDS, SettingRow, StreamRow, stream_key
from catalog.stream_parts import parts_of
from datamodel.api.stream_arns import parse_stream_arn
from datamodel.errors import (
    InternalServerError,
    ResourceNotFoundError,
    ServiceUnavailableError,
)
from proto.wire.feed_messages import DescribeFeed, FeedDescription, FeedPage, ReadFeed, StreamShard
from proto.wire.messages import Refused, WrongPartition
from router.access.authorisation import authorise
from router.access.permissions.streams import check_stream, known_stream
from router.context import Caller, Services
from router.routing.clusters import Cluster
from router.routing.failures import not_executed
from runtime.cluster.catalog import CatalogUnavailable
from runtime.cluster.key_gate import check_key
from runtime.cluster.timeline import Timeline
from runtime.streams.stream_ids import (
    UNKNOWN_TIME_MS,
    ShardName,
    no_shard,
    no_stream,
    sequence_number,
    shard_id,
)

RECORDS_MAX: Final = 1_000
ATTEMPTS_MAX: Final = 20
FIND_LEADER_S = 0.3
RETRY_S: Final = 0.1
STATUS_TIMEOUT_S: Final = 1.5
"""How long the catalog is asked about a stream that is changing. After that, the last known status is shown."""


class Shard(NamedTuple):
    """A shard of a stream.

    Attributes:
        name: Its id.
        parent: The id of the shard before it, which may be gone.
        group: Partition group that has it.
        shard: That group's description of it.
        position: Newest position of the group's feed.
        oldest: Oldest position that the group still has.
        part: The part of the stream that it belongs to.
        earlier: The ids of all shards of earlier parts. Any of them may have older changes of its items.
    """

    name: str
    parent: str | None
    group: int
    shard: StreamShard
    position: int
    oldest: int
    part: StreamRow
    earlier: tuple[str, ...] = ()

    @property
    def newest(self) -> int:
        """The position of its newest record; one before its first if it has none."""
        return self.position if self.shard.last is None else self.shard.last

    def sequence_number(self, position: int) -> str:
        """Return the sequence number of one of its positions."""
        return sequence_number(self.group, position, self.shard.recoveries)


async def find_stream(arn: str, caller: Caller, deadline: float) -> StreamRow:
    """The stream that an ARN names.

    Raises:
        ValidationError, AccessDeniedError: It is no stream's ARN of ours, or the caller may not read it.
        ResourceNotFoundError: There is no such stream (any more).
        ServiceUnavailableError: This router does not know it, and the catalog does not answer.
    """
    services = caller.services
    name, label = parse_stream_arn(arn, services.region, services.account_id)
    stream = await look_for_stream(name, label, caller, deadline)
    if stream is None:
        raise no_stream(arn)
    if stream.status in ("ENABLING", "DISABLING"):
        # DescribeTable reads the catalog itself, so the caller may know of a change that the copy still lacks.
        with suppress(CatalogUnavailable):
            return await fetch_newest_part(stream, services, STATUS_TIMEOUT_S) or stream
    return stream


async def look_for_stream(
    name: str, label: str, caller: Caller, deadline: float
) -> StreamRow | None:
    """The stream of a table that has a label; None if there is no such stream (any more).

    Raises:
        DynamoDBError: The caller may not do to it what it asks for.
        ServiceUnavailableError: This router does not know it, and the catalog does not answer.
    """
    stream = known_stream(caller, name, label) or await _fetch_stream(name, label, caller, deadline)
    authorise(check_stream, caller, name, label, stream)
    return stream


async def _fetch_stream(name: str, label: str, caller: Caller, deadline: float) -> StreamRow | None:
    services = caller.services
    async with looking_up(services, deadline):
        table = await services.catalog.refresh_table(name)
        if table is not None:
            row = await services.catalog.fetch_row(stream_key(table.table_id, label))
            if isinstance(row, StreamRow):
                return row
    # The stream of a deleted table is as old as the copy of the catalog, which is loaded by now.
    return known_stream(caller, name, label)


async def fetch_newest_part(
    part: StreamRow, services: Services, timeout_s: float
) -> StreamRow | None:
    """A stream's newest part as it is committed now; None if it is gone. Raises `CatalogUnavailable`."""
    table_id = part.table_id
    while True:
        row = await services.catalog.fetch_row(stream_key(table_id, part.label), timeout_s)
        if not isinstance(row, StreamRow):
            return None
        if not row.is_continued:
            return row
        table_id = row.successor_table_id


async def stream_of(table_id: int, label: str, caller: Caller, deadline: float) -> StreamRow:
    """The part of a stream that an iterator is of.

    Raises:
        DynamoDBError: The caller may not do to it what it asks for.
        ResourceNotFoundError: It is gone.
        ServiceUnavailableError: This router does not know it, and the catalog does not answer.
    """
    services = caller.services
    row: Row | None = services.catalog.view.streams.get((table_id, label))
    if row is None:
        async with looking_up(services, deadline):
            row = await services.catalog.fetch_row(stream_key(table_id, label))
    if not isinstance(row, StreamRow):
        raise ResourceNotFoundError("Requested resource not found")
    authorise(check_stream, caller, row.table_name, label, row)
    return row


@asynccontextmanager
async def looking_up(services: Services, deadline: float) -> AsyncIterator[None]:
    """Guard a look-up of something that this router does not know. A new router loads its catalog copy first.

    Raises:
        ServiceUnavailableError: The catalog does not answer.
    """
    try:
        async with asyncio.timeout(max(deadline - services.now(), 0.0)):
            await services.catalog.ready()
            yield
    except (CatalogUnavailable, TimeoutError):
        raise ServiceUnavailableError from None


def cluster_of(stream: StreamRow, services: Services) -> Cluster:
    """The cluster whose partitions have a stream's shards.

    Raises:
        ServiceUnavailableError: That is the stretch cluster, and this router is not connected to it.
    """
    if not stream.is_remote:
        return services.regional
    if services.stretch is None:
        raise ServiceUnavailableError(
            f"Table {stream.table_name} is a strong table, and this router was started without --stretch-catalog"
        )
    return services.stretch


async def shards_of(stream: StreamRow, services: Services, deadline: float) -> list[Shard]:
    """All shards of a stream that can be read: part by part, and in the order of their ids.

    Raises:
        ServiceUnavailableError: Not all partitions answer.
    """
    shards: list[Shard] = []
    for part in parts_of(stream, services.catalog.view.streams):
        shards += _as_children(await _shards_of_part(part, services, deadline), shards)
    return shards


def _as_children(shards: list[Shard], earlier: list[Shard]) -> list[Shard]:
    """Return the shards of a part, with the last ones of the earlier parts as parents of its first ones.

    A shard names one parent, so they are paired in the order of their groups. Every last shard then has a child,
    since the copy of a table begins with as many partitions as that has.
    """
    if not earlier:
        return shards
    parents = {each.parent for each in earlier}
    last = sorted((each.group, each.name) for each in earlier if each.name not in parents)
    first = sorted((each.group, each.name) for each in shards if each.parent is None)
    parent_of = {name: parent for (_, name), (_, parent) in zip(first, cycle(last))}
    names = tuple(each.name for each in earlier)
    return [
        each._replace(parent=parent_of.get(each.name, each.parent), earlier=names)
        for each in shards
    ]


async def _shards_of_part(stream: StreamRow, services: Services, deadline: float) -> list[Shard]:
    catalog = cluster_of(stream, services).catalog
    if stream.is_remote:
        if not stream.stretch_table_id:
            return []
        if not catalog.view.has_whole(stream.stretch_table_id):
            # The region's catalog may be ahead of this router's copy of the other one.
            async with looking_up(services, deadline):
                await catalog.ready()
                await catalog.fetch_partitions(stream.stretch_table_id)
    groups = {row.group for row in catalog.view.partitions(stream.shard_table_id)}
    feeds: dict[int, FeedDescription] = {}
    while groups:
        asked = sorted(groups)
        described = await asyncio.gather(
            *(describe(stream, group, services, deadline) for group in asked)
        )
        feeds.update(zip(asked, described, strict=True))
        groups = set()
        for group in asked:
            # A shard that ended in a split has children in partitions that our copy may not know yet.
            for child in feeds[group].children:
                catalog.handle_child(group, child)
                if child.group not in feeds and catalog.view.group(child.group) is not None:
                    groups.add(child.group)
    if TIMED_SHARD_IDS not in services.catalog.view.settings:
        # A copy of the catalog that is behind would give a new shard another id than other routers do.
        async with looking_up(services, deadline):
            await services.catalog.fetch(SettingRow, TIMED_SHARD_IDS)
    return _shards_in(feeds, stream, services.catalog.view.settings)


def _shards_in(
    feeds: Mapping[int, FeedDescription], part: StreamRow, settings: Mapping[str, SettingRow]
) -> list[Shard]:
    """Return a part's shards in these feeds, which are given by group, in the order of their ids."""
    found = {
        (group, shard.first): replace(shard, recoveries=part.first_recoveries + shard.recoveries)
        for group, feed in feeds.items()
        for shard in feed.shards
        if shard.label == part.shard_label
    }
    shards = []
    for (group, first), shard in found.items():
        place = shard.parent_group, shard.parent_first
        # A stored shard may lack its parent's time.
        parent_ms = found[place].opened_ms if place in found else shard.parent_opened_ms
        parent = shard_id(*place, parent_ms, settings) if shard.parent_group else None
        name, feed = shard_id(group, first, shard.opened_ms, settings), feeds[group]
        shards.append(Shard(name, parent, group, shard, feed.position, feed.oldest, part))
    return sorted(shards, key=lambda each: each.name)


async def find_shard(
    stream: StreamRow, name: ShardName, services: Services, deadline: float
) -> Shard:
    """One shard of a stream. The older form of its id always finds it.

    Raises:
        ResourceNotFoundError: The stream has no such shard (any more).
        ServiceUnavailableError: Its partition does not answer.
    """
    stream = await find_part(stream, name.group, services, deadline)
    feeds = {name.group: await describe(stream, name.group, services, deadline)}
    for found in _shards_in(feeds, stream, services.catalog.view.settings):
        if found.shard.first == name.first and name.opened_ms in (None, found.shard.opened_ms):
            return found
    raise no_shard()


async def find_part(
    stream: StreamRow, group: int, services: Services, deadline: float
) -> StreamRow:
    """The part of a stream that has the partition which a client names. Two tables' streams may share a label.

    Raises:
        ResourceNotFoundError: There is none.
        ServiceUnavailableError: This router does not know it, and the catalog does not answer.
    """
    catalog = cluster_of(stream, services).catalog
    row = catalog.view.group(group)
    if row is None:
        async with looking_up(services, deadline):
            await catalog.ready()
            await catalog.refresh_table(stream.table_name)
        row = catalog.view.group(group)
    if row is None:
        raise no_shard()
    if row.table_id == stream.shard_table_id:
        return stream
    view = services.catalog.view
    if (table := view.tables_by_id.get(stream.table_id)) and table.converts_to:
        # Another router may have listed a part that this one does not know yet.
        async with looking_up(services, deadline):
            stream = await fetch_newest_part(stream, services, STATUS_TIMEOUT_S) or stream
    for part in parts_of(stream, view.streams):
        if part.shard_table_id == row.table_id:
            return part
    raise no_shard()


async def describe(
    stream: StreamRow, group: int, services: Services, deadline: float
) -> FeedDescription:
    """Where the feed of one of a stream's partitions begins and ends, and its shards of all streams.

    Raises:
        ServiceUnavailableError: It does not answer.
    """
    answer = await _ask(stream, DescribeFeed(0, group), services, deadline)
    assert isinstance(answer, FeedDescription)
    return answer


async def read(
    stream: StreamRow,
    group: int,
    first: int,
    position: int,
    services: Services,
    deadline: float,
    limit: int = RECORDS_MAX,
    wait_ms: int = 0,
    timeline: Timeline | None = None,
) -> FeedPage:
    """Records of a shard from `position` on. `stream` is the shard's own part.

    Raises:
        ResourceNotFoundError: There is no such shard (any more).
        ValidationError: The table's KMS key cannot be used.
        OverloadError: Its node is too busy.
        ServiceUnavailableError: Its partition does not answer.
    """
    check_key(services.catalog.view, stream.table_id)
    request = ReadFeed(0, group, position - 1, limit, wait_ms, stream.shard_label, first)
    try:
        # The leader of a strong table's partition may be in another region, so the nearest replica is asked first.
        answer = await _ask(
            stream, request, services, deadline, timeline, leader=not stream.is_remote
        )
    except ServiceUnavailableError:
        check_key(services.catalog.view, stream.table_id)  # it may have been locked meanwhile
        raise
    assert isinstance(answer, FeedPage)
    if not (answer.records or answer.has_ended or answer.trimmed):
        # Any replica answers, also one that is cut off. This leads the next read back to the leader.
        client = services.clients[cluster_of(stream, services)]
        feed = await client.request(DescribeFeed(0, group), FIND_LEADER_S, timeline=timeline)
        if (
            stream.is_remote
            and isinstance(feed, FeedDescription)
            and _has_more(feed, request, answer)
        ):
            answer = await _ask(stream, replace(request, wait_ms=0), services, deadline, timeline)
            assert isinstance(answer, FeedPage)
    return replace(answer, recoveries=stream.first_recoveries + answer.recoveries)


def _has_more(feed: FeedDescription, request: ReadFeed, page: FeedPage) -> bool:
    """Whether the leader knows of records after an empty page, or of the shard's end."""
    name = request.label, request.first
    return feed.position > page.position or any(
        (shard.label, shard.first) == name and shard.last is not None for shard in feed.shards
    )


async def _ask(
    stream: StreamRow,
    request: DescribeFeed | ReadFeed,
    services: Services,
    deadline: float,
    timeline: Timeline | None = None,
    *,
    leader: bool = True,
) -> FeedDescription | FeedPage:
    client = services.clients[cluster_of(stream, services)]
    for _ in range(ATTEMPTS_MAX):
        left_s = deadline - services.now()
        if left_s <= 0:
            break
        answer = await client.request(request, left_s, leader, timeline=timeline)
        match answer:
            case FeedDescription() | FeedPage():
                return answer
            case Refused() if answer.code == ResourceNotFoundError.code:
                raise no_shard()
            case Refused():
                raise InternalServerError
            case WrongPartition():  # our map is behind; it follows
                await asyncio.sleep(RETRY_S)
            case _:
                raise not_executed(answer)
    raise ServiceUnavailableError


def iterator_time_ms(services: Services) -> int:
    """Return the time by which iterators are issued and expire."""
    return int(services.wall_clock() * 1000) if services.is_time_agreed() else UNKNOWN_TIME_MS
