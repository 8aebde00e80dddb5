"""Sentences that say which items and seconds an archive lacks. Pure."""

from datamodel.formatting import iso_time_ms
from datamodel.items.key_encoding import HASH_SIZE, KEYSPACE_SIZE, hash_share
from runtime.archive.formats import PartEntry


def shown_time(time_us: int) -> str:
    """A time as ISO 8601, to the millisecond."""
    return iso_time_ms(time_us // 1000)


def lost_changes(start: bytes, end: bytes, first_us: int, last_us: int, reason: str) -> str:
    """Describe lost changes to the items in [start, end), which may therefore show an older state."""
    times = f"from {shown_time(first_us)} to {shown_time(last_us)}"
    return f"changes {times} to {_items(start, end)}: {reason}"


def lost_base(start: bytes, end: bytes, reason: str) -> str:
    """Describe the loss of all items in [start, end)."""
    return f"{_items(start, end)}: {reason}"


def lost_part(part: PartEntry, reason: str) -> str:
    """Describe the loss of a part's items, except those that were written again."""
    hashes = f"from {_hash(part.first)} to {_hash(part.last)}"
    return f"up to {part.item_count} items whose partition keys hash {hashes}: {reason}"


def _items(start: bytes, end: bytes) -> str:
    share = hash_share(start, end)
    if share == 1:
        return "all items"
    last = _hash(end) if end.startswith(start[:KEYSPACE_SIZE]) else "f" * 2 * HASH_SIZE
    return (
        f"items whose partition keys hash from {_hash(start)} to {last} ({share:.1%} of the table)"
    )


def _hash(key: bytes) -> str:
    return key[KEYSPACE_SIZE : KEYSPACE_SIZE + HASH_SIZE].ljust(HASH_SIZE, b"\0").hex()
