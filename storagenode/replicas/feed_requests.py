"""Requests for a partition's change feed, as its replica answers them."""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from catalog.rows import CATALOG_GROUP
from proto.wire.feed_messages import DescribeFeed, FeedDescription, Hold, ReadFeed
from proto.wire.link import Link
from proto.wire.messages import Refused, Unavailable
from proto.wire.overload import DISK_BUSY
from raft.group import GroupId
from storagenode.engines.cold_reads.readers import Reader
from storagenode.engines.cold_reads.waits import DiskBusy
from storagenode.feed.holds import Holds, with_hold
from storagenode.feed.readers import Feed, FeedReaders, FeedScan
from storagenode.replicas.context import ReplicaContext
from storagenode.replicas.failures import Failing
from storagenode.replicas.leading.feed import FeedMaker
from storagenode.replicas.log_entries import PastSplit
from storagenode.replicas.reads.scans import CATALOG
from storagenode.replicas.shedding import Deadline, Shed
from storagenode.replicas.status import ReplicaStatus


class FeedKeeper(Feed, Failing, Protocol):
    """The applied state of a feed; implemented by the replica."""

    group_id: GroupId
    table_id: int
    past_splits: list[PastSplit]

    @property
    def keeps_feed(self) -> bool:
        """Whether changes are recorded."""

    def change_feed(self, make: FeedMaker) -> None:
        """As leader, log the feed change that `make` computes."""


class FeedRequests:
    """Answers requests for one replica's change feed."""

    def __init__(
        self,
        status: ReplicaStatus,
        context: ReplicaContext,
        confirm: Callable[[Callable[[bool], None]], None],
        owner: FeedKeeper,
    ) -> None:
        """Create; `confirm` is `Reads.confirm`."""
        self.holds = Holds(context.environment.now)
        self._confirm = confirm
        self._status = status
        self._round = context.round
        self._failures = context.failures
        self._owner = owner
        self._now = context.environment.now
        self._scans = context.scans
        self._reader = Reader(context.engine, context.disk_waits)
        self._readers = FeedReaders(
            owner.group_id, context.engine, self._run, context.environment, owner, self._failed
        )

    def read(self, link: Link, request: ReadFeed) -> None:
        """Answer with feed records, now or when there are some."""
        if not request.label and not self._owner.keeps_feed:
            link.send(Refused(request.id, "ValidationException", "the partition keeps no feed"))
        elif not self._status.serves:
            link.send(self._status.refusal(request.id))
        elif request.label and self._owner.shard(request.label, request.first) is None:
            # Any replica serves records, but one that lags may not know the shard yet.
            self._as_leader(link, request.id, partial(self._read, link, request))
        else:
            self._read(link, request)

    def describe(self, link: Link, request: DescribeFeed) -> None:
        """Answer with where the feed begins and ends, its shards, and who else has some of its stream."""
        self._as_leader(link, request.id, partial(self._describe, link, request))

    def _as_leader(self, link: Link, request_id: int, answer: Callable[[], None]) -> None:
        def finish(has_led: bool) -> None:
            if has_led and self._status.serves:
                answer()
            else:
                link.send(self._status.refusal(request_id))

        self._confirm(finish)

    def _read(self, link: Link, request: ReadFeed) -> None:
        self._round.flush()  # normally empty
        self._readers.read(link, request)

    def _run(self, link: Link, scan: FeedScan) -> None:
        """Have a page built among the node's other pages."""

        def ended(error: Exception | None) -> None:
            if error is None:
                scan.close()
                link.send(scan.page())
            else:
                self._failed(link, scan.request, error)

        table_id = CATALOG if self._owner.group_id == CATALOG_GROUP else self._owner.table_id
        self._scans.run(scan, self._reader, ended, table_id, Deadline(link, 0, self._now()))

    def _failed(self, link: Link, request: ReadFeed, error: Exception) -> None:
        if isinstance(error, Shed):
            link.send(Unavailable(request.id, error.reason))
        elif isinstance(error, DiskBusy):
            link.send(Unavailable(request.id, DISK_BUSY))
        else:
            link.send(self._failures.answer(self._owner, request, error))

    def _describe(self, link: Link, request: DescribeFeed) -> None:
        self._round.flush()
        owner, feed = self._owner, self._owner.feed
        oldest, shards = owner.oldest_feed_position, feed.shards
        if request.hold is None:
            oldest, shards = max(oldest, feed.expired[0] + 1), feed.unexpired_shards
        else:
            self._hold(request.hold)
        # The final position of a stream whose shards are only hidden must be known too.
        ends = dict(feed.ends) | {s.label: s.last for s in feed.shards if s.last is not None}
        link.send(
            FeedDescription(
                request.id,
                owner.flushed_feed_position,
                oldest,
                shards,
                [past_split.child for past_split in owner.past_splits],
                feed.split_position,
                feed.hidden if request.with_past else [],
                list(ends.items()) if request.with_past else [],
            )
        )

    def _hold(self, hold: Hold) -> None:
        self.holds.note(hold)
        if with_hold(self._owner.feed, hold) is not None:
            self._owner.change_feed(lambda state, _position, _now_ms: with_hold(state, hold))

    def wake(self) -> None:
        """Wake the waiting readers: new records are in the engine, or shards were closed."""
        self._readers.wake()

    def end(self) -> None:
        """Answer all waiting readers, because the replica closes."""
        self._readers.end()
