"""Counts the changes that a trigger has not read, also those that the feed has dropped. Pure.

A trigger's changes are delivered, filtered, given up or waiting. Readers count the first three as they happen. The
rest follows from positions, less the records that streams do not show.
"""

from collections.abc import Iterable
from typing import NamedTuple

from proto.wire.feed_messages import FeedDescription
from runtime.triggers.store import Checkpoint


def changes_between(after: int, last: int, hidden: Iterable[tuple[int, int]]) -> int:
    """Return how many records after one position, up to another, are changes. `hidden` has the runs of others."""
    others = sum(max(min(end, last) - max(first - 1, after), 0) for first, end in hidden)
    return max(last - after, 0) - others


def shown_range(after: int, last: int, hidden: Iterable[tuple[int, int]]) -> range:
    """Return the positions after one, up to another, without hidden records at either end."""
    for first, end in hidden:
        if first <= after + 1 <= end:
            after = end
        elif first <= last <= end:
            last = first - 1
    return range(after + 1, last + 1)


def final_position(feed: FeedDescription) -> int | None:
    """Return the last position of the streams in a description; None if one is open, or none is known."""
    lasts = [shard.last for shard in feed.shards] or [last for _, last in feed.ends]
    return None if None in lasts else max((each or 0 for each in lasts), default=None)


class Unread(NamedTuple):
    """The changes of a partition that are neither done with nor in a lane.

    Attributes:
        after: They all lie after this position.
        counted_to: An earlier reader has read up to here, and is done with some changes after `after`.
        counted: How many it has left up to there.
    """

    after: int
    counted_to: int = 0
    counted: int = 0

    @classmethod
    def of(cls, checkpoint: Checkpoint) -> "Unread":
        """Return what a reader would have to read from a checkpoint on."""
        return cls(checkpoint.position, checkpoint.read, checkpoint.pending)

    def up_to(self, last: int, hidden: Iterable[tuple[int, int]]) -> int:
        """Return how many there are up to a position. Before `counted_to`, that is a lower bound."""
        if self.counted_to <= self.after or last <= self.after:
            return changes_between(self.after, last, hidden)
        if last < self.counted_to:
            return max(self.counted - changes_between(last, self.counted_to, hidden), 0)
        return self.counted + changes_between(self.counted_to, last, hidden)

    def dropped_and_kept(self, feed: FeedDescription) -> tuple[int, int]:
        """Return how many of them the feed has dropped, and how many it still has."""
        last = (
            feed.position if feed.shards and feed.shards[-1].last is None else final_position(feed)
        )
        last = max(last or 0, self.counted_to)
        dropped = self.up_to(min(feed.oldest - 1, last), feed.hidden)
        return dropped, self.up_to(last, feed.hidden) - dropped
