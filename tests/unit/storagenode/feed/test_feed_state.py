"""The feed's part of a partition's state: rules, shards, trimming; and its records as they are stored."""

import pytest
from msgspec import msgpack, structs

from datamodel.errors import Corruption
from datamodel.items.vectors import VectorSpec
from proto.wire.feed_messages import (
    BACKFILL_DONE,
    FeedRecord,
    GlobalIndexRule,
    StreamRule,
    StreamShard,
    TableRules,
)
from proto.wire.region_messages import RegionRule, SentTo
from storagenode.feed.feed_state import (
    FeedChange,
    FeedState,
    changed,
    compared,
    configured,
    divided,
    first_state,
    merged,
    rolled_over,
    trimmed_to,
)
from storagenode.feed.records import decode_feed_record, encode_feed_record

INDEX = GlobalIndexRule(1, "by-g", [("g", "S")])
ADDED = GlobalIndexRule(2, "late", [("h", "S")], is_added=True)
STREAM = StreamRule("2026-01-01T00:00:00.000", "NEW_AND_OLD_IMAGES")
OTHER = StreamRule("2026-02-01T00:00:00.000", "KEYS_ONLY")


def rules(version, *indexes, stream=None, expiry=None):
    return TableRules(version, ["pk"], list(indexes), stream, expiry)


def after(state, *args):
    change = configured(state, *args)
    return state if change is None else changed(state, change)


def test_a_new_partition_begins_with_its_tables_rules():
    state = first_state(rules(1, INDEX, stream=STREAM, expiry="e"), 5)
    assert state.shards == [StreamShard(STREAM.label, 1, opened_ms=5)]
    assert (state.expiry_generation, state.expiry_prepared) == (1, BACKFILL_DONE)


def test_only_newer_rules_count():
    state = first_state(rules(3, INDEX), 0)
    assert configured(state, rules(3), 10, 7) is None
    assert configured(state, rules(2), 10, 7) is None
    assert after(state, rules(4), 10, 7).rules == rules(4)


def test_an_added_index_begins_where_it_is_linked():
    state = after(first_state(rules(1, INDEX), 0), rules(2, INDEX, ADDED), 42, 0)
    assert state.base(2) == 42
    assert state.base(1) == 0
    later = after(state, rules(3, INDEX, ADDED, stream=STREAM), 60, 0)
    assert later.base(2) == 42
    assert after(later, rules(4, INDEX), 70, 0).bases == []


def test_streams_open_and_close_shards():
    state = after(first_state(rules(1), 0), rules(2, stream=STREAM), 10, 100)
    assert state.open_shards == [StreamShard(STREAM.label, 11, opened_ms=100)]
    state = after(state, rules(3), 25, 200)
    assert not state.open_shards
    assert state.shards == [StreamShard(STREAM.label, 11, 25, 100, 200)]
    state = after(state, rules(4, stream=OTHER), 25, 300)
    assert state.open_shards == [StreamShard(OTHER.label, 26, opened_ms=300)]
    assert state.shard(STREAM.label, 11) is not None
    assert state.shard(STREAM.label, 12) is None
    both = after(state, rules(5, stream=STREAM), 30, 400)
    assert [shard.last for shard in both.shards] == [25, 30, None]


@pytest.mark.parametrize(("ends_at", "firsts"), [(4, [1, 5]), (6, [1, 5, 7])])
def test_an_ended_stream_goes_on_in_a_child_of_its_last_shard_with_records(ends_at, firsts):
    state = first_state(rules(1, stream=STREAM), 0)
    state = after(changed(state, rolled_over(state, 7, 4, 100, 1)), rules(2), ends_at, 200)
    state = changed(state, configured(state, rules(3, stream=STREAM), ends_at, 300, group=7))
    assert [shard.first for shard in state.shards] == firsts
    *_, parent, child = state.shards
    assert (child.last, child.opened_ms, child.parent_group) == (None, 300, 7)
    assert (child.parent_first, child.parent_opened_ms) == (parent.first, parent.opened_ms)


def test_old_shards_roll_over():
    state = first_state(rules(1, stream=STREAM), 1000)
    assert rolled_over(state, 7, 0, 9000, 500) is None, "it has no records"
    assert rolled_over(state, 7, 4, 1400, 500) is None, "it is young"
    state = changed(state, rolled_over(state, 7, 4, 1500, 500))
    assert state.shards == [
        StreamShard(STREAM.label, 1, 4, 1000, 1500),
        StreamShard(
            STREAM.label, 5, opened_ms=1500, parent_group=7, parent_first=1, parent_opened_ms=1000
        ),
    ]
    assert rolled_over(first_state(rules(1), 0), 7, 4, 9000, 1) is None


def test_records_and_shards_go_together():
    state = after(first_state(rules(1, stream=STREAM), 0), rules(2), 10, 100)
    assert trimmed_to(state, 0, 150, 1000) is None
    some = changed(state, trimmed_to(state, 4, 150, 1000))
    assert (some.trimmed, len(some.shards)) == (4, 1)
    assert trimmed_to(some, 3, 150, 1000) is None, "never backwards"
    all_gone = changed(some, trimmed_to(some, 10, 200, 1000))
    assert len(all_gone.shards) == 1, "readable to its end for as long as it is kept"
    assert changed(all_gone, trimmed_to(all_gone, 10, 1200, 1000)).shards == []


def test_another_attribute_of_expiry_is_another_generation():
    state = after(first_state(rules(1, expiry="e"), 0), rules(2, expiry="f"), 9, 0)
    assert (state.expiry_generation, state.expiry_prepared) == (2, b"")
    state = after(state, rules(3), 9, 0)
    assert (state.expiry_generation, state.expiry_prepared) == (3, BACKFILL_DONE)


def test_changes_of_one_entry_come_together():
    first = FeedChange(trimmed=4)
    both = merged(first, FeedChange(shards=[], expiry_prepared=b"k"))
    assert both == FeedChange(trimmed=4, shards=[], expiry_prepared=b"k")
    assert merged(None, first) is first


def test_applying_a_change_again_changes_nothing():
    state = first_state(rules(1, stream=STREAM), 0)
    change = merged(configured(state, rules(2, INDEX), 9, 5), FeedChange(trimmed=3))
    once = changed(state, change)
    assert changed(once, change) == once


RECORD = FeedRecord(3, b"key", b'{"a":{"N":"1"}}', None, 77, 1, [2])


def test_records_are_read_as_they_were_written():
    assert decode_feed_record(encode_feed_record(RECORD)) == RECORD


def test_records_from_before_checksums_are_read():
    import msgspec

    old = msgspec.msgpack.encode([1, b"k", None, b"{}", 5])
    assert decode_feed_record(old) == FeedRecord(1, b"k", None, b"{}", 5)


@pytest.mark.parametrize("place", range(len(encode_feed_record(RECORD))))
def test_every_flipped_bit_of_a_record_is_noticed(place):
    data = bytearray(encode_feed_record(RECORD))
    data[place] ^= 1 << (place % 8)
    with pytest.raises(Corruption):
        decode_feed_record(bytes(data))


def test_a_state_goes_through_a_checkpoint():
    from storagenode.replicas.log_entries import decode_state, encode_state
    from tests.support.partition import fresh_state

    feed = after(first_state(rules(1, INDEX, stream=STREAM), 3), rules(2, ADDED), 9, 4)
    state = structs.replace(fresh_state(), feed=feed)
    assert decode_state(encode_state(state)).feed == feed


def test_without_an_archive_replicas_compare_what_those_of_older_releases_compare():
    """Else a scrub during a rolling upgrade would take a sound replica for damaged."""
    streamed = first_state(TableRules(2, ["pk"], stream=StreamRule("l", "KEYS_ONLY")), 5)
    assert msgpack.encode(compared(FeedState())).hex() == "99c000909000c401ff009090"
    assert msgpack.encode(compared(streamed)).hex() == (
        "99980291a2706b9092a16ca94b4559535f4f4e4c59c090c0c2009197a16c01c0050000009000c401ff009090"
    )
    archived = first_state(TableRules(2, ["pk"], archive="folder"), 5)
    assert msgpack.encode(compared(archived)).hex() == (
        "9a9a0291a2706b90c0c090c0c2a6666f6c646572c200909000c401ff00909098a6666f6c646572000000000090c2"
    )
    shared = first_state(TableRules(2, ["pk"], replication=RegionRule(1, ["r"])), 5)
    assert msgpack.encode(compared(shared)).hex() == (
        "99980291a2706b90c0c090930191a17200c200909000c401ff00909195a17200c401ff0000"
    )
    assert msgpack.decode(bytes.fromhex("95a17200c401ff0000"), type=SentTo) == shared.sent[0]
    copied = first_state(TableRules(2, ["pk"], is_copied=True), 5)
    assert msgpack.encode(compared(copied)).hex() == (
        "9a9c0291a2706b90c0c090c0c2a0c200c300909000c401ff009090c0"
    )
    vectors = first_state(
        TableRules(2, ["pk"], [structs.replace(INDEX, vector=VectorSpec("v", 2, "COSINE"))]), 5
    )
    assert msgpack.encode(compared(vectors)).hex() == (
        "99980291a2706b919701a462792d679192a167a15390c0c294a17602a6434f53494e4590c0c090c0c200909000c401ff009090"
    )
    indexed = msgpack.encode(compared(first_state(TableRules(2, ["pk"], [INDEX]), 5)))
    assert msgpack.encode([[1, "by-g", [("g", "S")], [], None, False]]) in indexed


def test_several_streams_have_shards_of_their_own_over_the_same_records():
    def recording(version, labels):
        return rules(version, stream=StreamRule(labels, "NEW_AND_OLD_IMAGES"))

    def spans(state):
        return [(s.label, s.first, s.last, s.parent_first) for s in state.shards]

    state = after(first_state(recording(1, "a"), 0), recording(2, "a b"), 10, 100)
    assert spans(state) == [("a", 1, None, 0), ("b", 11, None, 0)]
    # Only the shard with records ends at a split, and only the old one when it is time.
    lower, upper = divided(state, 7, 10, 200)
    assert spans(lower) == [("a", 1, 10, 0), ("b", 11, None, 0), ("a", 11, None, 1)]
    assert spans(upper) == [("a", 11, None, 1), ("b", 11, None, 0)]
    rolled = changed(state, rolled_over(state, 7, 20, 150, 100))
    assert spans(rolled) == [("a", 1, 20, 0), ("b", 11, None, 0), ("a", 21, None, 1)]
    assert spans(after(state, recording(3, "b"), 20, 200)) == [("a", 1, 20, 0), ("b", 11, None, 0)]
    # A stream that goes on after it had ended empty does not get two shards of one name.
    ended = after(state, recording(3, "a"), 10, 200)
    assert spans(after(ended, recording(4, "a b"), 10, 300)) == spans(state)


def test_what_an_older_release_has_stored_or_forgotten_is_not_known():
    stored = msgpack.decode(bytes.fromhex("9ac000909000c401ff009090c0"), type=FeedState)
    assert (stored.forgotten_us, stored.recoveries) == (None, 0)
    state = first_state(TableRules(1, ["pk"]), 5)
    found = [state.forgotten_us]
    for time_us in (7, 6, 0, 9):  # an older leader's entry has no time
        state = changed(state, FeedChange(forgotten=[b"k"], forgotten_us=time_us))
        found.append(state.forgotten_us)
    assert found == [0, 7, 7, None, 9]


def test_later_streams_and_both_parts_of_a_split_keep_the_count_of_recoveries():
    state = FeedState(forgotten_us=9, recoveries=2)
    state = changed(state, configured(state, TableRules(1, ["pk"], stream=STREAM), 3, 1000))
    for part in divided(state, 7, 5, 2000):
        assert (part.forgotten_us, part.recoveries) == (9, 2)
        assert {shard.recoveries for shard in part.shards} == {2}
