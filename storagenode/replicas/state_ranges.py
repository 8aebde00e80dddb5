"""Which parts of the engine hold a replica's state, and the check of what is found there."""

from datamodel.errors import Corruption
from datamodel.items.stored_items import check_record, open_feed_record
from storagenode.encryption.cipher import RECORD_KINDS, TABLE_MARK, check_table_value
from storagenode.engines.engine import (
    DATA,
    EXPIRY,
    GENERATIONS_MAX,
    TOKENS,
    TOMBSTONES,
    Range,
    View,
    data_range,
    expiry_range,
    feed_range,
    token_generations,
    token_range,
    tombstone_range,
)
from storagenode.replicas.log_entries import ReplicaState
from storagenode.replicas.versions import tombstone_version
from storagenode.transactions.transaction_state import token_digest


def state_ranges(group: int, state: ReplicaState) -> list[Range]:
    """Return the key ranges of a replica's records, in order: items, expiries, feed, tombstones, tokens."""
    if state.feed.is_emptied:
        return [feed_range(group)]
    generation, tokens = state.feed.expiry_generation, state.transactions.generation
    return [
        data_range(state.start, state.end),
        expiry_range(group, generation, generation + 1),
        feed_range(group),
        tombstone_range(state.start, state.end),
        *(token_range(g, state.start, state.end) for g in range(max(tokens - 1, 0), tokens + 1)),
    ]


def all_ranges(view: View, group: int, start: bytes, end: bytes) -> list[Range]:
    """The ranges of whatever a replica may have left behind."""
    return [
        data_range(start, end),
        expiry_range(group, 0, GENERATIONS_MAX),
        feed_range(group),
        tombstone_range(start, end),
        *(token_range(each, start, end) for each in token_generations(view)),
    ]


def future_ranges(group: int, start: bytes, end: bytes) -> list[Range]:
    """Return ranges around all that a replica may write from now on, in order. They have all partitions' tokens."""
    return [
        data_range(start, end),
        expiry_range(group, 0, GENERATIONS_MAX),
        feed_range(group),
        tombstone_range(start, end),
        (TOKENS, token_range(GENERATIONS_MAX, start, end)[1]),
    ]


def check_state_record(key: bytes, value: bytes) -> None:
    """Verify a record of one of these ranges against its own checksum.

    Raises:
        Corruption: It is damaged.
    """
    if value.startswith(TABLE_MARK) and key[0] in RECORD_KINDS:
        check_table_value(key, value)
    elif key.startswith(DATA):
        check_record(value, "item")
    elif key.startswith(TOKENS):
        token_digest(value)
    elif key.startswith(TOMBSTONES):
        tombstone_version(value)
    elif not key.startswith(EXPIRY):
        open_feed_record(value)
    elif value:
        raise Corruption("time of expiry", "no value", f"{len(value)} bytes")
