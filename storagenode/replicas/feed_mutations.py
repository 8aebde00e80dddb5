"""The engine mutations that record a log entry's changes: feed records and expiry entries (pure)."""

from storagenode.engines.engine import Mutation, expiry_key, feed_key
from storagenode.feed.feed_state import FeedState, with_hidden
from storagenode.feed.records import encode_feed_record
from storagenode.replicas.log_entries import Entry, WriteOutcome, feed_records


def recorded_changes(
    group: int, feed: FeedState, entry: Entry, count: int, kept: int
) -> tuple[FeedState, list[Mutation]]:
    """Return the feed's state after the entry's `count` feed records, and their mutations.

    With `kept`, only that many newest records stay.
    """
    mutations: list[Mutation] = []
    for record in feed_records(entry, entry.feed_position - count):
        position = record.position
        mutations.append((feed_key(group, position), encode_feed_record(record)))
        if kept and position > kept:
            mutations.append((feed_key(group, position - kept), None))
        if record.is_same and feed.shards:
            feed = with_hidden(feed, position, position)
    return feed, mutations


def trimmed(group: int, before: int, after: int) -> list[Mutation]:
    """Return the deletions of the feed records after `before`, up to `after`."""
    return [(feed_key(group, position), None) for position in range(before + 1, after + 1)]


def lowest(mutations: list[Mutation], key: bytes) -> bytes:
    """The smallest key that the mutations write, or `key` if that is smaller."""
    return min([key, *(each for each, value in mutations if value is not None)])


def noted_expiries(group: int, generation: int, outcome: WriteOutcome) -> list[Mutation]:
    """Return the mutations that note when the items changed by a write expire."""
    mutations: list[Mutation] = []
    for key, before, after in outcome.expiries:
        if before:
            mutations.append((expiry_key(group, generation, before, key), None))
        if after:
            mutations.append((expiry_key(group, generation, after, key), b""))
    return mutations
