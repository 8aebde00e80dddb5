"""Feed records have their items' sizes, except where a replica of release 1.0.0rc1 could store other bytes."""

import msgspec
import pytest

from catalog.rows import StreamRow
from datamodel.items.items import encode_item, item_size
from datamodel.items.key_encoding import KeySchema, encode_key
from datamodel.items.stored_items import open_feed_record
from proto.wire.feed_messages import FeedRecord, GlobalIndexRule, StreamRule, TableRules
from proto.wire.messages import DELETE, PUT, Action
from runtime.streams.stream_records import fitting_records, stream_record
from storagenode.feed.change_cache import writes_of
from storagenode.feed.recording import Recorder
from storagenode.feed.records import decode_feed_record, encode_feed_record
from storagenode.replicas.evaluation import evaluate
from storagenode.replicas.log_entries import (
    DIGESTS_VERSION,
    ENTRY_VERSION,
    Entry,
    WriteOutcome,
    decode_entry,
    encode_entry,
    feed_records,
    version_for,
)
from tests.support.partition import recording

# Written by release 1.0.0rc1: an entry with three changes, and the records that it stores for them.
_CHANGE = (
    "99c40269649193c4016bc4107b2261223a7b2253223a227979227d7d0390909196"
    "00c40f7b2261223a7b2253223a2278227d7dc09101c2"
)
OLD_ENTRY = (
    f"9e010501030393{_CHANGE}c29000c000{_CHANGE}c39000c000{_CHANGE}c29000c00490c2c0c0c0c2c2c0"
)
_FIELDS = "c4016bc40f7b2261223a7b2253223a2278227d7dc4107b2261223a7b2253223a227979227d7d05009101c2"
OLD_RECORDS = [
    f"01adffa0559801{_FIELDS}",
    f"0100069c8c9a02{_FIELDS}00c3",
    f"016ca4f28d9a03{_FIELDS}04c2",
]

SCHEMA = KeySchema("pk", "S")
OLD = {"pk": {"S": "a"}, "g": {"S": "é"}, "m": {"M": {"g": {"N": "12.5"}}}}
NEW = {"pk": {"S": "a"}, "g": {"S": "h"}, "l": {"L": [{"B": "AAE="}]}}
KEY = encode_key(300, SCHEMA, OLD)
INDEX = GlobalIndexRule(1, "all", [("g", "S")], [])
CHANGES = [(None, NEW), (OLD, NEW), (OLD, None)]


def test_an_entry_of_1_0_0rc1_is_stored_with_the_bytes_of_that_release():
    records = feed_records(decode_entry(bytes.fromhex(OLD_ENTRY)), 0)
    assert [encode_feed_record(each).hex() for each in records] == OLD_RECORDS


def test_records_of_1_0_0rc1_are_read_without_sizes():
    fields = (b"k", b'{"a":{"S":"x"}}', b'{"a":{"S":"yy"}}', 5, 0, [1])
    assert [decode_feed_record(bytes.fromhex(each)) for each in OLD_RECORDS] == [
        FeedRecord(1, *fields),
        FeedRecord(2, *fields, has_undo=True),
        FeedRecord(3, *fields, decided_us=4),
    ]


def stored(old, new, view="NEW_AND_OLD_IMAGES", *, has_digests):
    """Return the version that the rules need, and what a follower stores of the change."""
    rules = TableRules(1, ["pk"], [INDEX], StreamRule("label", view), has_digests=has_digests)
    action = (
        Action(PUT, KEY, encode_item(new), item_size(new)) if new else Action(DELETE, KEY, b"{}")
    )
    items = {KEY: (encode_item(old), item_size(old))} if old else {}
    effect = evaluate([action], items.get, recorder=Recorder(rules, recording().images(rules)))
    outcome = WriteOutcome(b"id", effect.mutations, [], changes=effect.changes)
    (record,) = feed_records(decode_entry(encode_entry(Entry(1, 5, 1, 1, 1, [outcome]))), 0)
    return version_for(rules, ENTRY_VERSION), encode_feed_record(record)


@pytest.mark.parametrize(("old", "new"), CHANGES)
def test_only_a_partition_that_1_0_0rc1_cannot_hold_stores_sizes(old, new):
    version, data = stored(old, new, has_digests=False)
    assert (version, len(msgspec.msgpack.decode(open_feed_record(data)))) == (ENTRY_VERSION, 8)
    version, data = stored(old, new, has_digests=True)
    record = decode_feed_record(data)
    assert version == DIGESTS_VERSION
    assert (record.old_size, record.new_size) == (item_size(old or {}), item_size(new or {}))


@pytest.mark.parametrize("view", ["KEYS_ONLY", "NEW_IMAGE", "OLD_IMAGE", "NEW_AND_OLD_IMAGES"])
@pytest.mark.parametrize(("old", "new"), CHANGES)
def test_streams_and_indexes_get_the_same_with_and_without_sizes(old, new, view):
    stream = StreamRow(300, "label", "t", view, SCHEMA, "ENABLED", 5)
    bare, sized = (
        decode_feed_record(stored(old, new, view, has_digests=each)[1]) for each in (False, True)
    )
    expected = stream_record(bare, 7, 0, stream, "here")
    images = [expected["dynamodb"].get(name, {}) for name in ("Keys", "NewImage", "OldImage")]
    assert expected["dynamodb"]["SizeBytes"] == sum(map(item_size, images))
    assert stream_record(sized, 7, 0, stream, "here") == expected
    shown = list(fitting_records([bare, sized], 7, 0, stream, "here"))
    assert msgspec.json.encode(shown) == msgspec.json.encode([expected] * 2)
    actions, measured = (
        [each for each, _ in writes_of(record, [INDEX])[1]] for record in (sized, bare)
    )
    assert actions == measured
    assert [each.size for each in actions if each.kind == PUT] == ([item_size(new)] if new else [])
