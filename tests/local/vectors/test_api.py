"""Vector indexes through boto3."""

from contextlib import closing

import pytest

from datamodel.api.shapes import decode_request
from datamodel.errors import SerializationError, ValidationError
from quorate.testing import local
from tests.support.triggers import refusal
from tests.support.vectors import (
    addition,
    definitions,
    index,
    item,
    keys,
    numbers,
    scores,
    search,
    table,
)
from tests.support.waiting import wait_until

SHOP = index(function="COSINE", shop="HASH", kind="INLINE_FILTER")
PROVISIONED = {
    "BillingMode": "PROVISIONED",
    "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1},
}
HERE = {"shop": "s"}


@pytest.fixture(scope="module")
def server():
    with local() as database:
        yield database


@pytest.fixture
def client(server):
    with closing(server.client(retries=0)) as made:
        yield made
    server.reset()


def put(client, *items):
    for each in items:
        client.put_item(TableName="items", Item=each)


def described(client):
    return client.describe_table(TableName="items")["Table"]


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        ("COSINE", [("far", 0), ("same", 0), ("back", 2)]),
        ("EUCLIDEAN", [("same", 0), ("back", 3), ("far", 9)]),
        ("DOT_PRODUCT", [("far", 10), ("same", 1), ("back", -2)]),
    ],
)
def test_scores_and_their_order(client, function, expected):
    client.create_table(**table(index(function=function)))
    assert scores(client.search_vectors(**search([1, 0]))) == []
    put(client, item("same", [1, 0]), item("back", [-2, 0]), item("far", [10, 0]), item("none"))
    assert scores(client.search_vectors(**search([1, 0]))) == expected
    assert scores(client.search_vectors(**search([1, 0], TopK=1))) == expected[:1]


def test_a_zero_vector_is_stored_and_is_equally_near_to_all_under_cosine(client):
    client.create_table(**table(index(function="COSINE")))
    put(client, item("a", [-1, 0]), item("b", [1, 1]), item("c", [1, 0]))
    assert keys(client.search_vectors(**search([1, 0]))) == ["c", "b", "a"]
    put(client, zero := item("c", [0, 0]), item("tiny", [0, "-1e-60"]))
    assert client.get_item(TableName="items", Key=item("c"), ConsistentRead=True)["Item"] == zero
    assert keys(client.search_vectors(**search([1, 0]))) == ["b", "a"]
    assert sorted(scores(client.search_vectors(**search([0, 0])))) == [("a", 1), ("b", 1)]


@pytest.mark.parametrize(("function", "sign"), [("EUCLIDEAN", 1), ("DOT_PRODUCT", -1)])
def test_scores_stay_within_32_bit_floats(client, function, sign):
    client.create_table(**table(index(function=function)))
    put(client, item("a", ["3e38", 0]))
    largest = (2 - 2**-23) * 2**127
    assert scores(client.search_vectors(**search(["-3e38", 0]))) == [("a", sign * largest)]


def test_a_search_sees_each_change_of_its_hash_value_and_filter(client):
    def found(**where):
        return keys(client.search_vectors(**search([1, 0], where)))

    client.create_table(**table(SHOP))
    put(
        client,
        item("a", [1, 0], shop="s", kind="k"),
        item("b", [1, 1], shop="s"),
        item("c", [1, 0]),
    )
    assert (found(shop="s"), found(shop="s", kind="k"), found(shop="t")) == (["a", "b"], ["a"], [])
    put(client, item("a", [1, 0], shop="t", kind="k"), item("b", [1, 1], shop="s", kind="k"))
    assert (found(shop="s", kind="k"), found(shop="t")) == (["b"], ["a"])
    client.update_item(TableName="items", Key=item("a"), UpdateExpression="REMOVE v")
    client.transact_write_items(
        TransactItems=[{"Delete": {"TableName": "items", "Key": item("b")}}]
    )
    assert found(shop="s") == found(shop="t") == []


def test_projections(client):
    def shown(**more):
        return client.search_vectors(**search([0, 0], **more))["SearchResults"][0]["Item"]

    client.create_table(
        **table(index(), index("keys", projection="KEYS_ONLY", kind="INLINE_FILTER"))
    )
    put(client, whole := item("a", ["0.1", "16777217"], kind="k", text="t"))
    assert shown() == item("a", kind="k", text="t")
    assert shown(IndexName="keys") == item("a", kind="k")
    named = {"ProjectionExpression": "pk, v, #t", "ExpressionAttributeNames": {"#t": "text"}}
    assert shown(IndexName="keys", **named) == item("a", ["0.1", "16777216.0"])
    assert client.get_item(TableName="items", Key=item("a"))["Item"] == whole


def test_consumed_capacity_counts_four_bytes_for_a_dimension(client):
    def consumed(show, one):
        return client.put_item(TableName="items", Item=one, ReturnConsumedCapacity=show)[
            "ConsumedCapacity"
        ]

    client.create_table(**table(index(dimensions=400, projection="KEYS_ONLY")))
    vector, total = [0.123456789012] * 400, {"TableName": "items", "CapacityUnits": 2}
    parts = total | {"Table": {"CapacityUnits": 2}}
    assert consumed("INDEXES", item("a", vector)) == parts | {
        "VectorIndexes": {"near": {"VectorWriteRequestBytes": 1604}}
    }
    assert consumed("INDEXES", item("a", vector, other="x")) == parts
    assert consumed("TOTAL", item("b", vector)) == total
    answer = client.search_vectors(**search(vector, ReturnConsumedCapacity="TOTAL"))
    assert answer["ConsumedCapacity"] == {"VectorSearchRequestBytes": 3200}


def test_an_index_is_added_filled_described_and_deleted(client):
    client.create_table(**table())
    put(
        client,
        item("a", [1, 0], **HERE),
        item("long", [1, 2, 3], **HERE),
        item("zero", [0, 0], **HERE),
    )
    (made,) = client.update_table(**addition(SHOP))["TableDescription"]["VectorIndexes"]
    assert (made["IndexStatus"], made["Backfilling"]) == ("CREATING", False)
    wait_until(
        lambda: described(client)["VectorIndexes"][0]["IndexStatus"] == "ACTIVE", 30, "the index"
    )
    whole = described(client)
    assert "GlobalSecondaryIndexes" not in whole
    assert whole["VectorIndexes"][0].items() >= SHOP.items()
    assert whole["VectorIndexes"][0]["IndexArn"] == f"{whole['TableArn']}/index/near"
    client.update_item(TableName="items", Key=item("long"), UpdateExpression="SET copied = shop")
    assert keys(client.search_vectors(**search([1, 0], HERE))) == ["a"]
    assert "already exists" in refusal(client.update_table, **addition(SHOP))
    assert "same dimensions" in refusal(
        client.update_table, **addition(index("more", dimensions=3))
    )
    assert "Tables with vector indexes must be in PAY_PER_REQUEST mode" in refusal(
        client.update_table, TableName="items", **PROVISIONED
    )
    deletion = [{"Delete": {"IndexName": "near"}}]
    assert "Only one vector index action" in refusal(
        client.update_table,
        TableName="items",
        VectorIndexUpdates=[deletion[0] | {"Create": index("more")}],
    )
    assert "ResourceNotFound" in refusal(
        client.update_table, TableName="items", GlobalSecondaryIndexUpdates=deletion
    )
    client.update_table(TableName="items", VectorIndexUpdates=deletion)
    wait_until(lambda: "VectorIndexes" not in described(client), 30, "the deletion")
    assert described(client)["AttributeDefinitions"] == definitions()
    put(client, item("long", [1, 2, 3]))


def test_refused_tables(client):
    for request, text in [
        (
            table(index(), **PROVISIONED),
            "Vector indexes are only supported for PAY_PER_REQUEST tables",
        ),
        (
            table(index(dimensions=4097)),
            "Number of dimensions must be between 1 and 4096 inclusive.",
        ),
        (
            table(*(index(f"near{n}") for n in range(6))),
            "VectorIndex count exceeds the per-table limit of 5",
        ),
        (table(index(), index()), "Duplicate index name: near"),
        (table(index(a="HASH", b="HASH")), "HASH count less than or equal to 1"),
        (table(index(**{f"f{n}": "INLINE_FILTER" for n in range(19)})), "less than or equal to 18"),
        (table(index(v="HASH")), "when used as a VectorAttribute."),
        (
            table(SHOP, AttributeDefinitions=definitions()),
            "is not defined in attribute definitions",
        ),
        (table(VectorIndexes=[]), "List of VectorIndexes is empty"),
    ]:
        assert refusal(client.create_table, **request).endswith(text)
    assert client.list_tables()["TableNames"] == []


def test_refused_writes(client):
    client.create_table(**table(SHOP))
    for name, value, text in [
        (
            "v",
            {"L": numbers([1])},
            "Invalid size for parameter v, Expected: 2, Actual: 1. IndexName: near",
        ),
        ("v", {"NS": ["1", "2"]}, "Invalid type for parameter v, Expected: L, Actual: NS."),
        (
            "v",
            {"L": [{"N": "1"}, {"S": "2"}]},
            "v[1], Expected: 32-bit floating point number, Actual: S.",
        ),
        ("v", {"L": numbers([1, "1e39"])}, "v[1], Value: 1E+39 is outside valid range"),
        (
            "shop",
            {"S": ""},
            "cannot contain an empty string value. IndexName: near, IndexKey: shop",
        ),
        ("shop", {"S": "x" * 2049}, "exceeds the maximum of 2048 bytes"),
        ("kind", {"N": "1"}, "Attribute 'kind' type mismatch. Expected: S, Actual: N."),
    ]:
        bad = {"TableName": "items", "Item": item("a") | {name: value}}
        batch = [{"PutRequest": {"Item": each}} for each in (item("good"), bad["Item"])]
        update = {
            "UpdateExpression": f"SET {name} = :x",
            "ExpressionAttributeValues": {":x": value},
        }
        assert text in refusal(client.put_item, **bad)
        assert text in refusal(client.batch_write_item, RequestItems={"items": batch})
        assert text in refusal(client.update_item, TableName="items", Key=item("a"), **update)
        assert "Validation" in refusal(client.transact_write_items, TransactItems=[{"Put": bad}])
    assert client.scan(TableName="items")["Count"] == 0


def test_a_write_may_look_into_a_filter_but_not_into_the_hash_attribute(client):
    client.create_table(**table(SHOP))
    put = {"TableName": "items", "Item": item("a")}
    client.put_item(**put, ConditionExpression="attribute_not_exists(kind.x)")
    assert refusal(
        client.put_item, **put, ConditionExpression="attribute_not_exists(shop.x)"
    ).endswith("are not allowed: Key: shop")


def test_refused_reads(client):
    client.create_table(**table(SHOP))
    good = search([1, 0], HERE)
    for request, text in [
        (good | {"TopK": 101}, "Provided TopK value '101' is out of valid range."),
        (good | {"IndexName": "nope"}, "The table does not have the specified index: nope"),
        (
            good | {"SearchVector": [{"L": numbers([1, 0])}]},
            "Search vector contains invalid values.",
        ),
        (good | {"SearchConditionExpression": "shop > :shop"}, "Invalid comparator used in Search"),
        (
            good | {"SearchConditionExpression": "shop = :shop OR kind = :shop"},
            "Invalid comparator",
        ),
        (good | {"SearchConditionExpression": "shop.a = :shop"}, "conditions on nested attributes"),
        (
            good | {"SearchConditionExpression": "shop = kind AND kind = :shop"},
            "a top-level attribute",
        ),
        (good | {"SearchConditionExpression": "shop = :other"}, "is not defined"),
        (
            good | {"ExpressionAttributeValues": {":shop": {"N": "1"}}},
            "(N) does not match type in search schema (S)",
        ),
        (good | {"ExpressionAttributeNames": {"#a": "a"}}, "unused"),
        (search([1, "NaN"], HERE), "Search vector contains invalid values."),
        (search([1, "1e39"], HERE), "Search vector contains invalid values."),
        (search([1, 0], {"shop": ""}), "cannot contain an empty string value. Key: shop"),
        (
            search([1], HERE),
            "Input search vector dimension 1 does not match vector index dimension 2",
        ),
        (search([1, 0]), "must be provided when SearchSchema has a HASH key"),
        (search([1, 0], {"kind": "k"}), "must have all HASH attributes"),
        (search([1, 0], HERE | {"x": "y"}), "that is not in SearchSchema. Invalid attribute: x"),
    ]:
        assert text in refusal(client.search_vectors, **request)
    named, text = (
        {"TableName": "items", "IndexName": "near"},
        "operation not supported on this index type",
    )
    query = {"KeyConditionExpression": "shop = :s", "ExpressionAttributeValues": {":s": {"S": "s"}}}
    assert refusal(client.query, **named, **query).endswith(f"Query {text}.")
    assert "Consistent reads are not" in refusal(
        client.query, **named, **query, ConsistentRead=True
    )
    assert refusal(client.scan, **named).endswith(f"Scan {text}")
    assert refusal(client.execute_statement, Statement='SELECT * FROM "items"."near"').endswith(
        text
    )


def test_required_members_are_read_strictly():
    with pytest.raises(
        SerializationError, match="invalid type: null, expected i32 at line 2 column 12"
    ):
        decode_request("SearchVectors", b'{\n"TopK": null}')
    with pytest.raises(ValidationError, match="missing field `SearchVector` at line 1 column 17"):
        decode_request("SearchVectors", b'{"IndexName":"x"}')


def test_an_answer_past_the_limit_is_refused_whole(client):
    client.create_table(**table(index()))
    put(client, *(item(f"{n:02}", [n, 0], text="x" * 400_000) for n in range(43)))
    assert "exceed 16 MB" in refusal(client.search_vectors, **search([0, 0]))
    assert keys(client.search_vectors(**search([0, 0], TopK=20))) == [f"{n:02}" for n in range(20)]


def test_expired_items_and_those_of_a_disabled_key_are_not_found(server, client):
    kms = server.kms_client()
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    client.create_table(
        **table(
            index(), SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}
        )
    )
    client.update_time_to_live(
        TableName="items", TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"}
    )
    put(
        client,
        item("a", [0, 0]) | {"t": {"N": str(int(server.clock.now()) + 100)}},
        item("b", [1, 1]),
    )
    assert keys(client.search_vectors(**search([0, 0]))) == ["a", "b"]
    server.clock.advance(seconds=200)
    assert keys(client.search_vectors(**search([0, 0]))) == ["b"]
    kms.disable_key(KeyId=key)
    wait_until(lambda: described(client)["TableStatus"] != "ACTIVE", 30, "the key's state")
    assert "KMS key" in refusal(client.search_vectors, **search([0, 0]))
