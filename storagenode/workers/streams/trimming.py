"""Trims the feeds of the partitions led here, and rolls old shards over.

A record may go when no consumer needs it any more (`feed.consumers`). The leader decides; a log entry does it on
all replicas. A partition that does not change is looked at when its next record or shard is old enough, and in
every round only while another consumer than its stream is behind.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

from datamodel.errors import Corruption
from datamodel.items.stored_items import LockedRecord
from proto.wire.feed_messages import Hold
from storagenode.attention.agenda import Agenda
from storagenode.feed.feed_state import FeedChange, FeedState, changed, rolled_over, trimmed_to
from storagenode.feed.holds import with_hold
from storagenode.node import Node
from storagenode.replicas.replica import Replica
from storagenode.workers.streams.retention import RETENTION_S as RETENTION_S

INTERVAL_S: Final = 1.0
BACKLOG_INTERVAL_S: Final = 0.02
"""Interval between rounds while a partition has more to trim."""
SHARD_AGE_S: Final = 14_400.0
"""Default age at which a shard is closed and another one opened (the service: about four hours)."""
TRIM_RECORDS_MAX: Final = 1_000
"""Maximum records that one entry trims: a millisecond or two on each replica."""
RECORDS_PER_S: Final = 50_000
"""Maximum records per second that the partitions led by one node trim."""


def _released(holder: str, state: FeedState, _position: int, _now_ms: int) -> FeedChange | None:
    return with_hold(state, Hold(holder, None))


class FeedTrimmer:
    """Trims feeds and rolls shards over, in periodic rounds."""

    def __init__(
        self,
        node: Node,
        wall_micros: Callable[[], int],
        deletion_micros: Callable[[], int],
        retention_s: float = RETENTION_S,
        shard_age_s: float = SHARD_AGE_S,
        held_until_ms: Callable[[Replica], int] = lambda replica: 0,
        retained_from: Callable[[Replica], int | None] = lambda replica: None,
    ) -> None:
        """Create; `run` begins.

        Args:
            node: The node that has the partitions.
            wall_micros: Unix microseconds.
            deletion_micros: The same, but 0 while deletions are paused.
            retention_s: How long closed shards without records are remembered.
            shard_age_s: After how long a shard is rolled over.
            held_until_ms: Unix milliseconds before which no record of a partition can go; 0: not known.
            retained_from: The position of the oldest record within the retention; None without a stream.
        """
        self._node = node
        self._agenda = Agenda(node)
        self._held_until_ms = held_until_ms
        self._retained_from = retained_from
        self._wall_micros = wall_micros
        self._deletion_micros = deletion_micros
        self._retention_ms = int(retention_s * 1000)
        self._shard_age_ms = int(shard_age_s * 1000)

    async def run(self) -> None:
        """Run rounds until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            while await self.look():  # noqa: ASYNC110  # each round does a part of the work
                await asyncio.sleep(BACKLOG_INTERVAL_S)

    async def look(self) -> bool:
        """Make one round; returns whether a partition has more to trim than one entry takes."""
        has_more = False
        for replica in self._agenda.take(self._wall_micros() // 1000):
            if not replica.status.is_leading or replica.feed.rules is None:
                continue
            try:
                _, upto = self.keep(replica)
            except LockedRecord:
                continue
            except Corruption as error:
                replica.fail(error)
                continue
            self._agenda.at(replica.group_id, self._next_ms(replica))
            records = upto - replica.feed.trimmed
            if records > 0:
                has_more |= records >= TRIM_RECORDS_MAX
                await asyncio.sleep(records / RECORDS_PER_S)
        return has_more

    def _next_ms(self, replica: Replica) -> float:
        """Unix milliseconds from which `keep` may find something to do, if the replica does not change."""
        feed, position = replica.feed, replica.flushed_feed_position
        times = [s.closed_ms + self._retention_ms for s in feed.shards if s.last is not None]
        times += [s.opened_ms + self._shard_age_ms for s in feed.open_shards if position >= s.first]
        if feed.trimmed < position:
            times.append(self._held_until_ms(replica))
        return min(times, default=inf)

    def keep(self, replica: Replica) -> tuple[bool, int]:
        """Ask for what is due; returns whether shards roll over or expire, and up to where records go."""
        feed, now_ms = replica.feed, self._wall_micros() // 1000
        is_rolling = any(
            now_ms - shard.opened_ms >= self._shard_age_ms
            and replica.flushed_feed_position >= shard.first
            for shard in feed.open_shards
        )
        if is_rolling:
            age_ms = self._shard_age_ms
            replica.change_feed(
                lambda state, position, now: rolled_over(
                    state, replica.group_id, position, now, age_ms
                )
            )
        for holder in replica.feed_holds.silent(feed.holders):
            replica.change_feed(partial(_released, holder))
        upto, judged_ms = self._may_go(replica), self._deletion_micros() // 1000
        has_old_shards = any(
            s.last is not None
            and s.last <= max(upto, feed.trimmed)
            and judged_ms - s.closed_ms >= self._retention_ms
            for s in feed.shards
        )
        if upto > feed.trimmed or has_old_shards:

            def trim(state: FeedState, _position: int, _stamp: int) -> FeedChange | None:
                if state.holders != feed.holders:
                    return None  # a new holder was not asked
                # The entry's stamp may lie far ahead, so shards are not judged by it.
                return trimmed_to(state, upto, judged_ms, self._retention_ms)

            replica.change_feed(trim)
        is_expiring = self._expire(replica, upto, judged_ms)
        return is_rolling or is_expiring, upto

    def _expire(self, replica: Replica, upto: int, judged_ms: int) -> bool:
        """Hide from the readers of streams what stays only for holders; returns whether there is more of that."""
        feed = replica.feed
        if not feed.holders or (retained := self._retained_from(replica)) is None:
            return False
        change = FeedChange(expired=(retained - 1, judged_ms - self._retention_ms))
        has_more = retained - 1 > upto and (
            retained - 1 > feed.expired[0]
            or len(changed(feed, change).unexpired_shards) < len(feed.unexpired_shards)
        )
        if has_more:
            replica.change_feed(lambda *_: change)
        return has_more

    def _may_go(self, replica: Replica) -> int:
        """Return the position up to which no consumer needs records any more."""
        upto = min(replica.flushed_feed_position, replica.feed.trimmed + TRIM_RECORDS_MAX)
        needed = self._node.consumers.needs_from(replica)
        return upto if needed is None else min(upto, needed - 1)
