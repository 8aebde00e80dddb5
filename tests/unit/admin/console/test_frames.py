"""The arithmetic of heat maps."""

from itertools import pairwise

import pytest
from msgspec import Struct, msgpack

from admin.control.tables.heat_frames import (
    BANDS,
    Frame,
    HotKey,
    PartitionLoad,
    columns_of,
    decode_frame,
    frame_of,
    hottest_keys,
)
from admin.control.tables.key_shares import KeyShares
from catalog.rows import PartitionRow
from datamodel.items.key_encoding import encode_key, partition_bounds
from datamodel.items.shown_keys import position_of
from runtime.cluster.key_names import key_names
from tests.unit.admin.test_cluster_status import TABLE

NAMES = key_names(TABLE, 0)


def key_of(text):
    return encode_key(TABLE.table_id, TABLE.key_schema, {"pk": {"S": text}})


def partitions(bounds, **figures):
    rows = [
        PartitionRow(i, TABLE.table_id, *ends, 1, ()) for i, ends in enumerate(pairwise(bounds))
    ]
    return [PartitionLoad(row, **figures) for row in rows]


@pytest.mark.parametrize("count", [1, 3, 64, 1000])
def test_an_even_load_is_even_however_the_table_is_cut(count):
    found = partitions(partition_bounds(TABLE.table_id, count), reads=64 / count, writes=64 / count)
    assert frame_of(NAMES, found, {}, {}, 0, 10).bands == pytest.approx([4] * BANDS)


def test_a_hot_key_counts_in_its_own_band():
    key = key_of("x" * 200)
    found = partitions(partition_bounds(TABLE.table_id, 1), reads=128)
    shares = {0: KeyShares({key: 0.5}, {key: 0.5})}
    frame = frame_of(NAMES, found, shares, {key: {"pk": {"S": "x" * 200}}}, 0, 10)
    band = int(position_of(key) * BANDS)
    assert frame.bands == [65 if each == band else 1 for each in range(BANDS)]
    assert frame.keys == [HotKey((("pk", "x" * 120 + "…"),), band, 64)]


def test_a_partition_within_one_partition_key_keeps_its_load():
    key = key_of("a")
    frame = frame_of(NAMES, partitions([key + b"1", key + b"2"], reads=7), {}, {}, 0, 10)
    assert frame.bands[int(position_of(key) * BANDS)] == sum(frame.bands) == 7


def test_a_partition_key_whose_items_span_partitions_gets_the_load_of_all():
    key, (start, end) = key_of("a"), partition_bounds(TABLE.table_id, 1)
    found = partitions([start, key + b"2", key + b"3", end], reads=100)
    parts = ((b"1", 0.25), (b"2", 1.0), (b"3", 0.25))
    shares = {at: KeyShares({}, {key + sort: share}) for at, (sort, share) in enumerate(parts)}
    attributes = {each: {"pk": {"S": "a"}} for each in hottest_keys(found, shares)}
    frame, band = frame_of(NAMES, found, shares, attributes, 0, 10), int(position_of(key) * BANDS)
    assert frame.partition_keys == [HotKey((("pk", "a"),), band, 150)]
    assert frame.bands[band] == pytest.approx(150, rel=0.05)


def test_frames_of_version_1_open_and_its_readers_open_version_2():
    class Version1(Struct, array_like=True):
        start_s: int
        seconds: int
        bands: list[float]
        reads: float
        writes: float
        refused: float
        keys: list[HotKey]

    items = [HotKey((("pk", "a"), ("sk", sort)), 7, 2.0) for sort in "12"]
    old = Version1(60, 60, [1.0] * BANDS, 64.0, 0.0, 0.0, items)
    frame = decode_frame(msgpack.encode(old), TABLE, 0)
    assert (frame.keys, frame.partition_keys) == (items, [HotKey((("pk", "a"),), 7, 4.0)])
    assert msgpack.decode(msgpack.encode(frame), type=Version1) == old


def test_columns_are_means_over_their_time():
    def frame(start_s, seconds, load):
        return Frame(
            start_s, seconds, [load] * BANDS, load, 0, 0, [HotKey((("pk", "a"),), 0, load)]
        )

    def loads(*span):
        found = columns_of([frame(0, 60, 6), frame(120, 10, 12), frame(180, 10, 8)], *span)
        assert all(each.reads == each.bands[5] == each.keys[0].load for each in found)
        return {each.start_s: each.reads for each in found}

    assert loads(0, 200, 60) == {0: 6, 120: 2, 180: 4}
    assert loads(40, 130, 10) == {40: 6, 50: 6, 120: 12}
