"""Reading a partition's change feed, and waiting for it.

Records are numbered from 1. The oldest are trimmed as `feed_state` says (the catalog's feed keeps the newest
`RECORDS_KEPT`). A request for trimmed records is answered with `trimmed` and the position to continue from: the
reader must read the state anew, then the feed. A negative position asks only where the feed stands now.

A stream's shard is a part of the feed: it begins at its first position and, once closed, ends. Every consumer
outside the cluster reads through a shard, so this is the one place where the images of erased items are withheld.
"""

from collections.abc import Callable, Sequence
from itertools import islice
from typing import Protocol

from proto.wire.feed_messages import FeedPage, FeedRecord, ReadFeed, StreamShard
from proto.wire.link import Link
from proto.wire.messages import Refused
from raft.group import Environment, Timer
from storagenode.engines.engine import Cursor, View, feed_key
from storagenode.feed.feed_state import FeedState
from storagenode.feed.records import as_streamed, decode_feed_record

RECORDS_KEPT = 10_000
PAGE_RECORDS_MAX = 1_000
PAGE_BYTES_MAX = 1 << 20
WAIT_MS_MAX = 60_000
WAITERS_MAX = 1_000
NO_SHARD = "Requested resource not found"


class _Waiter:
    """A reader at the end of the feed."""

    __slots__ = ("link", "request", "timer")

    def __init__(self, link: Link, request: ReadFeed) -> None:
        self.link = link
        self.request = request
        self.timer: Timer | None = None


class FeedScan:
    """An unfinished page of the records after `last`, up to `position`."""

    is_paused = False
    items_per_step = PAGE_RECORDS_MAX

    def __init__(
        self,
        request: ReadFeed,
        cursor: Cursor[bytes],
        last: int,
        position: int,
        shard: StreamShard | None,
        key_names: Sequence[str],
    ) -> None:
        self.request = request
        self._cursor = cursor
        self._last = last
        self._left = max(position - last, 0)
        self._shard = shard
        self._key_names = key_names
        self._records: list[FeedRecord] = []
        self._size = 0

    def step(self, items_max: int) -> bool:
        """Take up to `items_max` more records; True when the page is finished."""
        records, wanted = self._records, self.request.limit
        limit = min(wanted, PAGE_RECORDS_MAX) if wanted > 0 else PAGE_RECORDS_MAX
        # A step past the last record would scan the deleted keys that the next feed has trimmed.
        count = min(items_max, self._left)
        left_after = self._left - count
        for _, data in islice(self._cursor, count):
            if records and self._size + len(data) > PAGE_BYTES_MAX:
                return True
            record = decode_feed_record(data)
            if self._shard is None:
                records.append(record)
            elif not record.is_same:  # what changed nothing is not in a stream
                records.append(as_streamed(record, self._key_names))
            self._last = record.position
            self._left -= 1
            self._size += len(data)
            if len(records) >= limit or self._size >= PAGE_BYTES_MAX:
                return True
        return not self._left or self._left > left_after

    def close(self) -> None:
        """Close the page's cursor."""
        self._cursor.close()

    def page(self) -> FeedPage:
        """The answer, once finished."""
        shard = self._shard
        if shard is None:
            return FeedPage(self.request.id, self._records, self._last)
        has_ended = shard.last is not None and self._last >= shard.last
        return FeedPage(
            self.request.id, self._records, self._last, False, has_ended, shard.recoveries
        )


class Feed(Protocol):
    """The bounds and shards of the feed that is read; implemented by the replica."""

    feed: FeedState

    @property
    def flushed_feed_position(self) -> int:
        """Position of the newest record in the engine."""

    @property
    def oldest_feed_position(self) -> int:
        """Position of the oldest record that is kept (or of the next one, if none is)."""

    def shard(self, label: str, first: int) -> StreamShard | None:
        """A shard of a stream."""


class FeedReaders:
    """Answers one replica's `ReadFeed` requests, at once or when new records arrive."""

    def __init__(
        self,
        group: int,
        view: View,
        run: Callable[[Link, FeedScan], None],
        environment: Environment,
        feed: Feed,
        on_failure: Callable[[Link, ReadFeed, Exception], None],
    ) -> None:
        """Create the readers of one feed.

        Args:
            group: The partition whose feed is read.
            view: The engine.
            run: Builds a page in steps, closes it, and answers its request.
            environment: Timers for waiting readers.
            feed: Where the feed begins and ends.
            on_failure: Answers a request that has failed.
        """
        self._group = group
        self._view = view
        self._run = run
        self._on_failure = on_failure
        self._environment = environment
        self._feed = feed
        self._waiters: list[_Waiter] = []

    def read(self, link: Link, request: ReadFeed) -> None:
        """Answer with what there is after the request's position, or wait for it. Failures go to `on_failure`."""
        if not self._serve(link, request, may_wait=len(self._waiters) < WAITERS_MAX):
            waiter = _Waiter(link, request)
            self._waiters.append(waiter)
            wait_s = min(request.wait_ms, WAIT_MS_MAX) / 1000
            waiter.timer = self._environment.call_later(wait_s, lambda: self._waited(waiter))

    def wake(self) -> None:
        """Answer the waiting readers that have news: records in the engine, or a closed shard.

        The others keep their timers, because their clients take a longer silence for a failure.
        """
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            assert waiter.timer is not None
            if self._serve(waiter.link, waiter.request, may_wait=True):
                waiter.timer.cancel()
            else:
                self._waiters.append(waiter)

    def end(self) -> None:
        """Give all waiting readers an empty answer, because the replica closes."""
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            assert waiter.timer is not None
            waiter.timer.cancel()
            waiter.link.send(FeedPage(waiter.request.id, [], waiter.request.position))

    def _waited(self, waiter: _Waiter) -> None:
        self._waiters.remove(waiter)
        waiter.link.send(FeedPage(waiter.request.id, [], waiter.request.position))

    def _serve(self, link: Link, request: ReadFeed, *, may_wait: bool) -> bool:
        """Answer or fail a request, unless it waits at the end of the feed. Return False if it does."""
        feed = self._feed
        try:
            shard = feed.shard(request.label, request.first) if request.label else None
            if request.label and shard is None:
                link.send(Refused(request.id, "ResourceNotFoundException", NO_SHARD))
                return True
            position, oldest = feed.flushed_feed_position, feed.oldest_feed_position
            if shard is not None and not request.is_holder:
                oldest = max(oldest, feed.feed.expired[0] + 1)
            is_at_end = request.position >= max(position, oldest - 1)
            is_open = shard is None or shard.last is None
            if may_wait and request.wait_ms > 0 and is_at_end and is_open:
                return False
            self._answer(link, request, position, oldest, shard)
        except Exception as error:  # noqa: BLE001  # `wake` runs while the log is applied
            self._on_failure(link, request, error)
        return True

    def _answer(
        self, link: Link, request: ReadFeed, position: int, oldest: int, shard: StreamShard | None
    ) -> None:
        last = request.position
        if shard is not None:
            last = max(last, shard.first - 1)
            if shard.last is not None:
                position = min(position, shard.last)
        if last < oldest - 1:
            at = position if shard is None else oldest - 1
            link.send(FeedPage(request.id, [], at, trimmed=True))
            return
        cursor = self._view.iterate(
            feed_key(self._group, last + 1), feed_key(self._group, position + 1)
        )
        rules = self._feed.feed.rules
        scan = FeedScan(request, cursor, last, position, shard, rules.key_names if rules else ())
        if last < position:
            self._run(link, scan)
        else:  # a reader at the end of the feed needs nothing from the disk
            scan.close()
            link.send(scan.page())
