"""A table with global indexes on the router harness, for tests."""

from datamodel.items.global_indexes import GlobalIndex
from tests.unit.router.harness import Harness, table

INDEXES = (
    GlobalIndex("all", 1, (("g", "S"),), (("n", "N"),), status="ACTIVE"),
    GlobalIndex("keys", 2, (("g", "S"),), projection="KEYS_ONLY", status="ACTIVE"),
    GlobalIndex("some", 3, (("h", "N"),), (("g", "S"),), "INCLUDE", ("v",), status="ACTIVE"),
    GlobalIndex(
        "multi",
        5,
        (("g", "S"), ("h", "N")),
        (("a", "S"), ("n", "N"), ("b", "B")),
        status="ACTIVE",
    ),
)
ESK = "The provided starting key is invalid"
INVALID = "One or more parameter values were invalid: "


def build(count=1, indexes=INDEXES, **members):
    row = table(sort="S", global_indexes=indexes, **members)
    return Harness().add_table(row, count=count)


def item(pk, sk, **attributes):
    return {"pk": {"S": pk}, "sk": {"S": sk}, **attributes}


def s(text):
    return {"S": text}


def n(number):
    return {"N": str(number)}


def fill(things):
    things.put(
        item("a", "1", g=s("x"), n=n(3), h=n(1), v=s("v1"), w=s("w1")),
        item("a", "2", g=s("x"), n=n(1), h=n(1), v=s("v2"), w=s("w2")),
        item("b", "3", g=s("x"), n=n(3), v=s("v3")),
        item("b", "4", g=s("y"), n=n(2), h=n(1)),
        item("c", "5", n=n(9)),
        item("c", "6", g=s("x")),
    )


def query(things, index, condition="g = :g", values=None, **members):
    return things.ok(
        "Query",
        IndexName=index,
        KeyConditionExpression=condition,
        ExpressionAttributeValues={":g": s("x"), **(values or {})},
        **members,
    )


def query_error(things, index, condition="g = :g", values=None, **members):
    status, code, message = things.error(
        "Query",
        IndexName=index,
        KeyConditionExpression=condition,
        ExpressionAttributeValues={":g": s("x"), **(values or {})},
        **members,
    )
    assert (status, code) == (400, "ValidationException")
    return message


def sort_keys(body):
    return "".join(entry["sk"]["S"] for entry in body["Items"])
