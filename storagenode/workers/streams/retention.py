"""What the readers of streams need of a partition's feed: images by the stream's view, and for how long."""

from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

from proto.wire.feed_messages import TableRules
from storagenode.engines.engine import View
from storagenode.feed.consumers import Images, Kind
from storagenode.feed.records import read_feed
from storagenode.replicas.replica import Replica

RETENTION_S: Final = 86_400.0
"""Default time for which a stream's records can be read (the service: 24 hours)."""
LOOK_RECORDS_MAX: Final = 5_000
"""Maximum records that one search for the first record within the retention covers."""

_WITH_OLD = frozenset(("OLD_IMAGE", "NEW_AND_OLD_IMAGES"))
_WITH_NEW = frozenset(("NEW_IMAGE", "NEW_AND_OLD_IMAGES"))


class StreamRetention:
    """The consumer that stands for all readers of streams."""

    def __init__(
        self, engine: View, deletion_micros: Callable[[], int], retention_s: float = RETENTION_S
    ) -> None:
        """Create; it is to join the node's `consumers`.

        Args:
            engine: The store.
            deletion_micros: Unix microseconds; 0 while deletions are paused.
            retention_s: How long records are kept.
        """
        self._engine = engine
        self._deletion_micros = deletion_micros
        self._too_old = 0
        self._retention_us = int(retention_s * 1_000_000)
        # Each partition's oldest record that is not known to be too old, and its time (0: not known).
        self._oldest: WeakKeyDictionary[Replica, tuple[int, int]] = WeakKeyDictionary()

    @staticmethod
    def images(rules: TableRules) -> Images | None:
        """Return the images that the stream's view type needs."""
        if rules.stream is None:
            return None
        view = rules.stream.view
        return Images(
            Kind.ITEM_CHANGE,
            None if view in _WITH_OLD else frozenset(),
            None if view in _WITH_NEW else frozenset(),
        )

    def needs_from(self, replica: Replica) -> int | None:
        """The oldest record in a shard that is younger than the retention.

        Raises:
            EngineFailure, Corruption: The feed cannot be read.
        """
        feed = replica.feed
        if not feed.shards:
            return None
        too_old = max(self._deletion_micros() - self._retention_us, 0)
        if too_old < self._too_old:
            self._oldest.clear()  # what a later time has found too old is judged again
        self._too_old = too_old
        # Behind the first shard's beginning its readers come into it.
        first = max(feed.trimmed + 1, min(shard.first for shard in feed.shards))
        position, timestamp = self._oldest.get(replica, (0, 0))
        if position < first:
            position, timestamp = first, 0
        upto = min(replica.flushed_feed_position, position + LOOK_RECORDS_MAX - 1)
        if timestamp <= too_old and position <= upto:
            time_of = partial(self._timestamp, replica.group_id)
            position += bisect_right(range(position, upto + 1), too_old, key=time_of)
            timestamp = time_of(position) if position <= upto else 0
            self._oldest[replica] = position, timestamp
        return position

    def _timestamp(self, group: int, position: int) -> int:
        """When a record was written. Times never fall along a feed."""
        (record,) = read_feed(self._engine, group, position - 1, position)
        return record.timestamp

    def holds_until_ms(self, replica: Replica) -> int:
        """Unix milliseconds until which streams need the oldest record that a partition has, as `needs_from` has
        last found; 0 if they do not need it.
        """
        position, timestamp = self._oldest.get(replica, (0, 0))
        is_needed = timestamp and replica.feed.shards and position == replica.feed.trimmed + 1
        return (timestamp + self._retention_us) // 1000 if is_needed else 0

    def changed(self, replica: Replica) -> None:
        """Do nothing: readers wait at the replica itself, on followers too."""
