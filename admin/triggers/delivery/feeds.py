"""A trigger's requests to the partitions of its table."""

import asyncio
from collections.abc import Mapping, Sequence
from math import inf
from typing import Final, TypeVar

import msgspec

from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.balance import final_position
from admin.triggers.delivery.order import nearest_ancestors
from admin.triggers.delivery.sources import Source
from datamodel.items.key_encoding import table_range
from proto.wire.feed_messages import (
    DescribeFeed,
    FeedDescription,
    FeedPage,
    FeedRecord,
    Hold,
    ReadFeed,
    StreamShard,
)
from runtime.cluster.groups import GroupRequest
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.table_client import TableClient
from runtime.triggers.store import Checkpoint, FinalPosition

WAIT_MS: Final = 5_000
"""How long a storage node holds a read open while there are no new records.

A new record ends the wait at once. So this sets only how often an idle partition is asked, and how long a reader
can stay at a replica that is cut off.
"""
TIMEOUT_S: Final = 5.0
"""How long a request may take beyond `WAIT_MS`. After that the failure is shown, and the reader asks again."""
PAGE_BYTES: Final = 256 << 10
"""The size of a page of a snapshot. Each page is decoded without a pause, and is one batch, so it is kept small."""
DESCRIBED_TOGETHER: Final = 64
"""How many partitions are asked at once, so that a table with thousands of them causes no burst of requests."""

_Answer = TypeVar("_Answer")


def next_shard(shards: Sequence[StreamShard], first: int, position: int) -> StreamShard | None:
    """Return the shard to read after a position in the shard that begins at `first`; None if all are read."""
    for shard in shards:
        if shard.last is None:
            return shard  # even one before `first`: `quorate recover` can set a partition back
        if shard.first <= shard.last and (shard.first, shard.last) > (first, position):
            return shard
    return None


class Feeds:
    """The feeds of one table. Every method raises `TriggerError` if a partition does not answer.

    Attributes:
        seen: The newest description of each partition, by group.
        held_after: For a holder, the position after which it needs a partition's records, by group. Without one,
            it needs all.
    """

    has_expired = False

    def __init__(self, context: TriggerContext, source: Source, holder: str = "") -> None:
        """Create. With the id of a `holder`, each description also has the partition keep records for that."""
        self.source = source
        self.seen: dict[int, FeedDescription] = {}
        self.held_after: dict[int, int] = {}
        self._context, self._view, self._holder = context, source.catalog.view, holder
        self._table_id, self._label = source.table_id, source.label

    def groups(self) -> list[int]:
        """Return the partitions that have the feeds, in the order of their keys."""
        return [row.group for row in self._view.partitions(self._table_id).rows]

    def has_all_groups(self) -> bool:
        """Return whether those partitions cover all keys."""
        return self._view.has_whole(self._table_id)

    def ancestors(self) -> dict[int, int]:
        """Return, by group, the partition whose earlier changes must be sent first."""
        return nearest_ancestors(self._view.partitions(self._table_id).rows)

    def check_key(self) -> None:
        """Raise `TriggerError` while the table's KMS key cannot be used, or if the table is gone.

        The sender calls this too, so changes that are already in memory are held back as well.
        """
        view = self._view
        if refusal := key_refusal(view, self._table_id):
            raise TriggerError(refusal)
        # `key_refusal` knows nothing of a deleted table once its last partition is gone, and the trigger may still
        # be running then.
        if self._table_id not in view.tables_by_id and not view.table_groups(self._table_id):
            raise TriggerError("The table does not exist")

    @property
    def table_name(self) -> str:
        """The name of the trigger's table, which its stream outlives; empty if the catalog has neither."""
        if table := self._view.tables_by_id.get(self._table_id):
            return table.name
        stream = self._view.streams.get((self._table_id, self._label or ""))
        return stream.table_name if stream else ""

    async def describe(self, group: int) -> FeedDescription:
        """Describe a partition's feed for reading it, which needs the table's key."""
        self.check_key()
        return await self.survey(group)

    async def survey(self, group: int) -> FeedDescription:
        """Describe a partition's feed, with only the shards and the end of the trigger's stream.

        The answer may name splits that this admin's copy of the catalog lacks. The copy is told of them.
        """
        hold = Hold(self._holder, self.held_after.get(group, 0)) if self._holder else None
        feed = await self._request(DescribeFeed(0, group, True, hold), FeedDescription)
        if feed.split_position is None:
            raise TriggerError("A storage node is of a release without triggers")
        for child in feed.children:
            self.source.catalog.handle_child(group, child)
        self.seen[group] = feed = msgspec.structs.replace(
            feed,
            shards=[
                msgspec.structs.replace(s, recoveries=self.source.first_recoveries + s.recoveries)
                for s in feed.shards
                if self._label in (None, s.label)
            ],
            ends=[each for each in feed.ends if self._label in (None, each[0])],
        )
        return feed

    async def describe_all(self, *, needs_key: bool = True) -> dict[int, FeedDescription]:
        """Describe the feeds of all partitions, by group."""
        describe = self.describe if needs_key else self.survey
        feeds: dict[int, FeedDescription] = {}
        while groups := [group for group in self.groups() if group not in feeds]:
            some = groups[:DESCRIBED_TOGETHER]
            feeds.update(zip(some, await asyncio.gather(*map(describe, some)), strict=True))
        return feeds

    async def release(self, group: int) -> None:
        """Let a partition drop what it has kept for the holder."""
        await self._request(DescribeFeed(0, group, hold=Hold(self._holder, None)), FeedDescription)

    def end_of(self, feed: FeedDescription) -> int:
        """Return the final position of a stream that has ended, in a feed that has no open shard of it.

        Release 1.0.0rc1 forgot that with the shards. Within the retention, it then had none. Later,
        only a bound is known: all of the stream was trimmed.
        """
        if (position := final_position(feed)) is not None:
            return position
        stream = self._view.streams.get((self._table_id, self._label or ""))
        kept_since_s = self._context.wall_clock() - self._context.options.stream_retention_s
        is_old = stream is None or (stream.disabled_ms or inf) / 1000 <= kept_since_s
        return feed.oldest - 1 if is_old else 0

    async def time_after(self, group: int, position: int) -> float:
        """Return when the first change after a position was written that is still kept; infinite if none is."""
        feed = self.seen[group]
        position = max(position, feed.oldest - 1)
        for shard in feed.shards:
            last = feed.position if shard.last is None else shard.last
            while max(position, shard.first - 1) < last:
                page = await self.read(group, shard, position, 1, wait_ms=0)
                if page.records:
                    return page.records[0].timestamp / 1e6
                if page.position <= position:
                    raise TriggerError(
                        f"Partition {group} of table {self.table_name} was read at a replica that lags"
                    )
                position = page.position
        return inf

    async def origin(self, *, is_latest: bool) -> dict[int, Checkpoint]:
        """Return where a new trigger begins: at the end of each feed, or before its oldest record."""
        origin = {}
        for group, feed in (await self.describe_all()).items():
            position = (
                feed.position
                if is_latest or not feed.shards
                else max(feed.oldest, feed.shards[0].first) - 1
            )
            begun = ((s.first, s.opened_ms) for s in feed.shards if s.first <= position + 1)
            first, opened_ms = max(begun, default=(0, 0))
            origin[group] = Checkpoint(first, position, opened_ms=opened_ms)
        return origin

    async def read(
        self, group: int, shard: StreamShard, position: int, limit: int, wait_ms: int = WAIT_MS
    ) -> FeedPage:
        """Return a shard's records after a position, as soon as there is one or after `wait_ms`."""
        request = ReadFeed(
            0, group, position, limit, wait_ms, shard.label, shard.first, bool(self._holder)
        )
        self.check_key()
        return await self._request(request, FeedPage, wait_ms / 1000)

    async def items(self, start: bytes, limit: int) -> tuple[list[FeedRecord], bytes | None]:
        """Return items from a keyspace key on, as if they were just inserted, and the key to go on from."""
        if (table := self._view.tables_by_id.get(self._table_id)) is None:
            raise TriggerError("The table does not exist")
        client = TableClient(self.source.catalog, self.source.client, table, TriggerError)
        first, end = table_range(self._table_id)
        # A deleted strong replica may have to finish its snapshot behind the conversion's last fence.
        page = await client.page(
            start or first, end, PAGE_BYTES, limit, passes_fence=table.is_fenced
        )
        now_us = self._context.now_ms() * 1000
        records = [FeedRecord(0, client.key_of(body), None, body, now_us) for body in page.bodies]
        return records, page.start if page.start < end else None

    async def _request(
        self, request: GroupRequest, kind: type[_Answer], wait_s: float = 0.0
    ) -> _Answer:
        answer = await self.source.client.request(request, wait_s + TIMEOUT_S)
        if not isinstance(answer, kind):
            raise TriggerError(
                f"Partition {request.group} of table {self.table_name} cannot be read ({type(answer).__name__}), "
                "so its changes wait: run `quorate status`"
            )
        return answer


class ExpiredFeeds(Feeds):
    """The feeds of a stream that is gone, as its stored final positions describe them: all records are trimmed.

    The partitions may be gone too, and are never asked.
    """

    has_expired = True

    def __init__(
        self, context: TriggerContext, source: Source, finals: Mapping[int, FinalPosition]
    ) -> None:
        super().__init__(context, source)
        self.seen = {
            group: FeedDescription(
                0,
                each.position,
                each.position + 1,
                [],
                split_position=each.split_position,
                hidden=each.hidden,
                ends=[(source.label or "", each.position)],
            )
            for group, each in finals.items()
        }

    def groups(self) -> list[int]:
        """See `Feeds`."""
        return list(self.seen)

    def has_all_groups(self) -> bool:
        """See `Feeds`."""
        return True

    def ancestors(self) -> dict[int, int]:
        """Return none, because no change is sent any more."""
        return {}

    def check_key(self) -> None:
        """Raise `TriggerError` while the table's KMS key cannot be used: a window's state may be left to send."""
        if refusal := key_refusal(self._view, self._table_id):
            raise TriggerError(refusal)

    async def survey(self, group: int) -> FeedDescription:
        """See `Feeds`."""
        return self.seen[group]
