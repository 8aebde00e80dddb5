"""CreateTable with local indexes: what comes of it. Refusals are in tests/conformance."""

import json

import pytest

from catalog.tables.table_requests import new_table
from datamodel.api.shapes import decode_request
from datamodel.errors import ValidationError
from datamodel.items.local_indexes import LocalIndex


def keys(*names):
    return [
        {"AttributeName": name, "KeyType": kind}
        for name, kind in zip(names, ("HASH", "RANGE", "RANGE"), strict=False)
    ]


def index(name="idx", schema=("pk", "n"), projection="ALL", **more):
    return {
        "IndexName": name,
        "KeySchema": keys(*schema) if isinstance(schema, tuple) else schema,
        "Projection": {"ProjectionType": projection, **more} if projection else more,
    }


def create(*indexes, names="pk sk n", schema=("pk", "sk"), **members):
    body = {
        "TableName": "orders",
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": "N" if name == "n" else "S"}
            for name in names.split()
        ],
        "KeySchema": keys(*schema),
        "BillingMode": "PAY_PER_REQUEST",
        "LocalSecondaryIndexes": list(indexes),
        **members,
    }
    request = decode_request("CreateTable", json.dumps(body).encode())
    return new_table(request, "orders", table_id=256, uuid="u-u", now_ms=1_000)


def test_local_indexes_of_all_projections():
    table = create(
        index("one"),
        index("two", ("pk", "x"), "INCLUDE", NonKeyAttributes=["b", "a"]),
        index("three", ("pk", "sk"), "KEYS_ONLY"),
        names="pk sk n x",
    )
    assert table.local_indexes == (
        LocalIndex("one", "n", "N", "ALL"),
        LocalIndex("two", "x", "S", "INCLUDE", ("b", "a")),
        LocalIndex("three", "sk", "S", "KEYS_ONLY"),
    )


def test_five_indexes_with_twenty_attributes_each():
    table = create(
        *(
            index(f"i-{i}", projection="INCLUDE", NonKeyAttributes=[f"{i}-{n}" for n in range(20)])
            for i in range(5)
        )
    )
    assert sum(len(index.non_key_attributes) for index in table.local_indexes) == 100


def test_an_index_key_schema_of_three_elements():
    with pytest.raises(ValidationError) as caught:
        create(index(schema=("pk", "n", "sk")))
    assert caught.value.message.endswith(
        "at 'localSecondaryIndexes.1.member.keySchema' failed to satisfy constraint: Member must have "
        "length less than or equal to 2"
    )
