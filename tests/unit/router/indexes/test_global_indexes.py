"""Queries and scans of global indexes through the dispatcher, over partition groups in memory."""

import pytest

from datamodel.items.local_indexes import LocalIndex
from proto.wire.messages import Query
from tests.unit.router.indexes.global_index_harness import (
    ESK,
    INVALID,
    build,
    fill,
    item,
    n,
    query,
    query_error,
    s,
    sort_keys,
)


@pytest.fixture(params=[1, 4])
def things(request):
    """A table with four global indexes, all in one and all in four partitions."""
    return build(request.param)


@pytest.mark.parametrize(
    ("index", "condition", "values", "expected"),
    [
        ("all", "g = :g", {}, "213"),
        ("keys", "g = :g", {}, "1236"),
        ("all", "g = :g AND n = :n", {":n": n("3.0")}, "13"),
        ("all", "n < :n AND g = :g", {":n": n(3)}, "2"),
        ("all", "g = :g AND n BETWEEN :n AND :m", {":n": n(2), ":m": n(4)}, "13"),
        ("some", "h = :h AND begins_with(g, :g)", {":h": n(1)}, "12"),
        ("some", "h = :h AND g > :g", {":h": n(1)}, "4"),
    ],
)
def test_queries_follow_the_index(things, index, condition, values, expected):
    fill(things)
    assert sort_keys(query(things, index, condition, values)) == expected
    body = query(things, index, condition, values, ScanIndexForward=False)
    assert sort_keys(body) == expected[::-1]
    body = query(things, index, condition, values, Select="COUNT")
    assert (body["Count"], "Items" in body) == (len(expected), False)


def test_old_key_conditions(things):
    fill(things)
    conditions = {"g": {"ComparisonOperator": "EQ", "AttributeValueList": [s("x")]}}
    body = things.ok("Query", IndexName="all", KeyConditions=conditions)
    assert sort_keys(body) == "213"
    conditions["n"] = {"ComparisonOperator": "GE", "AttributeValueList": [n(3)]}
    assert sort_keys(things.ok("Query", IndexName="all", KeyConditions=conditions)) == "13"

    def error(index, **members):
        return things.error("Query", IndexName=index, KeyConditions=members)[2]

    assert error("keys", **conditions).startswith("The number of query conditions (2) exceeds")
    assert error("some", g=conditions["g"]) == "Query condition missed key schema element: h"
    one = {"ComparisonOperator": "EQ", "AttributeValueList": [n(1)]}
    assert error("some", h=one, zz=one) == "Query condition missed key schema element: g"
    less = {**one, "ComparisonOperator": "LT"}
    assert error("some", h=less) == "Query key condition not supported"
    assert error("all", g=conditions["g"], n={**one, "ComparisonOperator": "NE"}) == (
        INVALID + "Attempted conditional constraint is not an indexable operation"
    )
    assert error("all", g=one) == INVALID + "Condition parameter type does not match schema type"
    assert error("all", **conditions, zz=one).startswith(
        "The number of query conditions (3) exceeds"
    )


def test_legacy_conditions_on_a_key_of_several_attributes(things):
    for number in (1, 2, 3):
        things.put(item("m", str(number), g=s("x"), h=n(1), a=s("a"), n=n(number), b={"B": "AA=="}))

    def condition(operator, value):
        return {"ComparisonOperator": operator, "AttributeValueList": [value]}

    equal = {"g": condition("EQ", s("x")), "h": condition("EQ", n(1))}
    body = things.ok("Query", IndexName="multi", KeyConditions=equal)
    assert body["Count"] == 3
    conditions = {"n": condition("GT", n(1)), "a": condition("EQ", s("a")), **equal}
    assert sort_keys(things.ok("Query", IndexName="multi", KeyConditions=conditions)) == "23"
    conditions["b"] = condition("EQ", {"B": "AA=="})
    assert things.error("Query", IndexName="multi", KeyConditions=conditions)[2] == gap("n", "b")
    del conditions["h"]
    assert things.error("Query", IndexName="multi", KeyConditions=conditions)[2] == no_equality("h")


def test_entries_have_what_the_index_projects(things):
    fill(things)
    first = item("a", "1", g=s("x"), n=n(3), h=n(1), v=s("v1"), w=s("w1"))
    assert query(things, "all")["Items"][1] == first
    assert query(things, "all", Select="ALL_ATTRIBUTES")["Items"][1] == first
    assert query(things, "keys")["Items"][0] == item("a", "1", g=s("x"))
    body = query(things, "some", "h = :h AND g = :g", {":h": n(1)})
    assert body["Items"][0] == item("a", "1", g=s("x"), h=n(1), v=s("v1"))
    body = query(things, "keys", Select="ALL_PROJECTED_ATTRIBUTES")
    assert body["Items"][0] == item("a", "1", g=s("x"))
    body = query(things, "all", ProjectionExpression="w, sk")
    assert body["Items"][1] == {"sk": s("1"), "w": s("w1")}


@pytest.mark.parametrize(
    ("members", "message"),
    [
        (
            {"ConsistentRead": True},
            "Consistent reads are not supported on global secondary indexes",
        ),
        (
            {"Select": "ALL_ATTRIBUTES"},
            INVALID + "Select type ALL_ATTRIBUTES is not supported for global secondary index some "
            "because its projection type is not ALL",
        ),
        (
            {"ProjectionExpression": "w, v, n, w2"},
            INVALID + "Global secondary index some does not project [w, n, w2]",
        ),
        (
            {"ProjectionExpression": "w.x, w.y"},
            INVALID + "Global secondary index some does not project [w]",
        ),
    ],
)
def test_what_an_index_cannot_give(things, members, message):
    fill(things)
    assert query_error(things, "some", "h = :h", {":h": n(1)}, **members).endswith(
        "unused in expressions: keys: {:g}"
    )
    assert query_error(things, "some", "h = :h AND g = :g", {":h": n(1)}, **members) == message
    assert things.error("Scan", IndexName="some", **members)[2] == message


def test_attributes_to_get_that_an_index_does_not_have(things):
    message = INVALID + "Global secondary index keys does not project [w, v]"
    assert things.error("Scan", IndexName="keys", AttributesToGet=["w", "g", "v"])[2] == message
    conditions = {"g": {"ComparisonOperator": "EQ", "AttributeValueList": [s("x")]}}
    members = {"IndexName": "keys", "KeyConditions": conditions, "AttributesToGet": ["w", "v"]}
    assert things.error("Query", **members)[2] == message


def test_filters(things):
    fill(things)
    body = query(things, "all", FilterExpression="h = :h", values={":h": n(1)})
    assert (sort_keys(body), body["ScannedCount"]) == ("21", 3)
    # The keys of the table may be filtered by, those of the index not.
    body = query(things, "keys", FilterExpression="pk = :a", values={":a": s("a")})
    assert sort_keys(body) == "12"
    message = query_error(things, "all", FilterExpression="n = :n", values={":n": n(1)})
    assert message == (
        "Filter Expression can only contain non-primary key attributes: Primary key attribute: n"
    )
    message = query_error(
        things, "keys", FilterExpression="w = :a OR v = :a", values={":a": s("a")}
    )
    assert message == (
        INVALID + "Secondary index keys does not project one or more filter attributes: [v, w]"
    )
    # A scan takes the filter; what is not there is not there.
    body = things.ok(
        "Scan", IndexName="keys", FilterExpression="attribute_not_exists(w)", Select="COUNT"
    )
    assert body["Count"] == 5


def test_a_key_is_no_place_to_look_into(things):
    for index, name in (("all", "g"), ("some", "h"), ("multi", "a")):
        things.ok("Scan", ProjectionExpression=f"{name}.x")
        assert things.error("Scan", IndexName=index, ProjectionExpression=f"{name}.x")[2] == (
            "Key attributes must be scalars; list random access '[]' and map lookup '.' are not "
            f"allowed: Key: {name}"
        )


def test_pages_meet_every_entry_once(things):
    fill(things)
    for forward in (True, False):
        found, key = "", None
        while True:
            start = {} if key is None else {"ExclusiveStartKey": key}
            body = query(things, "keys", Limit=1, ScanIndexForward=forward, **start)
            found += sort_keys(body)
            key = body.get("LastEvaluatedKey")
            if key is None:
                break
            assert sorted(key) == ["g", "pk", "sk"]
        assert found == ("1236" if forward else "6321")


@pytest.mark.parametrize("segments", [None, 1, 3])
def test_scans_meet_every_entry_once(things, segments):
    fill(things)
    for index, expected in (("all", "1234"), ("keys", "12346"), ("some", "124"), ("multi", "")):
        found = []
        for segment in range(segments or 1):
            parallel = {} if segments is None else {"Segment": segment, "TotalSegments": segments}
            key = {}
            while True:
                body = things.ok("Scan", IndexName=index, Limit=2, **parallel, **key)
                found += [entry["sk"]["S"] for entry in body["Items"]]
                if "LastEvaluatedKey" not in body:
                    break
                key = {"ExclusiveStartKey": body["LastEvaluatedKey"]}
        assert "".join(sorted(found)) == expected


def test_start_keys_of_other_segments(things):
    fill(things)
    body = things.ok("Scan", IndexName="keys", Limit=1, Segment=0, TotalSegments=1)
    refused = 0
    for segment in range(3):
        status, answer = things.request(
            "Scan",
            {
                "TableName": "Things",
                "IndexName": "keys",
                "Segment": segment,
                "TotalSegments": 3,
                "ExclusiveStartKey": body["LastEvaluatedKey"],
            },
        )
        if status != 200:
            refused += 1
            assert answer["message"] == (
                f"{ESK}: Invalid ExclusiveStartKey. Please use ExclusiveStartKey with correct "
                f"Segment. TotalSegments: 3 Segment: {segment}"
            )
    assert refused == 2


START = item("a", "1", g=s("x"), n=n(3))


@pytest.mark.parametrize(
    ("condition", "changes", "message"),
    [
        ("g = :g", {"n": None}, ESK),
        ("g = :g", {"z": s("z")}, ESK),
        ("g = :g", {"n": None, "z": s("z")}, ESK),
        ("g = :g", {"n": s("3")}, ESK),
        ("g = :g", {"g": n(3)}, ESK),
        ("g = :g", {"pk": n(3)}, ESK),
        (
            "g = :g",
            {"g": s("y")},
            "The provided starting key is outside query boundaries based on provided conditions",
        ),
        (
            "g = :g AND n > :n",
            {},
            "The provided starting key does not match the range key predicate",
        ),
        (
            "g = :g AND n >= :n",
            {"g": s("y")},
            "The query can return at most one row and cannot be restarted",
        ),
    ],
)
def test_start_keys_that_do_not_fit(things, condition, changes, message):
    start = {name: value for name, value in {**START, **changes}.items() if value is not None}
    values = {":n": n(3)} if ":n" in condition else {}
    assert query_error(things, "all", condition, values, ExclusiveStartKey=start) == message


def test_scan_start_keys_that_do_not_fit(things):
    def error(**changes):
        start = {name: value for name, value in {**START, **changes}.items() if value is not None}
        return things.error("Scan", IndexName="all", ExclusiveStartKey=start)[2]

    assert error(n=None) == ESK
    assert error(n=s("1")).endswith("Index Key n Expected: N Actual: S IndexName: all")
    assert error(pk=n(1)).endswith("Index Key pk Expected: S Actual: N IndexName: all")
    assert error(g=s("")).startswith("One or more parameter values are not valid.")


def test_an_item_need_not_exist_to_start_behind_it(things):
    fill(things)
    body = query(things, "all", ExclusiveStartKey=item("zz", "zz", g=s("x"), n=n(2)))
    assert sort_keys(body) == "13"


@pytest.mark.parametrize(
    ("index", "condition", "values", "message"),
    [
        ("all", "g > :g", {}, "Query key condition not supported"),
        (
            "all",
            "g = :g AND n = :n",
            {":n": s("1")},
            INVALID + "Condition parameter type does not match schema type",
        ),
        (
            "some",
            "h = :g",
            {},
            INVALID + "Condition parameter type does not match schema type",
        ),
    ],
)
def test_key_conditions_that_do_not_fit(things, index, condition, values, message):
    assert query_error(things, index, condition, values) == message


# --- keys of several attributes ----------------------------------------------------------------------------


def fill_multi(things):
    rows = ["a1x", "a2x", "a2y", "b1x", "b3z", "b3zz"]
    things.put(
        *(
            item("m", row, g=s("x"), h=n(1), a=s(row[0]), n=n(row[1]), b={"B": "eHl6"})
            for row in rows
        ),
        item("m", "other", g=s("x"), h=n(2), a=s("a"), n=n(1), b={"B": "AA=="}),
        item("m", "absent", g=s("x"), h=n(1), a=s("a"), n=n(1)),
    )


@pytest.mark.parametrize(
    ("condition", "values", "count"),
    [
        ("g = :g AND h = :h", {}, 6),
        ("h = :h AND a = :a AND g = :g", {":a": s("a")}, 3),
        ("g = :g AND h = :h AND a > :a", {":a": s("a")}, 3),
        ("g = :g AND h = :h AND a = :a AND n < :n", {":a": s("a"), ":n": n(2)}, 1),
        ("n = :n AND g = :g AND h = :h AND a = :a", {":a": s("a"), ":n": n(2)}, 2),
        (
            "g = :g AND h = :h AND a = :a AND n = :n AND begins_with(b, :b)",
            {":a": s("b"), ":n": n(3), ":b": {"B": "eA=="}},
            2,
        ),
        ("g = :g AND h = :h AND a BETWEEN :a AND :b", {":a": s("aa"), ":b": s("c")}, 3),
    ],
)
def test_keys_of_several_attributes(things, condition, values, count):
    fill_multi(things)
    values = {":h": n(1), **values}
    body = query(things, "multi", condition, values)
    assert body["Count"] == count
    found = [entry["sk"]["S"] for entry in body["Items"]]
    assert found == sorted(found)
    body = query(things, "multi", condition, values, ScanIndexForward=False)
    assert [entry["sk"]["S"] for entry in body["Items"]] == found[::-1]
    paged, key = [], {}
    while True:
        body = query(things, "multi", condition, values, Limit=1, **key)
        paged += [entry["sk"]["S"] for entry in body["Items"]]
        if "LastEvaluatedKey" not in body:
            break
        assert sorted(body["LastEvaluatedKey"]) == ["a", "b", "g", "h", "n", "pk", "sk"]
        key = {"ExclusiveStartKey": body["LastEvaluatedKey"]}
    assert paged == found


def no_equality(names):
    return f"HASH key attributes {names} must have equality conditions specified in the query"


def gap(name, later):
    return (
        f"RANGE key attributes {name} must have equality conditions specified in the query because "
        f"a condition is present on key attribute {later}"
    )


@pytest.mark.parametrize(
    ("condition", "values", "message"),
    [
        ("g = :g", {}, no_equality("h")),
        ("a = :g", {}, no_equality("g, h")),
        ("g = :g AND h = :h AND n = :n", {":h": n(1), ":n": n(1)}, gap("a", "n")),
        (
            "g = :g AND h = :h AND a = :a AND b = :b",
            {":h": n(1), ":a": s("a"), ":b": {"B": "AA=="}},
            gap("n", "b"),
        ),
        (
            "g = :g AND h = :h AND a > :a AND n = :n",
            {":h": n(1), ":a": s("a"), ":n": n(1)},
            gap("a", "n"),
        ),
        ("g = :g AND h > :h", {":h": n(1)}, no_equality("h")),
        (
            "g = :g AND h = :h AND zz = :n",
            {":h": n(1), ":n": n(1)},
            "Query condition missed key schema element: a",
        ),
    ],
)
def test_conditions_that_do_not_fit_a_key_of_several_attributes(things, condition, values, message):
    assert query_error(things, "multi", condition, values) == message


def test_start_keys_of_several_attributes(things):
    fill_multi(things)
    start = query(things, "multi", "g = :g AND h = :h", {":h": n(1)}, Limit=1)["LastEvaluatedKey"]

    def error(condition, values, **changes):
        return query_error(
            things,
            "multi",
            condition,
            {":h": n(1), **values},
            ExclusiveStartKey={**start, **changes},
        )

    assert error("g = :g AND h = :h", {}, h=n(2)).startswith("The provided starting key is outside")
    assert error("g = :g AND h = :h AND a = :a", {":a": s("b")}).endswith("range key predicate")
    assert error("g = :g AND h = :h", {}, b=s("x")) == ESK


# --- capacity ----------------------------------------------------------------------------------------------


def test_reads_are_charged_to_the_index(things):
    things.put(item("a", "1", g=s("x"), n=n(1), w=s("w" * 5000)))
    body = query(things, "all", ReturnConsumedCapacity="INDEXES")
    assert body["ConsumedCapacity"] == {
        "TableName": "Things",
        "CapacityUnits": 1.0,
        "Table": {"CapacityUnits": 0.0},
        "GlobalSecondaryIndexes": {"all": {"CapacityUnits": 1.0}},
    }
    body = query(things, "keys", ReturnConsumedCapacity="TOTAL")
    assert body["ConsumedCapacity"] == {"TableName": "Things", "CapacityUnits": 0.5}
    usage = things.metrics.table("Things", "all", 1)
    before = usage.reads.used
    things.ok("Scan", IndexName="all", ReturnConsumedCapacity="INDEXES")
    assert usage.reads.used - before == 1


def test_writes_are_charged_to_the_indexes_that_they_change(things):
    def written(operation, **members):
        body = things.ok(operation, ReturnConsumedCapacity="INDEXES", **members)
        consumed = body["ConsumedCapacity"]
        indexes = consumed.get("GlobalSecondaryIndexes", {})
        shares = {name: share["CapacityUnits"] for name, share in indexes.items()}
        assert consumed["CapacityUnits"] == consumed["Table"]["CapacityUnits"] + sum(
            shares.values()
        )
        assert "LocalSecondaryIndexes" not in consumed
        return shares

    key = item("a", "1")
    usage = things.metrics.table("Things")
    assert written("PutItem", Item=key) == {}
    before = usage.writes.used
    assert written("PutItem", Item={**key, "g": s("x"), "n": n(1)}) == {"all": 1.0, "keys": 1.0}
    assert usage.writes.used - before == 1
    assert things.metrics.table("Things", "all", 1).writes.used == 1
    update = {"Key": key, "UpdateExpression": "SET w = :w"}
    assert written("UpdateItem", ExpressionAttributeValues={":w": s("w")}, **update) == {"all": 1.0}
    update["UpdateExpression"] = "SET g = :w"
    assert written("UpdateItem", ExpressionAttributeValues={":w": s("w")}, **update) == {
        "all": 2.0,
        "keys": 2.0,
    }
    assert written("DeleteItem", Key=key) == {"all": 1.0, "keys": 1.0}


def test_both_kinds_of_index_are_shown():
    things = build(local_indexes=(LocalIndex("local", "n", "N", "ALL"),))
    body = things.ok(
        "PutItem",
        Item=item("a", "1", g=s("x"), n=n(1)),
        ReturnConsumedCapacity="INDEXES",
    )
    assert body["ConsumedCapacity"] == {
        "TableName": "Things",
        "CapacityUnits": 4.0,
        "Table": {"CapacityUnits": 1.0},
        "LocalSecondaryIndexes": {"local": {"CapacityUnits": 1.0}},
        "GlobalSecondaryIndexes": {
            "all": {"CapacityUnits": 1.0},
            "keys": {"CapacityUnits": 1.0},
        },
    }
    # A scan of such a table has nothing of its indexes, nor one of these the table's.
    assert things.ok("Scan")["Count"] == 1
    assert things.ok("Scan", IndexName="local")["Count"] == 1
    assert things.ok("Scan", IndexName="keys")["Items"] == [item("a", "1", g=s("x"))]
    assert [request.part for request in things.storage.requests if isinstance(request, Query)] == [
        0,
        1,
        -1,
    ]


def test_batches_and_statements_show_them_too(things):
    puts = [
        {"PutRequest": {"Item": item("a", "1", g=s("x"), n=n(1))}},
        {"PutRequest": {"Item": item("a", "2", g=s("x"))}},
    ]
    body = things.ok(
        "BatchWriteItem",
        TableName=None,
        RequestItems={"Things": puts},
        ReturnConsumedCapacity="INDEXES",
    )
    assert body["ConsumedCapacity"] == [
        {
            "TableName": "Things",
            "CapacityUnits": 5.0,
            "Table": {"CapacityUnits": 2.0},
            "GlobalSecondaryIndexes": {
                "all": {"CapacityUnits": 1.0},
                "keys": {"CapacityUnits": 2.0},
            },
        }
    ]
    statement = "UPDATE \"Things\" SET g = 'y' WHERE pk = 'a' AND sk = '2'"
    for operation, members in (
        ("ExecuteStatement", {"Statement": statement}),
        ("BatchExecuteStatement", {"Statements": [{"Statement": statement.replace("'y'", "'z'")}]}),
    ):
        body = things.ok(operation, TableName=None, ReturnConsumedCapacity="INDEXES", **members)
        consumed = body["ConsumedCapacity"]
        if operation.startswith("Batch"):
            (consumed,) = consumed
        assert consumed["GlobalSecondaryIndexes"] == {"keys": {"CapacityUnits": 2.0}}
