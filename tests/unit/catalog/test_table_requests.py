"""CreateTable: which descriptions come of requests. Refusals are in tests/conformance."""

import json

import pytest

from catalog.tables.table_descriptions import CREATE_PARTITIONS_MAX, initial_partitions
from catalog.tables.table_requests import new_table
from datamodel.api.shapes import decode_request
from datamodel.errors import ValidationError
from datamodel.items.key_encoding import KeySchema

PK = [{"AttributeName": "pk", "AttributeType": "S"}]
PK_SK = [*PK, {"AttributeName": "sk", "AttributeType": "N"}]
HASH = [{"AttributeName": "pk", "KeyType": "HASH"}]
HASH_RANGE = [*HASH, {"AttributeName": "sk", "KeyType": "RANGE"}]
UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 7}


def create(**members):
    body = {
        "TableName": "orders",
        "AttributeDefinitions": PK,
        "KeySchema": HASH,
        "BillingMode": "PAY_PER_REQUEST",
    }
    body |= members
    body = {name: value for name, value in body.items() if value is not None}
    request = decode_request("CreateTable", json.dumps(body).encode())
    return new_table(request, "orders", table_id=256, uuid="u-u", now_ms=1_000)


def test_an_on_demand_table():
    table = create()
    assert (table.name, table.table_id, table.uuid, table.status) == (
        "orders",
        256,
        "u-u",
        "CREATING",
    )
    assert table.key_schema == KeySchema("pk", "S")
    assert (table.billing_mode, table.read_units, table.write_units) == ("PAY_PER_REQUEST", 0, 0)
    assert table.on_demand_since_ms == table.created_ms == 1_000
    assert (table.warm_read_units, table.warm_write_units) == (12_000, 4_000)
    assert initial_partitions(table) == 1
    assert not table.deletion_protection
    assert table.table_class is None


@pytest.mark.parametrize("mode", [None, "PROVISIONED"])
def test_a_provisioned_table_with_a_sort_key(mode):
    table = create(
        BillingMode=mode,
        ProvisionedThroughput=UNITS,
        AttributeDefinitions=list(reversed(PK_SK)),
        KeySchema=HASH_RANGE,
        TableClass="STANDARD_INFREQUENT_ACCESS",
        DeletionProtectionEnabled=True,
        Tags=[{"Key": "b", "Value": "2"}, {"Key": "a", "Value": ""}],
        StreamSpecification={"StreamEnabled": False},
        SSESpecification={"Enabled": False},
    )
    assert table.key_schema == KeySchema("pk", "S", "sk", "N")
    assert table.attribute_definitions == (("sk", "N"), ("pk", "S")), "as they were sent"
    assert (table.billing_mode, table.read_units, table.write_units) == ("PROVISIONED", 5, 7)
    assert (table.warm_read_units, table.warm_write_units) == (5, 7)
    assert table.on_demand_since_ms is None
    assert table.table_class == "STANDARD_INFREQUENT_ACCESS"
    assert table.deletion_protection
    assert table.tags == (("a", ""), ("b", "2"))


@pytest.mark.parametrize(
    ("members", "partitions"),
    [
        ({}, 1),
        ({"WarmThroughput": {"ReadUnitsPerSecond": 12_001}}, 5),
        ({"WarmThroughput": {"WriteUnitsPerSecond": 8_000}}, 8),
        ({"WarmThroughput": {}}, 1),
        ({"WarmThroughput": {"ReadUnitsPerSecond": 12_000, "WriteUnitsPerSecond": 4_000}}, 4),
        ({"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS}, 1),
        (
            {
                "BillingMode": "PROVISIONED",
                "ProvisionedThroughput": {"ReadCapacityUnits": 3_001, "WriteCapacityUnits": 1},
            },
            2,
        ),
        (
            {
                "BillingMode": "PROVISIONED",
                "ProvisionedThroughput": UNITS,
                "WarmThroughput": {"WriteUnitsPerSecond": 2_500},
            },
            3,
        ),
        ({"WarmThroughput": {"WriteUnitsPerSecond": 10**9}}, CREATE_PARTITIONS_MAX),
        ({"Tags": [{"Key": "quorate:partitions", "Value": "16"}]}, 16),
        (
            {
                "Tags": [{"Key": "quorate:partitions", "Value": "2"}],
                "WarmThroughput": {"WriteUnitsPerSecond": 9_000},
            },
            2,
        ),
    ],
)
def test_how_many_partitions_a_table_starts_with(members, partitions):
    assert initial_partitions(create(**members)) == partitions


INDEX = {"IndexName": "idx", "KeySchema": HASH_RANGE, "Projection": {"ProjectionType": "ALL"}}


@pytest.mark.parametrize(
    ("members", "first"),
    [
        ({"BillingMode": None, "KeySchema": HASH_RANGE}, "ReadCapacityUnits and"),
        ({"KeySchema": HASH_RANGE, "GlobalSecondaryIndexes": [INDEX]}, "Some index key"),
        ({"AttributeDefinitions": PK_SK, "Tags": [{"Key": "aws:", "Value": ""}]}, "Tag Key"),
    ],
)
def test_which_of_several_faults_is_told(members, first):
    with pytest.raises(ValidationError, match=first):
        create(**members)


def test_limits_on_demand():
    table = create(OnDemandThroughput={"MaxReadRequestUnits": 100})
    assert (table.max_read_units, table.max_write_units) == (100, None)
    assert create(OnDemandThroughput={}).max_read_units is None
