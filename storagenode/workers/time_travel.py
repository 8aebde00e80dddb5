"""Does a node's periodic work at once, when `quorate local` moves its clock. A cluster never calls this."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from datamodel.items.stored_items import LockedRecord
from runtime.process.waiting import until
from storagenode.node import Node
from storagenode.replicas.replica import Replica
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from storagenode.workers.expiry.expirer import Expirer
from storagenode.workers.global_indexes.feeder import IndexFeeder
from storagenode.workers.regions.sender import RegionSender
from storagenode.workers.streams.trimming import FeedTrimmer


def _has_no_writes(replica: Replica) -> bool:
    leadership = replica.leadership
    return leadership is None or not (
        leadership.writes.deferred.steps or leadership.writes.queue or leadership.proposals
    )


@dataclass(frozen=True, slots=True)
class TimeTravel:
    """The parts of a node that depend on time. Each method returns when its work is applied."""

    node: Node
    expirer: Expirer
    trimmer: FeedTrimmer
    resolver: TransactionResolver
    feeder: IndexFeeder
    region_sender: RegionSender

    async def skip(self, seconds: float) -> None:
        """Age what the monotonic clock measures: partition limits and tokens. No transaction may be under way."""
        for replica in self._led():
            for mark in (replica.status.load.read_mark, replica.status.load.write_mark):
                mark.filled_at -= seconds
            # A client is answered before its token's partition has committed, and that token must age too.
            await until(partial(_has_no_writes, replica))
            await self.resolver.skip(replica, seconds)

    async def expire(self) -> bool:
        """Delete one round of expired items; returns whether another round may find more."""
        # All regions are in this process, and their changes were delivered before the clock moved.
        return await self.expirer.look(asks_regions=False)

    async def deliver(self, is_locked: Callable[[int], bool]) -> None:
        """Bring all changes so far to global indexes and other regions, but for tables whose id `is_locked`."""
        for replica in self._led():
            await until(
                partial(self._is_delivered, replica, replica.flushed_feed_position, is_locked)
            )

    async def trim(self) -> None:
        """Close old shards, and drop stream records that are past their retention."""
        for replica in self._led():
            await until(partial(self._is_trimmed, replica, replica.flushed_feed_position))

    def _led(self) -> list[Replica]:
        return [replica for replica in self.node.replicas.values() if replica.status.is_leading]

    def _is_delivered(
        self, replica: Replica, position: int, is_locked: Callable[[int], bool]
    ) -> bool:
        if not replica.status.is_leading or is_locked(replica.table_id):
            return True
        for consumer in (self.feeder, self.region_sender):
            needed = consumer.needs_from(replica)
            if needed is not None and needed <= position:
                consumer.hurry(replica)
                return False
        return True

    def _is_trimmed(self, replica: Replica, position: int) -> bool:
        if not replica.status.is_leading or replica.feed.rules is None:
            return True
        try:
            is_changing, upto = self.trimmer.keep(replica)
        except LockedRecord:
            return True
        return not is_changing and replica.feed.trimmed >= min(upto, position)
