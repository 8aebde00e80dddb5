"""Decides in which order a table's feeds and shards are read, also after `quorate recover` has lost some.

The functions are pure.
"""

from collections.abc import Iterable

from catalog.rows import PartitionRow
from proto.wire.feed_messages import FeedDescription, StreamShard


def nearest_ancestors(partitions: Iterable[PartitionRow]) -> dict[int, int]:
    """Return, by group, the partition that had each one's keys before it, among those that still exist.

    A split leaves the lower keys in the parent and gives the child a higher number. So the parent is the nearest
    partition with lower keys and a lower number. If a recovery has removed it, that is the grandparent, whereas
    `PartitionRow.parents` goes on naming the lost one.

    Args:
        partitions: All partitions of a table, in the order of their keys.
    """
    ancestors, candidates = {}, list[int]()
    for row in partitions:
        while candidates and candidates[-1] > row.group:
            candidates.pop()
        if row.parents and candidates:
            ancestors[row.group] = candidates[-1]
        candidates.append(row.group)
    return ancestors


def last_before_splits(feed: FeedDescription) -> int:
    """Return an upper bound for the positions of the records that a feed has from before its splits.

    A split closes the open shard, and so does `quorate recover`. So the bound is the end of the closed shards. It
    is below a child's split position only if the feed was set back to before that split, or belongs to the child's
    grandparent.
    """
    return next((shard.first - 1 for shard in feed.shards if shard.last is None), feed.position)


def shard_after_loss(feed: FeedDescription, first: int, opened_ms: int) -> StreamShard | None:
    """Return the shard to which a reader must go back if `quorate recover` has lost its own; otherwise None.

    The feed then uses the lost positions again. So only the times at which shards were opened distinguish the new
    ones from those that were already read.

    Args:
        feed: The feed as it is now.
        first: The first position of the reader's shard.
        opened_ms: When the reader's shard was opened; 0 if that is not known.
    """
    if not opened_ms or any((s.first, s.opened_ms) == (first, opened_ms) for s in feed.shards):
        return None
    kept = (s for s in feed.shards if s.last is None or s.last >= max(s.first, feed.oldest))
    return next((s for s in kept if s.first <= first and s.opened_ms > opened_ms), None)
