"""Reads one partition's feed into its lanes, shard by shard, and only as fast as the lanes empty.

A feed is a partition's numbered list of changes. A shard is a range of it, which ends when the partition splits,
when the stream is switched off, or with `quorate recover`. A reader is in one of these states:

    waiting for its parent  The partition comes from a split, and earlier changes of its items are still in the
                            parent's feed. Then: reading.
    reading                 It fills the lanes page by page, and pauses while they are full. At the shard's end:
                            draining.
    draining                It waits until the lanes are empty and the tumbling window is closed. Then: reading the
                            next shard, or if there is none, waiting for a shard or finished.
    waiting for a shard     The stream is on, but this partition does not record it yet. Then: reading, or finished.
    finished                The stream has ended, and all up to its final position was sent or given up. If
                            `quorate recover` undoes that end: reading.

If a storage node does not answer, the reader pauses for a second and goes on from where it was. The lanes keep
sending meanwhile.

Invariants:

- All changes in the lanes come from one shard.
- A checkpoint never passes a change that is still in a lane.
- A partition is read only once its parent's *stored* checkpoint has passed the split. So after a crash, an old
  change is never repeated behind a newer one of the same item. `order.py` says what takes the place of the parent
  and of the split if `quorate recover` has removed them.
- Records that the stream has dropped before they were read are reported as given up, and never skipped in silence.
- A reader sends nothing before its own checkpoint is stored. Otherwise a late write of the former owner could take
  effect, and the next owner would skip newer changes than those that this one has sent last.
"""

import asyncio
from collections.abc import Callable
from hashlib import blake2b
from math import inf
from typing import Final

from admin.triggers.context import TriggerError
from admin.triggers.delivery.balance import Unread, shown_range
from admin.triggers.delivery.feeds import next_shard
from admin.triggers.delivery.lane import BACKOFF_S, Lane, Progress
from admin.triggers.delivery.order import last_before_splits, shard_after_loss
from admin.triggers.delivery.sender import Sender
from admin.triggers.delivery.target import BATCH_BYTES_MAX, Batch
from admin.triggers.waiting import LONG_WAIT_S, Waiters
from catalog.triggers.rows import WAITS
from proto.wire.feed_messages import FeedDescription, FeedRecord, StreamShard
from runtime.streams.stream_ids import shard_id
from runtime.triggers.store import Checkpoint

PAGE_RECORDS_MIN: Final = 100
"""The fewest records to ask a storage node for, so that a small `BatchSize` does not cost a request per batch."""
PAGE_RECORDS_MAX: Final = 1_000
"""The most records to ask for at once, as in GetRecords. A page is encoded without a pause for other tasks."""
ASK_AGAIN_S: Final = 2.0
"""How often a waiting reader asks the storage nodes again whether what it waits for still exists.

No event tells it that `quorate recover` has changed a feed. Such waits are rare, so the polling costs little.
"""


def lane_of(key: bytes, lanes: int) -> int:
    """Return the number of an item's lane, given its encoded key.

    This function must never change, because stored checkpoints say how far each lane is.
    """
    return 0 if lanes == 1 else int.from_bytes(blake2b(key, digest_size=4).digest()) % lanes


class Reader:
    """Reads one partition for one trigger, and runs that partition's lanes.

    Attributes:
        stored: The checkpoint from which another admin would go on; None if there is none. The `Delivery` sets it
            after each write.
        has_stored: Whether the `Delivery` has written a checkpoint of this reader.
        is_finished: Whether the stream has ended, and all of it was sent or given up.
    """

    def __init__(
        self,
        sender: Sender,
        group: int,
        stored: Checkpoint | None,
        parent: Callable[[], "Reader | None"],
        has_stream_ended: Callable[[], bool],
        on_change: Callable[[], None],
    ) -> None:
        """Create a reader that goes on from the checkpoint `stored`.

        Args:
            sender: The trigger's sender.
            group: The partition's replication group.
            stored: None for a partition that the trigger has not read yet.
            parent: Returns the reader of the partition that had these keys before a split, if there is one.
            has_stream_ended: Returns whether the catalog says that the stream is switched off or gone.
            on_change: Called when there may be a new checkpoint to store.
        """
        self.stored, self.has_stored = stored, False
        self.waiters = Waiters(sender.context.wall_clock)
        self._sender, self._group = sender, group
        self._parent, self._has_stream_ended, self._on_change = parent, has_stream_ended, on_change
        start, settings = stored or Checkpoint(0, 0), sender.target.settings
        self._shard, self._opened_ms, self._ahead = start.shard, start.opened_ms, start.ahead
        self._progress = Progress(
            group,
            self.waiters,
            self._changed,
            self._shard_id(),
            read=start.position,
            further=set(start.further),
            window=start.window if settings.TumblingWindowInSeconds else None,
            delivered=start.delivered,
            given_up=start.given_up,
            recoveries=start.recoveries,
            filtered=start.filtered,
        )
        self._counted_to, self._counted = start.read, start.pending
        # A tumbling window has one state for the whole shard, so its calls cannot run side by side.
        count = 1 if settings.TumblingWindowInSeconds else settings.ParallelizationFactor
        self._lanes = [Lane(sender, self._progress) for _ in range(count)]
        self._wanted = max(count * settings.BatchSize, PAGE_RECORDS_MIN)
        self._has_begun = self.is_finished = self._is_reading = False
        # Whether the position is known to belong to the feed as it is now. A stored one may be from before a
        # `quorate recover`, after which the feed uses the same positions for other records.
        self._is_placed = False
        self._waits_for, self._waiting_since_s = "", inf
        self._problem, self._failing_since_s = "", inf

    # --- its state ---

    def checkpoint(self) -> Checkpoint | None:
        """Return the checkpoint that describes the reader's progress now; None if it has none yet.

        Its position is that of the slowest lane. It also records how far the other lanes are, so that the next
        reader skips what they have sent.
        """
        if not self._has_begun:
            return self.stored
        progress, lanes = self._progress, tuple(lane.position for lane in self._lanes)
        # The lane of an item depends on the number of lanes. So after a change of ParallelizationFactor, the
        # positions of the old lanes are kept too, until the slowest lane has passed them all.
        ahead = {len(each): each for each in self._ahead}
        ahead[len(lanes)] = tuple(map(max, lanes, ahead.get(len(lanes), lanes)))
        kept = tuple(each for each in ahead.values() if max(each) > min(lanes))
        progress.further = {each for each in progress.further if each > min(lanes)}
        further = tuple(sorted(progress.further))
        read = max(progress.read, self._counted_to)
        return Checkpoint(
            self._shard,
            min(lanes),
            kept,
            further,
            progress.window,
            progress.delivered,
            progress.given_up,
            self._opened_ms,
            progress.filtered,
            read if read > min(lanes) else 0,
            self.in_lanes + (self._counted if progress.read < read else 0),
            progress.recoveries,
        )

    @property
    def in_lanes(self) -> int:
        """How many changes were read, and are not yet counted as delivered, filtered or given up."""
        return sum(lane.pending for lane in self._lanes)

    @property
    def unread(self) -> Unread | None:
        """The changes that are still to be read; None before the reader knows where it begins."""
        if not self._has_begun:
            return None
        return Unread(self._progress.read, self._counted_to, self._counted)

    @property
    def passed(self) -> float:
        """The position up to which no change of this partition, or of its ancestors, will be sent again.

        The readers of its children wait for this. It is -1 while nothing is certain.
        """
        if not self._is_placed or self.stored is None:
            return -1
        # The next admin would repeat the final call of the open window. A window never outlasts its shard, so all
        # before the shard is safe.
        if self.stored.window is not None:
            return self.stored.shard - 1
        return (
            inf if self.is_finished and self.stored == self.checkpoint() else self.stored.position
        )

    @property
    def problem(self) -> str:
        """The error that holds up one of the lanes or the reading; empty if there is none."""
        return next((lane.problem for lane in self._lanes if lane.problem), self._problem)

    @property
    def long_wait(self) -> str:
        """What the reader waits for, if it has waited for over `LONG_WAIT_S` without an error; otherwise empty."""
        is_long = self._sender.context.wall_clock() - self._waiting_since_s > LONG_WAIT_S
        return WAITS + self._waits_for if is_long else ""

    @property
    def oldest_s(self) -> float:
        """The time from which the trigger's lag is measured; infinite if there is no lag.

        It is the time of the oldest change in the lanes, or the time since which the feed could not be read.
        """
        return min(
            [
                self._failing_since_s,
                self._waiting_since_s,
                *(lane.changes[0].time_s for lane in self._lanes if lane.changes),
            ]
        )

    def is_at_rest(self, position: int) -> bool:
        """Return whether the reader and its lanes can do nothing more now for the changes up to a position."""
        # There is one task for reading and one for each lane. All must be blocked, and a long poll for records
        # beyond the position counts as blocked.
        is_waiting = self._is_reading and self._progress.read >= position
        return self.waiters.blocked + is_waiting == 1 + len(self._lanes)

    def _shard_id(self) -> str:
        settings = self._sender.context.view.settings
        return shard_id(self._group, self._shard, self._opened_ms, settings)

    def _changed(self) -> None:
        self.waiters.notify()
        self._on_change()

    # --- reading ---

    async def run(self) -> None:
        """Read and send until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for lane in self._lanes:
                tasks.create_task(lane.run())
            tasks.create_task(self._read())

    async def _read(self) -> None:
        while True:
            try:
                await self._read_next_shard()
            except TriggerError as error:
                now_s = self._sender.context.wall_clock()
                self._problem = self._sender.note_failure(error)
                self._failing_since_s = min(self._failing_since_s, now_s)
                await self.waiters.until(at_s=now_s + BACKOFF_S)

    async def _read_next_shard(self) -> None:
        """Ask the partition's leader for its shards, and read the current one until that must be asked again."""
        feed, progress = await self._sender.feeds.describe(self._group), self._progress
        if not self._has_begun:
            await self._begin(feed.split_position or 0)
            await self.waiters.until(lambda: self.has_stored)
            return
        after_loss = shard_after_loss(feed, self._shard, self._opened_ms)
        shard = after_loss or next_shard(feed.shards, self._shard, progress.read)
        if shard is None:
            await self._wait_for_shard(feed)
            return
        self.is_finished, self._waiting_since_s = False, inf
        if after_loss or shard.first != self._shard:
            await self._leave_shard()
            await self._enter_shard(shard, feed)
        if not self._is_placed or self._opened_ms != shard.opened_ms:
            self._is_placed, self._opened_ms = True, shard.opened_ms
            progress.shard_id = self._shard_id()
            self._changed()
        progress.has_ended, progress.recoveries = False, shard.recoveries
        # The stream's retention has overtaken the reader.
        if progress.read < feed.oldest - 1:
            last = feed.oldest - 1 if shard.last is None else min(feed.oldest - 1, shard.last)
            if (kept := await self._count_kept(shard, last)) is None:
                return
            await self._give_up_trimmed(last, feed, kept)
        while await self._read_page(shard):
            pass

    async def _begin(self, split_position: int) -> None:
        """Wait for the parent if necessary, and choose the first position."""
        # A reader that has delivered anything has already waited for its parent, under an earlier owner. It does
        # not wait again, so it goes on even while the parent is unavailable.
        if self.stored is None or not self.stored.delivered:
            await self._wait_for_parent(split_position)
        if self.stored is None:
            # A child's feed goes on with the numbers of its parent's, from the split.
            self._progress.read = split_position
        self._has_begun, self._waiting_since_s = True, inf
        self._changed()

    async def _wait_for_parent(self, split_position: int) -> None:
        """Return once the parent's reader has passed all changes from before the split."""
        # The position that a parent must pass, by its group. It is below the split's position if `quorate recover`
        # has set the parent's feed back, because that position may then never be reached.
        needed: dict[int, int] = {}

        def awaited() -> Reader | None:
            parent = self._parent()
            if parent is None or parent.passed >= needed.get(parent._group, split_position):
                return None
            return parent

        while (parent := awaited()) is not None:
            await self._wait(
                f"table {self._sender.feeds.table_name} has split, and its earlier changes must reach the target "
                f"first (partition {self._group} follows {parent._group})",
                lambda: awaited() is None,
            )
            if (parent := awaited()) is not None:
                # The feed is described anew, because what the parent's reader last saw may be from before the
                # split.
                feed = await self._sender.feeds.describe(parent._group)
                needed[parent._group] = min(split_position, last_before_splits(feed))
                self._problem, self._failing_since_s = "", inf

    async def _wait_for_shard(self, feed: FeedDescription) -> None:
        """Wait when there is no further shard to read, because the stream has ended or has not begun here.

        Neither is final: `quorate recover` can undo the end of a stream, or lose its beginning.
        """
        await self._leave_shard()
        if self._sender.target.label is None and not self._has_stream_ended():
            raise TriggerError("The table does not record its changes")
        if has_ended := self._has_stream_ended():
            await self._give_up_trimmed(self._sender.feeds.end_of(feed), feed)
        self._problem, self._failing_since_s = "", inf
        self.is_finished = has_ended
        if self.is_finished:
            self._is_placed, self._waiting_since_s = True, inf
            self._changed()
            await self.waiters.until(lambda: not self._has_stream_ended())
        else:
            table = self._sender.feeds.table_name
            reason = f"partition {self._group} of table {table} does not record its stream yet"
            await self._wait(reason, self._has_stream_ended)

    async def _wait(self, reason: str, is_over: Callable[[], bool]) -> None:
        """Wait for a condition, but for at most `ASK_AGAIN_S`.

        `reason` is shown to the user if the wait gets long.
        """
        now_s = self._sender.context.wall_clock()
        self._waits_for, self._waiting_since_s = reason, min(self._waiting_since_s, now_s)
        await self.waiters.until(is_over, now_s + ASK_AGAIN_S)

    async def _leave_shard(self) -> None:
        """Have the lanes send all that they hold, and wait until they have done so and closed their window."""
        self._progress.has_ended = True
        self.waiters.notify()
        await self.waiters.until(lambda: not self._pending() and self._progress.window is None)

    async def _enter_shard(self, shard: StreamShard, feed: FeedDescription) -> None:
        """Move to the beginning of a shard. The lanes must be empty."""
        assert not self._pending(), "all changes in the lanes come from one shard"
        assert self._progress.window is None, "a window never outlasts its shard"
        await self._give_up_trimmed(min(shard.first, feed.oldest) - 1, feed)
        # The feed was set back. The stored position now lies ahead of unsent changes, so children must not rely on
        # it.
        if shard.first <= self._progress.read:
            self.stored = None
        self._shard, self._opened_ms, self._ahead = shard.first, shard.opened_ms, ()
        self._progress.further.clear()
        self._counted_to = self._counted = 0
        self._progress.shard_id, self._progress.read = self._shard_id(), shard.first - 1
        self._changed()

    async def _read_page(self, shard: StreamShard) -> bool:
        """Read the next records into the lanes. Return False if the leader must describe the feed again.

        That is necessary at the shard's end, and if the stream has dropped the records. It is also necessary after
        an empty page: any replica may answer a read, and one that is cut off would never have new records.
        """
        progress, target = self._progress, self._sender.target
        if not self._has_room():
            progress.is_full = True
            self.waiters.notify()
            await self.waiters.until(self._has_room)
            progress.is_full = False
        self._is_reading = True
        try:
            page = await self._sender.feeds.read(
                self._group, shard, progress.read, min(self._wanted, PAGE_RECORDS_MAX)
            )
        finally:
            self._is_reading = False
        if page.trimmed:
            return False
        for record in page.records:
            if self._is_done(record):
                continue
            if record.position <= self._counted_to:
                self._counted = max(self._counted - 1, 0)
            lane = self._lanes[lane_of(record.key, len(self._lanes))]
            if (change := target.encode(record, self._group, shard.recoveries)) is None:
                lane.skip()
            else:
                lane.add(change)
        self._problem, self._failing_since_s = "", inf
        if page.position > progress.read:
            progress.read = page.position
            self._changed()
        return bool(page.records) and not page.has_ended

    def _is_done(self, record: FeedRecord) -> bool:
        """Return whether the checkpoint says that a record was already sent, ahead of the slowest lane."""
        return record.position in self._progress.further or any(
            record.position <= each[lane_of(record.key, len(each))] for each in self._ahead
        )

    def _pending(self) -> int:
        return sum(len(lane.changes) for lane in self._lanes)

    def _has_room(self) -> bool:
        """Return whether the lanes may take another page: they hold the batches being sent, and the next ones."""
        return (
            self._pending() < 2 * self._wanted
            and sum(lane.size for lane in self._lanes) < BATCH_BYTES_MAX
        )

    async def _count_kept(self, shard: StreamShard, after: int) -> int | None:
        """Return how many of the changes that an earlier reader has left lie after a position.

        Only their keys tell them from those that it is done with. None: they were trimmed meanwhile.
        """
        kept = 0
        while after < self._counted_to:
            page = await self._sender.feeds.read(self._group, shard, after, PAGE_RECORDS_MAX)
            if page.trimmed:
                return None
            left = (each for each in page.records if each.position <= self._counted_to)
            kept += sum(not self._is_done(each) for each in left)
            if page.position <= after:
                break  # `quorate recover` has lost the rest
            after = page.position
        return kept

    async def _give_up_trimmed(
        self, last: int, feed: FeedDescription, kept: int | None = None
    ) -> None:
        """Report the unread changes up to position `last` as given up, because the stream has dropped them.

        `kept` is the result of `_count_kept`, where a shard has later records.
        """
        progress, unread = self._progress, self.unread
        assert unread is not None, "the reader has begun"
        if last <= progress.read:
            return
        lost = unread.up_to(last, feed.hidden)
        if kept is not None and last < self._counted_to:
            lost = max(self._counted - kept, 0)
        if lost and (positions := shown_range(progress.read, last, feed.hidden)):
            batch = Batch(self._group, progress.shard_id, progress.recoveries, ())
            await self._sender.give_up_unread(batch, positions, lost)
            progress.given_up += lost
        progress.read, self._counted = last, max(self._counted - lost, 0)
        self._changed()
