"""Keys of a table with a secret: their bytes, their order and ranges, and what they keep to themselves."""

from base64 import b64encode
from bisect import bisect_right
from collections import Counter
from hashlib import blake2b, md5
from itertools import count, islice

import pytest
from hypothesis import given
from hypothesis import strategies as st

from datamodel.items.global_indexes import index_collection_range, index_entry_key, searched_range
from datamodel.items.key_encoding import (
    ITEMS_PART,
    KEYSPACE_SIZE,
    SIZE_PART,
    KeySchema,
    SortCondition,
    collection_range,
    collection_size_key,
    collection_start,
    encode_entry_key,
    encode_key,
    item_key_of_entry,
    part_of,
    partition_bounds,
    partition_prefix,
    table_range,
)

TABLE = 300
SECRET = bytes(range(32))
SCHEMA = KeySchema("pk", "B", "sk", "B", SECRET)
INDEX = [("g", "B")], [("h", "B")]


def b(raw):
    return {"B": b64encode(raw).decode()}


def key(partition, sort, schema=SCHEMA, table=TABLE):
    return encode_key(table, schema, {"pk": b(partition), "sk": b(sort)})


def entry(partition, sort, item_key, number=1):
    item = {"g": b(partition), "h": b(sort)}
    return index_entry_key(TABLE, number, *INDEX, item, item_key, secret=SECRET)


def digest(raw, index=0):
    return blake2b(index.to_bytes(2) + raw, key=SECRET, digest_size=16).digest()


def with_zeros(index, end=b""):
    """Values whose digests have a zero byte at the edges of both halves, or before a byte that means something."""
    places, followers = [0, 7, 8, 15], [b"\0\0", b"\0\x01", b"\0\x02", b"\0\x7f", b"\0\xff"]
    wanted = [lambda found, at=at: found[at] == 0 for at in places]
    wanted += [lambda found, pair=pair: pair in found[8:] for pair in followers]
    return [
        next(b"%d" % n for n in count() if fits(digest(b"%d" % n + end, index))) for fits in wanted
    ]


BINARIES = st.lists(st.sampled_from([0, 1, 2, 0x61, 0xFF]), min_size=1, max_size=4).map(bytes)
PARTITIONS = st.sampled_from(with_zeros(0)) | BINARIES
INDEX_PARTITIONS = st.sampled_from(with_zeros(1, b"\0\x01")) | BINARIES
CONDITIONS = {
    "=": bytes.__eq__,
    "<": bytes.__lt__,
    "<=": bytes.__le__,
    ">": bytes.__gt__,
    ">=": bytes.__ge__,
    "begins_with": bytes.startswith,
}


def test_stored_bytes_never_change():
    item_key = key(b"a\0b", b"s")
    assert item_key == bytes.fromhex(
        "000000000000012c 0000 a34e31fa195c6587628de5e647bb6549 0001 73"
    )
    assert item_key[KEYSPACE_SIZE:-3] == digest(b"a\0b")
    assert entry(b"g", b"h\0", item_key) == bytes.fromhex(
        "000000000000012c 0001 9c6b3d7e0545a9f882fc6bd8be0bc5da 0001 6800ff0001 a19d9de7cd5b9aa8334900d2ae0f849e"
    )
    # Both halves of this digest have a zero byte. Only the second is escaped.
    assert key(b"2879", b"s")[KEYSPACE_SIZE:] == bytes.fromhex(
        "e32200168475cbd0 a70c7600ff57bd46d0 0001 73"
    )


@given(PARTITIONS, BINARIES, PARTITIONS, BINARIES, st.sampled_from(list(CONDITIONS)))
def test_a_range_holds_exactly_the_items_that_meet_its_condition(
    asked, operand, partition, sort, op
):
    stored = key(partition, sort)
    assert stored == partition_prefix(TABLE, SECRET, partition) + sort
    start, end = collection_range(TABLE, SCHEMA, b(asked))
    assert (start <= stored < end) == (asked == partition)
    start, end = collection_range(TABLE, SCHEMA, b(partition), SortCondition(op, (b(operand),)))
    assert (start <= stored < end) == CONDITIONS[op](sort, operand)
    assert (stored < key(partition, operand)) == (sort < operand)
    assert table_range(TABLE)[0] <= start <= end <= table_range(TABLE)[1]


@given(PARTITIONS, BINARIES, BINARIES, st.integers(1, 5))
def test_the_parts_of_a_collection_are_found_behind_any_digest(partition, sort, value, number):
    item_key = key(partition, sort)
    local, size = encode_entry_key(item_key, number, b(value)), collection_size_key(item_key)
    assert item_key < local < size
    assert [part_of(each) for each in (item_key, local, size)] == [ITEMS_PART, number, SIZE_PART]
    assert item_key_of_entry(local) == item_key
    assert collection_start(size) == collection_range(TABLE, SCHEMA, b(partition))[0]
    start, end = collection_range(TABLE, SCHEMA, b(partition), part=number)
    assert start <= local < end


@given(
    INDEX_PARTITIONS,
    BINARIES,
    INDEX_PARTITIONS,
    BINARIES,
    BINARIES,
    st.sampled_from(list(CONDITIONS)),
)
def test_a_range_of_an_index_holds_exactly_its_entries(asked, operand, partition, sort, own, op):
    stored = entry(partition, sort, key(own, own))
    for ranged in (index_collection_range, searched_range):
        start, end = ranged(TABLE, 1, [b(asked)], secret=SECRET)
        assert (start <= stored < end) == (asked == partition)
    condition = SortCondition(op, (b(operand),))
    start, end = index_collection_range(TABLE, 1, [b(partition)], (), condition, secret=SECRET)
    assert (start <= stored < end) == CONDITIONS[op](sort, operand)


def test_items_with_equal_index_keys_have_entries_of_their_own():
    items = [key(partition, sort) for partition in (b"a", b"ab") for sort in (b"b", b"bb", b"\0")]
    assert len({entry(b"g", b"h", each) for each in items}) == len(items)


def test_a_key_shows_no_partition_key_nor_its_length_nor_that_two_are_equal():
    value = b"someone@example.com" * 50
    item_key = key(value, b"private")
    entries = [entry(value, b"h", item_key, number) for number in (1, 2)]
    for stored in (item_key, *entries):
        assert len(stored) < 60
        assert b"someone" not in stored
        assert md5(value, usedforsecurity=False).digest()[:8] not in stored
    assert b"private" not in entries[0]
    heads = [each[KEYSPACE_SIZE:][:8] for each in (item_key, *entries)]
    assert len({*heads, *(each[-8:] for each in entries)}) == 5
    assert SECRET.hex() not in repr(SCHEMA)
    assert repr(SECRET) not in repr(SCHEMA)


def test_tables_with_one_secret_have_equal_keys_behind_their_keyspaces():
    assert key(b"a", b"s")[KEYSPACE_SIZE:] == key(b"a", b"s", table=7)[KEYSPACE_SIZE:]


@pytest.mark.parametrize("aimed_at", [b"", bytes(32)], ids=["plain keys", "another secret"])
def test_keys_that_crowd_one_partition_elsewhere_are_spread(aimed_at):
    bounds, other = partition_bounds(TABLE, 4), KeySchema("pk", "B", "sk", "B", aimed_at)
    values = (b"%d" % n for n in count())
    crowded = islice((each for each in values if key(each, b"s", other) < bounds[1]), 1000)
    spread = Counter(bisect_right(bounds, key(each, b"s")) for each in crowded)
    assert len(spread) == 4
    assert max(spread.values()) < 300
