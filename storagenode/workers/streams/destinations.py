"""Keeps a partition's changes for streaming destinations that are away, for as long as the disk allows."""

from collections.abc import Callable

from proto.wire.feed_messages import TableRules
from storagenode.engines.engine import Engine, feed_key
from storagenode.feed.holds import crowds_disk
from storagenode.replicas.replica import Replica


class DestinationBacklogs:
    """The consumer that stands for all streaming destinations. Admins read the records and send them."""

    def __init__(self, engine: Engine, room_bytes: Callable[[], int | None]) -> None:
        """Create; `room_bytes` returns the disk's free space less its reserve, or None if that is not known."""
        self._engine, self._room_bytes = engine, room_bytes

    @staticmethod
    def images(_rules: TableRules) -> None:
        """Ask for nothing: a table with a destination has a stream of both images in its rules."""

    def needs_from(self, replica: Replica) -> int | None:
        """Return the position of the oldest record in a shard that some destination is not known to have.

        While the backlog crowds the disk it is None, so that only the stream's retention keeps records. The
        destinations count what they miss.
        """
        feed, group = replica.feed, replica.group_id
        if not feed.holders:
            return None
        after = max(replica.feed_holds.after(feed.holders), feed.trimmed)
        unsent = [s.first for s in feed.shards if s.last is None or s.last > after]
        if not unsent:
            return None
        first = max(after + 1, min(unsent))
        backlog_bytes = self._engine.approximate_size_bytes(
            feed_key(group, first), feed_key(group, replica.flushed_feed_position + 1)
        )
        return None if crowds_disk(self._engine, backlog_bytes, self._room_bytes()) else first

    def changed(self, replica: Replica) -> None:
        """Do nothing: readers wait at the replica itself."""
