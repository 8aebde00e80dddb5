"""CreateTable with global indexes and streams: what comes of it. Refusals are in tests/conformance."""

import json

import pytest

from catalog.tables.table_descriptions import StreamSetting
from catalog.tables.table_requests import new_table, stream_label
from datamodel.api.shapes import decode_request
from datamodel.items.global_indexes import GlobalIndex

UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 6}
PROVISIONED = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS}


def keys(text):
    """`a b / c`: partition keys, then sort keys."""
    hashes, _, ranges = text.partition("/")
    return [{"AttributeName": name, "KeyType": "HASH"} for name in hashes.split()] + [
        {"AttributeName": name, "KeyType": "RANGE"} for name in ranges.split()
    ]


def index(name="idx", schema="a", projection="ALL", included=None, **members):
    projected = {"ProjectionType": projection} if projection else {}
    if included is not None:
        projected["NonKeyAttributes"] = included
    schema = keys(schema) if isinstance(schema, str) else schema
    return {"IndexName": name, "KeySchema": schema, "Projection": projected, **members}


def create(*indexes, names="pk a", schema="pk", **members):
    body = {
        "TableName": "orders",
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": "N" if name == "n" else "S"}
            for name in names.split()
        ],
        "KeySchema": keys(schema),
        "BillingMode": "PAY_PER_REQUEST",
        **members,
    }
    if indexes:
        body["GlobalSecondaryIndexes"] = list(indexes)
    request = decode_request("CreateTable", json.dumps(body).encode())
    return new_table(request, "orders", table_id=256, uuid="u-u", now_ms=1_767_225_600_123)


def test_indexes_are_numbered_in_their_order():
    table = create(
        index("one"),
        index("two", "n / a", "INCLUDE", ["x", "b"]),
        index("three", "a n / pk", "KEYS_ONLY"),
        names="pk a n",
    )
    warm = {"warm_read_units": 12_000, "warm_write_units": 4_000}
    assert table.global_indexes == (
        GlobalIndex("one", 1, (("a", "S"),), **warm),
        GlobalIndex("two", 2, (("n", "N"),), (("a", "S"),), "INCLUDE", ("x", "b"), **warm),
        GlobalIndex("three", 3, (("a", "S"), ("n", "N")), (("pk", "S"),), "KEYS_ONLY", **warm),
    )
    assert table.next_index_number == 4
    assert table.rules_version == 1


def test_four_attributes_of_each_kind():
    (made,) = create(index(schema="a b c d / e f g n"), names="pk a b c d e f g n").global_indexes
    assert made.key_names == tuple("abcdefgn")
    assert len(made.partition_keys) == len(made.sort_keys) == 4


def test_throughput_of_an_index():
    (made,) = create(index(ProvisionedThroughput=UNITS), **PROVISIONED).global_indexes
    assert (made.read_units, made.write_units) == (5, 6)
    assert (made.warm_read_units, made.warm_write_units) == (5, 6)
    (made,) = create(
        index(
            OnDemandThroughput={"MaxReadRequestUnits": 7},
            WarmThroughput={"WriteUnitsPerSecond": 5_000},
        )
    ).global_indexes
    assert (made.max_read_units, made.max_write_units) == (7, None)
    assert (made.warm_read_units, made.warm_write_units) == (12_000, 5_000)


def test_without_indexes_numbers_begin_with_one():
    assert create(names="pk").next_index_number == 1


def test_twenty_indexes_and_a_hundred_attributes():
    table = create(
        *(index(f"i-{n}", "a", "INCLUDE", [f"x{i}" for i in range(5)]) for n in range(20))
    )
    assert len(table.global_indexes) == 20


@pytest.mark.parametrize("view", ["NEW_IMAGE", "OLD_IMAGE", "NEW_AND_OLD_IMAGES", "KEYS_ONLY"])
def test_a_stream_is_labelled_with_the_time(view):
    stream = {"StreamEnabled": True, "StreamViewType": view}
    table = create(names="pk", StreamSpecification=stream)
    assert table.stream == StreamSetting("2026-01-01T00:00:00.123", view)
    assert table.last_stream_label == "2026-01-01T00:00:00.123"


def test_no_stream():
    table = create(names="pk", StreamSpecification={"StreamEnabled": False})
    assert (table.stream, table.last_stream_label) == (None, None)


@pytest.mark.parametrize(
    ("now_ms", "last", "label"),
    [
        (1_767_225_600_000, None, "2026-01-01T00:00:00.000"),
        (1_767_225_600_007, "2025-12-31T23:59:59.999", "2026-01-01T00:00:00.007"),
        (1_767_225_600_007, "2026-01-01T00:00:00.007", "2026-01-01T00:00:00.008"),
        (1_767_225_600_007, "2026-01-01T00:00:00.999", "2026-01-01T00:00:01.000"),
    ],
)
def test_labels_of_a_table_ascend(now_ms, last, label):
    assert stream_label(now_ms, last) == label
