"""A filter on what a local index does not project neither returns nor reveals more than a policy allows."""

import pytest

from tests.local.permissions.harness import ROOT, TABLES, allow, denial, only, user

KEYS = {"pk": {"S": "p"}, "sk": {"S": "s"}, "n": {"S": "1"}}
ITEM = KEYS | {"shown": {"S": "yes"}, "secret": {"S": "hidden"}}
PROJECTIONS = {
    "keys": {"ProjectionType": "KEYS_ONLY"},
    "some": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["shown"]},
    "all": {"ProjectionType": "ALL"},
}
FILTERS = [
    {"FilterExpression": "attribute_not_exists(zz)"},
    {
        "FilterExpression": "#a0 = :s AND attribute_not_exists(#a1.#a2)",
        "ExpressionAttributeNames": {"#a0": "secret", "#a1": "zz", "#a2": "zz"},
        "ExpressionAttributeValues": {":s": {"S": "hidden"}},
    },
    {"legacy": {"secret": {"ComparisonOperator": "NOT_NULL"}}},
]


def selecting(*values):
    condition = {"StringEquals": {"dynamodb:Select": values}}
    return user(allow(resource=TABLES + "filtered/index/*", Condition=condition))


@pytest.fixture(scope="module")
def table(world):
    def key(sort):
        return [
            {"AttributeName": "pk", "KeyType": "HASH"},
            {"AttributeName": sort, "KeyType": "RANGE"},
        ]

    world.ok(
        "CreateTable",
        TableName="filtered",
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in KEYS],
        KeySchema=key("sk"),
        LocalSecondaryIndexes=[
            {"IndexName": name, "KeySchema": key("n"), "Projection": projection}
            for name, projection in PROJECTIONS.items()
        ],
    )
    world.ok("PutItem", TableName="filtered", Item=ITEM)
    return "filtered"


@pytest.fixture(params=["Query", "Scan"])
def read(request, world, table):
    def items(who, index, legacy=None, **members):
        """The items that a read returns; None if it is denied."""
        members |= {"TableName": table, "IndexName": index, f"{request.param}Filter": legacy}
        if request.param == "Query":
            condition = {"ComparisonOperator": "EQ", "AttributeValueList": [KEYS["pk"]]}
            members["KeyConditions"] = {"pk": condition}
        outcome = world.call(who, request.param, members)
        return None if denial(outcome) else outcome.members["Items"]

    return items


@pytest.mark.parametrize("item_filter", FILTERS)
def test_a_filter_does_not_change_which_attributes_come_back(read, item_filter):
    assert read(ROOT, "keys", **item_filter) == [KEYS]
    assert read(ROOT, "keys", Select="ALL_PROJECTED_ATTRIBUTES", **item_filter) == [KEYS]
    assert read(ROOT, "some", **item_filter) == [KEYS | {"shown": ITEM["shown"]}]
    assert read(ROOT, "keys", Select="ALL_ATTRIBUTES", **item_filter) == [ITEM]


@pytest.mark.parametrize("item_filter", FILTERS)
def test_a_user_who_is_confined_to_the_projection_cannot_probe_the_rest(read, item_filter):
    confined = selecting("ALL_PROJECTED_ATTRIBUTES", "COUNT")
    assert read(confined, "keys") == [KEYS]
    assert read(confined, "keys", FilterExpression="attribute_exists(sk)") == [KEYS]
    assert read(confined, "all", **item_filter) == [ITEM]
    assert read(confined, "keys", **item_filter) is None
    assert read(confined, "some", Select="COUNT", **item_filter) is None
    assert read(user(only("Attributes", *KEYS)), "keys", **item_filter) is None


@pytest.mark.parametrize("item_filter", FILTERS)
def test_a_user_who_may_fetch_attributes_may_filter_on_them(read, item_filter):
    by_name = selecting("ALL_PROJECTED_ATTRIBUTES", "SPECIFIC_ATTRIBUTES")
    assert read(by_name, "keys", **item_filter) == [KEYS]
    whole = selecting("ALL_ATTRIBUTES")
    assert read(whole, "keys", Select="ALL_ATTRIBUTES", **item_filter) == [ITEM]
